#include "server/resp/pubsub/relay_host.h"

#include <algorithm>
#include <deque>
#include <map>
#include <utility>

#include "base/lifetime.h"
#include "server/audited_requests.h"
#include "server/index_calls.h"
#include "server/resp/nodes/deliveries.h"
#include "server/resp/operators/eviction_setting.h"
#include "server/resp/pubsub/key_events.h"
#include "server/resp/pubsub/pubsub_counts.h"
#include "server/resp/pubsub/subscriptions.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// A worker of a gateway has one for each of its users.
constexpr size_t kRelayedSubscribersMax = 2'048;
// Each of these stands for many clients, and gets a message once for each of their patterns.
constexpr size_t kRelayedUnreadBytesMax = 8 * kUnreadBytesMax;
// Its clients with one subscription.
constexpr uint64_t kRelayedAudienceMax = 1'000'000;
// Beyond so many open programs of a gateway's worker, the oldest counts no longer.
constexpr size_t kRelayedProgramsMax = 65'536;
// An answer to the gateway ends with the message that exceeds this.
constexpr size_t kAnswerBytesTarget = 1_MiB;

// Stands for the clients of one user at one worker of a gateway, and keeps their messages until the gateway asks.
class RelayedSubscriber final : public SubscriberConnection, public std::enable_shared_from_this<RelayedSubscriber> {
 public:
  RelayedSubscriber(SessionContext& context, access::Principal user)
      : loop_(context.loop),
        user_(std::move(user)),
        unread_share_(context.waiting_bytes),
        subscriptions_(*this, context.loop, context.pubsub, context.loop_number, context.waiting_bytes) {}

  Subscriptions& subscriptions() { return subscriptions_; }
  void listen(RelayDone done) {
    if (listener_ != nullptr) return done(invalid_argument("another request waits for these messages"));
    listener_ = std::move(done);
    answer();
  }
  void end() {
    subscriptions_.clear();
    if (ended_.ok()) ended_ = {ErrorCode::kNotFound, "the subscriber has no subscriptions"};
    answer();
  }

  const access::AccountPtr& account() override { return user_.account(); }
  bool is_closing() const override { return !ended_.ok(); }
  bool push(uint64_t, absl::FunctionRef<void(Reply&)> write, std::shared_ptr<const SharedPayload> last) override {
    if (unread_.empty()) answer_soon();
    if (unread_.empty() || unread_.back().size() >= kAnswerBytesTarget) unread_.emplace_back();
    const size_t before = unread_.back().size();
    Reply reply(unread_.back(), 2);
    write(reply);
    if (last != nullptr) reply.bulk(last->bytes);
    unread_bytes_ += unread_.back().size() - before;
    unread_share_.set(unread_bytes_);
    return last == nullptr;
  }
  size_t unread_bytes() const override { return unread_bytes_; }
  size_t unread_bytes_max() const override { return kRelayedUnreadBytesMax; }
  void disconnect(std::string_view why) override {
    ended_ = {ErrorCode::kCancelled, std::string(why)};
    answer_soon();
  }

 private:
  void answer_soon() {
    loop_.post([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->is_closing() ? self->end() : self->answer();
    });
  }
  void answer() {
    if (listener_ == nullptr || (ended_.ok() && unread_.empty())) return;
    if (!ended_.ok()) unread_.assign(1, {});
    const std::string messages = std::move(unread_.front());
    unread_.pop_front();
    unread_bytes_ = unread_.empty() ? 0 : unread_bytes_ - messages.size();
    unread_share_.set(unread_bytes_);
    if (unread_bytes_ <= kUnreadBytesForLong) subscriptions_.on_drained();
    std::exchange(listener_, nullptr)(ended_.ok() ? Result<std::string_view>(messages) : ended_);
  }

  env::Loop& loop_;
  access::Principal user_;
  std::deque<std::string> unread_;  // the next answers
  size_t unread_bytes_ = 0;
  ByteShare unread_share_;
  RelayDone listener_;
  Status ended_;
  Subscriptions subscriptions_;
};

