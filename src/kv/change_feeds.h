// The change feeds of a group: for each keyspace that has one, the recent changes to its keys, with their values
// (api/feed.h). They are replicated with the data, so that any replica can pass them on, and a new leader goes on.
//
//   kMeta     "feed/" keyspace (4, BE)                     FeedHead
//   kChanges  0xFF | keyspace (4, BE) | version (8, BE)    the changes of one or more requests of a log entry; the
//                                                          version of the last request
//
// A keyspace may also have a key feed: the same changes without values, for the events of keys. It is a feed of its
// own, whose stored keys have 4 zero bytes before the keyspace.
//
// From cluster version 3 on, the values of spread strings are in a history of their own (string_history.h).
//
// A feed consists of segments. When the whole feed is too large, or its first segment too old, that segment is
// forgotten. So a feed is cut at the same place on all replicas, without a command for it.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <absl/functional/function_ref.h>

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/feed.h"
#include "base/cluster_version.h"
#include "engine/engine.h"
#include "kv/change_sink.h"
#include "kv/string_history.h"

namespace flux::kv {

class Draft;

inline constexpr std::string_view kFeedPrefix = "feed/";

// Returns the id by which ChangeFeeds knows the key feed of a keyspace. No keyspace has such an id.
constexpr KeyspaceId key_feed_of(KeyspaceId keyspace) { return keyspace + (api::kKeyspaceIdMax.value() + 1); }

struct FeedHead {
  struct Segment {
    Version through;  // of its last change
    uint64_t bytes = 0;
    static void fields(auto& self, auto& io) { io(fixed(self.through), self.bytes); }
    bool operator==(const Segment&) const = default;
  };
  api::FeedLimits limits;
  Version begin;                     // as in api::FeedPage
  std::deque<Segment> segments;      // those that are complete
  std::map<GroupId, Version> peers;  // as in api::FeedPage
  static void fields(auto& self, auto& io) { io(self.limits, fixed(self.begin), self.segments, self.peers); }
  bool operator==(const FeedHead&) const = default;
};

class ChangeFeeds final : public ChangeSink {
 public:
  // Reads the heads from the engine. Call it after construction and after a snapshot was loaded.
  Status load(engine::Engine& engine);

  // Null if the keyspace has no feed.
  const FeedHead* find(KeyspaceId keyspace) const;
  // The keyspaces that have a key feed.
  std::vector<KeyspaceId> key_feeds() const;
  // The bytes of all feeds.
  uint64_t bytes() const;
  // Return the limits of the feeds with values, and the version after which each of them has every change.
  std::map<KeyspaceId, api::FeedLimits> limits() const;
  Version begin() const;

  // Begins the feed of a keyspace, or changes its limits. `is_first`: this group has never had a key of the keyspace,
  // so the feed has all changes.
  void begin(Draft& draft, KeyspaceId keyspace, const api::FeedLimits& limits, Version version, bool is_first);
  void end(Draft& draft, KeyspaceId keyspace);

  // ChangeSink. Changes are kept in memory until the end of their request or log entry.
  void on_change(Draft& draft, const Change& change) override;
  // Does nothing: clear() knows which part of the range the group serves.
  void on_clear(Draft&, std::string_view, std::string_view, Version) override {}

  // Ranges of encoded keys lie in one keyspace; an empty end is no bound.
  // All keys of a range were deleted.
  void clear(Draft& draft, std::string_view start, std::string_view end, Version version);
  // The group serves a range from now on. `source` has served it until its clock was `source_clock`.
  void take(Draft& draft, std::string_view start, std::string_view end, GroupId source, Version source_clock,
            Version version);
  // The feeds of the keyspace of `start` begin anew, so their readers are told of a gap.
  void forget_all(Draft& draft, std::string_view start, Version version);
  // The group `to` will serve a range that this one has served.
  void give(std::string_view start, GroupId to, Version version);

  // `rules`: the cluster version under which the next request is applied. `clock`: the log's clock for it.
  void begin_request(ClusterVersion rules, WallMillis clock) {
    rules_ = rules;
    clock_ = clock;
  }
  // Stores large changes after each request, and all others at the end of the log entry.
  void end_request(Draft& draft, Version version);
  void end_entry(Draft& draft, Version last);

  // The changes between these two calls are those of a transaction over groups. Their versions ascend, but may be
  // earlier than `place`, the version of the request, and so than stored ones. `newest`: the group's version after
  // them. REQUIRES: the engine gets the draft's changes between the two calls, before the first of the transaction.
  void begin_commit(Draft& draft, Version place, Version newest, WallMillis clock);
  Status end_commit(Draft& draft, engine::Engine& engine);

  // Removes the changes up to `after`, and those later than `through`.
  static Status keep_between(Version after, Version through, std::string& changes);
  // Appends to `changes` those after the version `after`, record by record, until there are about `bytes_max`. Returns
  // up to which version they are complete; nullopt: as far as the group has come.
  static Result<std::optional<Version>> read(engine::Engine& engine, KeyspaceId keyspace, Version after,
                                             size_t bytes_max, std::string& changes);
  // Makes changes that read() has returned fit for readers; see StringHistory::fill_in(). REQUIRES: there is the feed.
  Result<StringHistory::Filled> fill_in(engine::Engine& engine, KeyspaceId keyspace, Version after, size_t bytes_wanted,
                                        std::string& changes) const;

 private:
  struct Feed {
    explicit Feed(KeyspaceId keyspace) : strings(keyspace) {}
    FeedHead head;
    uint64_t open_bytes = 0;    // of the segment that is not complete yet
    std::string changes;        // those that are not stored yet
    size_t joined_bytes = 0;    // the size of `changes` after join() has last run on them
    bool has_new_head = false;  // `head` has changed since it was stored
    StringHistory strings;
    size_t base_bytes = 0;  // that the present request or commit has added to `strings`
  };
  using Feeds = std::map<KeyspaceId, Feed>;
  // Calls `visit` with each feed that the keyspace of the key has.
  void for_each_feed(std::string_view encoded_key, absl::FunctionRef<void(Feeds::value_type&)> visit);
  void add_change(Draft& draft, Feeds::value_type& feed, const Change& change) const;
  // Returns the encoded place of the new value in the history of strings.
  std::string add_string(Draft& draft, Feeds::value_type& feed, const Change& change, api::Change& stored) const;
  // Adds a change. If its request changes more than a page can hold, changes lose their old values, or the feed begins
  // anew after that request.
  void append(Draft& draft, Feeds::value_type& feed, api::Change change) const;
  // Drops the values that a later change of the same request replaces, and makes the rest fit a page as append() says.
  static void join(Draft& draft, KeyspaceId keyspace, Feed& feed, Version version);
  // Stores the changes of a commit among those that are stored already.
  Status merge(Draft& draft, engine::Engine& engine, KeyspaceId keyspace, Feed& feed) const;
  static void begin_anew(Draft& draft, KeyspaceId keyspace, Feed& feed, Version version);
  // Stores the changes as one record.
  static void store(Draft& draft, KeyspaceId keyspace, Feed& feed, Version last);
  // Forgets segments until the feed is within its limits.
  static void cut(Draft& draft, KeyspaceId keyspace, Feed& feed, Version now);

  Feeds feeds_;
  Version commit_end_;  // see begin_commit(); a feed that must begin anew does so after this version
  WallMillis clock_;    // of the current request
  ClusterVersion rules_;
};

}  // namespace flux::kv
