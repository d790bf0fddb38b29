#include "server/resp/door.h"

#include <atomic>
#include <map>
#include <mutex>

#include "api/limits.h"
#include "server/aggregations.h"
#include "server/resp/nodes/deliveries.h"
#include "server/resp/operators/idle_clients.h"
#include "server/resp/pubsub/relay_host.h"
#include "server/resp/scripts/function_changes.h"

namespace flux::server::resp {
namespace {

class DoorImpl final : public Door, public DoorView {
 public:
  explicit DoorImpl(DoorOptions options)
      : options_(std::move(options)),
        connections_max_(options_.connections_max),
        next_id_(options_.first_client_id != 0 ? options_.first_client_id : first_client_id_at(options_.nodes.self)) {}

  // Requests under way can keep their sessions alive for longer than the door.
  ~DoorImpl() override {
    for (const auto& [loop, per_loop] : per_loop_) {
      for (const auto& [id, session] : per_loop->sessions) session->detach();
    }
  }

  Status open(env::Network& network, const std::vector<LoopServices>& services) {
    std::vector<env::Loop*> loops;
    for (const LoopServices& each : services) loops.push_back(each.loop);
    controls_ = std::make_unique<Controls>(loops, options_.process);
    pubsub_ = std::make_unique<PubSub>(loops);
    key_events_ = std::make_unique<KeyEvents>(services.front(), *pubsub_, options_.owners);
    key_events_->set_classes(options_.event_classes);
    if (services.front().proxy == nullptr) {
      one_server_ = std::make_unique<OneServer>(*loops.front(), *this, options_.nodes, *pubsub_, *key_events_);
      aggregations_ = std::make_shared<Aggregations>(
          Aggregations::Options{.self = options_.nodes.self,
                                .thread = options_.process.aggregation_thread,
                                .memory_bytes_max = options_.process.memory_bytes_max,
                                .pass_on = std::bind_front(&OneServer::read_cursor_at, one_server_.get())});
    }
    sentinel_ = make_sentinel(services.front());
    for (size_t i = 0; i < services.size(); ++i) {
      const LoopServices& each = services[i];
      PerLoop& per_loop = *per_loop_.emplace(each.loop, std::make_unique<PerLoop>()).first->second;
      per_loop.stats.usage.set_times(each.times);
      per_loop.tracked_keyspaces.emplace(*each.loop,
                                         [this, count = loops.size()] { return tracked_bytes_max() / count; });
      per_loop.context = std::make_shared<SessionContext>(SessionContext{
          .loop = *each.loop,
          .kv = *each.kv,
          .admin = *each.admin,
          .settings = options_.settings,
          .stats = per_loop.stats,
          .door = *this,
          .controls = *controls_,
          .access = each.access,
          .requests = each.requests,
          .owners = options_.owners,
          .http_refused = {},
          .waiting_bytes = options_.waiting_bytes,
          .pubsub = *pubsub_,
          .loop_number = i,
          .key_events = *key_events_,
          .tracked_keyspaces = &*per_loop.tracked_keyspaces,
          .proxy = each.proxy,
          .feeds = each.feeds,
          .catalog = each.proxy == nullptr ? each.catalog : nullptr,  // see scripts_of()
          .scripts = &scripts_,
          .default_level = each.default_level,
          .sentinel = sentinel_.get(),
          .one_server = one_server_.get(),
          .aggregations = aggregations_.get(),
          .hides_cluster = options_.hides_cluster,
      });
      per_loop.idle_clients.emplace(*per_loop.context);
      if (each.traffic != nullptr) per_loop.context->traffic.emplace(*each.traffic);
      if (one_server_ != nullptr)
        per_loop.context->deliveries = &per_loop.deliveries.emplace(*per_loop.context, *one_server_, options_.nodes);
      if (each.proxy != nullptr) {
        OwnRosters& rosters = per_loop.rosters.emplace(*per_loop.context);
        per_loop.context->on_user = [&rosters](Session& session) { rosters.open(session.principal().caller()); };
      }
      if (options_.broadcast) {
        per_loop.context->broadcast = [this, i](std::string_view message) { options_.broadcast(i, message); };
      }
    }
    const auto listen = [&](const env::Address& address, bool is_of_sentinel) {
      return network.listen(
          loops, address,
          {.unconsumed_bytes_max = api::kLargeRequestBytesMax + 1_MiB, .high_water_bytes = ByteShare::kSmallBytes},
          [this, is_of_sentinel](env::Loop& loop, std::unique_ptr<env::Stream> stream) {
            accept(*per_loop_.at(&loop), std::move(stream), is_of_sentinel);
          });
    };
    FLUX_TRY(listener_, listen(options_.listen, false));
    if (options_.listen_sentinel) {
      FLUX_TRY(sentinel_listener_, listen(*options_.listen_sentinel, true));
    }
    local_ = listener_->local();
    if (options_.idle_timeout != Micros(0)) set_idle_timeout(options_.idle_timeout);
    return {};
  }

