// One RESP connection.
//
// Replies leave in the order of requests, and effects take place in that order, too. Reads overlap with reads, and
// writes with writes. Where the two meet, they travel together through the log, in rounds. A message waits in the slot
// of its reply (docs/design/0002-read-write-order.md).
//
// Owned by one loop. Requests under way keep it alive.
#pragma once

#include <absl/functional/any_invocable.h>

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "server/resp/admission.h"
#include "server/resp/blocking.h"
#include "server/resp/call_link.h"
#include "server/resp/command.h"
#include "server/resp/parser.h"
#include "server/resp/pending_reply.h"
#include "server/resp/pipeline/backlog.h"
#include "server/resp/pipeline/mixed_pipeline.h"
#include "server/resp/preparation.h"
#include "server/resp/pubsub/publishing.h"
#include "server/resp/scripts/library_changes.h"
#include "server/resp/tracking/tracking_link.h"
#include "server/resp/transactions/transaction.h"

namespace flux::server::resp {

class Session final : public env::StreamHandler, public Call, public SubscriberConnection, public ReadOwner {
 public:
  Session(SessionContext& context, std::unique_ptr<env::Stream> stream, uint64_t id, std::function<void()> on_closed);
  ~Session() override;

  // --- For handlers ------------------------------------------------------------------------------------------------
  SessionContext& context() { return context_; }
  api::KvService& kv() override {
    return principal_.caller() != nullptr ? *principal_.caller()->services().kv : context_.kv;
  }
  ClientInfo& info() { return info_; }
  ClientSettings& settings() { return settings_; }
  ClientHistory& history() { return history_; }
  ReplyQueue& replies() { return replies_; }
  Preparation& preparation() { return preparation_; }
  LibraryChanges& libraries() { return libraries_; }
  Blocking& blocking() { return blocking_; }
  // The keyspace that the commands of this connection use.
  api::KeyspaceRef keyspace() const override { return settings_.keyspace; }
  void set_keyspace(std::string_view name, api::KeyspaceRef keyspace) {
    info_.keyspace = name;
    settings_.keyspace = keyspace;
    settings_.unselected.clear();
    if (tracking_ != nullptr) tracking_->on_selected();
  }
  // The consistency of the reads of this connection. kDefault: as the node is set. A session begins at its positions.
  void set_read_level(const ReadLevel& level);
  bool has_version(ClusterVersion version) override {
    if (known_version_ < version) known_version_ = context_.admin.cluster_version();
    return known_version_ >= version;
  }
  access::Principal& principal() { return principal_; }
  const Command& command() const override { return *current_.command; }
  bool closed() const { return replies_.is_closed(); }
  // Answers the current request at once.
  template <typename Write>
  void reply(Write&& write) {
    const uint64_t slot = open_slot();
    complete(slot, std::forward<Write>(write));
  }
  void answer(absl::FunctionRef<void(commands::Reply&)> write) override { reply(write); }
  std::string_view keyspace_name() const override { return info_.keyspace; }
  WallMillis wall_now() const override { return context_.loop.wall_now(); }
  commands::Connection* connection() override { return &call_link_; }
  bool may_select(std::string_view database) override;
  Result<api::KeyspaceRef> find_keyspace(std::string_view name) override;
  // Sends commands to the service, in the keyspace of this connection, and answers the current request with the result.
  void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra = 0,
             bool all_or_nothing = false) override;
  void read(api::ReadRequest request, ReadFormatter format, int64_t extra = 0) override;
  // The current request is answered later. Unless `why` is Wait::kNone, later requests wait for that.
  PendingReply defer(Wait why = Wait::kNone) { return {*this, why}; }
  // The same, and calls `task` once all earlier requests are answered.
  void in_turn(Wait why, absl::AnyInvocable<void(PendingReply)> task,
               ReplyQueue::AtClose at_close = ReplyQueue::AtClose::kIsDropped);
  // The two halves of a PendingReply, for requests on data. The caller must keep the session alive.
  uint64_t open_slot();
  template <typename Write>
  void complete(uint64_t slot, Write&& write) {
    replies_.write(slot, std::forward<Write>(write));
    finish(slot);
  }
  // While requests are paused, nothing is read, and a client that leaves is not noticed. With this, input is read on.
  void watch_for_hangup(bool on);
  bool has_input_ended() const { return has_input_ended_; }
  void close_after_reply() { closing_ = true; }

