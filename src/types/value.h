// The value of one key while a command runs, of any type.
//
// The *contents* of a collection are its elements as a list of strings (api/elements.h), without any trace of its
// layout. DUMP, RESTORE, backups and the first keys of a feed use them. The header of each type has their form.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "api/elements.h"
#include "types/pages.h"

namespace flux::types {

class Value {
 public:
  // Returns a value of a type. A null record is a new, empty one. The context and the key must outlive the value.
  // REQUIRES: the record has the type.
  static std::unique_ptr<Value> open(api::ValueType type, Context& context, std::string_view encoded_key,
                                     const Record* record);
  Value(const Value&) = delete;
  virtual ~Value() = default;

  // The word of OBJECT ENCODING.
  virtual std::string_view encoding() const = 0;

  // Appends the next piece of the contents, of about `bytes` if there is more. Returns the cursor of the piece after
  // it. The cursor is empty for the first piece, and after the last one.
  virtual std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) = 0;
  // Adds the next piece. Fails with kInvalidArgument if it is malformed.
  virtual void import_piece(std::string_view contents) = 0;

  // Writes the changed parts. Returns the record, without version and deadline; it points into this object. Returns
  // nothing if the key ends; no part is left then. Call it once for each command.
  virtual std::optional<Record> finish() = 0;
  // The changes since the value was opened, for api::Change::edits; empty unless the store is heard.
  std::string_view edits() const;
  const Status& failure() const { return context_->failure; }

 protected:
  Value(Context& context, const Record* record);
  Context& context() const { return *context_; }
  // Begins another command on a stored value.
  void enter(Context& context);
  // From now on edits() has the changes, also if the store is not heard.
  void list_edits() { is_heard_ = true; }
  bool is_heard() const { return is_heard_ && edits_.size() <= api::kHashEditsBytesMax; }
  void note(api::HashEdit::Kind kind, std::string_view name, std::string_view value = {}) {
    // One byte too many is enough to leave the edits unlisted.
    constexpr size_t kNotedMax = api::kHashEditsBytesMax + 1;
    if (is_heard()) append_fields(edits_, api::HashEdit{kind, name.substr(0, kNotedMax), value.substr(0, kNotedMax)});
  }
  // The strings of a piece. Fails if their number is no multiple of `each`.
  api::Strings read_piece(std::string_view contents, size_t each);

 private:
  Context* context_;
  bool is_heard_;
  std::string edits_;
};

// A value whose elements are all in Pages.
class Collection : public Value {
 public:
  // For OpenCollections; see Pages.
  bool may_resume() const { return pages.may_resume(); }
  void resume(Context& context, std::string_view encoded_key);

 protected:
  Collection(Context& context, std::string_view encoded_key, const Record* record);
  // What make_record() was given. The state is valid only during the constructor of the type.
  uint64_t stored_count() const { return stored_count_; }
  std::string_view stored_state() const { return stored_state_; }
  // `items`: see Pages::flush(). REQUIRES: the pages are flushed.
  Record make_record(api::ValueType type, uint64_t count, std::string_view state,
                     Page::Items items = Page::Items::kAny);

  mutable Pages pages;

 private:
  uint64_t stored_count_ = 0;
  std::string_view stored_state_;
  std::string head_;
};

// Returns all contents of a value. kTooLarge if they have more than `bytes_max`.
Result<std::string> contents_of(Context& context, Value& value, size_t bytes_max);
// The bytes of a key with its value in one replica, approximately.
uint64_t memory_of(std::string_view encoded_key, const Record& record);

}  // namespace flux::types
