// How a router sends writes and reads of keys in several groups (docs/design/0033-transactions.md).
#include <algorithm>

#include "api/command_scope.h"
#include "api/elements.h"
#include "api/errors.h"
#include "api/limits.h"
#include "base/crc32c.h"
#include "base/planted.h"
#include "base/probe.h"
#include "client/split.h"
#include "node/router.h"
#include "types/table.h"

namespace flux::node {
namespace {

// The key with the smallest hash, so that requests for the same keys meet at one coordinator, and share its batches.
GroupId choose_coordinator(const client::RoutingMap& routes, const api::DecodedRequest& request) {
  // The reply of a session stays with its first key.
  if (request.session.client != 0) {
    const api::CommandScope first = api::scope_of(request.commands.front());
    const GroupId owner = first.keys().empty() ? kNoGroup : routes.group_of(request.keyspace, first.keys().front().key);
    if (owner != kNoGroup) return owner;
  }
  api::KeyspaceCursor keyspaces(request.keyspace);
  std::pair<uint32_t, GroupId> chosen{UINT32_MAX, routes.groups().front()};
  for (const api::Command& command : request.commands) {
    keyspaces.advance(command);
    const api::CommandScope scope = api::scope_of(command);
    for (size_t i = 0; i < scope.keys().size(); ++i) {
      const uint32_t hash = crc32c(scope.keys()[i].key);
      if (hash >= chosen.first) continue;
      const GroupId owner = routes.group_of(keyspaces.of_key(i), scope.keys()[i].key);
      if (owner != kNoGroup) chosen = {hash, owner};
    }
  }
  return chosen.second;
}

}  // namespace

// --- Writes ----------------------------------------------------------------------------------------------------------

uint64_t Router::coordinated_epoch() const {
  const uint64_t epoch = epoch_of(kNoGroup);
  return epoch == 0 ? 0 : epoch | kCoordinatedEpoch;
}

bool Router::may_coordinate(const api::WriteRequest& request) const {
  const auto is_on_data = [](const api::Command& command) {
    if (std::holds_alternative<api::DeleteRange>(command)) return true;
    return api::is_for_clients(command) && !std::holds_alternative<api::OpenSession>(command) &&
           api::scope_of(command).kind != api::CommandScope::Kind::kEveryGroup;
  };
  // The sessions of clients stay within a slot.
  const auto is_of_import = [&] {
    const auto& imports = worker_.cluster_state()->upkeep->imports;
    const auto found = imports.find(request.keyspace.id);
    return found != imports.end() && found->second.id == api::import_of_client(request.session.client);
  };
  return !routes().empty() && worker_.cluster_state()->version >= kVersion2 && !worker_.is_closed() &&
         (request.session.client == 0 || is_of_import()) && !request.commands.empty() &&
         std::ranges::all_of(request.commands, is_on_data);
}

bool Router::may_coordinate(const WaitingWrite& write) {
  return !write.waiter.bound && api::decode_one_request(write.request, decoded_).ok() &&
         may_coordinate(decoded_.view());
}

bool Router::must_coordinate(const api::WriteRequest& request, api::CrossGroup level) const {
  if (!may_coordinate(request)) return false;
  const auto is_of = [&]<typename Kind>(Kind) {
    return std::ranges::any_of(request.commands, [](const auto& each) { return std::holds_alternative<Kind>(each); });
  };
  if (is_of(api::UseKeyspace())) return true;
  const Result<std::vector<client::WritePart>> parts = client::split_write(routes(), request);
  if (!parts.ok()) return parts.status().code() == ErrorCode::kCrossShard;
  return parts->size() > 1 && (level != api::CrossGroup::kSplit || is_of(api::Script()));
}

bool Router::is_open_ended(const api::WriteRequest& request) {
  const ClusterState& known = *worker_.cluster_state();
  const auto is_guarded = [&](const api::KeyAccess& access) {
    return std::ranges::any_of(*known.indexes, [&](const auto& each) {
      const api::IndexDefinition& index = each.second;
      return index.keyspace == request.keyspace && index.has_unique_field() && index.has_prefix_of(access.key);
    });
  };
  const auto is_open = [&](const api::Command& command) {
    if (const auto* const script = std::get_if<api::Script>(&command)) return worker_.may_use_other_keys(*script);
    if (known.with_unique_index.empty()) return false;
    const api::CommandScope scope = api::scope_of(command);
    return std::ranges::any_of(scope.keys(), is_guarded);
  };
  return std::ranges::any_of(request.commands, is_open) && level_of(request.cross_group) != api::CrossGroup::kSplit;
}

bool Router::write_coordinated(const api::WriteRequest& request, GroupId single, Ordering ordering,
                               api::WriteDone& done) {
  const bool keeps_order = !is_planted("ordered_is_atomic") && ordering != Ordering::kNone &&
                           lanes_.might_pass(request.lane, single) && may_coordinate(request);
  if (!keeps_order && (single != kNoGroup || !must_coordinate(request, level_of(request.cross_group)))) return false;
  WaitingWrite write{.waiter = {.deadline = new_deadline(request.deadline), .way = WriteWaiter::Way::kCoordinated}};
  if (Status status = api::append_request(write.request, request); !status.ok()) {
    answer_later(worker_.loop(), std::move(done), {.status = std::move(status)});
    return true;
  }
  const bool goes = request.lane == 0 || lanes_.begin(request.lane, coordinated_epoch(), write.waiter.order);
  if (request.lane != 0) lanes_.end_with(write.waiter.order, done), lanes_.note_coordinated(request.lane);
  if (ordering == Ordering::kFollowsAndPrecedes) lanes_.make_barrier(request.lane, done);
  write.waiter.done = std::move(done);
  goes ? coordinate(std::move(write)) : lanes_.hold(std::move(write), false);
  return true;
}

void Router::coordinate(WaitingWrite write) {
  const auto fail = [&](Status why) {
    answer_later(worker_.loop(), std::move(write.waiter.done), {.status = std::move(why)});
  };
  if (routes().empty()) return reroute(std::move(write));
  const bool is_wrapped = api::is_txn_step(write.request);  // it is sent again
  const std::string_view request =
      is_wrapped ? std::get<kv::Run>(kv::step_of(write.request).value()).request : write.request;
  if (Status status = api::decode_one_request(request, decoded_); !status.ok()) return fail(std::move(status));
  // No leader could tell whether it follows the link before it.
  if (decoded_.link && decoded_.link->place > 0) return fail(api::out_of_turn());
  const InLane& order = write.waiter.order;
  const bool follows = order.home == this && order.epoch != 0;
  const GroupId group = follows ? lanes_.group_of(order.lane) : choose_coordinator(routes(), decoded_);
  if (order.home == this) lanes_.set_group(order.lane, group);
  const bool erases_only = api::erases_only(decoded_.commands);
  if (!is_wrapped) {
    const api::SharedText head = std::exchange(write.waiter.script_head, nullptr);
    const std::string whole = head != nullptr ? with_script_head(request, head) : "";
    Result<std::string> wrapped = kv::encode_step(kv::Run{head != nullptr ? whole : request}, !erases_only);
    if (!wrapped.ok()) return fail(wrapped.status());
    write.request = *std::move(wrapped);
  }
  write.waiter.way = WriteWaiter::Way::kCoordinated;
  send(group, std::move(write), erases_only);
}

// --- Reads -----------------------------------------------------------------------------------------------------------

bool Router::must_read_atomically(const api::ReadRequest& request) const {
  const api::Aspect aspect = std::get<api::GetRequest>(request.what).wanted().aspect;
  return worker_.cluster_state()->version >= kVersion2 && aspect <= api::Aspect::kIfString &&
         request.consistency <= api::Consistency::kLease && level_of(request.cross_group) != api::CrossGroup::kSplit;
}

void Router::read_as_program(WaitingRead read) {
  const api::ReadRequest request = read.view(read_keys_);
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  // The senders of these go on with the single keys, or with the program for all groups.
  if (get == nullptr || !get->run.empty() || get->query.aspect == api::Aspect::kVersionSince) {
    return answer_later(worker_.loop(), std::move(read.done),
                        {ErrorCode::kCrossShard, "a transaction has locked a key"});
  }
  FLUX_PROBE("a read takes its place among the writes of its keys");
  std::vector<api::Command> commands;
  const bool is_operation = get->wanted().aspect == api::Aspect::kOperation;
  const std::string key_list = is_operation ? api::write_strings(get->keys) : "";
  if (is_operation) {
    const Result<api::Operation> operation = types::operation_of(get->query.arguments, key_list);
    if (!operation.ok()) return answer_later(worker_.loop(), std::move(read.done), operation.status());
    commands.emplace_back(*operation);
  } else {
    api::append_looks(request, commands);
  }
  // The leader then keeps the reads out of its log.
  const size_t count = commands.size();
  if (count < api::size_limits_of(worker_.cluster_state()->version).commands)
    commands.emplace_back(api::Script{.key = get->keys.front()});
  auto done = [count, is_operation, done = std::move(read.done)](const api::WriteReply& written) mutable {
    const bool is_unknown = is_indeterminate(written.status.code());  // a read has no outcome
    if (is_unknown) return done({.status = {ErrorCode::kUnavailable, "the leader did not answer the read in time"}});
    if (!written.status.ok()) return done({.status = written.status});
    const api::CommandResult& first = written.results.front();
    if (is_operation && first.code != ErrorCode::kOk) return done({.status = {first.code, first.value}});
    api::OwnedReadReply seen;
    if (!is_operation) seen.assign(std::span(written.results).first(count));
    api::ReadReply reply = seen.view();
    const api::Item answer{.found = true, .value = first.value};
    if (is_operation) reply.items = {&answer, 1}, reply.clock = wall_of(written.position.version);
    reply.position = written.position;
    reply.parts = written.parts;
    reply.served = api::Consistency::kLinearizable;
    reply.age = Millis(0);
    done(reply);
  };
  write_complete({.commands = commands,
                  .keyspace = request.keyspace,
                  .deadline = read.deadline,
                  .cross_group = api::CrossGroup::kAtomic},
                 std::move(done));
}

}  // namespace flux::node
