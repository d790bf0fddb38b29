#include "backup/kept_keys.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "api/limits.h"
#include "kv/snapshot_store.h"

namespace flux::backup {
namespace {

// A node reads about so much at once.
constexpr size_t kComparedBytes = 1_MiB;
constexpr int kNamesOfValueMax = 20;

}  // namespace

Status KeptKeys::settle(const engine::Snapshot& snapshot, api::KeyspaceRef keyspace, const std::string& keyspace_name) {
  const std::vector<std::string> keys = std::exchange(pending_, {});
  for (auto next = keys.begin(); next != keys.end();) {
    std::vector<Value> values;
    for (size_t bytes = 0; next != keys.end() && values.size() < api::DigestKeys::kKeysMax && bytes < kComparedBytes;
         ++next) {
      FLUX_TRY(values.emplace_back(), read_value(snapshot, *next));
      bytes += values.back().bytes;
    }
    for (int names = 0; !values.empty(); ++names) {
      if (names == kNamesOfValueMax) {
        return {ErrorCode::kAlreadyExists,
                fmt::format("all names for the old value of '{}' are taken; give --beside another text",
                            api::key_text(api::decoded_key(values[0].encoded_key)))};
      }
      FLUX_TRY(values, place(std::move(values), snapshot, keyspace, keyspace_name));
    }
  }
  return {};
}

Result<KeptKeys::Value> KeptKeys::read_value(const engine::Snapshot& snapshot, std::string encoded_key) {
  Value value{.name = std::string(api::decoded_key(encoded_key))};
  FLUX_RETURN_IF_ERROR(snapshot.get(engine::Family::kData, encoded_key, value.record).status());
  FLUX_TRY(const kv::Record record, kv::read_record(value.record));
  const auto take = [&](std::string_view contents, bool is_last) {
    if (is_last && value.bytes == 0) value.digest = api::digest_of_contents(record.type, contents);
    if (!is_last || value.bytes > 0) api::add_piece(value.digest, record.type, contents);
    value.bytes += contents.size();
    return true;
  };
  if (record.is_packed_string()) {
    take(record.value, true);
  } else {
    FLUX_RETURN_IF_ERROR(kv::export_pieces(snapshot, encoded_key, record, api::kAnswerBytesMax, take));
  }
  value.encoded_key = std::move(encoded_key);
  return value;
}

Result<std::vector<KeptKeys::Value>> KeptKeys::place(std::vector<Value> values, const engine::Snapshot& snapshot,
                                                     api::KeyspaceRef keyspace, const std::string& keyspace_name) {
  std::vector<std::string> names;
  for (const Value& value : values) names.push_back(value.name);
  FLUX_TRY(const api::KeyDigests present, target_.digests(keyspace, names));
  std::vector<Value> left;
  for (size_t i = 0; i < values.size(); ++i) {
    Value& value = values[i];
    const std::string key(api::decoded_key(value.encoded_key));
    const bool is_own_name = value.name == key;
    if (present[i] == value.digest) {
      if (!is_own_name) note({keyspace_name, key, value.name});
    } else if (beside_.empty()) {
      note({keyspace_name, key, ""});
    } else if ((present[i] || is_own_name) && beside_.size() + value.name.size() > api::kKeyBytesMax) {
      ++differences_.too_long;
      note({keyspace_name, key, ""});
    } else if (present[i] || is_own_name) {
      value.name.insert(0, beside_);
      left.push_back(std::move(value));
    } else {
      FLUX_TRY(const kv::Record record, kv::read_record(value.record));
      FLUX_RETURN_IF_ERROR(loader_.add_as(value.name, keyspace, snapshot, value.encoded_key, record));
      note({keyspace_name, key, value.name});
    }
  }
  FLUX_RETURN_IF_ERROR(loader_.drain());
  return left;
}

void KeptKeys::note(DifferingKey key) {
  if (++differences_.count <= kNamedKeysMax) differences_.first.push_back(std::move(key));
}

}  // namespace flux::backup
