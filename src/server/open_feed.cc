#include "server/open_feed.h"

#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "api/key_text.h"
#include "base/log.h"
#include "base/progress.h"
#include "base/text.h"
#include "base/values.h"
#include "server/feed_snapshot.h"
#include "server/find_keyspace.h"

namespace flux::server {
namespace {

std::unique_ptr<api::FeedStream> open(const LoopServices& services, api::KeyspaceRef keyspace, const FeedPlace& place) {
  if (place.with_snapshot) {
    return watch_with_snapshot(services, keyspace, place.prefix, place.after, place.keys_read, place.timeline);
  }
  return api::with_gaps_between_timelines(
      services.feeds->watch_prefix(keyspace, place.after, place.until, place.prefix), place.timeline);
}

// The limits of a feed that nobody has set. It must not take the room of the data: above --max-memory, or on a full
// disk, the node refuses writes, and no deletion shrinks a feed.
api::FeedLimits default_limits(const api::NodeStatus& node) {
  constexpr uint64_t kPartOfRoom = 8;
  api::FeedLimits limits;
  const uint64_t room = std::min(node.memory_max_bytes == 0 ? UINT64_MAX : node.memory_max_bytes, node.disk_free_bytes);
  const uint64_t fair = room / kPartOfRoom / std::max<uint64_t>(node.groups.size(), 1);
  limits.bytes_max = std::clamp(fair, api::kFeedBytesMin, limits.bytes_max);
  return limits;
}

void begin_feed(const LoopServices& services, const std::string& keyspace, const access::Client& by,
                absl::AnyInvocable<void(const Status&)> done) {
  access::AuditLog* const log = services.access != nullptr ? services.access->audit_log() : nullptr;
  done = with_audit(access::AuditLine(log, services.loop->wall_now(), by, "keyspace/feed", keyspace + ", for a watch"),
                    std::move(done));
  services.admin->status([&services, keyspace, done = std::move(done)](const api::NodeStatus& node) mutable {
    const api::FeedLimits limits = default_limits(node);
    if (limits.bytes_max < api::FeedLimits().bytes_max) {
      log::warn("this node has little room -> a new feed keeps {} a group; 'fluxctl keyspace feed' can raise that",
                human_bytes(static_cast<double>(limits.bytes_max)));
    }
    services.admin->change_cluster(
        {.request = api::SetFeed{.keyspace = keyspace, .limits = limits}, .expected = {}},
        [done = std::move(done)](const api::ClusterReply& reply) mutable { done(reply.status); });
  });
}

void begin_and_open(const LoopServices& services, api::KeyspaceRef keyspace, const FeedPlace& place, FeedOpened done) {
  if (services.admin->has_feed(keyspace)) return done(open(services, keyspace, place));
  if (!place.may_begin) return done(Status(ErrorCode::kPrecondition, "the keyspace has no change feed"));
  begin_feed(services, place.keyspace, place.by,
             [&services, keyspace, place, done = std::move(done)](const Status& status) mutable {
               if (!status.ok()) return done(status);
               done(open(services, keyspace, place));
             });
}

}  // namespace

void newest_version(const LoopServices& services, api::KeyspaceRef keyspace,
                    absl::AnyInvocable<void(const Result<Version>&)> done) {
  // A count asks every group.
  services.kv->read({.what = api::CountRequest(), .keyspace = keyspace, .consistency = api::Consistency::kLinearizable},
                    [done = std::move(done)](const api::ReadReply& reply) mutable {
                      reply.status.ok() ? done(reply.position.version) : done(reply.status);
                    });
}

void open_feed(const LoopServices& services, const FeedPlace& place, FeedOpened done) {
  if (services.feeds == nullptr) return done(Status(ErrorCode::kUnsupported, "this node has no change feeds"));
  const Result<api::KeyspaceRef> keyspace = find_keyspace(*services.admin, place.keyspace);
  if (!keyspace.ok()) return done(keyspace.status());
  if (place.keys_read && !place.with_snapshot) {
    return done(Status(ErrorCode::kInvalidArgument, "this place is among the keys of a watch with snapshot=yes"));
  }
  // Clocks may differ a little.
  constexpr uint64_t kAheadMaxMs = 60'000;
  if (!place.after || wall_of(*place.after).value() <= services.loop->wall_now().value() + kAheadMaxMs) {
    return begin_and_open(services, *keyspace, place, std::move(done));
  }
  // The clock of this node may be the wrong one.
  newest_version(
      services, *keyspace,
      [&services, keyspace = *keyspace, place, done = std::move(done)](const Result<Version>& newest) mutable {
        if (!newest.ok()) return done(newest.status());
        if (*place.after > *newest)
          return done(Status(ErrorCode::kInvalidArgument, "a watch cannot begin in the future"));
        begin_and_open(services, keyspace, place, std::move(done));
      });
}

void open_key_feed(const LoopServices& services, const std::string& keyspace, FeedOpened done) {
  services.admin->status([&services, keyspace, done = std::move(done)](const api::NodeStatus& node) mutable {
    const std::optional<api::KeyspaceRef> found = services.admin->keyspace(keyspace);
    if (node.cluster_version >= kVersion2 && found && services.feeds != nullptr) {
      return done(services.feeds->watch_keys(*found));
    }
    open_feed(services, {.keyspace = keyspace, .after = {}, .by = {"(a subscriber)", {}, {}, "resp"}}, std::move(done));
  });
}

void begin_feed(const LoopServices& services, api::KeyspaceRef keyspace, access::Client by,
                absl::AnyInvocable<void(const Status&)> done) {
  services.admin->cluster(
      {}, [&services, keyspace, by = std::move(by), done = std::move(done)](Result<api::ClusterView> view) mutable {
        if (!view.ok()) return done(view.status());
        const auto found = std::find_if(view->keyspaces.begin(), view->keyspaces.end(),
                                        [&](const api::KeyspaceView& each) { return each.id == keyspace.id; });
        if (found == view->keyspaces.end()) return done(Status(ErrorCode::kNotFound, "there is no such keyspace"));
        if (found->feed) return done({});
        begin_feed(services, found->name, by, std::move(done));
      });
}

Result<Version> parse_place(const std::string& text, Edge edge) {
  const std::optional<int64_t> number = parse_integer(text);
  if (number && *number >= 0) return Version(static_cast<uint64_t>(*number));
  // The SQL archive writes UTC as "2026-01-31 12:00:00.123". People, who may mean their local time, type no fraction.
  const bool is_of_sql = text.size() >= 23 && text[10] == ' ' && text[19] == '.' &&
                         text.find_first_not_of("0123456789", 20) == std::string::npos;
  const Result<WallMillis> time = parse_date_time(is_of_sql ? text + "Z" : text);
  if (time.ok()) return Version(version_at(edge == Edge::kBefore ? *time : *time + 1).value() - 1);
  return invalid_argument(
      fmt::format("'{}' is neither a version nor a time: it {}", api::key_text(text), time.status().message()));
}

std::string keys_read_text(const api::KeysRead& place) {
  return fmt::format("{}.{}.{}", place.start.value(), place.newest.value(), absl::WebSafeBase64Escape(place.cursor));
}

std::optional<api::KeysRead> parse_keys_read(std::string_view text) {
  const size_t first = text.find('.');
  const size_t second = first == std::string_view::npos ? first : text.find('.', first + 1);
  if (second == std::string_view::npos) return std::nullopt;
  const std::optional<int64_t> start = parse_integer(text.substr(0, first));
  const std::optional<int64_t> newest = parse_integer(text.substr(first + 1, second - first - 1));
  const std::string_view cursor = text.substr(second + 1);
  api::KeysRead place;
  if (!start || !newest || *start < 0 || *newest < 0 ||
      !absl::WebSafeBase64Unescape({cursor.data(), cursor.size()}, &place.cursor)) {
    return std::nullopt;
  }
  place.start = Version(static_cast<uint64_t>(*start));
  place.newest = Version(static_cast<uint64_t>(*newest));
  return place;
}

Status feed_is_silent() {
  return {ErrorCode::kUnavailable, "this node hears nothing from a group of the keyspace; ask another node"};
}

}  // namespace flux::server
