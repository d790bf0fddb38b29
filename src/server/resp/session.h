// One RESP connection.
//
// Replies leave in the order of requests, and effects take place in that order, too. Reads overlap with reads, and
// writes with writes. A read between writes runs in the log, with them, if it needs only the value of one key. Any
// other read waits for the earlier writes of the connection, and a write waits for the earlier reads that are not in
// the log (docs/design/0002-read-write-order.md).
//
// Owned by one loop. Requests under way keep it alive.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/any_invocable.h>

#include <algorithm>
#include <array>
#include <boost/smart_ptr/intrusive_ptr.hpp>
#include <boost/smart_ptr/intrusive_ref_counter.hpp>
#include <deque>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "api/admin_service.h"
#include "api/feed_stream.h"
#include "api/request_log.h"
#include "base/byte_budget.h"
#include "base/counter.h"
#include "env/net.h"
#include "server/access/principal.h"
#include "server/loop_services.h"
#include "server/read_level.h"
#include "server/resp/backlog.h"
#include "server/resp/call.h"
#include "server/resp/controls.h"
#include "server/resp/function_cache.h"
#include "server/resp/parser.h"
#include "server/resp/positions.h"
#include "server/resp/pubsub.h"
#include "server/resp/read_run.h"
#include "server/resp/relayed_channels.h"
#include "server/resp/request_order.h"
#include "server/resp/subscriptions.h"
#include "server/resp/tracking.h"
#include "server/resp/transaction.h"
#include "server/resp/usage.h"

namespace flux::server {
class BlockingCall;
}  // namespace flux::server

namespace flux::server::resp {

class KeyEvents;
class Sentinel;

// A longer name of a client is cut.
inline constexpr size_t kClientNameBytesMax = 256;
// CLIENT LIST prints names, so they must not break its lines.
inline bool printable_word(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return c >= '!' && c <= '~'; });
}

struct ClientInfo {
  uint64_t id = 0;
  std::string name;
  std::string address;
  std::string local_address;
  MonoTime connected;
  MonoTime last_request;
  std::string last_command;
  std::string library_name;  // from CLIENT SETINFO
  std::string library_version;
  std::string user;
  std::string keyspace{api::kDefaultKeyspaceName};
  int protocol = 2;
  bool is_monitor = false;
  bool is_blocked = false;
  std::string tracking_flags;  // as in CLIENT LIST
  int64_t redirect = -1;       // as CLIENT GETREDIR says
  int64_t queued = -1;         // commands since MULTI; -1: there was none
  size_t pending = 0;
  size_t unsent_bytes = 0;
  std::array<size_t, kSubscriptionKinds.size()> subscriptions = {};  // by SubscriptionKind
  bool is_subscriber() const { return subscriptions != std::array<size_t, kSubscriptionKinds.size()>(); }
};

// The client's line in CLIENT LIST, without its end.
std::string client_line(const ClientInfo& client, MonoTime now);

// A setting that CONFIG GET shows and CONFIG SET may change. Any thread.
struct Setting {
  std::string name;
  std::function<std::string()> get;
  // Checks a value and returns the function that applies it. Null: the setting cannot change while the server runs.
  std::function<Result<std::function<void()>>(std::string_view)> prepare;
};

struct DoorStats {
  uint64_t connections = 0;  // open now
  uint64_t connections_accepted = 0;
  uint64_t connections_refused = 0;
  uint64_t commands = 0;
  uint64_t errors = 0;
  uint64_t protocol_errors = 0;
  uint64_t subscribers_disconnected = 0;  // by this node: they were too slow, or events were lost
  PubSubStats pubsub;
  UsageTotals usage = {};
  uint64_t blocked_clients = 0;
};

// The counters of one loop's sessions.
struct LoopStats {
  Counter connections_accepted;
  Counter connections_refused;
  Counter commands;
  Counter errors;
  Counter protocol_errors;
  Counter subscribers_disconnected;
  Counter waits_begun;
  Counter waits_ended;
  Usage usage;
};