// Each roster gets a call for a client of some gateway, whichever user that client has.
std::string without_hidden_keys(std::string_view bytes, access::Principal& user) {
  Result<ClientCall> call = read_fields<ClientCall>(bytes, "a call");
  const access::AccountPtr& account = user.account();
  const auto may_read = [&account](const std::string& key) {
    return account != nullptr && account->user.may_read(key);
  };
  if (!call.ok() || std::ranges::all_of(call->news.keys, may_read)) return std::string(bytes);
  call->news.keys.clear();
  call->news.are_all_keys = true;
  return write_fields(*call);
}

class DoorRelayHost final : public RelayHost {
 public:
  explicit DoorRelayHost(std::weak_ptr<SessionContext> context) : context_(std::move(context)) {}
  DoorRelayHost(const DoorRelayHost&) = delete;
  DoorRelayHost& operator=(const DoorRelayHost&) = delete;
  ~DoorRelayHost() override {
    lifetime_.end();
    if (context_.expired()) return;
    for (const auto& [number, subscriber] : subscribers_) subscriber->subscriptions().clear();
    for (const auto& [number, program] : programs_) context_.lock()->one_server->commit_order.end_program(program);
    if (number_ == 0) return;
    OneServer& server = *context_.lock()->one_server;
    server.loop.post([&server, number = number_] { server.rosters.end_all_of(number); });
  }

  void serve(access::Principal& user, const RelayRequest& request, RelayDone done) override {
    const Arguments words = request.words;
    if (words.empty()) {
      const auto found = subscribers_.find(request.subscriber);
      if (found == subscribers_.end()) return done(Status(ErrorCode::kNotFound, "there is no such subscriber"));
      return found->second->listen(std::move(done));
    }
    if (words.size() == 1 && words[0] == kRelayedRates) return serve_rates(user, std::move(done));
    if (words.size() == 2 && words[0] == kRelayedIndexCall) return serve_index(user, words[1], std::move(done));
    if (words.size() <= 2 && context_.lock()->one_server != nullptr) {
      if (words[0] == kRelayedRoster) return serve_roster(user, request, std::move(done));
      if (words[0] == kRelayedProgram) return serve_program(user, request, std::move(done));
      if (words[0] == kRelayedAudience) return serve_audience(request, std::move(done));
      if (words[0] == kRelayedClientCall) return serve_clients(user, words.back(), std::move(done));
    }
    const Command* const command = command_table().find(words);
    if (command == nullptr || !command->takes(words)) return done(not_relayed());
    for (const SubscriptionKind kind : kSubscriptionKinds) {
      if (command->name != unsubscribe_command(kind)) continue;
      unsubscribe(request.subscriber, kind, words.subspan(1));
      return done(std::string_view());
    }
    acl::Use use = use_of(*command, words);
    if (command->name == "config|set" && words[2] == kEvictionSetting)
      use.changes_database = true, use.database = words.back();
    if (Status status = user.check(use); !status.ok()) return done(std::move(status));
    for (const SubscriptionKind kind : kSubscriptionKinds) {
      if (command->name == subscribe_command(kind)) return subscribe(user, request, kind, std::move(done));
    }
    if (command->is_audited())
      done = with_audit(audit_command(user, *command, words.first(std::min<size_t>(words.size(), 4)), words.back()),
                        std::move(done));
    const std::string_view name = command->top().name;
    if (name == "select" && is_numbered_database(words[1]))
      return create(words[1], with_audit(user.audit("keyspace/create", std::string(words[1])), std::move(done)));
    if (name == "info" && words.size() == 2) return done(eviction_policy_name(context_.lock()->admin, words[1]));
    if (name == "config" && words.size() > 3 && words[2] == kEvictionSetting)
      return configure_eviction(words.subspan(1), std::move(done));
    if (name == "config") return configure(words.subspan(1), std::move(done));
    if (name == "pubsub" && command->name != "pubsub|help") return show_counts(*command, words, std::move(done));
    command->publishes() ? publish(*command, request, std::move(done)) : done(not_relayed());
  }

