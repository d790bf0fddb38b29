#include "server/change_json.h"

#include <absl/strings/escaping.h>
#include <fmt/chrono.h>
#include <fmt/compile.h>
#include <openssl/evp.h>
#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <string>
#include <utility>

#include "api/elements.h"
#include "api/limits.h"
#include "api/slot.h"
#include "base/check.h"
#include "base/codec.h"
#include "base/text.h"
#include "server/element_edits.h"

namespace flux::server {
namespace {

namespace json = boost::json;

// The same for each delivery of a change, and different for all others.
std::string id_of(const api::Change& change, api::KeyspaceRef keyspace) {
  std::string text;
  Encoder(text).u64(keyspace.id.value());
  text += api::decoded_key(change.key);
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest{};
  // SHA256() would look the algorithm up each time.
  static const EVP_MD* const sha256 = EVP_MD_fetch(nullptr, "SHA256", nullptr);
  FLUX_CHECK(EVP_Digest(text.data(), text.size(), digest.data(), nullptr, sha256, nullptr) == 1);
  constexpr size_t kHashBytes = 16;
  const std::string_view hash(reinterpret_cast<const char*>(digest.data()), kHashBytes);
  return std::to_string(change.version.value()) + "-" + absl::BytesToHexString({hash.data(), hash.size()});
}

// Most texts are like this.
bool is_plain(std::string_view text) {
  static constexpr std::array<bool, 256> kIsPlain = [] {
    std::array<bool, 256> table{};
    for (size_t c = ' '; c <= '~'; ++c) table[c] = c != '"' && c != '\\';
    return table;
  }();
  return std::all_of(text.begin(), text.end(), [](char c) { return kIsPlain[static_cast<uint8_t>(c)]; });
}

// Whether bytes are sent as text. JSON needs six bytes for a control character.
bool is_text(std::string_view bytes) {
  const auto is_control = [](char c) {
    return static_cast<unsigned char>(c) < 0x20 && c != '\t' && c != '\n' && c != '\r';
  };
  return is_utf8(bytes) && std::none_of(bytes.begin(), bytes.end(), is_control);
}

std::string base64(std::string_view bytes) { return absl::Base64Escape({bytes.data(), bytes.size()}); }

// Writes a JSON object as text at once, without the tree of a json::object: a history has millions of changes.
class ObjectWriter {
 public:
  ObjectWriter() { out_.reserve(kUsualBytes); }
  void add(std::string_view name, std::string_view text) {
    if (is_plain(text)) return add_plain(name, text);
    begin(name);
    append(json::serialize(text));
  }
  void add(std::string_view name, uint32_t number) {
    begin(name);
    append(std::to_string(number));
  }
  void add_json(std::string_view name, std::string_view json_text) {
    begin(name);
    append(json_text);
  }
  // As the other add_bytes().
  void add_bytes(std::string_view name, std::string_view bytes) {
    if (is_plain(bytes)) return add_plain(name, bytes);
    is_text(bytes) ? add(name, bytes) : add_plain(fmt::format("{}_base64", name), base64(bytes));
  }
  std::string finish() {
    append("}");
    return std::move(out_);
  }

 private:
  static constexpr size_t kUsualBytes = 512;

  void add_plain(std::string_view name, std::string_view text) {
    begin(name);
    append("\"", text, "\"");
  }
  void begin(std::string_view name) { append(out_.empty() ? "{\"" : ",\"", name, "\":"); }
  void append(auto... texts) { (out_.append(texts), ...); }

