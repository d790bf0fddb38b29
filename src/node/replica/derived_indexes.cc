#include "node/replica/derived_indexes.h"

#include <set>

#include <algorithm>
#include <ranges>

#include "base/probe.h"

namespace flux::node {
namespace {

// Each one holds a snapshot.
constexpr size_t kSearchesOfIndexMax = 1'024;

api::IndexId index_named_by(const api::IndexRequest& request) {
  Decoder decoder(request.question);
  api::IndexId id = 0;
  FieldReader{decoder}(id);
  return id;
}

}  // namespace

void DerivedIndexes::maintain_queues() {
  follow_definitions();
  const bool may_tidy = has_replayed();
  if (may_tidy && std::exchange(may_have_other_files_, false)) remove_other_files();
  bool is_behind = false;
  for (auto& [id, queue] : queues_) {
    queue.maintain(may_tidy);
    is_behind = is_behind || queue.is_behind();
  }
  if (std::exchange(replica_.is_index_behind, is_behind) && !is_behind) replica_.wake();
}

void DerivedIndexes::follow_definitions() {
  kv::Indexes& indexes = replica_.state_machine().state().indexes;
  if (!indexes.dirty().take_news()) return;
  std::vector<WaitingRead> orphans;
  for (auto each = queues_.begin(); each != queues_.end();) {
    if (indexes.dirty().find(each->first) != nullptr) {
      ++each;
      continue;
    }
    each->second.take_searches(orphans);
    each->second.drop();
    each = queues_.erase(each);
    may_have_other_files_ = true;
  }
  for (const auto& [id, state] : indexes.all()) {
    if (!state.definition.is_derived() || queues_.contains(id)) continue;
    indexes.dirty().watch(state.definition);
    const bool is_new =
        indexes.dirty().has_begun(id) && replica_.state_machine().applied().index > replica_.replayed_through;
    queues_.try_emplace(id, replica_, state.definition, is_new, std::bind_front(&DerivedIndexes::finish, this, id));
    may_have_other_files_ = true;
  }
  // The node that asks finds out that the index was dropped.
  for (WaitingRead& read : orphans)
    events_.answer({std::move(read), {}}, Status(ErrorCode::kOverloaded, "the index is being dropped"));
}

bool DerivedIndexes::has_replayed() const {
  return replica_.state_machine().applied().index >= std::min(replica_.replayed_through, replica_.core().last_index());
}

void DerivedIndexes::remove_other_files() {
  ReplicaHost& host = replica_.host();
  host.long_work().background.submit(
      host.loop(),
      [&files = host.long_work().links, group = replica_.id(),
       kept = queues_ | std::views::keys | std::ranges::to<std::set>()] { files.keep_only(group, kept); },
      [] {}, [] {});
}

bool DerivedIndexes::are_asked_by(const api::IndexRequest& request, api::KeyspaceRef keyspace) const {
  const auto queue = queues_.find(index_named_by(request));
  return queue != queues_.end() && queue->second.definition().keyspace == keyspace;
}

void DerivedIndexes::begin(WaitingSearch search, WallMillis wall) {
  std::vector<std::string_view> no_keys;
  const auto request = std::get<api::IndexRequest>(search.read.view(no_keys).what);
  Result<index::GroupQuestion> question = read_fields<index::GroupQuestion>(request.question, "a read of an index");
  Status status =
      question.ok() ? replica_.state_machine().check_indexes_answer(search.read.keyspace()) : question.status();
  IndexQueue& queue = queues_.at(index_named_by(request));
  if (status.ok() && queue.search_count() >= kSearchesOfIndexMax)
    status = {ErrorCode::kOverloaded, "too many searches are waiting"};
  status.ok() ? queue.add_search(std::move(search), *std::move(question), wall)
              : events_.answer(std::move(search), std::move(status));
}

void DerivedIndexes::finish(api::IndexId id, WaitingSearch search, IndexJob& job) {
  if (job.overdue) return events_.expire_first({*job.overdue}, std::move(search.read));
  if (job.answer.ok() && !job.answer->is_built) {
    const bool has_other_leader = !replica_.leads() && replica_.core().leader() != kNobody;
    if (has_other_leader && search.read.may_reroute && !std::exchange(search.read.wants_leader, true)) {
      FLUX_PROBE("a replica that builds an index passes a search on");
      return events_.send_elsewhere(std::move(search.read));
    }
    if (!replica_.install)
      job.answer->built_percent =
          kv::built_percent(replica_.engine(), job.answer->served, queues_.at(id).summary().unbuilt);
    job.answer->derived.is_rebuilding = !queues_.at(id).is_new();
  }
  events_.answer(std::move(search), job.answer);
}

void DerivedIndexes::take_searches(std::vector<WaitingRead>& reads) {
  for (auto& [id, queue] : queues_) queue.take_searches(reads);
}

size_t DerivedIndexes::search_count() const {
  size_t count = 0;
  for (const auto& [id, queue] : queues_) count += queue.search_count();
  return count;
}

void DerivedIndexes::drop_all(bool removes_files) {
  const bool had_some = !queues_.empty();
  for (auto& [id, queue] : queues_) queue.drop();
  queues_.clear();
  replica_.is_index_behind = false;
  if (had_some && removes_files) remove_other_files();
}

void DerivedIndexes::save_links() {
  for (auto& [id, queue] : queues_) queue.save_links();
}

DerivedIndexes::Memory DerivedIndexes::memory(const api::EvictionPolicies& policies) const {
  Memory all;
  for (const auto& [id, queue] : queues_) {
    all.bytes += queue.summary().bytes;
    all.live_bytes += queue.live_bytes();
    if (policies.contains(queue.definition().keyspace.id)) all.evictable_bytes += queue.live_bytes();
  }
  return all;
}

}  // namespace flux::node