  // --- For transactions and scripts ---------------------------------------------------------------------------------
  // Begins one if there is none.
  Transaction& transaction();
  bool is_queuing() const { return transaction_ != nullptr && transaction_->is_queuing; }
  std::unique_ptr<Transaction> end_transaction() { return std::move(transaction_); }
  // Sends a write for the current request, unless it has no commands. If it may publish, `messages_of` finds the
  // messages in a successful answer. `done` must complete the slot; the session lives until then.
  using MessagesOf = absl::AnyInvocable<std::vector<Message>(const api::WriteReply&)>;
  using ProgramDone = absl::AnyInvocable<void(uint64_t slot, api::WriteReply, ReceiverCounts)>;
  void send_program(const api::WriteRequest& request, const ProgramTraits& traits, MessagesOf messages_of,
                    ProgramDone done);
  // Makes a command that needs the connection the current request, and runs it. REQUIRES: requests are paused.
  void run_queued(const Command& command, Arguments arguments);
  bool is_in_exec() const { return current_.is_in_exec; }

  // Answers the requests that have begun, takes no others, and closes the connection.
  void finish_and_close();
  // Closes the connection without the replies that are still to come. May run inside a call of another session.
  void close_soon();
  // Ends the timers and the monitor, so that the destructor needs no context.
  void detach();

  // --- For operators -----------------------------------------------------------------------------------------------
  // Answers the current request after a time. Later requests wait.
  void reply_ok_after(Micros time);
  // Answers the current request, and sends the lines of MONITOR until unsubscribe_all().
  void begin_monitor();
  // Takes the requests that were held back, if nothing holds them any more.
  void on_pause_ended();

  // --- For client-side caching ---------------------------------------------------------------------------------------
  // Null while tracking is off.
  Tracking* tracking() { return tracking_.get(); }
  TrackingLink& tracking_link() { return tracking_link_; }
  Tracking& begin_tracking();
  void end_tracking();

  // --- For subscribers ---------------------------------------------------------------------------------------------
  Subscriptions& subscriptions();
  bool is_subscriber() const { return subscriptions_ != nullptr && subscriptions_->any(); }
  void unsubscribe_all() {
    if (subscriptions_ != nullptr) subscriptions_->clear();
    monitor_.reset();
  }
  const access::AccountPtr& account() override { return principal_.account(); }
  bool is_closing() const override { return closing_ || replies_.is_closed(); }
  bool push(uint64_t after, absl::FunctionRef<void(Reply&)> write, std::shared_ptr<const SharedPayload> last) override;
  size_t unread_bytes() const override { return replies_.unread_bytes(); }
  void disconnect(std::string_view why) override;

  size_t on_data(env::Stream& stream, std::string_view data) override;
  bool on_input_end(env::Stream& stream) override;
  void on_closed(env::Stream& stream, const Status& reason) override;
  void on_drained(env::Stream& stream) override;
  ClientInfo describe() const;

 private:
  friend class Pause;
  friend class PendingReply;
  struct Program;

  // Begins the requests that may begin, until they have `bytes_max`, and returns their size.
  size_t take_requests(std::string_view data, size_t bytes_max);
  // The ways of a request to the store.
  enum class Form : uint8_t {
    kAlone,
    kInRun,    // with the small reads, or the small writes, next to it
    kInRound,  // see MixedPipeline
  };
  // These two are about the current request. It may begin if it need not wait.
  Form choose_form(Arguments arguments) const;
  Wait make_way();
  void take_backlog();
  void take_backlog_soon();
  // Decides whether more input is read while requests are held back.
  void read_ahead();
  // No arguments: the parser has refused the request as too large.
  void dispatch(Arguments arguments);
  // Runs the handler of the current request while tracking is on.
  void run_tracked(Arguments arguments);
  void count_waiting();
  // Stops reading input until go_on().
  void hold_back(Wait why);
  void go_on();
  bool is_held_back() const { return held_back_ != Wait::kNone; }
  // Drops the replies that are still to come, and leaves the door.
  void end();