  std::string out_;
};

void add_range(ObjectWriter& object, const ClearedRange& range, api::KeyspaceRef keyspace) {
  if (keyspace.kind == api::KeyspaceKind::kHash) {
    object.add("first_slot", range.first_slot);
    object.add("last_slot", range.last_slot);
    return;
  }
  object.add_bytes("start", range.start);
  if (!range.end.empty()) object.add_bytes("end", range.end);
}

// `object` is a JSON object, and `array` a JSON array that lacks its closing bracket.
void append_to_array(std::string& array, std::string_view object) {
  array.append(array.size() > 1 ? "," : "").append(object);
}

std::string field_json(std::string_view name, std::optional<std::string_view> value) {
  ObjectWriter field;
  field.add_bytes("name", name);
  if (value) field.add_bytes("value", *value);
  return field.finish();
}

std::string element_json(const ElementEdit& edit) {
  ObjectWriter element;
  element.add("op", edit.op);
  if (edit.member) element.add_bytes("member", *edit.member);
  if (edit.score) element.add("score", *edit.score);
  if (edit.index) element.add_json("index", std::to_string(*edit.index));
  if (edit.count) element.add_json("count", std::to_string(*edit.count));
  if (edit.value) element.add_bytes("value", *edit.value);
  if (edit.id) element.add("id", *edit.id);
  if (edit.pairs.empty()) return element.finish();
  std::string pairs = "[";
  for (size_t i = 1; i < edit.pairs.size(); i += 2)
    append_to_array(pairs, field_json(edit.pairs[i - 1], edit.pairs[i]));
  element.add_json("pairs", pairs + "]");
  return element.finish();
}

// The name of an operation's event comes from another node, and goes into JSON as it is.
std::string_view cause_of(const api::Change& change) {
  const std::string_view event = api::event_of(change);
  return is_plain(event) ? event : "unknown";
}

void add_causes(ObjectWriter& object, const api::Change& change) {
  std::string causes = "[";
  for (const api::Change& step : api::steps_of(change)) {
    causes.append(causes.size() > 1 ? ",\"" : "\"").append(cause_of(step)).append("\"");
  }
  object.add_json("causes", causes + "]");
}

void add_value(ObjectWriter& object, const api::Change& change) {
  if (change.omitted_bytes != 0) return object.add_json("value_size", std::to_string(change.omitted_bytes));
  if (change.type == api::ValueType::kString) return object.add_bytes("value", change.value);
  object.add("type", api::name_of(change.type));
  const api::HashChange listed = edits_of(change);
  if (listed.is_unlisted) return;
  if (listed.is_whole) object.add_json("whole", "true");
  const bool is_hash = change.type == api::ValueType::kHash;
  std::string edits = "[";
  for (const api::HashEdit& edit : listed.edits) {
    const auto value = edit.kind == api::HashEdit::Kind::kSet ? std::optional(edit.value) : std::nullopt;
    append_to_array(edits, is_hash ? field_json(edit.name, value) : element_json(element_edit_of(change.type, edit)));
  }
  object.add_json(is_hash ? "fields" : "elements", edits + "]");
}

}  // namespace

void add_bytes(json::object& object, std::string_view name, std::string_view bytes) {
  if (is_text(bytes)) {
    object[name] = bytes;
  } else {
    object[fmt::format("{}_base64", name)] = base64(bytes);
  }
}

ClearedRange cleared_range(const api::Change& change, api::KeyspaceRef keyspace) {
  const size_t prefix = api::keyspace_prefix(keyspace).size();
  const auto within = [prefix](std::string_view bound) { return bound.substr(std::min(prefix, bound.size())); };
  if (keyspace.kind == api::KeyspaceKind::kRange) {
    const bool has_end = change.value != api::keyspace_range(keyspace).end;
    return {.start = within(change.key), .end = has_end ? within(change.value) : std::string_view()};
  }
  const auto slot_at = [&within](std::string_view bound, uint32_t otherwise) {
    const std::string_view slot = within(bound);
    if (slot.size() < 2) return otherwise;
    const uint32_t number = static_cast<uint32_t>(static_cast<uint8_t>(slot[0])) << 8 | static_cast<uint8_t>(slot[1]);
    return std::min<uint32_t>(number, api::kSlotCount);
  };
  return {.first_slot = slot_at(change.key, 0),
          .last_slot = slot_at(change.value, api::kSlotCount) - 1,
          .start = {},
          .end = {}};
}

std::string_view op_of(const api::Change& change) {
  switch (change.kind) {
    case api::ChangeKind::kSet:
      return "set";
    case api::ChangeKind::kDelete:
      return "del";
    case api::ChangeKind::kExpire:
      return "expire";
    case api::ChangeKind::kRead:
      return "read";
    case api::ChangeKind::kClear:
    case api::ChangeKind::kTake:
      break;
  }
  return "clear";
}

std::string time_text(WallMillis time) {
  const std::tm utc = fmt::gmtime(static_cast<std::time_t>(time.value() / 1000));
  return fmt::format(FMT_COMPILE("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z"), utc.tm_year + 1900, utc.tm_mon + 1,
                     utc.tm_mday, utc.tm_hour, utc.tm_min, utc.tm_sec, time.value() % 1000);
}

std::string change_json(const api::Change& change, api::KeyspaceRef keyspace, std::string_view name) {
  ObjectWriter object;
  const bool is_range = change.kind == api::ChangeKind::kClear;
  const bool is_read = change.kind == api::ChangeKind::kRead;
  if (!is_range) object.add("id", id_of(change, keyspace));
  object.add("op", op_of(change));
  if (!is_range && !is_read) object.add("cause", cause_of(change));
  if (!change.steps.empty()) add_causes(object, change);
  object.add("keyspace", name);
  if (!is_range) object.add_bytes("key", api::decoded_key(change.key));
  if (is_range) add_range(object, cleared_range(change, keyspace), keyspace);
  if (change.kind == api::ChangeKind::kSet || is_read) add_value(object, change);
  if (change.old_value) object.add_bytes("old", *change.old_value);
  // Versions are too large for the numbers of JavaScript.
  object.add("version", std::to_string(change.version.value()));
  if (!is_range && change.previous != Version()) {
    object.add(is_read ? "as_of" : "prev", std::to_string(change.previous.value()));
  }
  object.add("time", time_text(wall_of(change.version)));
  if (change.deadline) object.add("expires", time_text(*change.deadline));
  return object.finish();
}

}  // namespace flux::server
