#include "server/wire/door.h"

#include <fmt/core.h>

#include <algorithm>
#include <atomic>
#include <map>

#include "api/command_scope.h"
#include "api/dropped_keyspace.h"
#include "api/errors.h"
#include "api/feed.h"
#include "api/key_text.h"
#include "api/read_codec.h"
#include "api/request_codec.h"
#include "base/counter.h"
#include "base/probe.h"
#include "net/peer_acceptor.h"
#include "net/wire.h"
#include "server/access/judge.h"
#include "server/audited_requests.h"
#include "server/gate.h"
#include "server/open_feed.h"
#include "server/request_timer.h"
#include "server/wire/visible_keys.h"
#include "types/etcd/requests.h"
#include "types/table.h"

namespace flux::server::wire {
namespace {

Status bind_sessions(const access::Principal& principal, const LoopServices& services, api::DecodedRequest& request) {
  const auto bind = [&](uint64_t& id) -> Status {
    FLUX_TRY(id, bind_session(principal, services, id));
    return {};
  };
  for (api::Command& command : request.commands) {
    if (auto* const open = std::get_if<api::OpenSession>(&command)) FLUX_RETURN_IF_ERROR(bind(open->client));
    if (auto* const close = std::get_if<api::CloseSession>(&command)) FLUX_RETURN_IF_ERROR(bind(close->client));
  }
  return request.session.client != 0 ? bind(request.session.client) : Status();
}

// Limits for one connection. Above them, it is not read from.
constexpr size_t kCallsMax = 4096;
constexpr size_t kUnsentBytesMax = 16_MiB;
// The requests that were read before may still have large answers. Above this limit, such reads are refused. While all
// clients of the node have too much together, the limit is ByteShare::kSmallBytes.
constexpr size_t kAnswersBytesMax = 64_MiB;

// A call that waits for its answer. The client may be gone when the answer comes.
struct Call {
  std::weak_ptr<net::PeerConnection> connection;
  uint64_t id;
  bool takes_lineage;  // a client of version 1 refuses an answer with more bytes
  bool takes_terms;    // one of version 2 would take them for timelines
  RequestTimer timer = {};
  api::CrossGroup cross_group = api::CrossGroup::kDefault;
  bool is_poll = false;  // it may wait for changes or for an offer, which does not make it slow
};

void append_lineage_for(const Call& call, std::string& body, api::Position position,
                        std::span<const api::Position> parts) {
  if (call.takes_terms) return api::append_lineage(body, position, parts);
  if (!call.takes_lineage) return;
  std::vector<api::Position> plain(parts.begin(), parts.end());
  for (api::Position& part : plain) part.term = {};
  position.term = {};
  api::append_lineage(body, position, plain);
}

bool fits_frame(const Call& call, std::string_view answer) {
  return call.takes_terms || answer.size() <= net::kWireAnswerFrameBytesOfVersion2 - 1_MiB;
}

Status no_such_login() { return {ErrorCode::kUnauthenticated, "there is no such login on this connection"}; }

Status upgrade_for_types() {
  return {ErrorCode::kUnsupported, "a key has a type that this client does not know; upgrade the client"};
}

// Whether a client of version 1 would take a page of a feed for damaged.
bool has_new_types(const api::ReadReply& reply) {
  const Result<api::FeedPage> page =
      read_fields<api::FeedPage>(reply.items.empty() ? "" : reply.items[0].value, "a page");
  const Result<std::vector<api::Change>> changes = api::read_changes(page.ok() ? page->changes : "");
  return changes.ok() && std::ranges::any_of(*changes, [](const api::Change& change) {
           return change.type > api::ValueType::kHash || change.cause == api::ChangeCause::kOperation;
         });
}

class DoorImpl final : public Door, public net::PeerReceiver {
 public:
  DoorImpl(const api::ClusterMap& map, DoorOptions options) : map_(map), options_(std::move(options)) {}