  // ReadOwner
  // Is called again for each further piece of a large reply.
  void finish(uint64_t number) override;
  // A value that is older than its watched version would pass the guard. One that is older than its invalidation would
  // stay in the client's cache.
  bool needs_newest() const override { return transaction_ != nullptr || tracking_ != nullptr; }
  bool must_wait_for_pause(const Command* command) override;
  void on_postponed() override {
    if (is_held_back() && !replies_.is_closed() && replies_.is_full()) read_ahead();
  }

  SessionContext& context_;
  ClientInfo info_;
  ReplyQueue replies_;
  Parser parser_;
  access::Principal principal_;
  bool is_stranger_ = false;    // the parser has the limits of a client that has to log in
  env::TimerId login_timeout_;  // runs only if the client had to log in when it came
  ClientSettings settings_;
  ClientHistory history_;
  ClusterVersion known_version_;  // the cluster has reached it
  std::function<void()> on_closed_;

  struct {
    const Command* command = nullptr;
    Arguments arguments;
    Touch touch;
    Form form = Form::kAlone;
    bool has_followers = false;  // the client has sent other requests after it
    size_t bytes = 0;
    Status refusal;  // for lack of memory
    bool is_in_exec = false;
    uint64_t paced = UINT64_MAX;  // the slot of the newest request that pace_request() has counted
  } current_;                     // the request that is being begun

  // Requests under way
  RequestOrder order_;
  ReadPipeline reads_{{*this, context_, info_, settings_, history_, replies_, order_}};
  MixedPipeline mixed_{{*this, context_, info_, settings_, history_, replies_, order_}, reads_, tracking_};
  size_t write_bytes_ = 0;
  bool has_write_runs_ = false;              // the service keeps some; only in take_requests()
  std::map<uint64_t, env::TimerId> sleeps_;  // by slot

  // Input
  size_t input_bytes_ = 0;  // that were not consumed yet
  Backlog backlog_;
  uint32_t pauses_ = 0;
  Wait paused_for_ = Wait::kNone;  // by the newest Pause
  Wait held_back_ = Wait::kNone;   // why the input waits
  MonoTime held_since_;
  api::Waited last_wait_;  // since the last request
  env::TimerId pause_timer_;
  env::TimerId stall_timer_;  // runs while the backlog is full
  bool watches_for_hangup_ = false;
  bool has_input_ended_ = false;
  bool closing_ = false;
  bool is_detached_ = false;

  // Features
  std::unique_ptr<Transaction> transaction_;      // null: there was no WATCH or MULTI since the last one ended
  std::unique_ptr<Subscriptions> subscriptions_;  // null: the client has never subscribed
  std::unique_ptr<Monitor> monitor_;
  CallLink call_link_{*this};
  TrackingLink tracking_link_{*this};
  std::unique_ptr<Tracking> tracking_;
  Preparation preparation_;
  LibraryChanges libraries_;
  Blocking blocking_;
};

using SessionPtr = boost::intrusive_ptr<Session>;

// Answers the current request at once.
inline void reply_ok(Session& session) {
  session.reply([](Reply& out) { out.ok(); });
}

// The services for the user of a connection. The scripts of the cluster, and the feeds, may be null.
inline api::KvService* scripts_of(Session& session) {
  const CallerPtr& caller = session.principal().caller();
  return caller != nullptr ? caller->services().catalog : session.context().catalog;
}
inline api::FeedService* feeds_of(Session& session) {
  const CallerPtr& caller = session.principal().caller();
  return caller != nullptr ? caller->services().feeds : session.context().feeds;
}
// The owners of the slots, to which the client is redirected; null if this node serves it every key. Clients route only
// in the default keyspace.
inline const api::SlotOwners* owners_for(Session& session) {
  return session.settings().forwards || !session.keyspace().is_default() ? nullptr : session.context().owners;
}
// Null unless this is a gateway.
inline RelayLink* relay_of(Session& session) {
  const CallerPtr& caller = session.principal().caller();
  return caller != nullptr ? caller->services().relay : nullptr;
}

// The mode of the server, as INFO and HELLO tell it to this client.
std::string_view mode_for(Session& session);

// Call it when a change of the users or of the loaded scripts has ended with `status`. `done` gets the outcome for the
// client, after the wait for the connection's durability. REQUIRES: requests are paused.
void after_catalog_write(Session& session, const Status& status, absl::AnyInvocable<void(const Status&)> done);

}  // namespace flux::server::resp
