#include "client/client.h"

#include <fmt/core.h>

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "api/dropped_keyspace.h"
#include "api/errors.h"
#include "api/rate_refusal.h"
#include "base/check.h"
#include "base/log.h"
#include "base/overloaded.h"
#include "base/probe.h"
#include "client/feed_reader.h"
#include "client/retry.h"
#include "client/split.h"
#include "ctrl/config_delta.h"

namespace flux::client {
namespace {

// Another node may lead long before TCP notices that the host of the former leader is gone.
constexpr Micros kPingInterval = Millis(500);
constexpr Micros kSilenceMax = Millis(2'000);

Status out_of_reach() { return {ErrorCode::kUnavailable, "no node of the cluster could be reached in time"}; }

Status after_unknown_attempt(const Status& refusal) {
  return {ErrorCode::kOutcomeUnknown,
          "an earlier attempt may have taken effect; the last one failed: " + refusal.message()};
}

}  // namespace

Client::Client(env::Loop& loop, env::Network& network, ClientOptions options, Rng rng)
    : loop_(loop), network_(network), options_(std::move(options)), rng_(rng), spread_(Rng(rng).next()) {
  loop_.set_turn_end([this] {
    for (auto& [address, link] : nodes_) link->flush();
  });
  for (const env::Address& endpoint : options_.endpoints) dial(endpoint);
}

Client::~Client() {
  *alive_ = false;
  loop_.set_turn_end(nullptr);
  for (auto& [number, open] : open_) {
    loop_.cancel(open.deadline);
    loop_.cancel(open.retry);
  }
}

std::optional<api::KeyspaceRef> Client::keyspace(std::string_view name) const {
  const ctrl::Keyspace* found = config_->keyspace(name);
  if (found == nullptr) return std::nullopt;
  return api::KeyspaceRef{.id = found->id, .kind = found->kind};
}

std::unique_ptr<api::FeedStream> Client::watch(api::KeyspaceRef keyspace, std::optional<Version> after,
                                               std::string prefix) {
  FLUX_CHECK(config_->num != ConfigNum());
  return std::make_unique<FeedReader>(
      loop_, *this, [this, keyspace] { return routes_.groups_of(keyspace); },
      FeedReader::Options{.keyspace = keyspace, .after = after, .prefix = std::move(prefix)});
}

void Client::on_first_map(env::Task task) {
  if (config_->num != ConfigNum()) return loop_.post(std::move(task));
  on_first_map_ = std::move(task);
}

// --- Requests --------------------------------------------------------------------------------------------------------

void Client::write(const api::WriteRequest& request, IdentityPtr login, MonoTime deadline, api::WriteDone done) {
  Write write{.bytes = {},
              .done = std::move(done),
              .commands = request.commands.size(),
              .in_session = request.session.client != 0,
              .lane = request.lane,
              .durability = request.durability};
  Status status = check_session(request);
  std::vector<api::Command> memory;
  const bool needs_version_1 = request.branches.any() && !nodes_have_version_2();
  if (status.ok())
    status = api::append_request(write.bytes, needs_version_1 ? api::for_version_1(request, memory) : request);
  // A deadline of the caller's own stays.
  if (deadline == new_deadline())
    deadline = deadline + api::extra_time_for(write.bytes.size(), options_.request_timeout);
  std::string context = context_of(request.keyspace, request.trace ? &*request.trace : nullptr);
  begin({.what = std::move(write),
         .login = std::move(login),
         .context = std::move(context),
         .cross_group = request.cross_group},
        std::move(status), deadline);
}

void Client::read(const api::ReadRequest& request, IdentityPtr login, api::ReadDone done) {
  Read read{.read = api::OwnedRead(request), .bytes = {}, .done = std::move(done)};
  Status status = api::OwnedRead::encode(request, read.bytes);
  begin({.what = std::move(read),
         .login = std::move(login),
         .context = context_of(request.keyspace, request.trace),
         .cross_group = request.cross_group},
        std::move(status), new_deadline());
}

void Client::read_scripts(const api::ReadRequest& request, IdentityPtr login, api::ReadDone done) {
  Read read{.read = api::OwnedRead(request), .bytes = {}, .done = std::move(done)};
  Status status = api::OwnedRead::encode(request, read.bytes);
  begin({.what = std::move(read), .login = std::move(login), .context = {}, .special = net::WireMessage::kScriptsAs},
        std::move(status), new_deadline());
}

void Client::probe(const api::ReadRequest& request, IdentityPtr login, api::ReadDone done) {
  Read read{.read = api::OwnedRead(request), .bytes = {}, .done = std::move(done)};
  Status status = api::OwnedRead::encode(request, read.bytes);
  begin({.what = std::move(read), .login = std::move(login), .context = {}, .special = net::WireMessage::kProbeAs},
        std::move(status), new_deadline());
}

void Client::write_catalog(const api::WriteRequest& request, IdentityPtr login, api::WriteDone done) {
  Write write{.bytes = {}, .done = std::move(done), .commands = request.commands.size()};
  Status status = api::append_request(write.bytes, request);
  begin({.what = std::move(write), .login = std::move(login), .context = {}, .special = net::WireMessage::kCatalogAs},
        std::move(status), new_deadline());
}

std::string Client::context_of(api::KeyspaceRef keyspace, const TraceContext* trace) const {
  const ctrl::Keyspace* const named = keyspace.is_default() ? nullptr : config_->keyspace(keyspace.id);
  if (named == nullptr && trace == nullptr) return {};
  const std::string traceparent = trace != nullptr ? to_traceparent(*trace) : std::string();
  return write_fields(
      net::WireContext{.traceparent = traceparent, .keyspace = named != nullptr ? named->name : std::string_view()});
}

void Client::begin(Open request, Status status, MonoTime deadline) {
  if (status.ok() && (open_.size() >= options_.requests_max || open_bytes_ >= options_.request_bytes_max)) {
    status = Status(ErrorCode::kOverloaded, "too many requests are waiting");
  }
  const uint64_t number = next_number_++;
  Open& open = open_.emplace(number, std::move(request)).first->second;
  open_bytes_ += open.bytes().size();
  if (Lane* const lane = lane_of(open)) lane->waiting.insert(number);
  if (!status.ok()) {
    // The callback must not run inside the call that makes the request.
    return loop_.post([this, alive = alive_, number, status = std::move(status)] {
      if (*alive) finish(number, status);
    });
  }
  open.deadline = loop_.call_at(deadline, [this, number] { out_of_time(number); });
  attempt(number);
}

GroupId Client::group_of(const api::ReadRequest& request) const {
  if (routes_.empty()) return kNoGroup;
  if (const auto* feed = std::get_if<api::FeedRequest>(&request.what)) return feed->group;
  if (const auto* copies = std::get_if<api::CopiesRequest>(&request.what)) return copies->group;
  const auto* get = std::get_if<api::GetRequest>(&request.what);
  return get == nullptr ? kNoGroup : single_group(routes_, request.keyspace, *get);
}

GroupId Client::group_of(const Open& open) {
  const bool is_for_catalog =
      open.special == net::WireMessage::kCatalogAs || open.special == net::WireMessage::kScriptsAs;
  if (routes_.empty() || is_for_catalog) return kNoGroup;
  if (const auto* read = std::get_if<Read>(&open.what)) return group_of(read->read.view(keys_));
  FLUX_CHECK(api::decode_one_request(open.bytes(), decoded_).ok());
  return group_of(decoded_.view());
}

void Client::attempt(uint64_t number) {
  const auto* const write = std::get_if<Write>(&open_.at(number).what);
  const uint64_t lane = write != nullptr ? write->lane : 0;
  attempt_once(number);
  if (lane != 0) advance(lane);
}

void Client::attempt_once(uint64_t number) {
  Open& open = open_.at(number);
  Lane* const lane = lane_of(open);
  open.awaits_turn = lane != nullptr && !has_turn(number, *lane);
  if (open.awaits_turn) return;
  // It was refused, and a later write was not. Now it would take effect out of order.
  if (lane != nullptr && number < lane->newest_done) return finish(number, open.refused);
  const GroupId group = group_of(open);
  const std::string* const node = lane != nullptr && lane->out > 0 ? &lane->node : choose(open, group);
  if (node == nullptr) {
    const bool is_refused = refusal_.code() == ErrorCode::kUnauthenticated && open.login == nullptr;
    return try_again(number, open, is_refused ? refusal_ : out_of_reach());
  }
  using enum net::WireMessage;
  const bool writes = std::holds_alternative<Write>(open.what);
  auto done = [this, alive = alive_, number, group, at = *node](Result<std::string_view> answer) {
    if (*alive) on_answer(number, group, at, std::move(answer));
  };
  const ReplicationMode durability = writes ? std::get<Write>(open.what).durability : ReplicationMode::kAsync;
  const ClusterVersion newest = nodes_.at(*node)->peer_versions().max;
  Status known;
  if ((open.special || durability != ReplicationMode::kAsync) && newest < kVersion2) {
    known = Status(ErrorCode::kUnsupported, "the node is too old for this request");
  } else if (newest < kVersion3) {
    known = writes ? api::check_size_for_version_2(open.bytes())
                   : api::check_size_for_version_2(std::get<Read>(open.what).read.view(keys_), open.bytes().size());
  }
  if (!known.ok()) {
    return loop_.post([this, alive = alive_, number, known = std::move(known)] {
      if (*alive) finish(number, known);
    });
  }
  std::string body;
  if (open.login != nullptr) {
    const std::optional<uint64_t> login = number_of(*open.login, *node);
    if (!login) return attempt_after_login(number, std::string(*node));
    Encoder(body).varint(*login);
    body += open.bytes();
  }
  open.is_out = true;
  if (lane != nullptr) {
    lane->waiting.erase(number);
    if (lane->out++ == 0) lane->node = *node, lane->connection = connections_.at(*node);
  }
  const bool has_version_2 = newest >= kVersion2;
  const uint64_t in_lane = lane != nullptr && has_version_2 ? std::get<Write>(open.what).lane : 0;
  const api::CrossGroup level = has_version_2 ? open.cross_group : api::CrossGroup::kDefault;
  if (open.login == nullptr)
    return call(*node, writes ? kWrite : kRead, {}, open.bytes(), std::move(done), in_lane, durability, level);
  call(*node, open.special.value_or(writes ? kWriteAs : kReadAs), open.context, body, std::move(done), in_lane,
       durability, level);
}

void Client::attempt_after_login(uint64_t number, const std::string& node) {
  log_in(open_.at(number).login, node, [this, number](const Result<net::LoginAnswer>& login) {
    const auto found = open_.find(number);
    if (found == open_.end()) return;  // its time was over
    if (login.ok()) return attempt(number);
    Open& open = found->second;
    if (login.status().code() != ErrorCode::kUnauthenticated) return try_again(number, open, login.status());
    finish(number, open.may_have_happened ? after_unknown_attempt(login.status()) : login.status());
  });
}

void Client::call(const std::string& node, net::WireMessage type, std::string_view context, std::string_view body,
                  net::CallDone done, uint64_t lane, ReplicationMode durability, api::CrossGroup level) {
  using enum net::WireMessage;
  net::PeerLink& link = *nodes_.at(node);
  const bool is_durable = durability != ReplicationMode::kAsync;
  const bool has_level = level != api::CrossGroup::kDefault;
  if (context.empty() && lane == 0 && !is_durable && !has_level)
    return link.call(static_cast<uint8_t>(type), body, std::move(done));
  // Each wrapper is followed by the type of the next. The first type goes into the frame.
  std::string whole;
  Encoder encoder(whole);
  if (has_level) encoder.u8(static_cast<uint8_t>(kAtLevel)), encoder.u8(static_cast<uint8_t>(level));
  if (is_durable) encoder.u8(static_cast<uint8_t>(kDurable)), encoder.u8(static_cast<uint8_t>(durability));
  if (lane != 0) encoder.u8(static_cast<uint8_t>(kInLane)), encoder.varint(lane);
  if (!context.empty()) encoder.u8(static_cast<uint8_t>(kWithContext)), encoder.bytes(context);
  encoder.u8(static_cast<uint8_t>(type));
  encoder.raw(body);
  link.call(static_cast<uint8_t>(whole.front()), std::string_view(whole).substr(1), std::move(done));
}

void Client::attempt_waiting() {
  std::vector<uint64_t> waiting;
  for (const auto& [number, open] : open_) {
    if (!open.is_out && open.retry != env::TimerId()) waiting.push_back(number);
  }
  for (const uint64_t number : waiting) {
    const auto found = open_.find(number);
    if (found == open_.end() || found->second.is_out) continue;
    loop_.cancel(std::exchange(found->second.retry, {}));
    attempt(number);
  }
}

void Client::on_answer(uint64_t number, GroupId group, const std::string& node, Result<std::string_view> answer) {
  Result<net::WireAnswer> words = answer.ok() ? net::decode_wire_answer(*answer) : answer.status();
  if (words.ok() && words->config > looked_at_ && !outdated_.contains(node)) ask_map(node);
  const auto found = open_.find(number);
  if (found == open_.end()) return;  // its time was over
  Open& open = found->second;
  open.is_out = false;
  Lane* const lane = lane_of(open);
  if (lane != nullptr) --lane->out, lane->waiting.insert(number);

  // `failure` becomes the result of this attempt. It stays OK for any complete answer, whatever the commands' results
  // are.
  Status failure = words.status();
  api::WriteReply written;
  api::OwnedReadReply seen;
  const bool writes = std::holds_alternative<Write>(open.what);
  if (words.ok()) failure = writes ? api::decode_results(words->body, written) : seen.decode(words->body);
  if (failure.ok() && writes && written.status.ok() && written.results.size() != std::get<Write>(open.what).commands) {
    failure = Status(ErrorCode::kCorruption, "the number of results differs from the number of commands");
  }
  if (failure.ok() && !writes && seen.view().status.ok() && seen.view().items.size() != 1 &&
      std::get<Read>(open.what).read.single_key()) {
    failure = Status(ErrorCode::kCorruption, "the number of items differs from the number of keys");
  }
  if (answer.ok() && !failure.ok()) {
    failure = Status(ErrorCode::kOutcomeUnknown, "the answer is malformed: " + failure.message());
  } else if (answer.ok()) {
    failure = writes ? written.status : seen.view().status;
  }
  if (words.ok() && failure.code() == ErrorCode::kNotFound && words->config < config_->num) {
    FLUX_PROBE("a node does not know yet what a client asks for");
    failure = Status(ErrorCode::kUnavailable, failure.message());
  }
  // The answer names the node's newest map, but its worker may have refused by an older one. So it must say so twice.
  constexpr std::string_view kMayBeDropped = "the keyspace of the request is new to the node, or has been dropped";
  if (api::is_dropped_keyspace(failure) && open.refused.message() != kMayBeDropped) {
    FLUX_PROBE("a client doubts that a keyspace is dropped");
    failure = Status(ErrorCode::kUnavailable, std::string(kMayBeDropped));
  }
  const ErrorCode code = failure.code();
  // The user was changed since he has logged in, or the node has forgotten his login.
  if (code == ErrorCode::kUnauthenticated) {
    if (open.login == nullptr) {
      if (logged_in_.contains(node)) log_in(node);
    } else if (!open.login->is_anonymous() && !std::exchange(open.has_logged_in_again, true)) {
      open.refused = failure;
      ++open.attempts;
      return attempt_after_login(number, node);
    }
  }
  const bool was_applied = api::is_reply_not_kept(failure);
  const bool repeatable = !writes || (std::get<Write>(open.what).in_session && !was_applied);
  const bool again = worth_another_try(failure) || (code == ErrorCode::kOutcomeUnknown && repeatable);
  if (group != kNoGroup) {
    if (again || !words.ok()) {
      leader_cache_.answered(group, kNobody, false);
    } else if (words->leader != kNobody) {
      leader_cache_.answered(group, words->leader, true);
    }
  }
  // A rate is backpressure, so a patient client waits for it as for a node that works.
  if (again || (api::is_rate_refusal(failure) && kRetryMost * open.attempts < options_.patience)) {
    if (code == ErrorCode::kOutcomeUnknown && writes) open.may_have_happened = true;
    try_again(number, open, std::move(failure));
    if (lane != nullptr) advance(std::get<Write>(open.what).lane);
    return;
  }
  if (!failure.ok() && !was_applied && open.may_have_happened) failure = after_unknown_attempt(failure);
  open_bytes_ -= open.bytes().size();
  Open done = std::move(open);
  open_.erase(found);
  loop_.cancel(done.deadline);
  if (lane != nullptr) {
    lane->waiting.erase(number);
    if (failure.ok()) lane->newest_done = std::max(lane->newest_done, number), lane->succeeded = loop_.now();
    advance(std::get<Write>(done.what).lane);
  }
  if (writes) {
    written.status = std::move(failure);
    return std::get<Write>(done.what).done(std::move(written));
  }
  if (!failure.ok()) return std::get<Read>(done.what).done({.status = failure});
  std::get<Read>(done.what).done(seen.view());
}

void Client::try_again(uint64_t number, Open& open, Status why) {
  open.refused = std::move(why);
  const bool awaits_rate = api::is_rate_refusal(open.refused);
  if (open.is_overdue || awaits_rate) {
    loop_.cancel(open.deadline);
    open.is_overdue = !awaits_rate;
    open.deadline =
        loop_.call_after(awaits_rate ? options_.request_timeout : Micros(0), [this, number] { out_of_time(number); });
  }
  open.retry = loop_.call_after(retry_pause(open.attempts++, rng_), [this, number] {
    open_.at(number).retry = {};
    attempt(number);
  });
}

void Client::out_of_time(uint64_t number) {
  Open& open = open_.at(number);
  const Lane* const lane = lane_of(open);
  if (lane != nullptr && lane->newest_done != 0 && lane->newest_done < number &&
      lane->succeeded + options_.request_timeout > loop_.now()) {
    open.is_overdue = false;
    open.deadline = loop_.call_at(lane->succeeded + options_.request_timeout, [this, number] { out_of_time(number); });
    return;
  }
  if (open.is_out && options_.patience > Micros(0) && !std::exchange(open.is_overdue, true)) {
    open.deadline = loop_.call_after(options_.patience, [this, number] { out_of_time(number); });
    return;
  }
  const bool writes = std::holds_alternative<Write>(open.what);
  if (writes && (open.is_out || open.may_have_happened)) {
    return finish(number, Status(ErrorCode::kOutcomeUnknown, "no answer came in time; the write may have happened"));
  }
  const bool has_reason = !open.refused.ok() && !is_indeterminate(open.refused.code());  // a read has no outcome
  finish(number, !has_reason ? Status(ErrorCode::kUnavailable, "no answer came in time") : open.refused);
}

void Client::finish(uint64_t number, Status why) {
  auto node = open_.extract(number);
  if (node.empty()) return;
  Open& open = node.mapped();
  open_bytes_ -= open.bytes().size();
  loop_.cancel(open.deadline);
  loop_.cancel(open.retry);
  if (Lane* const lane = lane_of(open)) {
    open.is_out ? --lane->out : lane->waiting.erase(number);
    loop_.post([this, alive = alive_, of = std::get<Write>(open.what).lane] {
      if (*alive) advance(of);
    });
  }
  std::visit(Overloaded{[&](Write& write) { write.done({.status = std::move(why)}); },
                        [&](Read& read) { read.done({.status = std::move(why)}); }},
             open.what);
}

// --- Nodes -----------------------------------------------------------------------------------------------------------

const std::string* Client::ready_door(NodeId node) {
  const ctrl::Node* const known = node == kNobody ? nullptr : config_->node(node);
  const std::string_view door = known == nullptr ? std::string_view() : known->record.address(api::protocol::kWire);
  if (door.empty()) return nullptr;
  const auto found = nodes_.find(door);
  if (found != nodes_.end()) return is_ready(found->first, *found->second) ? &found->first : nullptr;
  if (const Result<env::Address> address = env::Address::parse(door); address.ok()) dial(*address);
  return nullptr;
}

// A read of several groups goes to a node near a replica of the first one, which finds near replicas of the others.
const std::string* Client::choose(const Open& open, GroupId group) {
  const auto* const read = std::get_if<Read>(&open.what);
  if (read != nullptr && open.attempts == 0 && !topology_.sites.empty() && !routes_.empty() &&
      is_weak(read->read.view(keys_))) {
    const ctrl::Group* const asked = config_->group(group != kNoGroup ? group : routes_.groups().front());
    if (const std::string* const near = ready_door(nearest_replica(asked, topology_, options_.site, kNobody, spread_)))
      return near;
  }
  return choose(group);
}

const std::string* Client::choose(GroupId group) {
  const NodeId wanted =
      group == kControlGroup ? controller_ : leader_cache_.choose(config_->group(group), kNobody, rng_);
  if (const std::string* const door = ready_door(wanted)) return door;
  std::vector<const std::string*> up;
  for (const auto& [address, link] : nodes_) {
    if (is_ready(address, *link)) up.push_back(&address);
  }
  if (up.empty()) return nullptr;
  if (wanted != kNobody) FLUX_PROBE("a client is not connected to the leader and asks another node");
  return up[rng_.below(up.size())];
}

void Client::set_endpoints(std::vector<env::Address> endpoints) {
  options_.endpoints = std::move(endpoints);
  for (const env::Address& endpoint : options_.endpoints) dial(endpoint);
  forget_strangers();
}

bool Client::is_connected() const {
  return std::any_of(nodes_.begin(), nodes_.end(),
                     [&](const auto& each) { return is_ready(each.first, *each.second); });
}

void Client::dial(const env::Address& address) {
  const auto [found, is_new] = nodes_.try_emplace(address.to_string());
  if (!is_new) return;
  const std::string& at = found->first;
  net::PeerLinkEvents events;
  events.admit = [this, &at](const net::Hello& theirs) { return on_greeting(at, theirs), Status(); };
  events.up = [this, &at] {
    ++connections_[at];
    options_.password.empty() ? connected(at) : log_in(at);
  };
  events.down = [this, &at](bool) { logged_in_.erase(at); };
  events.refused = [this](const Status& reason) {
    log::warn("{}", reason.to_string());
    refusal_ = reason;
  };
  found->second = std::make_unique<net::PeerLink>(
      loop_, network_, address, kNobody, net::Hello{.name = options_.name, .peer_address = {}, .starts = {}},
      net::PeerLinkOptions{.frame_bytes_max = net::kWireAnswerFrameBytesMax,
                           .sent_frame_bytes_max = net::kWireRequestFrameBytesOfVersion2,
                           .ping_interval = kPingInterval,
                           .silence_max = kSilenceMax},
      rng_.fork(), std::move(events));
}

void Client::connected(const std::string& node) {
  if (outdated_.contains(node)) return;
  config_->num == ConfigNum() || is_map_outdated_ ? ask_map(node) : ask_topology(node);
  attempt_waiting();
}

void Client::ask_map(const std::string& node) {
  if (std::exchange(asking_map_, true)) return;
  nodes_.at(node)->call(static_cast<uint8_t>(net::WireMessage::kMap), {},
                        [this, alive = alive_, node](Result<std::string_view> answer) {
                          if (!*alive || outdated_.contains(node)) return;
                          asking_map_ = false;  // if this fails, the next answer with a newer configuration asks again
                          if (config_->num == ConfigNum()) ask_first_map_again();
                          if (!answer.ok()) return;
                          const Result<net::WireAnswer> words = net::decode_wire_answer(*answer);
                          if (!words.ok()) return;
                          if (words->body.empty()) {
                            refusal_ = Status(ErrorCode::kUnauthenticated, "the cluster wants a user and a password");
                            return;
                          }
                          const bool is_first = config_->num == ConfigNum();
                          const Status status = take_map(words->body);
                          looked_at_ = status.ok() ? config_->num : words->config;
                          if (!status.ok()) {
                            log::warn("cannot read the map of the cluster: {}", status.to_string());
                          } else {
                            refusal_ = {};  // a node lets the client in
                            // The first node to answer may be one that has long been cut off.
                            for (const auto& [address, link] : nodes_) {
                              if (is_first || address == node) ask_topology(address);
                            }
                          }
                        });
}

// A node that has just started may have no map yet.
void Client::ask_first_map_again() {
  loop_.call_after(kRetryMost, [this, alive = alive_] {
    if (!*alive || config_->num != ConfigNum()) return;
    for (const auto& [address, link] : nodes_) {
      if (is_ready(address, *link)) return ask_map(address);
    }
  });
}

Status Client::take_map(std::string_view bytes) {
  FLUX_TRY(ctrl::Config config, ctrl::decode_config(bytes));
  if (!std::exchange(is_map_outdated_, false) && config.num <= config_->num) return {};
  config_ = std::make_shared<const ctrl::Config>(std::move(config));
  routes_ = RoutingMap(*config_);
  if (const auto relays = nodes_.find(relay_node_); relays != nodes_.end() && is_removed(*relays->second)) {
    FLUX_PROBE("a gateway leaves a node that was removed");
    relay_node_.clear();
    leave_relay_node();
  }
  // Posted, because this may run inside a call of a link that forget_strangers() closes.
  loop_.post([this, alive = alive_] {
    if (*alive) forget_strangers();
  });
  if (on_first_map_) loop_.post(std::exchange(on_first_map_, nullptr));
  return {};
}

// Closes the connections to nodes that are neither in the map nor among the endpoints in the options.
void Client::forget_strangers() {
  std::set<std::string> known;
  for (const env::Address& endpoint : options_.endpoints) known.insert(endpoint.to_string());
  for (const auto& [id, node] : config_->nodes) {
    if (node.state != ctrl::NodeState::kRemoved) known.emplace(node.record.address(api::protocol::kWire));
  }
  std::erase_if(nodes_, [&](const auto& each) { return !known.contains(each.first); });
}

}  // namespace flux::client