 private:
  static Status not_relayed() { return invalid_argument("this request cannot be relayed"); }

  absl::AnyInvocable<void(const Status&)> later(RelayDone done) {
    return lifetime_.guard([done = std::move(done)](const Status& status) mutable {
      done(status.ok() ? Result<std::string_view>(std::string_view()) : status);
    });
  }

  // The request has the version of a commit in the place of a subscriber.
  void publish(const Command& command, const RelayRequest& request, RelayDone done) {
    Result<Message> message = message_of(command, request.words);
    if (!message.ok()) return done(message.status());
    context_.lock()->deliveries->with_room(lifetime_.guard(
        [this, message = *std::move(message), commit = Version(request.subscriber), done = std::move(done)]() mutable {
          publish_now(std::move(message), commit, std::move(done));
        }));
  }

  void publish_now(Message message, Version commit, RelayDone done) {
    const std::shared_ptr<SessionContext> context = context_.lock();
    const Deliveries::Sent sent = context->deliveries->publish(std::move(message), commit, true);
    env::Task answer = lifetime_.guard(
        [count = std::to_string(sent.receivers), done = std::move(done)]() mutable { done(std::string_view(count)); });
    // A publisher who is subscribed gets the message before the reply, as in Redis. Of a program, only the end waits:
    // too many open calls would keep that from being read.
    const bool waits = sent.is_under_way && commit == Version();
    waits ? context->deliveries->await_arrival(std::move(answer)) : context->loop.post(std::move(answer));
  }

  void serve_program(access::Principal& user, const RelayRequest& request, RelayDone done) {
    if (user.account() == nullptr) return done(Status(ErrorCode::kUnauthenticated, "log in first"));
    const std::shared_ptr<SessionContext> context = context_.lock();
    if (const auto ended = programs_.extract(request.subscriber)) context->deliveries->end_program(ended.mapped());
    if (request.words.back() != "open") {
      return context->deliveries->with_room([&all = *context->deliveries, done = later(std::move(done))]() mutable {
        all.await_delivery([done = std::move(done)]() mutable { done({}); });
      });
    }
    if (programs_.size() >= kRelayedProgramsMax)
      context->deliveries->end_program(programs_.extract(programs_.begin()).mapped());
    programs_.emplace(request.subscriber, context->deliveries->open_program());
    done(std::string_view());
  }

  void serve_rates(access::Principal& user, RelayDone done) {
    if (user.account() == nullptr) return done(Status(ErrorCode::kUnauthenticated, "log in first"));
    const api::AdminService& admin = context_.lock()->admin;
    std::map<KeyspaceId, uint64_t> rates;
    for (const api::QuotaUse& use : admin.quotas()) {
      const std::optional<api::KeyspaceRef> keyspace = admin.keyspace(use.keyspace);
      if (keyspace && use.limit.rate != 0) rates[keyspace->id] = use.limit.rate;
    }
    done(std::string_view(write_fields(rates)));
  }

  void show_counts(const Command& command, Arguments words, RelayDone done) {
    std::string counts;
    Reply reply(counts, 2);
    write_pubsub_counts(reply, context_.lock()->pubsub, subcommand_of(command), words.subspan(2), true);
    done(std::string_view(counts));
  }

  // With an audience, takes its size. Without one, waits until the other nodes know all sizes.
  void serve_audience(const RelayRequest& request, RelayDone done) {
    const std::shared_ptr<SessionContext> context = context_.lock();
    if (request.words.size() == 1) {
      return context->one_server->audiences.when_known(context->loop,
                                                       [done = later(std::move(done))]() mutable { done({}); });
    }
    const Result<Audience> audience = read_fields<Audience>(request.words[1], "an audience");
    const auto subscriber = subscribers_.find(request.subscriber);
    if (!audience.ok() || audience->kind >= kSubscriptionKinds.size() || audience->size > kRelayedAudienceMax ||
        subscriber == subscribers_.end())
      return done(not_relayed());
    subscriber->second->subscriptions().set_clients(kSubscriptionKinds[audience->kind], audience->name,
                                                    static_cast<uint32_t>(audience->size));
    done(std::string_view());
  }

