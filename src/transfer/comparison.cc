#include "transfer/comparison.h"

#include <fmt/format.h>
#include <algorithm>

#include "api/key_text.h"
#include "api/limits.h"
#include "base/log.h"
#include "base/text.h"
#include "rdb/dump.h"
#include "tool/output.h"
#include "transfer/digest.h"
#include "transfer/source.h"

namespace flux::transfer {
namespace {

using Type = tool::RespReply::Type;

constexpr size_t kComparedAtOnce = 1'000;
constexpr int64_t kComparedAtOnceBytes = 16_MiB;
// DUMP of a larger value would hold up the source. Such values are compared by type and length.
constexpr int64_t kDumpedBytesMax = 4_MiB;
constexpr size_t kSuspectsMax = 200'000;
constexpr std::string_view kLengthCommands[] = {"STRLEN", "LLEN", "SCARD", "ZCARD", "HLEN", "XLEN"};

struct Seen {
  bool exists = false;
  bool is_foreign = false;  // FluxKV has no place for it
  uint64_t digest = 0;
  int64_t deadline = -1;
  bool operator==(const Seen&) const = default;
};

// `type`: the place in kLengthCommands.
uint64_t digest_of_length(size_t type, uint64_t length) { return length * 8 + type; }

Result<Seen> receive_lengths(tool::RespClient& server) {
  Seen seen{.is_foreign = true};
  for (size_t type = 0; type < std::size(kLengthCommands); ++type) {
    FLUX_TRY(const tool::RespReply length, server.receive());
    if (length.type == Type::kError && !length.text.starts_with("WRONGTYPE"))
      return error_of(kLengthCommands[type], length.text);
    if (length.type == Type::kInteger) seen = {.digest = digest_of_length(type, static_cast<uint64_t>(length.integer))};
  }
  // The header of a Bloom filter begins with the count of its items. A server may lack that command.
  FLUX_TRY(const tool::RespReply chunk, server.receive());
  if (chunk.items.size() == 2)
    seen = {.digest = digest_of_length(std::size(kLengthCommands), Decoder(chunk.items[1].text).u64())};
  return seen;
}

// nullopt: the value is too large for DUMP.
Result<std::optional<Seen>> receive_dump(tool::RespClient& server, std::string_view key) {
  FLUX_TRY(const tool::RespReply dump, server.receive());
  if (dump.type == Type::kError && dump.text.find("MiB") != std::string::npos) return std::optional<Seen>();
  if (dump.type == Type::kError) return error_of("DUMP", dump.text);
  const std::optional<uint64_t> digest = dump.type == Type::kBulk ? digest_of(key, dump.text) : 0;
  return std::optional(Seen{.is_foreign = !digest, .digest = digest.value_or(0)});
}

// A JSON document is compared as its text, if it is large or its dump cannot be read.
Status look_at_documents(tool::RespClient& server, std::span<const std::string> keys, const std::vector<bool>& is_large,
                         std::span<Seen> all) {
  std::vector<size_t> asked;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (all[i].is_foreign) server.send({"JSON.GET", keys[i]}), asked.push_back(i);
  }
  for (const size_t i : asked) {
    FLUX_TRY(const tool::RespReply text, server.receive());
    if (text.type != Type::kBulk) continue;
    FLUX_TRY(const std::string dump, rdb::write_dump(api::ValueType::kString, is_large[i] ? "" : text.text));
    const std::optional<uint64_t> digest =
        is_large[i] ? digest_of_length(0, text.text.size()) : digest_of(keys[i], dump);
    all[i].is_foreign = !digest;
    all[i].digest = digest.value_or(0);
  }
  return {};
}

// Sets `is_large` for the values that turn out to be so. `expiry`: the command that asks for the deadline.
Result<std::vector<Seen>> look_at(tool::RespClient& server, std::span<const std::string> keys,
                                  std::vector<bool>& is_large, std::string_view expiry) {
  for (size_t i = 0; i < keys.size(); ++i) {
    if (!is_large[i]) server.send({"DUMP", keys[i]});
    for (size_t type = 0; is_large[i] && type < std::size(kLengthCommands); ++type)
      server.send({kLengthCommands[type], keys[i]});
    if (is_large[i]) server.send({"BF.SCANDUMP", keys[i], "0"});
    server.send({expiry, keys[i]});
  }
  std::vector<Seen> all(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) {
    if (is_large[i]) {
      FLUX_TRY(all[i], receive_lengths(server));
    } else {
      FLUX_TRY(const std::optional<Seen> seen, receive_dump(server, keys[i]));
      is_large[i] = !seen;
      all[i] = seen.value_or(Seen());
    }
    FLUX_TRY(const tool::RespReply deadline, server.receive());
    if (deadline.type == Type::kError) return error_of(expiry, deadline.text);
    all[i].exists = deadline.integer != -2;
    all[i].deadline = deadline.integer;
  }
  FLUX_RETURN_IF_ERROR(look_at_documents(server, keys, is_large, all));
  return all;
}

Result<int64_t> read_clock(tool::RespClient& server) {
  FLUX_TRY(const tool::RespReply time, ask(server, {"TIME"}));
  if (time.items.size() != 2) return Status(ErrorCode::kUnsupported, "the source does not tell its time");
  return parse_integer(time.items[0].text).value_or(0) * 1'000 + parse_integer(time.items[1].text).value_or(0) / 1'000;
}

}  // namespace

