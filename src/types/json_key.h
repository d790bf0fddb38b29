// The shared parts of the commands JSON.*: the document of a key, and their paths. A document is a string
// (byte_string.h).
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "types/byte_string.h"
#include "types/json_path.h"
#include "types/row.h"

namespace flux::types {

inline constexpr std::string_view kNoJsonKey = "could not perform this operation on a key that doesn't exist";
inline constexpr std::string_view kNoJsonPath = "Path does not exist";

// Takes a path, and fails if it is malformed. Without a word, the path is the root in the older form.
std::string_view take_json_path(Args& args);
// Takes the word after FORMAT, and fails unless it is the one that names replies of JSON text.
void take_json_reply_format(Args& args, std::string_view name);
// Parses the path in the fields of a command. After a failure it is the root.
json::JsonPath json_path_of(std::string_view text, json::Budget& budget);

// The two errors of RedisJSON for a path of the older form whose value has another kind.
void fail_expecting(Keys& keys, std::string_view kind);
void fail_without_match(Keys& keys, std::string_view otherwise);

// Deletes the first key of a command, as JSON.DEL does.
void erase_document(Keys& keys);

// The place of the element that is nearest to an index, which counts from the end if it is negative. 0 without
// elements.
inline int64_t nearest_json_place(int64_t index, int64_t size) {
  return std::max<int64_t>(index < 0 ? index + size : std::min(index, size - 1), 0);
}

class JsonKey {
 public:
  enum class Others : uint8_t { kFail, kAreMissing };  // the keys that hold no JSON

  // The budget must be that of `keys`. REQUIRES: the command opens the key once, or has called String::detach().
  JsonKey(Keys& keys, json::Budget& budget, size_t place = 0, Others others = Others::kFail);
  JsonKey(const JsonKey&) = delete;

  bool exists() const { return document_.has_value(); }
  // REQUIRES: exists().
  json::Document& document() { return *document_; }
  // No matches if the key does not exist.
  json::Matches find(const json::JsonPath& path) {
    return exists() ? json::find(*document_, path.steps) : json::Matches();
  }

  // Calls `change` with the places of all matches, those of inner values first, until the command fails. So each call
  // may change its match, and the later matches stay valid.
  void change_each(const json::Matches& matches, absl::FunctionRef<void(size_t place)> change);

  // These keep the deadline of the key, and end the use of the document.
  void save(std::string_view event);
  void save(std::string text, std::string_view event);

 private:
  Keys& keys_;
  String* string_ = nullptr;
  std::string text_;
  std::optional<json::Document> document_;
};

// The matches of a path in the first key of a command.
struct JsonLookup {
  JsonLookup(Keys& of, std::string_view text)
      : keys(of), budget(of), path(json_path_of(text, budget)), key(of, budget), matches(key.find(path)) {}
  void fail(std::string_view error) { keys.fail(std::string(error)); }

  Keys& keys;
  json::Budget budget;
  const json::JsonPath path;
  JsonKey key;
  const json::Matches matches;
};

// The base of the commands with a key and an optional path.
struct JsonAtPath {
  std::string_view path;
  static void fields(auto& self, auto& io) { io(self.path); }
};

template <typename T>
T parse_json_at_path(Args& args) {
  args.key();
  return {{take_json_path(args)}};
}

// The rows of the other files, for json_rows().
Rows json_read_rows();
Rows json_value_rows();
Rows json_write_rows();

}  // namespace flux::types
