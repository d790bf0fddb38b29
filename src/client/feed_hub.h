// Lets many watchers of a feed share one reader.
//
// For each keyspace that somebody watches, the hub reads the feed once and keeps the newest batches. A watcher is a
// place in them. One that begins earlier, or is so slow that its place is forgotten, reads the feed by itself until it
// has caught up. So a watcher that never asks costs only its place. A watcher of a prefix leaves the others for good
// when they read the edits of a large string, each of which brings the whole value.
//
// Owned by one loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "client/feed_reader.h"

namespace flux::client {

class FeedHub final : public api::FeedService {
 public:
  // The groups that own parts of a keyspace now.
  using Groups = std::function<std::vector<GroupId>(api::KeyspaceRef)>;

  // `kv` must outlive the hub. The hub keeps batches of up to `bytes_max` for each keyspace.
  FeedHub(env::Loop& loop, api::KvService& kv, Groups groups, size_t bytes_max = 8_MiB);
  ~FeedHub() override;

  std::unique_ptr<api::FeedStream> watch(api::KeyspaceRef keyspace, std::optional<Version> after) override;
  std::unique_ptr<api::FeedStream> read(api::KeyspaceRef keyspace, Version after, Version until) override;
  std::unique_ptr<api::FeedStream> watch_prefix(api::KeyspaceRef keyspace, std::optional<Version> after,
                                                std::optional<Version> until, std::string_view prefix) override;
  std::unique_ptr<api::FeedStream> watch_keys(api::KeyspaceRef keyspace) override;

 private:
  std::unique_ptr<FeedReader> open(api::KeyspaceRef keyspace, std::optional<Version> after, Version until = {},
                                   std::string_view prefix = {});

  class Tail;
  class Watcher;

  env::Loop& loop_;
  api::KvService& kv_;
  const Groups groups_;
  const size_t bytes_max_;
  std::map<KeyspaceId, std::weak_ptr<Tail>> tails_;  // of the keyspaces that are watched
};

}  // namespace flux::client
