// The clients of an etcd store. All that they learn must agree with one history (etcd_record.h), no answer may be older
// than one that came before its request, and no lease may end early. After a disaster the revision must have jumped.
#include <etcd/services.pb.h>
#include <fmt/core.h>

#include "actors/cast.h"
#include "actors/etcd_connection.h"
#include "actors/etcd_record.h"

namespace flux::sim {
namespace {

constexpr int64_t kJumpMin = 1'000'000'000;

struct KeySpan {
  std::string low = {'\0'};
  std::string high = "~";
  bool has(const std::string& key) const { return low <= key && key < high; }
  void select(auto& request) const { request.set_key(low), request.set_range_end(high); }
};

class EtcdClient : public Actor {
 public:
  EtcdClient(Stage& stage, Rng rng, std::shared_ptr<EtcdRecord> record)
      : Actor(stage, Role::kClient, rng), record_(std::move(record)) {
    if (record_->has_logins) connection_.use_login("root");
  }

 protected:
  std::string some_key() { return fmt::format("k{}{}", rng_.below(3), rng_.below(8)); }
  KeySpan some_keys() {
    const std::string one = some_key(), other = some_key();
    return {std::min(one, other), std::max(one, other) + '\0'};
  }
  bool has_jumped() const { return record_->seen >= kJumpMin; }

  // Returns false if the record cannot judge the revision. `known`: what had been seen when the request began.
  bool note(int64_t revision, int64_t known) {
    // The nodes that a recovery has left behind may still serve the old timeline.
    if (stage_.aftermath ? stage_.aftermath->lost_hosts.contains(connection_.server()) : has_jumped()) return false;
    if (revision < known)
      report(fmt::format("etcd: an answer has revision {}, and an earlier one had {}", revision, known));
    if (revision >= kJumpMin && !stage_.features.has(Feature::kDisaster))
      report("etcd: the revision has jumped without a reason");
    record_->seen = std::max(record_->seen, revision);
    return revision < kJumpMin;
  }

  template <typename Response>
  std::optional<Response> ask(std::string_view method, const google::protobuf::MessageLite& request) {
    const int64_t known = record_->seen;
    const std::optional<Response> response = connection_.call<Response>(method, request);
    return response && note(response->header().revision(), known) ? response : std::nullopt;
  }

  // Calls check(request, response) for each success.
  template <typename Response, typename Request>
  void ask_together(std::string_view method, const std::vector<Request>& requests, const auto& check) {
    const int64_t known = record_->seen;
    std::vector<std::string> messages;
    for (const Request& request : requests) messages.push_back(request.SerializeAsString());
    const auto answers = connection_.call_together(method, std::move(messages));
    for (size_t i = 0; i < answers.size(); ++i) {
      Response response;
      if (answers[i] && response.ParseFromString(*answers[i]) && note(response.header().revision(), known))
        check(requests[i], response);
    }
  }

  const std::shared_ptr<EtcdRecord> record_;
  EtcdConnection connection_{*this, rng_.fork()};
};

// Keeps the record, and judges the rest in the end.
class EtcdRecorder final : public EtcdClient {
 public:
  using EtcdClient::EtcdClient;
  bool bears_loss() const override { return true; }

 private:
  void step() override { rest(Millis(0), Millis(200)), follow(); }