  void serve_clients(access::Principal& user, std::string_view bytes, RelayDone done) {
    using enum ClientCall::Action;
    Result<ClientCall> call = read_fields<ClientCall>(bytes, "a call about clients");
    if (!call.ok() || call->action < kDescribe) return done(call.ok() ? not_relayed() : call.status());
    const auto check = [&](std::string_view subcommand) {
      return user.check({.command = acl::find_command("client", subcommand)});
    };
    constexpr std::string_view kRights[] = {"list", "kill", "unblock", "unblock", "tracking", "tracking"};
    // A target asks its sources, although its own user may not track keys.
    const bool is_free = call->action == kCatchUp && user.account() != nullptr;
    Status allowed = is_free ? Status() : check(kRights[static_cast<size_t>(call->action) - 1]);
    // CLIENT KILL describes the connections first.
    if (!allowed.ok() && call->action == kDescribe) allowed = check("kill");
    if (!allowed.ok()) return done(std::move(allowed));
    if (call->action == kClose) done = with_audit(user.audit("CLIENT KILL"), std::move(done));
    const std::shared_ptr<SessionContext> context = context_.lock();
    context->one_server->call_all_clients(context->loop, *std::move(call),
                                          lifetime_.guard([done = std::move(done)](const ClientReport& report) mutable {
                                            done(std::string_view(write_fields(report)));
                                          }));
  }

  void serve_roster(access::Principal& user, const RelayRequest& request, RelayDone done) {
    if (user.account() == nullptr) return done(Status(ErrorCode::kUnauthenticated, "a roster needs a login"));
    const std::shared_ptr<SessionContext> context = context_.lock();
    OneServer& server = *context->one_server;
    if (number_ == 0) number_ = ++server.relay_hosts;
    const GatewayRosters::Id id(number_, request.subscriber);
    if (request.words.size() == 1) {
      server.loop.post([&server, id] { server.rosters.end(id); });
      return done(std::string_view());
    }
    Result<ClientReport> report = read_fields<ClientReport>(request.words[1], "a report");
    if (!report.ok()) return done(report.status());
    auto answer = lifetime_.guard([asker = user, done = std::move(done)](const Result<std::string_view>& call) mutable {
      call.ok() ? done(std::string_view(without_hidden_keys(*call, asker))) : done(call.status());
    });
    RelayDone back = [&home = context->loop, done = std::move(answer)](const Result<std::string_view>& call) mutable {
      home.post([done = std::move(done), status = call.status(), text = std::string(call.ok() ? *call : "")]() mutable {
        done(status.ok() ? Result<std::string_view>(text) : status);
      });
    };
    server.loop.post(
        [&server, id, name = std::string(user.name()), report = *std::move(report), back = std::move(back)]() mutable {
          server.rosters.take(id, name, std::move(report), std::move(back));
        });
  }

  void serve_index(const access::Principal& user, std::string_view bytes, RelayDone done) {
    Result<IndexCall> call = read_fields<IndexCall>(bytes, "a call about an index");
    if (!call.ok()) return done(call.status());
    const std::shared_ptr<SessionContext> context = context_.lock();
    call_index(IndexServices{context->loop, context->kv, context->admin,
                             context->traffic ? &*context->traffic : nullptr, context->aggregations},
               user, *std::move(call),
               lifetime_.guard([done = std::move(done)](const Result<IndexAnswer>& answer) mutable {
                 answer.ok() ? done(std::string_view(write_fields(*answer))) : done(answer.status());
               }));
  }

