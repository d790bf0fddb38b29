// The commands of RedisJSON in cluster version 2, which store and read whole documents. A call with other words goes
// to the newer row of its name.
#include "types/byte_string.h"
#include "types/json.h"
#include "types/json_key.h"

namespace flux::types {
namespace {

// Nothing if the key does not exist.
std::optional<std::string_view> document_of(Keys& keys) {
  String& string = keys.open<String>(0);
  if (!string.exists()) return std::nullopt;
  keys.count(string.size() / WorkMeter::kStepBytes);
  const Result<std::string_view> document = json::check(string.whole());
  if (!document.ok()) keys.check(api::wrong_type());
  return document.ok() ? std::optional(*document) : std::nullopt;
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
    const bool exists = document_of(keys).has_value();
    if (!keys.ok() || (exists ? must_be_new : must_exist)) return answer.null();
    const std::optional<WallMillis> kept = keys.deadline(0);
    String& string = keys.create<String>(0);
    string.assign(document);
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
    const json::Path steps = keys.take(json::Path::parse(path));
    const std::optional<std::string_view> document = document_of(keys);
    if (!document) return answer.null();
    const std::vector<std::string_view> values = json::select(*document, steps);
    if (steps.is_legacy) return values.empty() ? keys.fail("the path does not exist") : answer.string(values.front());
    std::string array = "[";
    for (const std::string_view value : values) array.append(array.size() > 1 ? "," : "").append(value);
    answer.string(array + "]");
  }
};

struct JsonDelete : NoFields {
  static JsonDelete parse(Args& args) {
    args.key();
    if (!args.done()) take_root(args);
    return {};
  }
  void run(Keys& keys, Answer& answer) const {
    const bool exists = document_of(keys).has_value();
    if (exists) keys.erase(0);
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
