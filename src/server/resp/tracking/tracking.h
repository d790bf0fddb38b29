// The state of a connection with CLIENT TRACKING: tells the client which keys it must drop from its cache
// (docs/design/0036-caches.md).
//
// An invalidation never overtakes the reply to a tracked read that was sent before it. Otherwise the client would drop
// the key first, and then cache the old value for good. Requests are named by the numbers of their slots.
//
// Owned by the connection.
#pragma once

#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/lifetime.h"
#include "server/resp/command.h"
#include "server/resp/tracking/own_writes.h"
#include "server/resp/tracking/tracked_keyspace.h"

namespace flux::server::resp {

class Transaction;

struct TrackingOptions {
  enum class Mode : uint8_t {
    kReads,      // the keys that the connection reads
    kOptIn,      // those that it reads after CLIENT CACHING YES
    kOptOut,     // those that it reads, unless after CLIENT CACHING NO
    kBroadcast,  // all keys that begin with one of `prefixes`
  };
  // The connection that gets the invalidations instead.
  struct Redirect {
    uint64_t id = 0;
    env::Loop* loop = nullptr;  // null: it is at another node or gateway
    std::string birth = {};     // see RedirectNews
    bool operator==(const Redirect&) const = default;
  };
  Mode mode = Mode::kReads;
  Prefixes prefixes;              // not empty with kBroadcast, otherwise empty
  bool skips_own_writes = false;  // NOLOOP
  std::optional<Redirect> redirect;
};

// One message to a client.
struct Invalidation {
  std::vector<std::string> keys;  // none: all keys
};

// A connection, as far as its Tracking needs it.
class TrackingConnection {
 public:
  // The selected one.
  virtual api::KeyspaceRef keyspace() const = 0;
  // The keyspace that SELECT would choose; nullopt if there is none.
  virtual std::optional<api::KeyspaceRef> keyspace_of_database(std::string_view database) = 0;
  virtual std::shared_ptr<TrackedKeyspace> open_tracked(api::KeyspaceRef keyspace) = 0;
  virtual bool may_read(std::string_view key) = 0;
  // Whether the whole reply that begins in this slot has left.
  virtual bool has_replied(uint64_t slot) const = 0;
  // Sends the message now, to the client or as TrackingOptions::redirect says.
  virtual void send_invalidation(Invalidation message) = 0;
  // Answers Tracking::await_invalidations().
  virtual void release_messages() {}

 protected:
  ~TrackingConnection() = default;
};

class Tracking final : private KeyTracker {
 public:
  // REQUIRES: the cluster has version 2.
  Tracking(TrackingConnection& connection, env::Loop& loop) : connection_(connection), loop_(loop) {}
  ~Tracking();
  Tracking(const Tracking&) = delete;
  Tracking& operator=(const Tracking&) = delete;

  // Takes over the options; kBroadcast must not come or go after the first call. `started` runs in a later turn, once
  // the client will hear of all later changes in the selected keyspace, or with the reason why it will not.
  using Started = absl::AnyInvocable<void(const Status&)>;
  void start(TrackingOptions options, Started started);
  // Answers a start() that still waits. In a transaction, the next CLIENT TRACKING does not wait for it.
  void end_start() { on_started({}); }
  const TrackingOptions& options() const { return options_; }
  // Whether CLIENT CACHING has made an exception for the next request.
  bool has_exception() const { return has_exception_; }
  void make_exception() { has_exception_ = true; }
  bool is_redirect_broken() const { return is_redirect_broken_; }
  void set_redirect_broken() { is_redirect_broken_ = true; }
  // 0: there is no redirection.
  int64_t redirect_id() const { return options_.redirect ? static_cast<int64_t>(options_.redirect->id) : 0; }

  // --- Calls of the session
  // In the turn in which it queues or sends a request to the store.
  void on_request(uint64_t slot, const Command& command, Arguments arguments);
  // The same for an EXEC, before it runs.
  void on_exec(uint64_t slot, Transaction& transaction);
  // Before the reply to a blocking command that has found something.
  void on_unblocked(uint64_t slot, const Command& command, Arguments arguments);
  // Whether the current request's reads are tracked.
  bool wants_reads() const;
  // Before the reply to a script that began at `began`, for each key that it has read without declaring it.
  void on_undeclared_read(uint64_t slot, MonoTime began, api::KeyspaceRef keyspace, std::string_view key);
  // Leads to release_messages() in a later turn, once the invalidations for all writes so far have been sent. It
  // replaces an earlier call.
  void await_invalidations();
  // After each request, unless it is queued or is a CLIENT command.
  void end_exception() { has_exception_ = false; }
  // After the session has selected a keyspace.
  void on_selected();
  OwnWrites& own_writes() { return own_writes_; }
  // After the replies before this slot have left.
  void send_due(uint64_t first_open_slot);

  // Tells the client to drop all keys, behind the reply with this number.
  void invalidate_all(uint64_t slot) { add(slot, {}); }

 private:
  struct Membership {
    std::shared_ptr<TrackedKeyspace> keyspace;
    TrackedKeyspace::MemberId id = 0;
  };

  // KeyTracker
  const Prefixes& prefixes() const override { return options_.prefixes; }
  bool on_changes(KeyspaceId keyspace, std::span<const Change> changes) override;
  void on_all_changed() override { add(last_read_, {}); }
  void on_started(const Status& status) override;
  void on_caught_up() override;

  // Joins the keyspace if that is necessary.
  const Membership& membership_of(api::KeyspaceRef keyspace);
  void note_command(uint64_t slot, api::KeyspaceRef keyspace, const Command& command, Arguments arguments);
  void note_write(uint64_t slot, api::KeyspaceRef keyspace, std::string_view key);
  bool has_prefix_of(std::string_view key) const;
  // Sends the message behind the reply with this number.
  // Releases the messages behind the invalidations that wait now.
  void follow_waiting();
  void add(uint64_t slot, Invalidation message);

  TrackingConnection& connection_;
  env::Loop& loop_;
  TrackingOptions options_;
  Started started_;
  bool has_exception_ = false;
  bool is_redirect_broken_ = false;
  std::map<KeyspaceId, Membership> memberships_;
  OwnWrites own_writes_;
  uint64_t last_read_ = 0;                         // the newest tracked read
  std::multimap<uint64_t, Invalidation> waiting_;  // by the reply that they follow
  size_t waiting_bytes_ = 0;
  size_t catching_up_ = 0;                   // calls of TrackedKeyspace::catch_up() without an answer
  std::optional<uint64_t> deciding_write_;   // before its end, not all their invalidations are known
  std::optional<uint64_t> messages_follow_;  // the reply behind which their invalidations wait
  Lifetime lifetime_;
};

}  // namespace flux::server::resp
