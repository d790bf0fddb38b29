#include "transfer/copy_writer.h"

#include <fmt/core.h>
#include <algorithm>

#include "api/key_text.h"
#include "api/limits.h"
#include "api/request_codec.h"
#include "api/slot.h"
#include "backup/loader.h"
#include "base/log.h"
#include "transfer/lanes.h"
#include "transfer/snapshot.h"

namespace flux::transfer {
namespace {

// Groups forget a session after an hour without a request.
constexpr Micros kSessionRenewedAfter = std::chrono::minutes(10);
constexpr size_t kReplacedAtOnceBytes = 256_KiB;

Status add_write(std::vector<Translated>& writes, uint64_t database, const api::Command& command) {
  writes.push_back({.kind = Translated::Kind::kWrite, .database = database});
  return api::append_request(writes.back().request, {.commands = {&command, 1}});
}

api::Restore restore_of(const Fetched& value, const rdb::Piece& piece, ClusterVersion version) {
  api::Expiry expiry;
  if (value.deadline) expiry = {api::Expiry::Kind::kAt, static_cast<int64_t>(value.deadline->value())};
  return {.key = value.key,
          .type = piece.type,
          .contents = piece.contents,
          .expiry = expiry,
          .replace = true,
          .is_document = piece.is_document && version >= kVersion4};
}

}  // namespace

Result<api::SessionRef> CopyWriter::next_in_session() {
  const MonoTime now = destination_.target().connection().now();
  if (session_.client == 0 || now >= session_opened_ + kSessionRenewedAfter) {
    FLUX_TRY(const uint64_t client, destination_.open_session());
    session_ = {.client = client};
    session_opened_ = now;
  }
  ++session_.sequence;
  return session_;
}

Result<size_t> CopyWriter::send(std::span<const Translated> writes, api::SessionRef session) {
  std::vector<api::Command> commands;
  std::vector<size_t> ends;  // of the writes, among the commands
  size_t bytes = 0;
  for (const Translated& write : writes) {
    if (!api::fits_log(bytes += write.request.size()))
      return Status(ErrorCode::kTooLarge, "a command of the source is larger than an entry of the log");
    FLUX_RETURN_IF_ERROR(api::decode_commands(write.request, commands));
    ends.push_back(commands.size());
  }
  FLUX_TRY(const api::KeyspaceRef keyspace, destination_.keyspace_of(writes.front().database));
  FLUX_TRY(const uint64_t left, destination_.write(keyspace, std::move(commands), session));
  // A write of several commands only sets and deletes, so the request never stops within one.
  return static_cast<size_t>(std::ranges::upper_bound(ends, ends.back() - std::min<size_t>(left, ends.back())) -
                             ends.begin());
}

Status CopyWriter::clear(std::optional<uint64_t> database, const std::stop_token& stop) {
  for (const auto& [number, keyspace] : destination_.keyspaces()) {
    if (database.value_or(number) != number) continue;
    if (!setting_.master.slots.empty() && keyspace.kind != api::KeyspaceKind::kHash) {
      return invalid_argument("a cluster can be followed only into a keyspace of the kind hash");
    }
    std::vector<api::KeyRange> ranges;
    const std::string prefix = api::keyspace_prefix(keyspace);
    for (const auto& [first, last] : setting_.master.slots) {
      ranges.push_back({prefix + api::slot_start(first), prefix + api::slot_start(static_cast<uint16_t>(last + 1))});
    }
    if (ranges.empty()) ranges.push_back(api::keyspace_range(keyspace));
    std::vector<api::Command> commands;
    commands.reserve(ranges.size());
    for (const api::KeyRange& range : ranges) commands.emplace_back(api::DeleteRange{range.start, range.end});
    FLUX_TRY(const api::SessionRef session, next_in_session());
    // Only the same request is safe while an earlier try may still arrive.
    FLUX_RETURN_IF_ERROR(
        persist("the cluster", stop, [&] { return destination_.write(keyspace, commands, session).status(); }));
  }
  return {};
}

Result<bool> CopyWriter::replace(uint64_t database, std::span<const Fetched> values, const std::stop_token& stop) {
  const bool has_keyspace = destination_.keyspaces().contains(database);
  std::vector<Translated> writes;
  std::vector<const Fetched*> large;
  bool has_skipped = false;
  for (const Fetched& value : values) {
    const rdb::Loss loss =
        value.payload ? value.read(kCheckLimits, [](const rdb::Piece&) { return true; }) : rdb::Loss();
    if (!loss.what.empty()) FLUX_RETURN_IF_ERROR(leave_out(value, loss));
    has_skipped = has_skipped || !loss.what.empty();
    std::optional<Status> restored;
    const auto take_first = [&](const rdb::Piece& piece) {
      const bool is_small = piece.is_last && piece.contents.size() <= api::kAnswerBytesMax;
      if (is_small) restored = add_write(writes, database, restore_of(value, piece, destination_.target().version()));
      if (!is_small) large.push_back(&value);
      return false;
    };
    if (value.payload && !loss.is_whole) value.read(kPieceLimits, take_first);
    if (restored) FLUX_RETURN_IF_ERROR(*restored);
    if (restored || !has_keyspace || value.key.size() > api::kKeyBytesMax) continue;
    FLUX_RETURN_IF_ERROR(add_write(writes, database, api::Delete{.key = value.key}));
  }
  FLUX_RETURN_IF_ERROR(send_all(std::move(writes), stop));
  if (!large.empty()) FLUX_RETURN_IF_ERROR(persist("the cluster", stop, [&] { return load(database, large); }));
  return has_skipped;
}

Status CopyWriter::leave_out(const Fetched& value, const rdb::Loss& loss) {
  constexpr size_t kToldMax = 100;
  const std::string what =
      fmt::format("FluxKV has no place for {}, as in key {}", loss.what, api::key_text(value.key.substr(0, 128)));
  if (!setting_.skips_unsupported) {
    return {ErrorCode::kPrecondition, what + "; delete it at the source, or add --skip-unsupported, and go on"};
  }
  if (told_losses_.size() < kToldMax && told_losses_.insert(loss.what).second) {
    log::warn("{} -> skipping it and its like", what);
  }
  return {};
}

Status CopyWriter::send_all(std::vector<Translated> writes, const std::stop_token& stop) {
  if (const MonoTime now = destination_.target().connection().now(); now >= routes_due_) {
    FLUX_TRY(const ctrl::State state, destination_.target().state());
    routes_ = state.config();
    routes_due_ = now + kRoutesKeptFor;
  }
  FLUX_RETURN_IF_ERROR(sort_into_lanes(writes, routes_, destination_.databases()));
  for (std::span<const Translated> rest = writes; !rest.empty();) {
    const size_t in_lane = first_lane_of(rest);
    size_t count = 0;
    for (size_t bytes = 0; count < in_lane && bytes < kReplacedAtOnceBytes; ++count)
      bytes += rest[count].request.size();
    FLUX_TRY(const api::SessionRef session, next_in_session());
    FLUX_RETURN_IF_ERROR(persist("the cluster", stop, [&]() -> Status {
      FLUX_TRY(const size_t sent, send(rest.first(count), session));
      rest = rest.subspan(sent);
      return {};
    }));
  }
  return {};
}

// REQUIRES: the keys are deleted, because a load keeps a key that exists.
Status CopyWriter::load(uint64_t database, std::span<const Fetched* const> values) {
  FLUX_TRY(const api::KeyspaceRef keyspace, destination_.keyspace_of(database));
  backup::Loader loader(destination_.target(), api::Load::Mode::kKeep, [](size_t) {});
  for (const Fetched* const value : values) {
    const auto pieces = [&](backup::Loader::PieceVisitor take) {
      value->read(kPieceLimits, [&](const rdb::Piece& each) {
        return take(each.type, each.contents, each.is_last, each.is_document);
      });
      return Status();
    };
    FLUX_RETURN_IF_ERROR(loader.add(keyspace, value->key, value->deadline, {}, pieces));
  }
  FLUX_RETURN_IF_ERROR(loader.drain());
  return destination_.fence();
}

}  // namespace flux::transfer