Result<uint64_t> Comparison::compare_all() {
  has_deadlines_ = ask(master_, {"PEXPIRETIME", ""}).status().message().find("unknown command") == std::string::npos;
  FLUX_TRY(const auto counts, read_key_counts(master_));
  uint64_t compared = 0;
  auto next_word = std::chrono::steady_clock::now() + Millis(2'000);
  for (const auto& [database, count] : counts) {
    if (!databases_.keyspace_of(database)) continue;
    FLUX_RETURN_IF_ERROR(select(database));
    uint64_t done = 0;
    const auto compare_page = [&, number = database, all = count](std::vector<std::string> keys) -> Status {
      if (follower_.state().has_skipped) {
        std::erase_if(keys, [](const std::string& key) { return key.size() > api::kKeyBytesMax; });
      }
      FLUX_RETURN_IF_ERROR(compare(number, keys));
      if (suspect_count() > kSuspectsMax) return check_equal();
      done += keys.size();
      if (std::chrono::steady_clock::now() < next_word) return {};
      next_word += Millis(2'000);
      log::info("comparing database {}: {} of {}", number, std::min(done, all), tool::counted(all, "key"));
      return {};
    };
    FLUX_RETURN_IF_ERROR(scan_keys(master_, compare_page));
    compared += done;
  }
  return compared;
}

Status Comparison::compare_surplus(uint64_t database) {
  FLUX_RETURN_IF_ERROR(select(database));
  return scan_keys(node_, [&](std::vector<std::string> keys) -> Status {
    std::erase_if(keys, [&](const std::string& key) { return !follower_.master().has_key(key); });
    for (const std::string& key : keys) master_.send({"EXISTS", key});
    std::vector<std::string> surplus;
    for (std::string& key : keys) {
      FLUX_TRY(const tool::RespReply exists, master_.receive());
      if (exists.integer == 0) surplus.push_back(std::move(key));
    }
    FLUX_RETURN_IF_ERROR(compare(database, surplus));
    return suspect_count() > kSuspectsMax ? check_equal() : Status();
  });
}

Status Comparison::compare_suspects(int64_t dumped_bytes_max) {
  earlier_ = std::exchange(suspects_, {});
  dumped_bytes_left_ = dumped_bytes_max;
  for (const auto& [database, suspects] : earlier_) {
    std::vector<std::string> keys;
    keys.reserve(suspects.size());
    for (const auto& [key, suspect] : suspects) keys.push_back(key);
    FLUX_RETURN_IF_ERROR(select(database));
    FLUX_RETURN_IF_ERROR(compare(database, keys));
  }
  return {};
}

const Comparison::Suspect* Comparison::earlier_suspect(uint64_t database, const std::string& key) const {
  const auto suspects = earlier_.find(database);
  if (suspects == earlier_.end()) return nullptr;
  const auto found = suspects->second.find(key);
  return found != suspects->second.end() ? &found->second : nullptr;
}

size_t Comparison::suspect_count() const {
  size_t count = 0;
  for (const auto& [database, keys] : suspects_) count += keys.size();
  return count;
}

Status Comparison::check_equal() const {
  if (suspects_.empty()) return {};
  const auto& [database, keys] = *suspects_.begin();
  return {ErrorCode::kDataLoss, fmt::format("the copy differs from the source in {}, such as {} of database {}; write "
                                            "such keys anew at the source, or cancel the import and begin anew",
                                            tool::counted(suspect_count(), "key"),
                                            api::key_text(keys.begin()->first.substr(0, 128)), database)};
}

// The keyspace exists once the cluster has applied the first write to the database.
Status Comparison::select(uint64_t database) {
  FLUX_RETURN_IF_ERROR(catch_up_());
  FLUX_RETURN_IF_ERROR(ask(master_, {"SELECT", std::to_string(database)}).status());
  return ask(node_, {"SELECT", *databases_.keyspace_of(database)}).status();
}

Status Comparison::compare(uint64_t database, const std::vector<std::string>& keys) {
  for (size_t from = 0; from < keys.size();) {
    const std::span<const std::string> rest =
        std::span(keys).subspan(from, std::min(keys.size() - from, 2 * kComparedAtOnce));
    for (const std::string& key : rest) master_.send({"MEMORY", "USAGE", key});
    std::vector<bool> is_large;
    int64_t bytes = 0;
    for (size_t i = 0; i < rest.size(); ++i) {
      FLUX_TRY(const tool::RespReply size, master_.receive());
      if (bytes > kComparedAtOnceBytes) continue;
      const Suspect* const suspect = earlier_suspect(database, rest[i]);
      const bool is_changing = suspect != nullptr && suspect->is_changing;
      is_large.push_back(size.integer > kDumpedBytesMax || (is_changing && size.integer > dumped_bytes_left_));
      if (!is_large.back()) bytes += size.integer, dumped_bytes_left_ -= size.integer;
    }
    FLUX_RETURN_IF_ERROR(compare_some(database, rest.first(is_large.size()), is_large));
    from += is_large.size();
  }
  return {};
}

Status Comparison::compare_some(uint64_t database, std::span<const std::string> keys,
                                const std::vector<bool>& is_large) {
  std::vector<bool> is_large_here = is_large;
  FLUX_TRY(std::vector<Seen> theirs, look_at(master_, keys, is_large_here, has_deadlines_ ? "PEXPIRETIME" : "PTTL"));
  FLUX_TRY(const int64_t now, read_clock(master_));
  FLUX_RETURN_IF_ERROR(catch_up_());
  const bool has_skipped = follower_.state().has_skipped;
  FLUX_TRY(std::vector<Seen> ours, look_at(node_, keys, is_large_here, "PEXPIRETIME"));
  for (size_t i = 0; i < keys.size(); ++i) {
    if (is_large_here[i] != is_large[i]) {
      FLUX_RETURN_IF_ERROR(compare_some(database, keys.subspan(i, 1), {true}));
      continue;
    }
    // A source that is paused hides an expired key, and does not delete it.
    const bool is_gone = !theirs[i].exists && (!ours[i].exists || (ours[i].deadline >= 0 && ours[i].deadline <= now));
    if (!has_deadlines_ && ours[i].deadline >= 0 && theirs[i].deadline >= 0) theirs[i].deadline = ours[i].deadline;
    const bool is_skipped = has_skipped && theirs[i].is_foreign && !ours[i].exists;
    if (is_large[i] && ours[i].exists && ours[i] == theirs[i]) by_length_.emplace(database, keys[i]);
    if (is_gone || is_skipped || ours[i] == theirs[i]) continue;
    const Suspect* const earlier = earlier_suspect(database, keys[i]);
    // Without a dump, nothing shows whether an element is beyond the limit.
    if (has_skipped && is_large[i] && !ours[i].exists && earlier == nullptr) {
      log::warn("the copy lacks the large key {} -> taking it for one that --skip-unsupported has left out",
                api::key_text(keys[i].substr(0, 128)));
      continue;
    }
    const bool is_changing = earlier == nullptr || earlier->digest != theirs[i].digest;
    if (!is_changing && !theirs[i].exists) surplus_.emplace(database, keys[i]);
    follower_.doubt(database, keys[i], is_changing);
    suspects_[database][keys[i]] = {theirs[i].digest, is_changing};
  }
  return {};
}

}  // namespace flux::transfer