// The interface of the door for its sessions: covers all loops.
class DoorView {
 public:
  virtual ~DoorView() = default;
  // The counts may lag slightly behind. Any thread.
  virtual DoorStats stats() const = 0;
  // Calls `visit` for each session on the session's own loop, one loop after the other. Then `done` runs on `home`.
  using Visit = std::function<void(Session&)>;
  virtual void visit_sessions(env::Loop& home, Visit visit, env::Task done) = 0;
  // Call it on `loop`. Null unless that loop has a session with this id.
  virtual Session* find_session(env::Loop& /*loop*/, uint64_t /*id*/) { return nullptr; }
};

// Shared by the sessions of one loop.
struct SessionContext {
  env::Loop& loop;
  api::KvService& kv;
  api::AdminService& admin;
  const std::vector<Setting>& settings;
  LoopStats& stats;
  DoorView& door;
  Controls& controls;
  access::Access* access = nullptr;         // see LoopServices
  api::RequestLog* requests = nullptr;      // likewise
  const api::SlotOwners* owners = nullptr;  // see DoorOptions
  std::optional<MonoTime> http_refused;     // when the log last said that an HTTP request was refused
  // For bytes that wait for their clients: replies to read, and parts of requests. Null: no limit.
  ByteBudget* waiting_bytes = nullptr;
  PubSub& pubsub;
  size_t loop_number = 0;  // the place of `loop` in `pubsub`
  KeyEvents& key_events;
  TrackedKeyspaces* tracked_keyspaces = nullptr;  // null only without `feeds`
  // Passes an encoded message to the other nodes. Null: there are none.
  std::function<void(std::string_view message)> broadcast = {};
  Proxy* proxy = nullptr;                    // see LoopServices
  api::FeedService* feeds = nullptr;         // see LoopServices
  api::KvService* catalog = nullptr;         // see LoopServices
  ScriptCache* scripts = nullptr;            // of all loops
  const ReadLevel* default_level = nullptr;  // see LoopServices
  RelayedChannels::Open relayed = {};        // in a gateway
  Sentinel* sentinel = nullptr;              // of all loops
  FunctionCache functions = {};
};

// Passes a message to the subscribers of all nodes, and returns the number of those on this one. Not in a gateway.
size_t publish_everywhere(SessionContext& context, Message message);

// The same for a client of a node or a gateway, who learns nothing of the outcome.
void publish_for(Session& session, Message message);

