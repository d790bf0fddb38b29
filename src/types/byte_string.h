// A string, for the commands that change or read a part of it. Its contents are its bytes.
//
// A packed string is the value of its record. A spread one has a head, and a part for each 4 KiB. A part ends before
// its trailing zeros, and one of only zeros does not exist. A *document* is a string that a JSON command has written
// last. If it is spread, it has the parts of json_parts.h instead. Any other change makes it a plain string again.
//
//   part key  ... | 's' | the number of the part (4, big endian)
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "types/value.h"

namespace flux::types {

namespace json {
class Parts;
}

// A change of a document's text. The offset holds after the splices before it.
struct Splice {
  size_t offset = 0;
  std::string removed;
  std::string added;
};

class String final : public Value {
 public:
  static constexpr api::ValueType kType = api::ValueType::kString;
  static constexpr size_t kPartBytes = 4_KiB;

  // A packed string points into its record until detach() or its first change.
  String(Context& context, std::string_view encoded_key, const Record* record);
  ~String() override;
  void detach();

  // False for a new one.
  bool exists() const { return exists_; }
  uint64_t size() const { return size_; }
  // Valid until the next call of any member. Fails with kTooLarge above api::SizeLimits::read_string_bytes.
  std::string_view whole();
  // The result ends with the string.
  std::string read(uint64_t offset, uint64_t count) const;
  // Visits stretches that cover all bytes of [first, end) which are not 0, in order, until `visit` returns false. A
  // stretch may reach beyond the range. `visit` must not use the store.
  using Visitor = absl::FunctionRef<bool(uint64_t offset, std::string_view bytes)>;
  void visit(uint64_t first, uint64_t end, Visitor visit) const;

  // Fills a gap with zeros. Fails with kTooLarge beyond api::kStringBytesMax. With Context::lists_string_edits, edits()
  // has each write to the stored parts of a string that a feed can show: kDelete with the replaced bytes, then kSet
  // with the new ones. Their name is the offset. If they get too many, the string is packed, and its parts stay as they
  // were.
  void write(uint64_t offset, std::string_view bytes);
  // Replaces the string by a packed one. REQUIRES: it has at most api::kValueBytesMax.
  void assign(std::string bytes);

  // A document is known to be JSON, without spaces around its value.
  bool is_document() const { return is_document_; }
  // As assign(), but from cluster version 4 on the string is a document then. REQUIRES: the text fits one.
  void assign_document(std::string text);
  // The same for the present bytes, if they fit.
  void try_as_document();
  // Null unless the string is a spread document.
  json::Parts* document_parts() { return document_parts_.get(); }
  // Call it after the parts were changed. edits() has each splice as kDeleteRange with the removed bytes, then kInsert
  // with the added ones. Their name is the offset. Indexes use them, too, so it has them even if nobody else hears. If
  // they get too many, the old parts stay as they were.
  void note_splices(std::span<const Splice> splices);

  std::string_view encoding() const override;
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override { write(size_, contents); }
  std::optional<Record> finish() override;

 private:
  struct Part {
    std::string bytes;
    size_t stored_bytes = 0;
  };
  void spread();
  std::optional<Record> finish_document();
  bool lists_edits() const;
  void write_parts(uint64_t offset, std::string_view bytes);
  std::string part_key(uint64_t number) const;
  // Visits the parts with the numbers [first, end), as the store has them. Returns false if `visit` did.
  bool visit_stored(uint64_t first, uint64_t end, Visitor visit) const;

  std::string_view key_;
  const bool exists_;
  uint64_t size_ = 0;
  bool is_spread_ = false;
  std::string_view packed_;  // in the record, or all of `own_`
  std::string own_;
  std::string generation_;  // empty: no part is stored
  uint64_t stored_bytes_ = 0;
  std::map<uint64_t, Part> changed_;  // by number
  bool is_document_ = false;
  std::unique_ptr<json::Parts> document_parts_;  // if set, `generation_` is empty
};

// Returns all bytes of a string. They point into the record or into `buffer`. Fails as String::whole() does.
Result<std::string_view> whole_string(Store& store, std::string_view encoded_key, const Record& record,
                                      std::string& buffer);
// REQUIRES: record.is_string().
uint64_t size_of_string(const Record& record);
// The size of a string that is too large for a scan or a feed. 0 for any other value.
uint64_t omitted_bytes_of(const Record& record);

// Whether the edits are those of String::note_splices().
bool has_splices(std::string_view edits);
// Nothing if they are malformed, or other ones.
std::optional<std::vector<Splice>> read_splices(std::string_view edits);

// Apply the edits of a plain string to its bytes, or take them back; the size is left to the caller. False if they are
// malformed.
bool redo_edits(std::string_view edits, std::string& bytes);
bool undo_edits(std::string_view edits, std::string& bytes);

// Makes a string at least `size` bytes long, and counts that work.
void grow_with_zeros(Context& context, std::string& bytes, size_t size);

}  // namespace flux::types