  void subscribe(const access::Principal& user, const RelayRequest& request, SubscriptionKind kind, RelayDone done) {
    const std::shared_ptr<SessionContext> context = context_.lock();
    if (!subscribers_.contains(request.subscriber)) {
      std::erase_if(subscribers_, [](const auto& each) { return !each.second->subscriptions().any(); });
      if (subscribers_.size() >= kRelayedSubscribersMax) {
        return done(Status(ErrorCode::kOverloaded, "too many users of this gateway have subscriptions"));
      }
      subscribers_.emplace(request.subscriber, std::make_shared<RelayedSubscriber>(*context, user));
    }
    RelayedSubscriber& subscriber = *subscribers_.at(request.subscriber);
    if (subscriber.is_closing()) return done(Status(ErrorCode::kCancelled, "the subscriber has lost messages"));
    bool has_events = false;
    for (const std::string_view name : Arguments(request.words).subspan(1)) {
      if (Status status = subscriber.subscriptions().add(kind, name); !status.ok()) return done(std::move(status));
      has_events = has_events || context->key_events.concerns(kind, name);
    }
    if (!has_events) return done(std::string_view());
    context->key_events.when_ready(context->loop, later(std::move(done)));
  }

  void unsubscribe(uint64_t number, SubscriptionKind kind, Arguments names) {
    const auto found = subscribers_.find(number);
    if (found == subscribers_.end()) return;
    for (const std::string_view name : names) found->second->subscriptions().remove(kind, name);
    if (!found->second->subscriptions().any()) subscribers_.extract(found).mapped()->end();
  }

  // The gateway's subscribers may be at any node, so all nodes take the setting.
  void configure(Arguments words, RelayDone done) {
    const std::shared_ptr<SessionContext> context = context_.lock();
    if (words.size() < 2 || words[1] != kEventsSetting) return done(not_relayed());
    if (words.size() == 2 && words[0] == "get")
      return done(std::string_view(event_letters(context->key_events.classes())));
    if (words.size() != 3 || words[0] != "set") return done(not_relayed());
    const Result<EventClasses> classes = parse_event_classes(words[2]);
    if (!classes.ok()) return done(classes.status());
    if (context->one_server == nullptr) return context->key_events.set_classes(*classes), done(std::string_view());
    context->one_server->audiences.set_event_classes(*classes);
    tell_events_to_older_nodes(*context);
    context->one_server->audiences.when_known(context->loop, [done = later(std::move(done))]() mutable { done({}); });
  }

  // The last word names the keyspace.
  void configure_eviction(Arguments words, RelayDone done) {
    api::AdminService& admin = context_.lock()->admin;
    if (words.size() == 3 && words[0] == "get") return done(eviction_policy_name(admin, words[2]));
    if (words.size() != 4 || words[0] != "set") return done(not_relayed());
    const Result<api::EvictionPolicy> policy = api::parse_eviction_policy(words[2]);
    if (!policy.ok()) return done(policy.status());
    set_eviction_policy(admin, words[3], *policy, later(std::move(done)));
  }

  void create(std::string_view database, RelayDone done) {
    context_.lock()->admin.change_cluster(
        {.request = api::CreateKeyspace{.name = std::string(keyspace_name(database))}, .expected = {}},
        [done = later(std::move(done))](const api::ClusterReply& reply) mutable { done(reply.status); });
  }

  const std::weak_ptr<SessionContext> context_;
  std::map<uint64_t, std::shared_ptr<RelayedSubscriber>> subscribers_;
  std::map<uint64_t, uint64_t> programs_;  // that are open: from the gateway's numbers to those of this node
  uint64_t number_ = 0;                    // among the hosts with rosters; 0: it has had none
  Lifetime lifetime_;
};

}  // namespace

std::unique_ptr<RelayHost> make_relay_host(std::weak_ptr<SessionContext> context) {
  return std::make_unique<DoorRelayHost>(std::move(context));
}

}  // namespace flux::server::resp