  env::Address local() const override { return local_; }
  uint16_t port() const override { return local_.port; }
  void stop_accepting() override {
    listener_.reset();
    sentinel_listener_.reset();
    sentinel_->stop();
  }
  void finish(env::Task done) override {
    ++connections_;  // so that none is the last one before all loops have been told
    on_last_closed_ = std::move(done);
    finishing_ = true;
    auto left = std::make_shared<std::atomic<size_t>>(per_loop_.size());
    for (const auto& [loop, per_loop] : per_loop_) {
      loop->post([this, &sessions = per_loop->sessions, left] {
        for (const auto& [id, session] : sessions) session->finish_and_close();
        if (--*left == 0) connection_closed();
      });
    }
  }
  size_t connections_max() const override { return connections_max_; }
  void set_connections_max(size_t count) override { connections_max_ = count; }
  Micros idle_timeout() const override { return idle_timeout_; }
  void set_idle_timeout(Micros timeout) override {
    idle_timeout_ = timeout;
    for (const auto& [loop, per_loop] : per_loop_)
      loop->post([this, &idle = *per_loop->idle_clients] { idle.set_timeout(idle_timeout_); });
  }

  Status receive(size_t /*loop*/, std::string_view message) override {
    if (message == kScriptsFlushed) return scripts_.forget_all(), Status();
    if (message.starts_with(kEventsChanged)) {
      FLUX_TRY(const EventClasses classes, parse_event_classes(message.substr(kEventsChanged.size())));
      return key_events_->set_classes(classes), Status();
    }
    if (message.starts_with(kCommittedMessage)) {
      FLUX_TRY(auto committed, read_fields<CommittedMessage>(message.substr(1), "a message of a program"));
      return one_server_->commit_order.hold(std::move(committed)), Status();
    }
    if (message == kHeldInVain) return one_server_->commit_order.give_up(), Status();
    FLUX_TRY(Message decoded, read_fields<Message>(message, "a published message"));
    one_server_->commit_order.pass(std::make_shared<const Message>(std::move(decoded)));
    return {};
  }
  std::unique_ptr<RelayHost> make_relay_host(env::Loop& loop) override {
    return resp::make_relay_host(per_loop_.at(&loop)->context);
  }
  void load_script(env::Loop& loop, std::string_view text, api::AdminDone done) override {
    resp::load_script(*per_loop_.at(&loop)->context, text, std::move(done));
  }
  void flush_scripts(env::Loop& loop, api::AdminDone done) override {
    resp::flush_scripts(*per_loop_.at(&loop)->context, std::move(done));
  }
  void change_libraries(env::Loop& loop, api::LibraryChange change, api::CallDone done) override {
    resp::change_libraries(*per_loop_.at(&loop)->context, std::move(change), std::move(done));
  }
  EventClasses event_classes() const override { return key_events_->classes(); }
  void set_event_classes(EventClasses classes) override {
    if (options_.owners != nullptr || one_server_ == nullptr) return key_events_->set_classes(classes);
    one_server_->audiences.set_event_classes(classes);
    one_server_->loop.post([this] { tell_events_to_older_nodes(*per_loop_.at(&one_server_->loop)->context); });
  }
  PubSub& pubsub() override { return *pubsub_; }
  void on_call(NodeId from, std::string request, api::CallDone done) override {
    one_server_->loop.post([this, from, request = std::move(request), done = std::move(done)]() mutable {
      if (request.empty()) return done(invalid_argument("the request of a door is empty"));
      serve(from, static_cast<DoorRequest>(request.front()), std::string_view(request).substr(1), std::move(done));
    });
  }

