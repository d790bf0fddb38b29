// Reads the change feed of a keyspace: merges the feeds that the groups keep of their parts (api/feed.h).
//
// The changes of a key come in the order of their versions, also while its shard moves. Changes of different keys may
// overtake each other. Groups that have exchanged shards name each other, so the reader finds every group that has had
// a part of the keyspace since it began; docs/design/0016-change-feeds.md explains why none is missed.
//
// The changes of a batch are of one timeline. api::with_gaps_between_timelines() tells of the gap when it changes.
//
// Owned by one loop.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "api/feed_stream.h"
#include "api/kv_service.h"
#include "env/loop.h"

namespace flux::client {

class FeedReader final : public api::FeedStream {
 public:
  // The groups that own parts of the keyspace now.
  using Groups = std::function<std::vector<GroupId>()>;
  struct Options {
    api::KeyspaceRef keyspace;
    std::optional<Version> after;  // delivers all changes after this version; nullopt: those from now on
    Version until = {};            // each group must go so far soon, even if it is idle
    size_t page_bytes = 1_MiB;
    std::string prefix = {};  // leaves out the changes of keys that do not begin with it
    bool keys_only = false;   // as in api::FeedRequest
  };

  // `kv` must outlive the reader.
  FeedReader(env::Loop& loop, api::KvService& kv, Groups groups, Options options);
  ~FeedReader() override;
  FeedReader(const FeedReader&) = delete;
  FeedReader& operator=(const FeedReader&) = delete;

  // Reads at most one page of each group ahead.
  void next(api::TakeBatch done) override;
  uint64_t catch_up() override;
  // Every change after this version is delivered. A reader that begins with the present gets only some of those
  // between its first resolved version and this one, because the groups are not equally far. Known with the first
  // batch.
  Version begin() const { return begin_; }

 private:
  struct Page {
    std::string bytes;
    api::FeedPage head;  // points into `bytes`
    std::optional<uint64_t> timeline;
    std::vector<api::Change> changes;
    std::deque<std::string> joined_texts;  // the changes that were joined point into them
    size_t next = 0;                       // the first change that was not delivered yet
  };
  struct Source {
    Version through;  // where the next page begins
    bool is_asked = false;
    bool has_part = false;  // as its last page has said
    std::shared_ptr<Page> page;
    // The calls of catch_up() that the source has fulfilled, and those that it will have once it is through `goal`.
    uint64_t caught_up = 0;
    uint64_t caught_up_at_goal = 0;
    Version goal = {};
    bool is_catching_up = false;  // a linearizable read is under way, maybe beside the one that waits

    // All of its changes up to here were delivered.
    Version delivered() const;
  };

  void ask(GroupId group, Source& source);
  // `catches_up`: the calls of catch_up() before the read; 0 for a read that waits for changes.
  void take(GroupId group, const api::ReadReply& reply, uint64_t catches_up);
  void drop(GroupId group);
  void start_again();
  void retry_later();
  // Adds the groups with which others have exchanged shards since the reader's place.
  void add_peers(const Source& source);
  bool try_to_start();
  bool covers_keyspace() const;
  bool has_present_pages();
  bool agree_on_timeline();
  void go_on();
  Version least_through() const;
  // Moves changes of one page to batch_, as many as may be delivered now. Returns whether a page was finished or has
  // given some.
  bool finish_page();
  // Returns whether the source's page is finished.
  bool collect(Source& source);
  // Answers next() in another turn.
  void deliver();

  env::Loop& loop_;
  api::KvService& kv_;
  const Groups groups_;
  const Options options_;
  std::optional<Version> after_;  // as in Options, for the next start
  std::map<GroupId, Source> sources_;
  std::map<GroupId, Version> gone_;    // groups that exist no longer, and up to where nobody needs them
  std::map<GroupId, Version> needed_;  // up to where each group must be read before it may go
  bool is_started_ = false;
  uint64_t starts_ = 0;  // answers to questions before the last start are ignored
  Version least_;        // the first pages must go so far
  Version begin_;
  bool is_delivering_ = false;
  env::TimerId retry_;
  Status refusal_;        // why the groups' feeds may not be read
  api::TakeBatch next_;   // null: nobody waits
  api::FeedBatch batch_;  // the next one
  Version resolved_;
  std::optional<uint64_t> timeline_;  // of the pages since the start
  uint64_t catch_ups_ = 0;            // so far
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace flux::client
