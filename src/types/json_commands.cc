// The commands of RedisJSON in cluster version 2, which store and delete whole documents, and read by simple paths. A
// call with other words goes to the newer row of its name.
#include "base/values.h"
#include "types/byte_string.h"
#include "types/json.h"
#include "types/json_key.h"

namespace flux::types {
namespace {

// Fails if the key has no JSON.
bool has_document(Keys& keys) {
  String& string = keys.open<String>(0);
  if (!string.exists() || string.is_document()) return string.exists();
  keys.count(string.size() / WorkMeter::kStepBytes);
  if (!json::check(string.whole()).ok()) keys.check(api::wrong_type());
  return keys.ok();
}

void take_root(Args& args) {
  const std::string_view path = args.word();
  if (path != "$" && path != ".") args.fail();
}

struct JsonSet {
  std::string document;
  bool must_be_new = false;
  bool must_exist = false;
  static void fields(auto& self, auto& io) { io(self.document, flags(self.must_be_new, self.must_exist)); }
  static JsonSet parse(Args& args) {
    args.key();
    take_root(args);
    const Result<std::string_view> document = json::check(args.word());
    if (!document.ok()) return args.fail(document.status().message()), JsonSet();
    JsonSet set{.document = json::compact(*document), .must_be_new = args.option("nx")};
    set.must_exist = !set.must_be_new && args.option("xx");
    return set;
  }
  void run(Keys& keys, Answer& answer) const {
    keys.check(check_string_size(document.size()));
    const bool exists = has_document(keys);
    if (!keys.ok() || (exists ? must_be_new : must_exist)) return answer.null();
    const std::optional<WallMillis> kept = keys.deadline(0);
    String& string = keys.create<String>(0);
    string.assign(document);
    string.try_as_document();  // a client of the wire protocol can send any bytes
    keys.set_deadline(string, kept);
    keys.save(string, "json.set");
    answer.ok();
  }
};

struct JsonGet {
  std::string_view path = ".";
  static void fields(auto& self, auto& io) { io(self.path); }
  static JsonGet parse(Args& args) {
    args.key();
    args.option("noescape");
    const JsonGet get = args.done() ? JsonGet() : JsonGet{args.word()};
    // This row knows no escapes between single quotes.
    const bool may_have_escapes =
        get.path.find("['") != std::string_view::npos && get.path.find('\\') != std::string_view::npos;
    if (may_have_escapes || !json::Path::parse(get.path).ok()) args.fail();
    return get;
  }
  void run(Keys& keys, Answer& answer) const {
    json::Path steps = keys.take(json::Path::parse(path));
    steps.joins_namesakes = keys.cluster_version() >= kVersion4;
    if (!has_document(keys)) return answer.null();
    std::string text = steps.is_legacy ? "" : "[";
    size_t count = 0;
    const auto add = [&](std::string_view value) {
      if (count == 0 || !steps.is_legacy) text.append(count++ > 0 ? "," : "").append(value);
    };
    String& string = keys.open<String>(0);
    if (string.document_parts() != nullptr) {
      json::select(*string.document_parts(), steps, add);
    } else {
      keys.count(string.size() / WorkMeter::kStepBytes);
      const std::string_view whole = string.whole();
      if (keys.ok()) std::ranges::for_each(json::select(trimmed(whole), steps), add);
    }
    if (steps.is_legacy && count == 0) return keys.fail("the path does not exist");
    answer.string(text.append(steps.is_legacy ? "" : "]"));
  }
};

struct JsonDelete : NoFields {
  static JsonDelete parse(Args& args) {
    args.key();
    if (!args.done()) take_root(args);
    return {};
  }
  void run(Keys& keys, Answer& answer) const {
    const bool exists = has_document(keys);
    if (exists) erase_document(keys);
    answer.integer(exists ? 1 : 0);
  }
};

}  // namespace

Rows json_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  Rows rows{
      row<JsonSet>(v2, 170, "json.set", -4, kOneKey, kGrows, kAll, "Stores a JSON document as a string.",
                   "key path json [NX|XX]"),
      row<JsonGet>(v2, 171, "json.get", -2, kOneKey, kReads, kAll, "Returns a JSON document, or the values at a path.",
                   "key [path]"),
      row<JsonDelete>(v2, 172, "json.del", -2, kOneKey, kFrees, kAll, "Deletes a JSON document.", "key [path]"),
  };
  for (const Rows& more : {json_read_rows(), json_value_rows(), json_write_rows()})
    rows.insert(rows.end(), more.begin(), more.end());
  return rows;
}

}  // namespace flux::types