  Status open(env::Network& network, const std::vector<LoopServices>& services) {
    std::vector<env::Loop*> loops;
    for (const LoopServices& each : services) {
      loops.push_back(each.loop);
      per_loop_[each.loop].kv = each.kv;
      per_loop_[each.loop].services = each;
      access_ = each.access;
    }
    FLUX_TRY(acceptor_, net::PeerAcceptor::listen(network, loops, options_.listen,
                                                  {.frame_bytes_max = net::kWireRequestFrameBytesMax,
                                                   .connections_max = options_.connections_max,
                                                   .calls_max = kCallsMax,
                                                   .unsent_bytes_max = kUnsentBytesMax,
                                                   .waiting_bytes = options_.waiting_bytes},
                                                  *this));
    return {};
  }

  env::Address local() const override { return acceptor_->local(); }
  void stop_accepting() override { acceptor_->stop_accepting(); }
  void set_connections_max(size_t count) override { acceptor_->set_connections_max(count); }
  DoorStats stats() const override {
    DoorStats sum{.connections = acceptor_->connections()};
    for (const auto& [loop, counted] : per_loop_) {
      sum.requests += counted.requests.value();
      sum.writes_begun += counted.writes_begun.value();
      sum.writes_ended += counted.writes_ended.value();
      sum.errors += counted.errors.value();
    }
    return sum;
  }

 private:
  struct PerLoop {
    api::KvService* kv = nullptr;
    LoopServices services{};
    Counter requests;
    Counter errors;
    Counter writes_begun;
    Counter writes_ended;
    size_t awaits = 0;
    api::DecodedRequest request;         // reused, to save allocations
    std::vector<std::string_view> keys;  // reused, too
  };

  Result<net::Hello> greet(const net::Hello& theirs) override {
    if (theirs.protocol != net::kProtocolVersion) {
      return Status(ErrorCode::kUnsupported,
                    fmt::format("protocol {} is not supported, only {}; upgrade the older side", theirs.protocol,
                                net::kProtocolVersion));
    }
    if (!theirs.versions.overlaps(options_.self.versions)) {
      return Status(ErrorCode::kUnsupported,
                    fmt::format("the client needs {}, but this node supports {}; upgrade the node",
                                to_string(theirs.versions), to_string(options_.self.versions)));
    }
    if (theirs.node != kNobody) {
      return Status(ErrorCode::kPrecondition, "this port is for clients; nodes connect to --listen-peer");
    }
    if (theirs.cluster != net::ClusterId() && theirs.cluster != options_.self.cluster) {
      return Status(ErrorCode::kPrecondition,
                    fmt::format("the client expects cluster {:016x}, but this is cluster {:016x}",
                                theirs.cluster.value(), options_.self.cluster.value()));
    }
    if (access_ != nullptr && access_->is_joining()) return access::Access::users_unknown();
    net::Hello ours = options_.self;
    ours.recovery = map_.recovery();
    return ours;
  }

