#include "transfer/fetcher.h"

#include <algorithm>

#include "api/slot.h"
#include "backup/connection.h"
#include "base/text.h"
#include "rdb/dump.h"
#include "rdb/value_reader.h"

namespace flux::transfer {
namespace {

// The master serves nobody else while it dumps one batch.
constexpr size_t kFetchedKeysMax = 500;
constexpr int64_t kFetchedBytesMax = 4_MiB;
// For a master that does not tell the size of a key.
constexpr int64_t kGuessedKeyBytes = 64_KiB;

Status refusal_of(std::string_view command, const std::string& error) {
  return error.starts_with("WRONGTYPE") ? Status(ErrorCode::kUnavailable, "a document has been replaced meanwhile")
                                        : error_of(command, error);
}

Result<tool::RespReply> receive_answer_to(tool::RespClient& server, std::string_view command) {
  FLUX_TRY(tool::RespReply answer, server.receive());
  if (answer.type == tool::RespReply::Type::kError) return refusal_of(command, answer.text);
  return answer;
}

}  // namespace

rdb::Loss Fetched::read(rdb::PieceLimits limits, rdb::PieceVisitor visit) const {
  rdb::Loss unknown{.what = "a value in a format that this release does not know", .is_whole = true};
  const std::optional<std::string_view> body = rdb::body_of_dump(*payload);
  if (!body) return unknown;
  const bool is_marked = rdb::has_document_mark(*body);
  const auto with_mark = [&](rdb::Piece piece) { return piece.is_document |= is_marked, visit(piece); };
  rdb::PieceMaker pieces(limits, with_mark);
  rdb::Input in(*body);
  const uint8_t type = in.u8();
  rdb::Loss loss = rdb::read_value(in, type, rdb::family_of_body(*body), pieces);
  if (loss.is_whole || pieces.is_stopped()) return loss;
  if (!in.done() && !is_marked) return unknown;
  const std::string_view excess = rdb::excess_of(key.size(), type, pieces);
  return excess.empty() ? loss : rdb::Loss{.what = std::string(excess), .is_whole = true};
}

// Answers may be left on the connection.
template <typename T>
Result<T> Fetcher::hang_up_after_error(Result<T> result) {
  if (!result.ok()) server_.reset();
  return result;
}

Result<tool::RespClient*> Fetcher::server(uint64_t database) {
  if (server_ == nullptr) {
    FLUX_TRY(const env::Address address, source_.locate(master_));
    FLUX_TRY(auto fresh, source_.connect(address));
    // Reads of the import should not keep a key from being evicted. Redis has this since version 7.2.
    FLUX_RETURN_IF_ERROR(fresh->call({"CLIENT", "NO-TOUCH", "on"}).status());
    FLUX_TRY(const tool::RespReply probe, fresh->call({"PEXPIRETIME", ""}));
    has_deadlines_ = probe.text.find("unknown command") == std::string::npos;
    server_ = std::move(fresh);
    database_ = 0;
  }
  if (database != database_) {
    FLUX_RETURN_IF_ERROR(hang_up_after_error(ask(*server_, {"SELECT", std::to_string(database)})).status());
    database_ = database;
  }
  return server_.get();
}

Result<Fetcher::Names> Fetcher::keys_named_by(std::span<const std::string_view> words) {
  return hang_up_after_error(ask_for_keys(words));
}

Result<Fetcher::Names> Fetcher::ask_for_keys(std::span<const std::string_view> words) {
  FLUX_TRY(const KeyPositions at, positions_of(lower(words.front())));
  Names names;
  if (at.first > 0) {
    const int64_t last = std::min(at.last < 0 ? std::ssize(words) + at.last : at.last, std::ssize(words) - 1);
    for (int64_t i = at.first; i <= last; i += at.step) names.emplace_back(words[static_cast<size_t>(i)]);
    return names;
  }
  FLUX_TRY(tool::RespClient* const master, server(database_));
  std::vector<std::string_view> question = {"COMMAND", "GETKEYS"};
  question.insert(question.end(), words.begin(), words.end());
  master->send(question);
  FLUX_TRY(tool::RespReply answer, master->receive());
  // With ERR the master says that there are none.
  if (answer.type == tool::RespReply::Type::kError && !answer.text.starts_with("ERR ")) {
    return error_of("COMMAND GETKEYS", answer.text);
  }
  for (tool::RespReply& key : answer.items) names.push_back(std::move(key.text));
  return names;
}

Result<Fetcher::KeyPositions> Fetcher::positions_of(const std::string& command) {
  constexpr size_t kKnownMax = 1'000;
  if (const auto known = positions_.find(command); known != positions_.end()) return known->second;
  FLUX_TRY(tool::RespClient* const master, server(database_));
  FLUX_TRY(const tool::RespReply answer, ask(*master, {"COMMAND", "INFO", command}));
  KeyPositions at;
  if (answer.items.size() == 1 && answer.items[0].items.size() >= 6) {
    const std::vector<tool::RespReply>& info = answer.items[0].items;  // name, arity, flags, first, last, step
    if (std::ranges::count(info[2].items, "movablekeys", &tool::RespReply::text) == 0) {
      at = {info[3].integer, info[4].integer, std::max<int64_t>(info[5].integer, 1)};
    }
  }
  if (positions_.size() < kKnownMax) positions_[command] = at;
  return at;
}

uint16_t Fetcher::slot_of(const std::string& key) const {
  return master_.slots.empty() ? 0 : api::slot_of(key).value();
}

Status Fetcher::fetch(uint64_t database, Names keys, Place place,
                      absl::FunctionRef<Status(std::span<const Fetched>)> take) {
  if (place == Place::kExact) std::ranges::sort(keys, {}, [this](const auto& key) { return slot_of(key); });
  for (std::span<const std::string> rest = keys; !rest.empty();) {
    Result<std::vector<Fetched>> values = hang_up_after_error(fetch_first(database, rest, place, "DUMP"));
    Status fetched = values.ok() ? fetch_texts(database, *values, place) : values.status();
    if (!fetched.ok()) return std::move(fetched).with("fetching keys from the source");
    FLUX_RETURN_IF_ERROR(take(*values));
    rest = rest.subspan(values->size());
  }
  return {};
}

// Replaces the documents that only their module can read by their texts.
Status Fetcher::fetch_texts(uint64_t database, std::span<Fetched> values, Place place) {
  std::vector<Fetched*> documents;
  Names keys;
  for (Fetched& value : values) {
    if (value.payload && rdb::is_unread_document(*value.payload))
      documents.push_back(&value), keys.push_back(value.key);
  }
  for (size_t done = 0; done < keys.size();) {
    FLUX_TRY(std::vector<Fetched> texts,
             hang_up_after_error(fetch_first(database, std::span(keys).subspan(done), place, "JSON.GET")));
    for (Fetched& text : texts) {
      if (text.payload) {
        FLUX_TRY(text.payload, rdb::write_dump_of_module(*text.payload));
      }
      *documents[done++] = std::move(text);
    }
  }
  return {};
}

// A transaction ties the values to an offset. In a cluster it must stay within a slot.
Result<std::vector<Fetched>> Fetcher::fetch_first(uint64_t database, std::span<const std::string> keys, Place place,
                                                  std::string_view command) {
  FLUX_TRY(tool::RespClient* const master, server(database));
  FLUX_TRY(const size_t count, count_fitting(keys.first(std::min(keys.size(), kFetchedKeysMax))));
  std::vector<Fetched> values(count);
  std::vector<std::span<Fetched>> groups;
  for (size_t from = 0, to = 0; from < count; from = to) {
    if (place == Place::kExact) master->send({"MULTI"});
    for (; to < count && slot_of(keys[to]) == slot_of(keys[from]); ++to) {
      values[to].key = keys[to];
      master->send({command, keys[to]});
      master->send({has_deadlines_ ? "PEXPIRETIME" : "PTTL", keys[to]});
    }
    if (place == Place::kExact) master->send({"INFO", "replication"}), master->send({"EXEC"});
    groups.push_back(std::span(values).subspan(from, to - from));
  }
  for (const std::span<Fetched> group : groups) FLUX_RETURN_IF_ERROR(receive_group(group, place, command));
  return values;
}

Result<size_t> Fetcher::count_fitting(std::span<const std::string> keys) {
  if (keys.size() == 1) return keys.size();
  for (const std::string& key : keys) server_->send({"MEMORY", "USAGE", key});
  size_t count = 0;
  int64_t bytes = 0;
  for (size_t i = 0; i < keys.size(); ++i) {
    FLUX_TRY(const tool::RespReply size, server_->receive());
    bytes += size.type == tool::RespReply::Type::kError ? kGuessedKeyBytes : std::max<int64_t>(size.integer, 0);
    if (i == 0 || bytes <= kFetchedBytesMax) ++count;
  }
  return count;
}

Status Fetcher::receive_group(std::span<Fetched> group, Place place, std::string_view command) {
  if (place == Place::kExact) FLUX_RETURN_IF_ERROR(receive_answer_to(*server_, "MULTI").status());
  tool::RespReply all;
  for (size_t i = 0; i < 2 * group.size(); ++i) {
    FLUX_TRY(all.items.emplace_back(), receive_answer_to(*server_, i % 2 == 0 ? command : "PEXPIRETIME"));
  }
  StreamPlace at;
  if (place == Place::kExact) {
    FLUX_RETURN_IF_ERROR(receive_answer_to(*server_, "INFO").status());
    FLUX_TRY(all, receive_answer_to(*server_, "EXEC"));
    auto facts = parse_info(all.items.size() == 2 * group.size() + 1 ? all.items.back().text : "");
    const int64_t offset = parse_integer(facts["master_repl_offset"]).value_or(-1);
    if (offset < 0) return {ErrorCode::kUnsupported, "the source does not say how far its replication is"};
    at = {.history = facts["master_replid"], .offset = static_cast<uint64_t>(offset)};
  }
  const uint64_t now = has_deadlines_ ? 0 : backup::system_wall_now().value();
  for (size_t i = 0; i < group.size(); ++i) {
    tool::RespReply& dump = all.items[2 * i];
    const tool::RespReply& deadline = all.items[2 * i + 1];
    if (dump.type == tool::RespReply::Type::kError) return refusal_of(command, dump.text);
    if (deadline.type == tool::RespReply::Type::kError) return error_of("PEXPIRETIME", deadline.text);
    group[i].place = at;
    if (dump.type != tool::RespReply::Type::kBulk || deadline.integer == -2) continue;
    group[i].payload = std::move(dump.text);
    if (deadline.integer >= 0) group[i].deadline = WallMillis(now + static_cast<uint64_t>(deadline.integer));
  }
  return {};
}

}  // namespace flux::transfer