  DoorStats stats() const override {
    DoorStats sum{.connections = connections_, .pubsub = pubsub_->stats()};
    for (const auto& [loop, per_loop] : per_loop_) {
      sum.connections_accepted += per_loop->stats.connections_accepted.value();
      sum.connections_refused += per_loop->stats.connections_refused.value();
      per_loop->stats.usage.add_to(sum.usage);
      sum.commands += per_loop->stats.commands.value();
      sum.errors += per_loop->stats.errors.value();
      sum.protocol_errors += per_loop->stats.protocol_errors.value();
      const uint64_t waits_ended = per_loop->stats.waits_ended.value();  // first, so that it is not ahead
      sum.blocked_clients += per_loop->stats.waits_begun.value() - waits_ended;
      sum.subscribers_disconnected += per_loop->stats.subscribers_disconnected.value();
    }
    return sum;
  }

  uint64_t commands_per_second(MonoTime now) const override {
    uint64_t sum = 0;
    for (const auto& [loop, per_loop] : per_loop_) sum += per_loop->stats.command_rate.per_second(now);
    return sum;
  }

  void visit_sessions(env::Loop& home, Visit visit, env::Task done) override {
    visit_from(per_loop_.begin(), home, std::move(visit), std::move(done));
  }
  Session* find_session(env::Loop& loop, uint64_t id) override {
    const auto& sessions = per_loop_.at(&loop)->sessions;
    const auto found = sessions.find(id);
    return found == sessions.end() ? nullptr : found->second.get();
  }
  void close_stalled_readers(env::Loop& loop) override {
    const auto close_if_stalled = [](Session& session) {
      if (session.is_closing()) return;
      // Replies that wait for an earlier one are not the client's fault.
      const bool has_bytes_to_read = session.replies().stream().unsent_bytes() > 0;
      if (!session.replies().room().has_stalled(has_bytes_to_read ? session.unread_bytes() : 0)) return;
      log::warn("{} reads nothing of a large reply, while others wait for memory -> closed", session.info().address);
      session.close_soon();
    };
    visit_sessions(loop, close_if_stalled, [] {});
  }

  void visit_sessions_of(env::Loop& loop, const Visit& visit) override {
    for (const auto& [id, session] : per_loop_.at(&loop)->sessions) visit(*session);
  }

 private:
  void serve(NodeId from, DoorRequest kind, std::string_view body, api::CallDone done) {
    switch (kind) {
      case DoorRequest::kAudiences: {
        const Status status = one_server_->audiences.receive(from, body);
        return done(status.ok() ? Result<std::string>(std::string()) : status);
      }
      case DoorRequest::kAskAudiences:
        return done(one_server_->audiences.on_asked(from));
      case DoorRequest::kClients: {
        const Result<ClientCall> call = read_fields<ClientCall>(body, "a call about clients");
        if (!call.ok()) return done(call.status());
        return one_server_->call_own_clients(
            *call, [done = std::move(done)](const ClientReport& report) mutable { done(write_fields(report)); });
      }
      case DoorRequest::kArrival:
      case DoorRequest::kDelivery:
      case DoorRequest::kPrograms:
        return one_server_->confirm(kind, [done = std::move(done)]() mutable { done(std::string()); });
      case DoorRequest::kCursor:
        return aggregations_->serve(one_server_->loop, body, std::move(done));
      case DoorRequest::kReadiness:
        return sentinel_->ask_readiness([done = std::move(done)](bool is_up) mutable {
          done(is_up ? Result<std::string>(std::string()) : Status(ErrorCode::kUnavailable, "the node is not ready"));
        });
    }
    done(Status(ErrorCode::kUnsupported, "this door does not know the request"));
  }

  // The memory for the keys that clients track.
  size_t tracked_bytes_max() const {
    constexpr size_t kBytesMax = 128_MiB;
    const uint64_t limit = options_.process.memory_bytes_max ? options_.process.memory_bytes_max() : 0;
    return limit == 0 ? kBytesMax : std::clamp<size_t>(limit / 16, 1_MiB, kBytesMax);
  }

  struct PerLoop {
    LoopStats stats;
    std::optional<TrackedKeyspaces> tracked_keyspaces;
    std::shared_ptr<SessionContext> context;
    std::optional<OwnRosters> rosters;     // in a gateway
    std::optional<Deliveries> deliveries;  // in a node
    std::optional<IdleClients> idle_clients;
    std::map<uint64_t, SessionPtr> sessions;
  };

