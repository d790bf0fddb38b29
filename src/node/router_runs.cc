// How a router joins the writes of a pipeline into runs.
#include <algorithm>
#include <utility>

#include "api/command_scope.h"
#include "client/split.h"
#include "node/router.h"

namespace flux::node {
namespace {

// With more groups than this, runs would be too short to pay for the search.
constexpr size_t kOpenRunsMax = 32;

// One new key would then fail the whole run.
bool lacks_keys(const QuotaAccounts& accounts, KeyspaceId keyspace) {
  const auto found = accounts.find(keyspace);
  return found != accounts.end() && found->second->lacks_keys();
}

}  // namespace

std::optional<GroupId> Router::group_for_run(api::KeyspaceRef keyspace, std::string_view key) const {
  const GroupId group = client::single_group(routes(), keyspace, {.keys = {&key, 1}});
  return group != kNoGroup ? std::optional(group) : std::nullopt;
}

bool Router::join_run(const api::WriteRequest& request, api::WriteDone& done) {
  if (!WriteRun::takes(request) || worker_.cluster_state()->version < kVersion2) return false;
  if (lanes_.has_barrier(request.lane)) return false;
  // One value that is taken would fail the whole run.
  const std::set<KeyspaceId>& guarded = worker_.cluster_state()->with_unique_index;
  if (!guarded.empty() && guarded.contains(request.keyspace.id)) return false;
  if (!worker_.cluster_state()->quotas.empty() && lacks_keys(accounts_.get(), request.keyspace.id)) return false;
  const GroupId group = client::single_group(routes(), request);
  if (group == kNoGroup) return false;
  const auto open = std::ranges::find(runs_, group, &WriteRun::group);
  if (open != runs_.end() && (*open)->add(request, done)) return true;
  if (open != runs_.end() || runs_.size() == kOpenRunsMax) send_runs();
  auto run = std::make_unique<WriteRun>(group, request);
  if (!run->add(request, done)) return false;
  runs_.push_back(std::move(run));
  return true;
}

// A group logs the new cluster version a moment after the controller has it, and refuses runs until then. Later writes
// must not pass a refused run, so it goes alone until the group is known to take runs.
uint64_t Router::epoch_of_run(GroupId group) {
  const Replica* const own = worker_.find(group);
  const bool has_version = own != nullptr && own->state_machine().cluster_version() >= kVersion2;
  return has_version || takes_runs_.contains(group) ? epoch_of(group) : 0;
}

void Router::send_runs() {
  for (std::unique_ptr<WriteRun>& run : runs_) {
    const GroupId group = run->group();
    const bool erases_only = run->erases_only();
    WaitingWrite write{.request = run->finish(), .waiter = {.deadline = new_deadline(MonoTime::infinite())}};
    const bool goes = lanes_.begin(run->lane(), run->size() > 1 ? epoch_of_run(group) : epoch_of(group),
                                   write.waiter.order, only_group().has_value(), run->size());
    write.waiter.done = [this, alive = lifetime_.watch(), run = std::move(run), order = write.waiter.order,
                         deadline = write.waiter.deadline](api::WriteReply reply) {
      if (*alive) end_run(*run, reply, order, deadline);
      run->answer(std::move(reply));
    };
    goes ? send(group, std::move(write), erases_only) : lanes_.hold(std::move(write), false);
  }
  runs_.clear();
}

// The refused writes keep the places of their run, so they go before all later writes that are refused, too.
void Router::end_run(WriteRun& run, const api::WriteReply& reply, InLane order, MonoTime deadline) {
  if (reply.status.ok() && run.size() > 1) takes_runs_.insert(reply.position.group);
  std::vector<WaitingWrite> refused = run.take_refused(reply);
  const bool is_taken = may_have_happened(reply.status) && refused.size() < run.size();
  const uint64_t taken = is_taken ? order.place + run.last_left() : 0;
  if (is_taken && lanes_.may_be_passed(order.lane)) lanes_.note_passed(order, run.keys_left());
  if (!refused.empty()) lanes_.split(order.lane, refused.size() + 1);
  const uint64_t first_place = order.place;
  for (WaitingWrite& write : refused) {
    order.place = first_place + write.waiter.order.place;
    write.waiter.deadline = deadline;
    write.waiter.order = order;
    lanes_.end_with(order, write.waiter.done);
    if (api::DecodedRequest one; api::decode_one_request(write.request, one).ok()) {
      lanes_.watch_keys(order, one.keyspace, one.commands, write.waiter.done);
    }
    lanes_.hold(std::move(write), true);
  }
  lanes_.end(order.lane, is_taken && reply.status.ok(), taken);
}

}  // namespace flux::node
