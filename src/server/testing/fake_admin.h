// An admin service that answers in a later turn of its loop, as the real one does, and records what it was asked.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "api/admin_service.h"
#include "env/loop.h"

namespace flux::server::testing {

class FakeAdmin final : public api::AdminService {
 public:
  explicit FakeAdmin(env::Loop& loop) : loop_(loop) {}

  ClusterVersion cluster_version() const override { return version; }
  void status(api::StatusDone done) override {
    loop_.post([done = std::move(done)]() mutable { done({.name = "n1", .node_id = NodeId(1), .version = "9.9"}); });
  }
  std::optional<api::KeyspaceRef> keyspace(std::string_view name) const override {
    const auto found = keyspaces.find(name);
    return found != keyspaces.end() ? std::optional(found->second) : std::nullopt;
  }
  std::optional<api::KeyspaceRef> reserved_keyspace(std::string_view name) const override { return keyspace(name); }
  std::vector<GroupId> groups_of(api::KeyspaceRef) const override { return groups; }
  bool has_feed(api::KeyspaceRef) const override { return feeds; }
  void readiness(api::ChecksDone done) override {
    loop_.post([this, done = std::move(done)]() mutable { done(checks); });
  }
  void cluster(ConfigNum num, api::ClusterDone done) override {
    loop_.post([this, num, done = std::move(done)]() mutable {
      if (!outcome.ok()) return done(outcome);
      if (num != ConfigNum() && num != view.config) return done(Status(ErrorCode::kNotFound, "no such configuration"));
      done(view);
    });
  }
  void change_cluster(api::ClusterChange change, api::ClusterReplyDone done) override {
    const auto* create = std::get_if<api::CreateKeyspace>(&change.request);
    if (create != nullptr && outcome.ok()) {
      keyspaces.emplace(create->name, api::KeyspaceRef{.id = KeyspaceId(100 + keyspaces.size())});
    }
    changes.push_back(std::move(change));
    loop_.post([this, done = std::move(done)]() mutable {
      api::ClusterReply answer = reply;
      answer.status = outcome;
      done(std::move(answer));
    });
  }
  void replication_status(api::ReplicationDone done) override {
    loop_.post([this, done = std::move(done)]() mutable { outcome.ok() ? done(replication) : done(outcome); });
  }
  void change_users(api::UserChange change, api::AdminDone done) override {
    loop_.post([this, change = std::move(change), done = std::move(done)]() mutable { done(on_user_change(change)); });
  }
  void transfer_leader(GroupId group, NodeId target, api::AdminDone done) override {
    transfers.emplace_back(group, target);
    auto answer = [this, done = std::move(done)]() mutable { done(outcome); };
    held ? held_.push_back(std::move(answer)) : loop_.post(std::move(answer));
  }
  // Answers the transfers that were held back.
  void release() {
    held = false;
    for (env::Task& answer : std::exchange(held_, {})) loop_.post(std::move(answer));
  }

  bool held = false;  // transfers wait for release()
  // The answers it gives.
  std::vector<api::Check> checks = {{.name = "leader"}};
  api::ClusterView view;    // the only configuration that it knows
  api::ClusterReply reply;  // its status is `outcome`
  api::ReplicationStatus replication;
  Status outcome;
  std::function<Status(const api::UserChange&)> on_user_change = [this](const auto&) { return outcome; };
  std::map<std::string, api::KeyspaceRef, std::less<>> keyspaces = {{"default", {}}};
  ClusterVersion version = kVersion1;
  std::vector<GroupId> groups = {GroupId(1)};  // of all keyspaces
  bool feeds = true;                           // all keyspaces have one
  // The requests it got.
  std::vector<api::ClusterChange> changes;
  std::vector<std::pair<GroupId, NodeId>> transfers;

 private:
  std::vector<env::Task> held_;
  env::Loop& loop_;
};

}  // namespace flux::server::testing