  using PerLoops = std::map<env::Loop*, std::unique_ptr<PerLoop>>;
  void visit_from(PerLoops::const_iterator next, env::Loop& home, Visit visit, env::Task done) {
    const bool visited = next == per_loop_.end();
    auto step = [this, next, visited, &home, visit = std::move(visit), done = std::move(done)]() mutable {
      if (visited) return done();
      for (const auto& [id, session] : next->second->sessions) visit(*session);
      visit_from(std::next(next), home, std::move(visit), std::move(done));
    };
    if (per_loop_.size() == 1) return step();
    (visited ? home : *next->first).post(std::move(step));
  }

  // `first`: the services of loop 0.
  std::shared_ptr<Sentinel> make_sentinel(const LoopServices& first) {
    const auto publish = [this](std::string channel, std::string payload) {
      pubsub_->publish(
          0, std::make_shared<const Message>(Message{.channel = std::move(channel), .payload = std::move(payload)}));
    };
    const auto disconnect = [this, &loop = *first.loop] {
      pubsub_->when_delivered(
          0, [this, &loop] { visit_sessions(loop, [](Session& session) { session.finish_and_close(); }, [] {}); });
    };
    return std::make_shared<Sentinel>(*first.loop, *first.admin, options_.sentinel,
                                      Sentinel::Clients{publish, disconnect},
                                      one_server_ != nullptr ? &one_server_->doors : nullptr);
  }

  void accept(PerLoop& per_loop, std::unique_ptr<env::Stream> stream, bool is_of_sentinel) {
    if (connections_ >= connections_max_) {
      ++per_loop.stats.connections_refused;
      refuse(std::move(stream));
      return;
    }
    ++connections_;
    ++per_loop.stats.connections_accepted;
    const uint64_t id = next_id_++;
    per_loop.sessions.emplace(id, new Session(*per_loop.context, std::move(stream), id, [this, &per_loop, id] {
                                per_loop.sessions.erase(id);
                                connection_closed();
                              }));
    Session& session = *per_loop.sessions.at(id);
    session.info().is_of_sentinel = is_of_sentinel;
    per_loop.context->on_user(session);
  }

  void connection_closed() {
    if (--connections_ == 0 && finishing_.exchange(false)) on_last_closed_();
  }

  // Sends the reason and closes the connection. The object deletes itself when that is done.
  class Refusal final : public env::StreamHandler {
   public:
    explicit Refusal(std::unique_ptr<env::Stream> stream) : stream_(std::move(stream)) {
      stream_->set_handler(this);
      stream_->send("-ERR max number of clients reached\r\n");
      stream_->close_after_flush();
    }
    size_t on_data(env::Stream&, std::string_view data) override { return data.size(); }
    void on_closed(env::Stream&, const Status&) override { delete this; }

   private:
    std::unique_ptr<env::Stream> stream_;
  };
  void refuse(std::unique_ptr<env::Stream> stream) { new Refusal(std::move(stream)); }

  const DoorOptions options_;
  env::Address local_;
  ScriptCache scripts_{options_.process.memory_bytes_max};
  std::unique_ptr<Controls> controls_;
  std::unique_ptr<PubSub> pubsub_;
  PerLoops per_loop_;                           // does not change after open()
  std::unique_ptr<KeyEvents> key_events_;       // ends before the sessions that wait for it
  std::unique_ptr<OneServer> one_server_;       // null in a gateway
  std::shared_ptr<Aggregations> aggregations_;  // likewise
  std::shared_ptr<Sentinel> sentinel_;
  std::atomic<size_t> connections_max_;
  std::atomic<size_t> connections_ = 0;
  std::atomic<Micros> idle_timeout_ = Micros(0);
  std::atomic<uint64_t> next_id_;
  env::Task on_last_closed_;  // read once, after finishing_ was set
  std::atomic<bool> finishing_ = false;
  std::unique_ptr<env::Listener> listener_;
  std::unique_ptr<env::Listener> sentinel_listener_;
};

}  // namespace

Result<std::unique_ptr<Door>> Door::open(env::Network& network, const std::vector<LoopServices>& services,
                                         DoorOptions options) {
  auto door = std::make_unique<DoorImpl>(std::move(options));
  FLUX_RETURN_IF_ERROR(door->open(network, services));
  return std::unique_ptr<Door>(std::move(door));
}

}  // namespace flux::server::resp