  // A client that has to log in has as much time for it as at the other doors.
  Status still_welcome(net::PeerConnection& connection) override {
    constexpr Micros kLoginTimeout = Millis(10'000);
    Logins& logins = logins_of(connection);
    // A client learns of a failover from the greeting.
    if (logins.recovery != map_.recovery()) return {ErrorCode::kUnavailable, "a new timeline has begun"};
    if (connection.loop().now() - logins.since < kLoginTimeout || logins.is_any_valid()) return {};
    return {ErrorCode::kUnauthenticated, "the client has not logged in in time"};
  }

  Status on_peer_message(const std::shared_ptr<net::PeerConnection>& connection,
                         const net::FrameMessage& message) override {
    if (message.request_id == 0) return Status(ErrorCode::kCorruption, "a request without an id");
    PerLoop& here = per_loop_.at(&connection->loop());
    ++here.requests;
    Call call{.connection = connection,
              .id = message.request_id,
              .takes_lineage = connection->peer().versions.max >= kVersion2,
              .takes_terms = connection->peer().versions.max >= kVersion3};
    Decoder body(message.body);
    auto type = static_cast<net::WireMessage>(message.type);
    if (type == net::WireMessage::kAtLevel) {
      FLUX_TRY(call.cross_group, read_fields<api::CrossGroup>(body.raw(1), "the level of a call"));
      type = static_cast<net::WireMessage>(body.u8());
    }
    auto durability = ReplicationMode::kAsync;
    if (type == net::WireMessage::kDurable) {
      FLUX_TRY(durability, read_fields<ReplicationMode>(body.raw(1), "the durability of a call"));
      type = static_cast<net::WireMessage>(body.u8());
    }
    uint64_t lane = 0;
    if (type == net::WireMessage::kInLane) {
      lane = body.varint() ^ logins_of(*connection).lanes;
      type = static_cast<net::WireMessage>(body.u8());
    }
    net::WireContext context;
    if (type == net::WireMessage::kWithContext) {
      FLUX_TRY(context, read_fields<net::WireContext>(body.bytes(), "the context of a call"));
      type = static_cast<net::WireMessage>(body.u8());
    }
    call.timer.begin(here.services, context.traceparent);
    Logins& logins = logins_of(*connection);
    using enum net::WireMessage;
    const bool names_login = type == kWriteAs || type == kReadAs || type == kScriptsAs || type == kCatalogAs ||
                             type == kProbeAs || type == kRelayAs || type == kRules;
    const uint64_t number = names_login ? body.varint() : 0;
    Login* const login = names_login ? logins.find(number) : logins.newest();
    const std::string_view rest = body.raw(body.remaining());
    switch (type) {
      case kWrite:
      case kWriteAs:
        write(here, std::move(call), rest, login, context.keyspace, lane, durability);
        return {};
      case kRead:
      case kReadAs:
        read(here, std::move(call), rest, login, context.keyspace);
        return {};
      case kScriptsAs:
        read_scripts(here, std::move(call), rest, login);
        return {};
      case kCatalogAs:
        change_catalog(here, std::move(call), rest, login);
        return {};
      case kProbeAs:
        probe(here, std::move(call), rest, login);
        return {};
      case kRelayAs:
        relay(std::move(call), *connection, rest, login);
        return {};
      case kMap:
        // Without a login it would tell strangers where the nodes are.
        answer(call, kNobody, logins.is_any_valid() ? map_.encoded_config() : std::string());
        return {};
      case kTopology:
        answer(call, kNobody, logins.is_any_valid() ? map_.encoded_topology() : std::string());
        return {};
      case kLogin:
        return log_in(std::move(call), *connection, rest, context.client);
      case kRules:
        answer(call, map_.leader_of(kControlGroup), write_fields(describe(login, number)));
        return {};
      case kWithContext:
      case kInLane:
      case kDurable:
      case kAtLevel:
        break;
    }
    return Status(
        ErrorCode::kUnsupported,
        fmt::format("message type {} is not known to this version; upgrade this node", static_cast<int>(type)));
  }

  struct Login {
    access::Principal principal;
    access::AccountPtr at_login = {};  // null: he has shown no secret

    // Whether the user exists, and still has every secret that may have been the one of this login.
    bool is_current() {
      const access::AccountPtr& now = principal.account();
      if (now == nullptr) return false;
      if (at_login == nullptr || now->rules().nopass) return true;
      const auto is_kept = [&](const std::string& hash) {
        return std::ranges::count(now->rules().passwords, hash) > 0;
      };
      return !at_login->rules().nopass && std::ranges::all_of(at_login->rules().passwords, is_kept);
    }
  };

  // The users of one connection: several, if a gateway sends the requests of its own clients.
  struct Logins {
    static constexpr size_t kLoginsMax = 1024;

    // The user of messages that name no login.
    Login* newest() { return by_number.empty() ? &own : &by_number.rbegin()->second; }
    // Null: there is no such login, or it was so long ago that it is forgotten.
    Login* find(uint64_t number) {
      if (number == 0) return &anonymous;
      const auto found = by_number.find(number);
      return found == by_number.end() ? nullptr : &found->second;
    }
    uint64_t add(Login login) {
      // The first one stays: it is the gateway's own.
      if (by_number.size() > kLoginsMax) by_number.erase(std::next(by_number.begin()));
      by_number.emplace(++last, std::move(login));
      return last;
    }
    bool is_any_valid() {
      return own.principal.account() != nullptr ||
             std::ranges::any_of(by_number, [](auto& each) { return each.second.principal.account() != nullptr; });
    }

    Login own;  // before any login: the user of the connection's certificate, or the default user
    // Number 0. It has no certificate, or a gateway would lend its own to strangers (compare CVE-2018-16886).
    Login anonymous;
    MonoTime since;  // of the client's first message or ping
    std::map<uint64_t, Login> by_number = {};
    uint64_t last = 0;
    uint64_t lanes = 0;     // keeps the lanes of this connection apart from all others
    uint64_t recovery = 0;  // of this node, at `since`
    std::unique_ptr<RelayHost> relay_host = {};
    std::weak_ptr<void> flush = {};  // see follow_flush()
  };

  Logins& logins_of(net::PeerConnection& connection) const {
    std::shared_ptr<void>& attachment = connection.attachment();
    if (attachment == nullptr) {
      const Login nobody{.principal = {connection.loop(), access_, connection.address(), "wire"}};
      auto logins =
          std::make_shared<Logins>(Logins{.own = nobody, .anonymous = nobody, .since = connection.loop().now()});
      logins->own.principal.set_certified_name(connection.certified_name());
      logins->lanes = ++connections_met_ * 0x9E3779B97F4A7C15;
      logins->recovery = map_.recovery();
      attachment = std::move(logins);
    }
    return *static_cast<Logins*>(attachment.get());
  }

  // Checks the right of a request, so that no such request reaches the store.
  template <typename Check, typename Request>
  static Status judge(const PerLoop& here, Login* login, Check check, const Request& request,
                      std::string_view keyspace) {
    if (login == nullptr) return no_such_login();
    const api::AdminService* const admin = here.services.admin;
    if (admin != nullptr) FLUX_RETURN_IF_ERROR(admin->check_not_reserved(request.keyspace));
    const std::string name = name_of(here, *login, request.keyspace, keyspace);
    // The client may know a newer map. After this answer it finds that out, and tries again.
    if (name.empty() && admin != nullptr && needs_name(*login) && admin->groups_of(request.keyspace).empty())
      return api::dropped_keyspace();
    return check(login->principal, request, name);
  }

  // Whether the user's right to a keyspace depends on its name.
  static bool needs_name(Login& login) {
    static const acl::CommandId kSelect = acl::find_command("select");
    const access::AccountPtr& account = login.principal.account();
    return account != nullptr && !account->user.may({.command = kSelect});
  }

  // Returns the name of a keyspace for a check of rights, or nothing. Only a gateway claims one, so the databases that
  // the user's rules name are tried, too.
  static std::string name_of(const PerLoop& here, Login& login, api::KeyspaceRef keyspace, std::string_view claimed) {
    const api::AdminService* const admin = here.services.admin;
    const access::AccountPtr& account = login.principal.account();
    if (keyspace.is_default()) return std::string(api::kDefaultKeyspaceName);
    if (admin == nullptr || account == nullptr || account->user.may_everything()) return {};
    if (!claimed.empty() && admin->keyspace(claimed) == keyspace) return std::string(claimed);
    for (std::string& database : account->user.named_databases()) {
      if (admin->keyspace(database) == keyspace) return std::move(database);
    }
    return {};
  }

  // Failed logins delay the next ones from the same address. For a gateway that must be the address of its client, or
  // one client who guesses would delay all others.
  access::Client origin_of(net::PeerConnection& connection, std::string_view claimed) const {
    constexpr size_t kAddressBytesMax = 64;
    const auto has_it = [&](const access::Subnet& each) { return each.contains(connection.address()); };
    access::Client client = logins_of(connection).own.principal.client();
    if (!claimed.empty() && claimed.size() <= kAddressBytesMax && std::ranges::any_of(options_.gateways, has_it)) {
      client.address = api::key_text(claimed);
    }
    return client;
  }

  Status log_in(Call call, net::PeerConnection& connection, std::string_view body, std::string_view origin) {
    const Result<net::LoginRequest> asked = read_fields<net::LoginRequest>(body, "login");
    if (!asked.ok()) return asked.status();
    if (access_ == nullptr) return Status(ErrorCode::kUnsupported, "this node has no users");
    access_->log_in(connection.loop(), {.user = std::string(asked->user), .secret = std::string(asked->secret)},
                    origin_of(connection, origin), "wire",
                    [this, call = std::move(call)](const Result<access::AccountPtr>& account) {
                      const std::shared_ptr<net::PeerConnection> there = call.connection.lock();
                      if (there != nullptr) answer(call, kNobody, write_fields(welcome(*there, account)));
                    });
    return {};
  }

  net::LoginAnswer welcome(net::PeerConnection& connection, const Result<access::AccountPtr>& account) const {
    if (!account.ok()) {
      return {.code = static_cast<uint8_t>(account.status().code()), .message = account.status().message()};
    }
    Logins& logins = logins_of(connection);
    Login login{.principal = logins.anonymous.principal, .at_login = *account};
    login.principal.become(*account);
    const uint64_t number = logins.add(std::move(login));
    return describe(logins.find(number), number);
  }

  net::LoginAnswer describe(Login* login, uint64_t number) const {
    const access::AccountPtr account = login != nullptr && login->is_current() ? login->principal.account() : nullptr;
    if (account == nullptr)
      return {.code = static_cast<uint8_t>(ErrorCode::kUnauthenticated), .message = "log in first"};
    return {.number = number,
            .user = account->user.name(),
            .rules = access_ != nullptr ? access_->table()->public_rules(*account) : account->text};
  }

  // FLUSHALL waits for the controller, and would erase the later writes of a client that names no lanes. So they share
  // one, for as long as any of them keeps the result.
  static std::shared_ptr<void> follow_flush(Logins& logins, api::WriteRequest& request) {
    if (request.lane != 0) return nullptr;
    std::shared_ptr<void> flush = logins.flush.lock();
    if (flush == nullptr && std::ranges::any_of(request.commands, api::is_one_of<api::DeleteAll>))
      logins.flush = flush = std::make_shared<bool>();
    if (flush != nullptr) request.lane = logins.lanes;
    return flush;
  }

  void write(PerLoop& here, Call call, std::string_view body, Login* login, std::string_view keyspace, uint64_t lane,
             ReplicationMode durability) {
    Status status = api::decode_one_request(body, here.request);
    api::KeyspaceCursor keyspaces(here.request.keyspace);
    bool lacks_keyspace = false;  // a gateway may have learnt of it from a node that is further
    const auto is_allowed = [&](const api::Command& command) {
      keyspaces.advance(command);
      if (const auto* const use = std::get_if<api::UseKeyspace>(&command)) {
        if (here.services.admin == nullptr) return false;
        const std::optional<api::KeyspaceRef> known = here.services.admin->keyspace(use->name);
        lacks_keyspace = !known;
        return known == use->keyspace;
      }
      const auto* const operation = std::get_if<api::Operation>(&command);
      if (operation != nullptr && types::etcd::is_of_store(operation->number)) return false;
      const auto* const range = std::get_if<api::DeleteRange>(&command);
      if (range == nullptr) return api::is_for_clients(command);
      const api::KeyRange all = api::keyspace_range(keyspaces.present());  // FLUSHDB
      return range->start == all.start && range->end == all.end;
    };
    if (status.ok() && !std::ranges::all_of(here.request.commands, is_allowed)) {
      if (lacks_keyspace) FLUX_PROBE("a transaction names a keyspace that its node lacks");
      status = lacks_keyspace ? Status(ErrorCode::kUnavailable, "this node does not know a keyspace of the request")
                              : invalid_argument("the request has a command that is not for clients");
    }
    for (const api::Command& command : here.request.commands) {
      const auto* const operation = std::get_if<api::Operation>(&command);
      if (status.ok() && operation != nullptr) status = types::check(*operation).status();
    }
    if (status.ok() && here.request.origin) {
      status = Status(ErrorCode::kInvalidArgument, "the request names a node that has forwarded it");
    }
    if (!status.ok()) return answer_write(here, call, {.status = as_argument(std::move(status))});
    status = judge(here, login, access::check_write, here.request.view(), keyspace);
    if (status.ok()) status = bind_sessions(login->principal, here.services, here.request);
    if (!status.ok()) return answer_write(here, call, {.status = std::move(status)});
    if (const std::optional<TraceContext> trace = call.timer.context()) here.request.trace = trace;
    api::WriteRequest request = here.request.view();
    request.lane = lane;
    std::shared_ptr<void> flush = follow_flush(logins_of(*call.connection.lock()), request);
    request.durability = durability;
    request.cross_group = call.cross_group != api::CrossGroup::kDefault ? call.cross_group : here.kv->cross_group();
    const bool is_named = !keyspace.empty() && here.services.admin != nullptr &&
                          here.services.admin->keyspace(keyspace) == request.keyspace;
    access::AuditLine line = audit_write(login->principal, request, is_named ? keyspace : "");
    ++here.writes_begun;
    here.kv->write(request, [this, &here, branches = request.branches, call = std::move(call), line = std::move(line),
                             flush = std::move(flush)](const api::WriteReply& reply) mutable {
      ++here.writes_ended;
      if (line) end_write(line, branches, reply);
      answer_write(here, call, reply);
    });
  }

  void change_catalog(PerLoop& here, Call call, std::string_view body, Login* login) {
    if (login == nullptr) return answer_write(here, call, {.status = no_such_login()});
    Status status = api::decode_one_request(body, here.request);
    if (!status.ok()) return answer_write(here, call, {.status = as_argument(std::move(status))});
    write_catalog(
        here.services, options_.scripts, login->principal, here.request.view(),
        [this, &here, call = std::move(call)](const api::WriteReply& reply) { answer_write(here, call, reply); });
  }

  // For the log of slow requests. The request itself is no longer known here.
  static void note_end(const PerLoop& here, Call& call, std::string_view command, const Status& status,
                       const api::Stages& stages) {
    call.timer.set_stages(stages);
    const std::shared_ptr<net::PeerConnection> connection = call.connection.lock();
    const std::string client = connection != nullptr ? connection->address() : std::string();
    call.timer.end(here.services, [&]() -> api::FinishedRequest {
      return {.door = "wire", .command = command, .client = client, .outcome = status.code()};
    });
  }

  void answer_write(PerLoop& here, Call call, const api::WriteReply& reply) {
    note_end(here, call, "write", reply.status, reply.stages);
    if (!reply.status.ok()) ++here.errors;
    std::string bytes = begin_answer(leader_of(reply.position));
    api::encode_results(bytes, reply);
    append_lineage_for(call, bytes, reply.position, reply.parts);
    if (!fits_frame(call, bytes)) {
      bytes = begin_answer(leader_of(reply.position));
      api::encode_results(bytes, {.status = api::reply_not_kept(), .results = {}, .position = reply.position});
    }
    send(call, std::move(bytes));
  }

  void read(PerLoop& here, Call call, std::string_view body, Login* login, std::string_view keyspace) {
    const Result<api::OwnedRead> asked = api::OwnedRead::decode(body);
    if (!asked.ok()) return answer_read(here, call, {.status = as_argument(asked.status())});
    api::ReadRequest request = asked->view(here.keys);
    request.cross_group = call.cross_group;
    const auto passes = [&](auto check) {
      return login != nullptr && login->principal.passes([&] { return judge(here, login, check, request, keyspace); });
    };
    if (!passes(access::check_read)) {
      if (!passes(access::check_listing)) {
        Status refusal = judge(here, login, access::check_read, request, keyspace);
        if (refusal.ok()) refusal = Status(ErrorCode::kUnavailable, "the rights of the user have just changed");
        return answer_read(here, call, {.status = std::move(refusal)});
      }
      return read_visible_keys(
          *here.kv, login->principal.account(), request, name_of(here, *login, request.keyspace, keyspace),
          [this, &here, call = std::move(call)](const api::ReadReply& reply) { answer_read(here, call, reply); });
    }
    if (const auto* feed = std::get_if<api::FeedRequest>(&request.what); feed != nullptr && feed->keys_only) {
      // A node of an older release could not decode the request.
      const api::AdminService* const admin = here.services.admin;
      const Status usable = check_version_reached(kVersion2, admin != nullptr ? admin->cluster_version() : kVersion1);
      if (!usable.ok()) return answer_read(here, call, {.status = usable});
    }
    if (begins_feed(here, request)) {
      return begin_feed(here.services, request.keyspace, login->principal.client(),
                        [this, &here, call = std::move(call), read = *asked](const Status& status) mutable {
                          if (!status.ok()) return answer_read(here, call, {.status = status});
                          pass_on(here, std::move(call), read.view(here.keys));
                        });
    }
    asked->awaits() ? await(here, std::move(call), request) : pass_on(here, std::move(call), request);
  }

  // Waits have their own limit, and are not slow.
  void await(PerLoop& here, Call call, const api::ReadRequest& request) {
    const std::shared_ptr<net::PeerConnection> connection = call.connection.lock();
    if (connection == nullptr) return;
    if (here.awaits >= api::kWaitersMax) {
      return answer_read(here, call, {.status = {ErrorCode::kOverloaded, "too many clients are blocked"}});
    }
    ++here.awaits;
    connection->count_call(false);
    here.kv->read(request, [this, &here, call = std::move(call)](const api::ReadReply& reply) mutable {
      --here.awaits;
      if (const std::shared_ptr<net::PeerConnection> still = call.connection.lock()) still->count_call(true);
      call.timer.begin(here.services, {});
      answer_read(here, call, reply);
    });
  }

  void read_scripts(PerLoop& here, Call call, std::string_view body, Login* login) {
    const Result<api::OwnedRead> asked = api::OwnedRead::decode(body);
    if (!asked.ok()) return answer_read(here, call, {.status = as_argument(asked.status())});
    const api::ReadRequest request = asked->view(here.keys);
    Status status = login != nullptr ? access::check_script_read(login->principal, request, {}) : no_such_login();
    if (status.ok() && here.services.catalog == nullptr) status = {ErrorCode::kUnsupported, "this node has no scripts"};
    if (!status.ok()) return answer_read(here, call, {.status = std::move(status)});
    here.services.catalog->read(request, [this, &here, call = std::move(call)](const api::ReadReply& reply) {
      answer_read(here, call, reply);
    });
  }

  void relay(Call call, net::PeerConnection& connection, std::string_view body, Login* login) {
    RelayDone done = [this, call = std::move(call)](const Result<std::string_view>& result) {
      const Status status = as_argument(result.status());
      answer(call, kNobody,
             write_fields(net::RelayAnswer{.code = static_cast<uint8_t>(status.code()),
                                           .text = result.ok() ? *result : std::string_view(status.message())}));
    };
    const Result<RelayRequest> request = read_fields<RelayRequest>(body, "a relayed request");
    if (!request.ok()) return done(request.status());
    if (login == nullptr) return done(Status(ErrorCode::kUnauthenticated, "there is no such login on this connection"));
    if (!options_.make_relay_host) return done(Status(ErrorCode::kUnsupported, "this node has no channels"));
    std::unique_ptr<RelayHost>& host = logins_of(connection).relay_host;
    if (host == nullptr) host = options_.make_relay_host(connection.loop());
    host->serve(login->principal, *request, std::move(done));
  }

  void probe(PerLoop& here, Call call, std::string_view body, Login* login) {
    if (login == nullptr || login->principal.account() == nullptr) {
      return answer_read(here, call, {.status = no_such_login()});
    }
    const Result<api::OwnedRead> asked = api::OwnedRead::decode(body);
    if (!asked.ok()) return answer_read(here, call, {.status = as_argument(asked.status())});
    const api::ReadRequest request = asked->view(here.keys);
    const auto* const get = std::get_if<api::GetRequest>(&request.what);
    if (get == nullptr || get->keys.size() != 1) {
      return answer_read(here, call, {.status = invalid_argument("a probe names one key")});
    }
    auto done = [this, &here, call = std::move(call)](const api::ReadReply& reply) {
      const api::Item absent;  // whatever the key holds
      answer_read(here, call, {.status = reply.status, .items = {&absent, 1}, .position = reply.position});
    };
    // A read would wait for a long entry, and the group would seem to have failed.
    if (map_.leads(request.keyspace, get->keys.front())) return done({});
    here.kv->read({.what = api::GetRequest{.keys = get->keys, .values = false},
                   .keyspace = request.keyspace,
                   .consistency = api::Consistency::kLinearizable},
                  std::move(done));
  }

  // A watcher begins with reads that ask for ranges. His later ones must not bring back a feed that was ended.
  static bool begins_feed(const PerLoop& here, const api::ReadRequest& request) {
    const auto* feed = std::get_if<api::FeedRequest>(&request.what);
    const api::AdminService* const admin = here.services.admin;
    return feed != nullptr && feed->ranges && !feed->keys_only && admin != nullptr &&
           !admin->has_feed(request.keyspace);
  }

  void pass_on(PerLoop& here, Call call, const api::ReadRequest& request) {
    const bool is_old_watcher = !call.takes_lineage && std::holds_alternative<api::FeedRequest>(request.what);
    const auto* const get = std::get_if<api::GetRequest>(&request.what);
    call.is_poll = std::holds_alternative<api::FeedRequest>(request.what) ||
                   (get != nullptr && get->query.aspect == api::Aspect::kAwait);
    here.kv->read(request, [this, &here, is_old_watcher, call = std::move(call)](const api::ReadReply& reply) {
      answer_read(here, call,
                  is_old_watcher && has_new_types(reply) ? api::ReadReply{.status = upgrade_for_types()} : reply);
    });
  }

  void answer_read(PerLoop& here, Call call, const api::ReadReply& reply) {
    if (!call.is_poll) note_end(here, call, "read", reply.status, reply.stages);
    if (!reply.status.ok()) ++here.errors;
    const std::shared_ptr<net::PeerConnection> connection = call.connection.lock();
    if (connection == nullptr) return;
    std::string bytes = begin_answer(leader_of(reply.position));
    const bool full = options_.waiting_bytes != nullptr && options_.waiting_bytes->is_exceeded();
    // A small answer takes little more room than a refusal, and may be for another client of the same gateway.
    const bool is_small = reply.items.size() == 1 && reply.items[0].key.size() + reply.items[0].value.size() <= 1_KiB;
    Status status = is_small || connection->unsent_bytes() <= (full ? ByteShare::kSmallBytes : kAnswersBytesMax)
                        ? api::OwnedReadReply::encode(reply, bytes)
                        : Status(ErrorCode::kOverloaded, "too many answers wait to be read; ask for less at once");
    const auto is_new = [](const api::Item& item) { return item.type > api::ValueType::kHash; };
    if (!call.takes_lineage && std::ranges::any_of(reply.items, is_new)) status = upgrade_for_types();
    if (!fits_frame(call, bytes)) status = {ErrorCode::kTooLarge, "the reply is too large for this client; upgrade it"};
    // Nothing may follow the message of an error.
    if (status.ok() && reply.status.ok()) append_lineage_for(call, bytes, reply.position, reply.parts);
    if (!status.ok()) {
      bytes = begin_answer(leader_of(reply.position));
      (void)api::OwnedReadReply::encode({.status = std::move(status)}, bytes);
    }
    send(call, std::move(bytes));
  }

  // A request that cannot be decoded is an error of the client, not a corruption of data.
  static Status as_argument(Status status) {
    if (status.code() != ErrorCode::kCorruption) return status;
    return Status(ErrorCode::kInvalidArgument, status.message());
  }

  NodeId leader_of(const api::Position& position) const {
    return position.index == Index() ? kNobody : map_.leader_of(position.group);
  }

  // The body is appended to this, because a large one must not be copied once more.
  std::string begin_answer(NodeId leader) const {
    std::string bytes;
    net::begin_wire_answer(bytes, map_.config_num(), leader);
    return bytes;
  }

  // Encoding and framing each copy a large answer. In one turn they would keep the pings of a gateway waiting too long.
  static void send(const Call& call, std::string bytes) {
    const std::shared_ptr<net::PeerConnection> connection = call.connection.lock();
    if (connection == nullptr) return;
    if (bytes.size() <= net::kWireAnswerFrameBytesOfVersion2) return connection->reply(call.id, bytes);
    connection->loop().call_after(Millis(5), [weak = call.connection, id = call.id, bytes = std::move(bytes)] {
      if (const std::shared_ptr<net::PeerConnection> still = weak.lock()) still->reply(id, bytes);
    });
  }

  void answer(const Call& call, NodeId leader, std::string_view body) {
    send(call, std::move(begin_answer(leader).append(body)));
  }

  const api::ClusterMap& map_;
  const DoorOptions options_;
  access::Access* access_ = nullptr;
  mutable std::atomic<uint64_t> connections_met_ = 0;
  std::map<env::Loop*, PerLoop> per_loop_;  // does not change after open()
  std::unique_ptr<net::PeerAcceptor> acceptor_;
};

}  // namespace

Result<std::unique_ptr<Door>> Door::open(env::Network& network, const std::vector<LoopServices>& services,
                                         const api::ClusterMap& map, DoorOptions options) {
  auto door = std::make_unique<DoorImpl>(map, std::move(options));
  FLUX_RETURN_IF_ERROR(door->open(network, services));
  return std::unique_ptr<Door>(std::move(door));
}

}  // namespace flux::server::wire