  void follow() {
    if (has_jumped() || stage_.aftermath) return check_jump();
    etcdpb::WatchRequest request;
    KeySpan().select(*request.mutable_create_request());
    request.mutable_create_request()->set_start_revision(record_->through() + 1);
    request.mutable_create_request()->set_prev_kv(true);
    const int64_t known = record_->seen;
    connection_.want_leader(true);
    connection_.open("Watch/Watch", request);
    connection_.want_leader(false);
    const MonoTime until = now() + Millis(2'000);
    while (const auto response =
               now() < until ? connection_.next<etcdpb::WatchResponse>(Millis(1'000)) : std::nullopt) {
      if (!note(response->header().revision(), response->created() ? known : 0)) break;
      if (response->created() && connection_.has_lost_token(response->cancel_reason())) break;
      if (response->canceled())
        report("etcd: a watcher is cancelled ahead of all compactions: " + response->ShortDebugString());
      for (auto first = response->events().begin(); first != response->events().end();) {
        const auto end = std::find_if(first, response->events().end(), [&](const etcdpb::Event& each) {
          return each.kv().mod_revision() != first->kv().mod_revision();
        });
        record_->add({std::exchange(first, end), end});
      }
    }
    connection_.close();
  }

  std::optional<etcdpb::RangeResponse> read_all() {
    etcdpb::RangeRequest request;
    KeySpan().select(request);
    return connection_.call<etcdpb::RangeResponse>("KV/Range", request);
  }

  void check_jump() {
    const bool is_over = stage_.aftermath.has_value();
    const int64_t known = record_->seen;
    const std::optional<etcdpb::RangeResponse> all = read_all();
    if (!all || !is_over) return;
    FLUX_PROBE("check: the revision of an etcd store jumps after a disaster");
    if (note(all->header().revision(), known)) report("etcd: the revision has not jumped after a disaster");
  }

  // A disaster ends a rolling upgrade, and a store needs cluster version 3.
  bool awaits_upgrade() const {
    return stage_.features.has(Feature::kUpgrade) &&
           cluster_.cluster_state(cluster_.members().front())->version < kVersion3;
  }

  void audit() override {
    if (is_cancelled() || awaits_upgrade()) return;
    if (stage_.aftermath || has_jumped())
      return void(insist("an answer of the etcd store", [this] { return check_jump(), has_jumped(); }));
    std::optional<etcdpb::RangeResponse> all;
    const auto has_lease = [](const etcdpb::KeyValue& pair) { return pair.lease() != 0; };
    if (!insist("the end of all leases",
                [&] { return (all = read_all()) && std::ranges::none_of(all->kvs(), has_lease); }))
      return;
    const int64_t revision = all->header().revision();
    if (!insist("all events at a watcher",
                [&] { return follow(), record_->through() >= std::max(revision, record_->seen); }))
      return;
    if (record_->has_open_claims()) report("etcd: a client knows a revision that the store lacks");
    if (std::cmp_not_equal(record_->keys_at(revision).size(), all->count()))
      report("etcd: the keys differ from their events");
    FLUX_PROBE("check: the history of an etcd store");
  }
};

// Writes, reads the present and the past, and compacts.
class EtcdUser final : public EtcdClient {
 public:
  using EtcdClient::EtcdClient;

 private:
  void step() override {
    if (!rest(Millis(0), Millis(150))) return;
    if (rng_.chance(0.15)) return rng_.chance(0.5) ? put_together() : get_together();
    rng_.chance(0.55) ? write() : rng_.chance(0.95) ? read() : compact();
  }

  // If a key has the revision that this client knows, it puts some keys, or deletes some.
  void write() {
    const std::string guard = some_key();
    const int64_t expected = revisions_[guard];
    etcdpb::TxnRequest txn;
    etcdpb::Compare& compare = *txn.add_compare();
    compare.set_key(guard), compare.set_target(etcdpb::Compare::MOD), compare.set_mod_revision(expected);
    txn.add_failure()->mutable_request_range()->set_key(guard);
    std::map<std::string, std::string> puts;
    const std::optional<KeySpan> deleted = rng_.chance(0.1) ? std::optional(some_keys()) : std::nullopt;
    if (deleted) deleted->select(*txn.add_success()->mutable_request_delete_range());
    for (uint64_t left = deleted ? 0 : rng_.between(1, 6); left > 0; --left)
      puts[some_key()] = std::to_string(rng_.next()) + std::string(rng_.chance(0.1) ? rng_.below(3'000) : 0, '.');
    for (const auto& [key, value] : puts) {
      etcdpb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(key), put.set_value(value);
    }
    const auto response = ask<etcdpb::TxnResponse>("KV/Txn", txn);
    if (!response) return;
    const int64_t revision = response->header().revision();
    const bool has_succeeded = response->succeeded();
    const bool has_changed =
        has_succeeded && (!deleted || response->responses(0).response_delete_range().deleted() > 0);
    for (const etcdpb::KeyValue& pair : response->responses(0).response_range().kvs())
      revisions_[guard] = pair.mod_revision();
    if (!has_succeeded && response->responses(0).response_range().kvs().empty()) revisions_[guard] = 0;
    for (const auto& [key, value] : puts) revisions_[key] = has_succeeded ? revision : revisions_[key];
    record_->claim(revision, [=, &record = *record_]() -> std::string {
      const EtcdRecord::Keys &before = record.keys_at(revision - (has_changed ? 1 : 0)),
                             &after = record.keys_at(revision);
      if (has_succeeded != (expected == (before.contains(guard) ? before.at(guard).mod_revision() : 0)))
        return "a comparison is wrong";
      const auto is_deleted = [&](const auto& each) { return deleted && deleted->has(each.first); };
      const auto is_stored = [&](const auto& each) {
        return after.contains(each.first) && after.at(each.first).value() == each.second;
      };
      const size_t changes = puts.size() + static_cast<size_t>(std::ranges::count_if(before, is_deleted));
      const bool is_whole = std::ranges::all_of(puts, is_stored) && std::ranges::none_of(after, is_deleted) &&
                            (!has_changed || record.events_at(revision).size() == changes);
      return !has_succeeded || is_whole ? "" : "the events are not those of the transaction";
    });
  }

  void put_together() {
    std::vector<etcdpb::PutRequest> puts(rng_.between(1, 5));
    for (etcdpb::PutRequest& put : puts) put.set_key(some_key()), put.set_value(std::to_string(rng_.next()));
    ask_together<etcdpb::PutResponse>("KV/Put", puts, [this](const auto& put, const auto& response) {
      const int64_t revision = revisions_[put.key()] = response.header().revision();
      record_->claim(revision, [=, &record = *record_]() -> std::string {
        const EtcdRecord::Events& events = record.events_at(revision);
        return events.size() == 1 && events[0].kv().value() == put.value() ? "" : "the event is not that of the put";
      });
    });
  }

  void get_together() {
    std::vector<etcdpb::RangeRequest> gets(rng_.between(1, 5));
    for (etcdpb::RangeRequest& get : gets) get.set_key(some_key());
    ask_together<etcdpb::RangeResponse>("KV/Range", gets, [this](const auto& get, const auto& response) {
      check_read({get.key(), get.key() + '\0'}, get, response);
    });
  }

  void read() {
    const KeySpan keys = rng_.chance(0.3) ? KeySpan() : some_keys();
    etcdpb::RangeRequest request;
    keys.select(request);
    request.set_limit(static_cast<int64_t>(rng_.chance(0.5) ? rng_.below(8) : 0));
    if (rng_.chance(0.5))
      request.set_revision(std::max<int64_t>(record_->seen - static_cast<int64_t>(rng_.below(12)), 1));
    const auto response = ask<etcdpb::RangeResponse>("KV/Range", request);
    const bool is_refused = !response && connection_.error().code == rpc::Code::kOutOfRange;
    if (is_refused && !stage_.features.has(Feature::kDisaster) && request.revision() != 0 &&
        request.revision() >= record_->compacted)
      report(fmt::format("etcd: revision {} cannot be read: {}", request.revision(), connection_.error().message));
    if (response) check_read(keys, request, *response);
  }

  void check_read(const KeySpan& keys, const etcdpb::RangeRequest& request, const etcdpb::RangeResponse& response) {
    const int64_t revision = request.revision() != 0 ? request.revision() : response.header().revision();
    record_->claim(revision, [=, &record = *record_]() -> std::string {
      etcdpb::RangeResponse right;
      *right.mutable_header() = response.header();
      for (const auto& [key, pair] : record.keys_at(revision)) {
        if (!keys.has(key)) continue;
        right.set_count(right.count() + 1);
        request.limit() == 0 || right.count() <= request.limit() ? void(*right.add_kvs() = pair) : right.set_more(true);
      }
      return right.SerializeAsString() == response.SerializeAsString()
                 ? ""
                 : "a read is wrong: " + request.ShortDebugString();
    });
  }

  void compact() {
    etcdpb::CompactionRequest request;
    request.set_revision(record_->through() - static_cast<int64_t>(rng_.below(30)));
    request.set_physical(rng_.chance(0.5));
    record_->compacted = std::max(record_->compacted, request.revision());
    ask<etcdpb::HeaderResponse>("KV/Compact", request);
  }

  std::map<std::string, int64_t> revisions_;
};

// Has several watchers on one stream, stalls, and asks for progress. On its next stream, it resumes one of them after
// the revision in its last header, as some clients do.
class EtcdWatcher final : public EtcdClient {
 public:
  using EtcdClient::EtcdClient;

 private:
  struct Watched {
    KeySpan keys;
    int64_t next = 0;  // 0: it begins after the revision of its creation
    int64_t known = 0;
    bool is_created = false;
    EtcdRecord::Events fragments = {};
  };

  void step() override {
    if (!rest(Millis(0), Millis(300)) || has_jumped()) return;
    const Watched last = watched_.empty() ? Watched() : watched_.begin()->second;
    watched_.clear();
    // Without a quorum, the others get what their node has.
    connection_.want_leader(wants_leader_ = rng_.chance(0.5));
    connection_.open("Watch/Watch",
                     last.is_created && rng_.chance(0.5) ? watcher_of(last.keys, last.next) : new_watcher());
    for (const MonoTime until = now() + Millis(rng_.between(500, 6'000));
         now() < until && !connection_.has_ended() && !is_cancelled();) {
      etcdpb::WatchRequest progress;
      progress.mutable_progress_request();
      if (rng_.chance(0.1)) connection_.send(new_watcher());
      if (rng_.chance(0.3)) connection_.send(progress);
      if (rng_.chance(0.03)) connection_.stall(Millis(rng_.below(2'000)));
      const auto response = connection_.next<etcdpb::WatchResponse>(Millis(300));
      if (response && !take(*response)) break;
    }
    connection_.close();
  }

  etcdpb::WatchRequest new_watcher() {
    const int64_t start =
        rng_.chance(0.4) ? 0 : std::max<int64_t>(record_->seen + 3 - static_cast<int64_t>(rng_.below(40)), 1);
    return watcher_of(some_keys(), start);
  }

  etcdpb::WatchRequest watcher_of(const KeySpan& keys, int64_t start) {
    const Watched& watched = watched_[++last_id_] = {keys, start, wants_leader_ ? record_->seen : 0};
    etcdpb::WatchRequest request;
    etcdpb::WatchCreateRequest& create = *request.mutable_create_request();
    watched.keys.select(create);
    create.set_watch_id(last_id_), create.set_start_revision(start);
    create.set_progress_notify(rng_.chance(0.5)), create.set_fragment(rng_.chance(0.5));
    return request;
  }

  bool take(const etcdpb::WatchResponse& response) {
    const int64_t revision = response.header().revision();
    if (!note(revision, 0)) return false;
    if (response.created() && connection_.has_lost_token(response.cancel_reason())) return false;
    if (response.watch_id() == -1) {
      FLUX_PROBE("check: a request for progress is answered");
      for (auto& [id, watched] : watched_) {
        if (watched.is_created) advance(watched, {}, revision);
      }
      return true;
    }
    const auto found = watched_.find(response.watch_id());
    if (found == watched_.end())
      return report("etcd: a response is for no watcher: " + response.ShortDebugString()), false;
    Watched& watched = found->second;
    if (response.created()) {
      note(revision, watched.known);
      watched.is_created = true, watched.next = watched.next == 0 ? revision + 1 : watched.next;
    } else if (response.canceled()) {
      FLUX_PROBE("check: a compaction cancels a watcher");
      if (response.compact_revision() <= watched.next ||
          (response.compact_revision() > record_->compacted && response.compact_revision() < kJumpMin))
        report("etcd: a watcher is cancelled without a reason: " + response.ShortDebugString());
      watched_.erase(found);
    } else {
      std::ranges::copy(response.events(), std::back_inserter(watched.fragments));
      if (!response.fragment()) advance(watched, std::exchange(watched.fragments, {}), revision);
    }
    return true;
  }

  // The watcher has been told that these are all its events up to a revision.
  void advance(Watched& watched, const EtcdRecord::Events& events, int64_t through) {
    if (through + (events.empty() ? 1 : 0) < watched.next) return report("etcd: a watcher is sent back in time");
    record_->claim(
        through,
        [=, keys = watched.keys, from = std::exchange(watched.next, through + 1), &record = *record_]() -> std::string {
          EtcdRecord::Events right;
          for (int64_t revision = std::max<int64_t>(from, 2); revision <= through; ++revision)
            std::ranges::copy_if(record.events_at(revision), std::back_inserter(right),
                                 [&](const auto& each) { return keys.has(each.kv().key()); });
          return are_same_events(events, right)
                     ? ""
                     : fmt::format("a watcher has got {} events since revision {}, and there were {}", events.size(),
                                   from, right.size());
        });
  }

  std::map<int64_t, Watched> watched_;
  int64_t last_id_ = 0;
  bool wants_leader_ = false;
};

// Holds a key by a lease, renews that for a while, and looks when the key goes.
class EtcdLeaseHolder final : public EtcdClient {
 public:
  using EtcdClient::EtcdClient;

 private:
  void step() override {
    if (!rest(Millis(0), Millis(500))) return;
    etcdpb::LeaseGrantRequest grant;
    grant.set_ttl(2);
    renewed_ = now();
    const auto lease = ask<etcdpb::LeaseResponse>("Lease/LeaseGrant", grant);
    if (!lease) return;
    etcdpb::PutRequest put;
    put.set_key(fmt::format("l{}", lease->id())), put.set_lease(lease->id());
    if (!ask<etcdpb::PutResponse>("KV/Put", put))
      return connection_.error().code == rpc::Code::kNotFound ? check_end() : void();
    etcdpb::LeaseRequest renewal;
    renewal.set_id(lease->id());
    etcdpb::RangeRequest read;
    read.set_key(put.key());
    for (uint64_t renewals = rng_.below(4); rest(Millis(50), Millis(600));) {
      const MonoTime began = now();
      const auto renewed = renewals > 0 ? ask<etcdpb::LeaseResponse>("Lease/LeaseKeepAlive", renewal) : std::nullopt;
      if (renewed && renewed->ttl() == 0) return check_end();
      if (renewed) renewed_ = began, --renewals;
      const auto found = ask<etcdpb::RangeResponse>("KV/Range", read);
      if (has_jumped()) return;
      if (found && found->count() == 0) return check_end();
    }
  }

  // Clocks may run a little fast.
  void check_end() {
    FLUX_PROBE("check: a lease of etcd ends");
    if (now() - renewed_ < Millis(1'900))
      report(fmt::format("etcd: a lease of 2 s has ended after {} us", (now() - renewed_).count()));
  }

  MonoTime renewed_;
};

// Turns logins on. Then it gives a user the right to a key and takes it away, and the user tries each state at any
// node.
class EtcdAdministrator final : public EtcdClient {
 public:
  using EtcdClient::EtcdClient;

 private:
  void prepare() override {
    const auto insist_on = [&](std::string_view method, const google::protobuf::MessageLite& request) {
      insist(method, [&] {
        return ann_.call<etcdpb::HeaderResponse>(method, request) || ann_.error().message.ends_with("already exists") ||
               ann_.error().message.ends_with("is empty");
      });
    };
    for (const char* const name : {"root", "ann"}) {
      etcdpb::AuthUserAddRequest user;
      etcdpb::AuthRoleAddRequest role;
      etcdpb::AuthUserGrantRoleRequest grant;
      user.set_name(name), user.set_password(name), role.set_name(name), grant.set_user(name), grant.set_role(name);
      insist_on("Auth/UserAdd", user), insist_on("Auth/RoleAdd", role), insist_on("Auth/UserGrantRole", grant);
    }
    insist_on("Auth/AuthEnable", etcdpb::EmptyRequest());
    ann_.use_login("ann");
  }

  // A change whose outcome is unknown may still happen, so each step has a key of its own.
  void step() override {
    if (!rest(Millis(0), Millis(1'000))) return;
    const std::string key = fmt::format("p{}", ++steps_);
    try_put(key, false);
    etcdpb::AuthRoleGrantPermissionRequest grant;
    grant.set_name("ann"), grant.mutable_perm()->set_key(key),
        grant.mutable_perm()->set_permtype(etcdpb::Permission::WRITE);
    if (!ask<etcdpb::HeaderResponse>("Auth/RoleGrantPermission", grant)) return;
    try_put(key, true);
    etcdpb::AuthRoleRevokePermissionRequest revoke;
    revoke.set_role("ann"), revoke.set_key(key);
    if (ask<etcdpb::HeaderResponse>("Auth/RoleRevokePermission", revoke)) try_put(key, false);
  }

  void try_put(const std::string& key, bool has_right) {
    etcdpb::PutRequest put;
    put.set_key(key);
    const bool has_put = ann_.call<etcdpb::PutResponse>("KV/Put", put).has_value();
    if (!has_put && ann_.error().code != rpc::Code::kPermissionDenied) return;
    FLUX_PROBE("check: the rights of a user of etcd");
    if (has_put != has_right) report(has_put ? "etcd: a user writes without a right" : "etcd: a right is denied");
  }

  EtcdConnection ann_{*this, rng_.fork()};
  uint64_t steps_ = 0;
};

}  // namespace

void add_etcd_clients(Stage& stage, Rng rng, Actors& actors) {
  const auto record =
      std::make_shared<EtcdRecord>([&stage](std::string problem) { stage.cluster.report(std::move(problem)); });
  // Before an upgrade there is no store, and a disaster may take the users away.
  record->has_logins =
      rng.chance(0.5) && !stage.features.has(Feature::kUpgrade) && !stage.features.has(Feature::kDisaster);
  if (record->has_logins) actors.push_back(std::make_unique<EtcdAdministrator>(stage, rng.fork(), record));
  actors.push_back(std::make_unique<EtcdRecorder>(stage, rng.fork(), record));
  for (int i = 0; i < 2; ++i) {
    actors.push_back(std::make_unique<EtcdUser>(stage, rng.fork(), record));
    actors.push_back(std::make_unique<EtcdWatcher>(stage, rng.fork(), record));
  }
  actors.push_back(std::make_unique<EtcdLeaseHolder>(stage, rng.fork(), record));
}

}  // namespace flux::sim