class Session final : public env::StreamHandler,
                      public Call,
                      public SubscriberConnection,
                      private TrackingConnection,
                      public boost::intrusive_ref_counter<Session, boost::thread_unsafe_counter> {
 public:
  Session(SessionContext& context, std::unique_ptr<env::Stream> stream, uint64_t id, std::function<void()> on_closed);
  ~Session() override;

  // --- For handlers ------------------------------------------------------------------------------------------------
  SessionContext& context() { return context_; }
  // The store, for the requests of this connection.
  api::KvService& kv() { return principal_.caller() != nullptr ? *principal_.caller()->services().kv : context_.kv; }
  // For reading the scripts of the cluster. May be null.
  api::KvService* loaded_scripts() {
    return principal_.caller() != nullptr ? principal_.caller()->services().catalog : context_.catalog;
  }
  // Null unless this is a gateway.
  RelayLink* relay() { return principal_.caller() != nullptr ? principal_.caller()->services().relay : nullptr; }
  ClientInfo& info() { return info_; }
  int protocol() const { return protocol_; }
  void set_protocol(int version) { protocol_ = version; }
  // The keyspace that the commands of this connection use.
  api::KeyspaceRef keyspace() const override { return keyspace_; }
  void set_keyspace(std::string_view name, api::KeyspaceRef keyspace) {
    info_.keyspace = name;
    keyspace_ = keyspace;
    unselected_.clear();
    if (tracking_ != nullptr) tracking_->on_selected();
  }
  // Refuses commands on data until set_keyspace(), because SELECT of this database failed: the client may have sent
  // them already, and they must not reach the keyspace before.
  void unset_keyspace(std::string_view database) { unselected_ = database; }
  // In cluster mode: which nodes may serve the reads of this connection.
  bool forwards_ = false;
  void set_reads(Served served) { reads_served_ = served; }
  // The consistency of the reads of this connection. kDefault: as the node is set. A session begins at its positions.
  void set_read_level(const ReadLevel& level);
  void set_durability(ReplicationMode durability) { durability_ = durability; }
  // kDefault: as the node is set.
  void set_cross_group(api::CrossGroup level) {
    const bool is_ordered =
        level == api::CrossGroup::kDefault && context_.kv.cross_group() == api::CrossGroup::kOrdered;
    cross_group_ = is_ordered ? api::CrossGroup::kOrdered : level;
  }
  // Of the answers to reads and writes since the session began; of those to writes alone.
  const Positions& seen() const { return seen_; }
  Positions& written() { return written_; }
  struct LastRead {
    api::Consistency served = api::Consistency::kDefault;  // kDefault: there was none
    std::optional<Millis> age = {};
  };
  const LastRead& last_read() const { return last_read_; }
  void forget_positions();
  // In cluster mode: lets this connection use all keys through this node, as in other modes.
  void set_forwards(bool on) { forwards_ = on; }
  // The owners of the slots, to which the client is redirected; null if this node serves it every key.
  const api::SlotOwners* owners() const {
    return forwards_ || !keyspace_.is_default() ? nullptr : context_.owners;  // clients route only in that keyspace
  }
  bool has_version_2() { return has_version_2_ = has_version_2_ || context_.admin.cluster_version() >= kVersion2; }
  access::Principal& principal() { return principal_; }
  // The client, for the records of what was refused or changed.
  access::Client client() const;
  // Logs in and answers the current request: with an error, or as `welcome` writes it. Later requests wait.
  void log_in(access::Credentials credentials, std::function<void(Reply&)> welcome);
  const Command& command() const override { return *command_; }
  bool closed() const { return closed_; }
  // Answers the current request at once.
  template <typename Write>
  void reply(Write&& write) {
    const uint64_t slot = open_slot();
    complete(slot, std::forward<Write>(write));
  }
  void reply_ok() {
    reply([](Reply& out) { out.ok(); });
  }
  void answer(absl::FunctionRef<void(Reply&)> write) override { reply(write); }
  std::string_view keyspace_name() const override { return info_.keyspace; }
  WallMillis wall_now() const override { return context_.loop.wall_now(); }
  Session* session() override { return this; }
  bool may_select(std::string_view database) override;
  Result<api::KeyspaceRef> find_keyspace(std::string_view name) override;
  // Sends commands to the service, in the keyspace of this connection, and answers the current request with the result.
  void write(std::span<const api::Command> commands, WriteFormatter format, int64_t extra = 0,
             bool all_or_nothing = false) override;
  void read(api::ReadRequest request, ReadFormatter format, int64_t extra = 0) override;
  // Reserves the place of the current request's reply; complete() fills it later. Until then the request counts as
  // under way, with the effect of its command. The caller must keep the session alive.
  uint64_t open_slot();
  template <typename Write>
  void complete(uint64_t slot, Write&& write) {
    if (closed_) return finish(slot);
    const bool first = slot == first_slot_;
    Slot& place = slots_[slot - first_slot_];
    place.bytes.clear();
    std::string& out = first ? stream_->outbox() : place.bytes;
    const size_t before = out.size();
    Reply reply(out, place.protocol);
    write(reply);
    if (out.size() > before && out[before] == '-') count_error(std::string_view(out).substr(before + 1));
    if (out.size() > before && out[before] == '-') context_.stats.usage.failed(place.command);
    if (place.is_muted) out.resize(before);
    context_.stats.usage.sent(out.size() - before);
    finish(slot);
  }
  // Opens a slot, and calls `task` with it once all earlier requests are answered; never, if the connection closes
  // before.
  void in_turn(absl::AnyInvocable<void(uint64_t slot)> task);
  // Makes the change in its turn, or when the connection has closed (commands_function.cc).
  void change_library(api::LibraryChange change);
  // While requests are paused, nothing is read, and a client that leaves is not noticed. With this, input is read on.
  void watch_for_hangup(bool on);
  bool has_input_ended() const { return has_input_ended_; }
  // Call it when a change of the users or of the loaded scripts has ended with `status`. `done` gets the outcome for
  // the client, after the wait for the connection's durability. REQUIRES: requests are paused.
  void after_catalog_write(const Status& status, absl::AnyInvocable<void(const Status&)> done);
  bool has_written_catalog() const { return has_written_catalog_; }
  void close_after_reply() { closing_ = true; }
  // Lets no later request of this connection begin before as many calls of resume_requests().
  void pause_requests() { ++pauses_; }
  void resume_requests() { --pauses_; }

  // --- For blocking commands (session_blocking.cc) -------------------------------------------------------------------
  // Answers the current request when it has an element, or its time is over. Later requests wait.
  void block(const types::Row& row, Arguments arguments);
  bool is_blocked() const;
  // Ends the wait with an error, or as if its time were over. REQUIRES: is_blocked().
  void unblock(Status with);

  // --- For transactions and scripts ---------------------------------------------------------------------------------
  // The script of the current EVALSHA; null if it was not looked for, or not found.
  ScriptPtr take_found_script() { return std::move(found_script_); }
  // The libraries for the current FCALL, or why they could not be read.
  Result<FunctionSetPtr> take_found_functions() { return std::exchange(found_functions_, FunctionSetPtr()); }
  // Begins one if there is none.
  Transaction& transaction();
  bool is_queuing() const { return transaction_ != nullptr && transaction_->is_queuing; }
  std::unique_ptr<Transaction> end_transaction() { return std::move(transaction_); }
  // Sends a write of about `bytes` for the current request. `done` must complete the slot; the session lives until
  // then.
  using ProgramDone = absl::AnyInvocable<void(uint64_t slot, api::WriteReply)>;
  void send_program(api::WriteRequest request, size_t bytes, ProgramDone done);
  // Makes a command that needs the connection the current request, and runs it. REQUIRES: requests are paused.
  void run_queued(const Command& command, Arguments arguments);
  bool is_in_exec() const { return is_in_exec_; }

  // Answers the requests that have begun, takes no others, and closes the connection.
  void finish_and_close();
  // Closes the connection without the replies that are still to come. May run inside a call of another session.
  void close_soon();
  // Ends the timers and the monitor, so that the destructor needs no context.
  void detach();

  // --- For operators -----------------------------------------------------------------------------------------------
  // Drops the replies to at least this many requests, beginning with the current one.
  void mute(uint64_t requests) { muted_requests_ = std::max(muted_requests_, requests); }
  void unmute() { muted_requests_ = 0; }
  // Answers the current request after a time. Later requests wait.
  void reply_ok_after(Micros time);
  // Answers the current request, and sends the lines of MONITOR until unsubscribe_all().
  void begin_monitor();
  void on_pause_ended();

  // --- For client-side caching (session_tracking.cc) -----------------------------------------------------------------
  // Null while tracking is off.
  Tracking* tracking() { return tracking_.get(); }
  Tracking& begin_tracking();
  void end_tracking();
  // For the user of this connection. May be null.
  api::FeedService* feeds() {
    return principal_.caller() != nullptr ? principal_.caller()->services().feeds : context_.feeds;
  }
  // Marks the slots after `first` as the rest of its reply, as those of an EXEC are.
  void join_replies(uint64_t first);

  // --- For subscribers ---------------------------------------------------------------------------------------------
  Subscriptions& subscriptions();
  bool is_subscriber() const { return subscriptions_ != nullptr && subscriptions_->any(); }
  void unsubscribe_all() {
    if (subscriptions_ != nullptr) subscriptions_->clear();
    monitor_.reset();
  }
  const access::AccountPtr& account() override { return principal_.account(); }
  bool is_closing() const override { return closing_ || closed_; }
  void push(uint64_t after, absl::FunctionRef<void(Reply&)> write) override;
  size_t unread_bytes() const override { return closed_ ? 0 : stream_->unsent_bytes() + queued_bytes_; }
  void disconnect(std::string_view why) override;

  size_t on_data(env::Stream& stream, std::string_view data) override;
  bool on_input_end(env::Stream& stream) override;
  void on_closed(env::Stream& stream, const Status& reason) override;
  void on_drained(env::Stream& stream) override;
  ClientInfo describe() const;

 private:
  // The first part of a key, for the log of slow requests.
  struct KeyStart {
    std::array<char, 31> bytes;
    uint8_t size = 0;
    void set(std::string_view key) {
      size = static_cast<uint8_t>(std::min(key.size(), bytes.size()));
      std::copy_n(key.begin(), size, bytes.begin());
    }
    std::string_view view() const { return {bytes.data(), size}; }
  };
  struct Slot {
    // Holds the request of a read, so that it can be sent again. Then holds the reply, while it waits for earlier ones.
    std::string bytes;
    bool done = false;
    bool repeated = false;  // a read that is being sent again
    uint64_t sent = 0;      // a read: when it was sent last, as a number of sends_
    Touch touch;
    bool in_log = false;  // a read that runs in the log
    bool is_muted = false;
    bool continues_reply = false;  // of the slot before
    size_t write_bytes = 0;        // the size of the request, if it is a write
    int protocol = 2;              // at the time of the request: a later HELLO in the pipeline does not change it
    WriteFormatter write_format = nullptr;
    ReadFormatter read_format = nullptr;
    int64_t extra = 0;
    const Command* command = nullptr;
    MonoTime began;
    KeyStart key;
  };
  // Reports a request that was slow.
  void note_end(const Slot& slot, ErrorCode outcome, const api::Stages& stages) {
    if (context_.requests == nullptr) return;
    // Reading the clock costs a tenth of a small request. Only commands on many keys can be slow within one turn.
    const bool is_small = slot.command->first_key > 0 && slot.command->last_key == slot.command->first_key;
    const MonoTime now = is_small ? context_.loop.now() : context_.loop.precise_now();
    if (now - slot.began < context_.requests->slow_after()) return;
    report(slot, outcome, stages);
  }
  void report(const Slot& slot, ErrorCode outcome, const api::Stages& stages) const;
  // Answers with an error if a subscriber sends a command that RESP2 does not allow him. Returns whether he may.
  bool check_subscriber(Arguments arguments);
  uint64_t lane() const { return info_.id + 1; }
  // Begins the requests that may begin, until they have `bytes_max`, and returns their size.
  size_t take_requests(std::string_view data, size_t bytes_max);
  void take_backlog();
  void take_backlog_soon();
  // Decides whether more input is read while requests are held back.
  void read_ahead();
  void dispatch(Arguments arguments);
  // Runs the handler of the current request while tracking is on.
  void run_tracked(Arguments arguments);
  bool is_inside_reply() const { return !slots_.empty() && slots_.front().continues_reply; }
  // Like push(), as soon as no reply is half written.
  void push_between_replies(absl::FunctionRef<void(Reply&)> write);
  // Writes the message to this connection, if it has a way to take it.
  void receive_invalidation(Invalidation message, bool is_redirected);
  void on_redirect_broken(uint64_t id);
  // TrackingConnection
  std::optional<api::KeyspaceRef> keyspace_of_database(std::string_view database) override;
  std::shared_ptr<TrackedKeyspace> open_tracked(api::KeyspaceRef keyspace) override;
  bool may_read(std::string_view key) override { return account() != nullptr && account()->user.may_read(key); }
  bool has_replied(uint64_t slot) const override { return slot < first_slot_ && !is_inside_reply(); }
  void send_invalidation(Invalidation message) override;
  // Answers with an error if the current request may not run. Returns whether it may.
  bool admit(Arguments arguments);
  void refuse_arity();
  // Whether the current request must wait because of CLIENT PAUSE. If so, holds it back.
  bool must_wait_for_pause();
  void show_to_monitors(Arguments arguments);
  void count_error(std::string_view error);
  static bool changes_libraries(const Command& command, Arguments arguments);
  void make_library_change(uint64_t slot);
  // REQUIRES: the connection has closed.
  void finish_library_changes();
  // Whether the current request must wait until its script is read from the catalog, or the databases that it selects
  // are created. If so, begins that.
  bool must_prepare_script(Arguments arguments);
  bool must_prepare_function(Arguments arguments);
  // The same for a numbered database that does not exist yet (databases.cc).
  bool must_create_database(Arguments arguments);
  bool lacks_database(std::string_view database);
  // Returns the missing databases among the results of lua::find_selections().
  std::vector<std::string> lacking_databases(std::span<const std::string_view> selections);
  // Then the paused request runs again, as a prepared one.
  void create_databases(std::vector<std::string> databases);
  // Answers with an error if the user may not do what the current request wants. Returns whether he may.
  bool check_rights(Arguments arguments);
  // Answers with an error if a gateway does not pass the current request on. Returns whether it does.
  bool check_proxy(Arguments arguments);
  // A client that has to log in first may send only small requests.
  void set_parser_limits();
  // Closes the connection if the request is the line of an HTTP request that only a browser sends.
  bool refuse_http(std::string_view word);
  // Sends a read, whose answer fills a slot. If its reply finds no room, the read is postponed.
  void send_read(uint64_t slot, api::ReadRequest& request);
  void add_positions(uint64_t slot, api::ReadRequest& request) const;
  // Returns false if the read must be sent again instead, which it must if the answer `is_unusable`.
  bool answer_read(uint64_t slot, const api::ReadReply& answer, bool is_unusable);
  // nullopt: the read is not fit for a run.
  std::optional<GroupId> group_for_run(const api::ReadRequest& request);
  // Keeps a read until send_runs().
  void join_run(GroupId group, uint64_t slot, const api::ReadRequest& request);
  // Stores a read of a run in its slot, so that it can be sent again.
  void keep_read(uint64_t slot, const api::ReadRequest& small);
  void send_runs();
  // Whether an earlier run is still open in a group that has answered this read.
  bool has_passed_run(uint64_t slot, const api::ReadReply& answer) const;
  void on_run_answered(const ReadRun& run, const api::ReadReply& answer);
  // Whether the replies that the client has yet to read leave room for this one.
  bool has_room(uint64_t slot) const;
  // Whether the client has so much to read that its next requests must wait.
  bool is_full() const;
  size_t unsent_bytes_max() const;
  // Updates waiting_bytes_.
  void count_waiting();
  void note_repeated(uint64_t slot);
  // Whether an earlier read was sent again after this one, so that the answer to this one may be too old.
  bool is_overtaken(uint64_t slot) const;
  // Sends a read again, later.
  void postpone(uint64_t slot);
  void repeat_postponed();
  void read_in_log(uint64_t slot, const api::GetRequest& get);
  void note_written(const api::WriteReply& answer);
  void take_turn();
  // Tells a blocking command that its client has left.
  void hang_up();
  void abandon_blocked();
  void finish(uint64_t slot);
  // Stops reading input until go_on(). `next` is what the request that must wait does.
  void hold_back(Touch next);
  void go_on();

  SessionContext& context_;
  std::unique_ptr<env::Stream> stream_;
  Parser parser_;
  ClientInfo info_;
  access::Principal principal_;
  bool is_stranger_ = false;    // the parser has the limits of a client that has to log in
  env::TimerId login_timeout_;  // runs only if the client had to log in when it came
  int protocol_ = 2;
  api::KeyspaceRef keyspace_;
  std::string unselected_;  // the database whose SELECT failed; empty: keyspace_ is selected
  Served reads_served_ = Served::kByLeader;
  ReadLevel read_level_;  // without positions: those of kSession are seen_
  ReplicationMode durability_ = ReplicationMode::kAsync;
  api::CrossGroup cross_group_ = api::CrossGroup::kDefault;
  Positions seen_;
  uint64_t seen_since_ = 0;  // reads in earlier slots belong to a session whose positions are gone
  Positions written_;
  LastRead last_read_;
  std::function<void()> on_closed_;

  const Command* command_ = nullptr;        // the current command
  Arguments arguments_;                     // its arguments
  Touch touch_;                             // what it does
  bool in_log_ = false;                     // whether it is a read that runs in the log
  bool may_join_run_ = false;               // whether it is a small read or write of a pipeline, and no read in the log
  bool has_write_runs_ = false;             // the service keeps some; false outside take_requests()
  size_t request_bytes_ = 0;                // its size
  std::deque<Slot> slots_;                  // requests whose replies have not been sent yet
  uint64_t first_slot_ = 0;                 // the number of slots_.front()
  std::map<uint64_t, std::string> pushes_;  // by the slot whose reply they follow
  size_t queued_bytes_ = 0;                 // replies and pushes that wait for earlier replies
  size_t input_bytes_ = 0;                  // input that was not consumed yet
  std::vector<std::unique_ptr<ReadRun>> runs_;    // not sent yet; empty outside take_requests()
  absl::btree_map<uint64_t, GroupId> open_runs_;  // sent and not answered, by their first slot
  Backlog backlog_;
  ByteShare waiting_bytes_;       // the part of this connection in SessionContext::waiting_bytes
  std::set<uint64_t> postponed_;  // slots of reads that are sent again once there is room
  size_t repeated_ = 0;           // of these, the ones under way
  struct Repetition {
    uint64_t number;  // of the slot
    uint64_t sent;
  };
  std::deque<Repetition> repetitions_;
  uint64_t sends_ = 0;  // of reads
  static constexpr size_t kRepeatedMax = 16;
  size_t repeated_max_ = kRepeatedMax;        // fewer if their replies are large
  RequestOrder order_;                        // of the requests in slots_
  size_t write_bytes_ = 0;                    // the size of the writes in slots_
  std::unique_ptr<Transaction> transaction_;  // null: there was no WATCH or MULTI since the last one ended
  bool has_prepared_ = false;                 // for the request that waits
  ScriptPtr found_script_;                    // of the current EVALSHA, if it is known already
  Result<FunctionSetPtr> found_functions_ = FunctionSetPtr();
  bool has_version_2_ = false;
  uint32_t pauses_ = 0;
  bool held_back_ = false;  // input waits for answers, or for the client to read
  MonoTime held_since_;
  Touch next_;                                    // if held back: what the request that waits does
  std::unique_ptr<Subscriptions> subscriptions_;  // null: the client has never subscribed
  std::unique_ptr<Monitor> monitor_;
  std::unique_ptr<Tracking> tracking_;
  std::shared_ptr<BlockingCall> blocked_;
  uint64_t muted_requests_ = 0;
  env::TimerId pause_timer_;
  env::TimerId stall_timer_;  // runs while the backlog is full
  bool has_input_ended_ = false;
  std::map<uint64_t, env::TimerId> sleeps_;                       // by slot
  std::map<uint64_t, absl::AnyInvocable<void(uint64_t)>> turns_;  // by slot
  std::list<api::LibraryChange> library_changes_;                 // that have not begun
  bool is_changing_library_ = false;
  bool is_in_exec_ = false;
  bool watches_for_hangup_ = false;
  bool has_written_catalog_ = false;
  bool closing_ = false;
  bool closed_ = false;
};

using SessionPtr = boost::intrusive_ptr<Session>;

}  // namespace flux::server::resp
