#include "node/replica/index_queue.h"

#include "base/log.h"
#include "base/portion.h"
#include "base/probe.h"

namespace flux::node {
namespace {

// Each snapshot lets the memory engine copy the leaves that are written meanwhile, so changes are absorbed in batches.
constexpr Micros kAbsorbingPause = Millis(10);
constexpr Micros kPauseAfterObstacle = Millis(200);
constexpr Micros kBacklogMax = Millis(1'000);
constexpr size_t kBacklogKeysMax = 100'000;
// The keys that wait will take memory, which no check of their writes has seen. It is at most this part of the limit.
constexpr uint64_t kBacklogShareOfMemory = 128;

}  // namespace

IndexQueue::IndexQueue(ReplicaContext& replica, const api::IndexDefinition& definition, bool is_new, Done done)
    : replica_(replica),
      id_(definition.id),
      done_(std::move(done)),
      is_new_(is_new),
      index_(std::make_shared<KeptIndex>(replica.id(), definition)) {}

IndexQueue::~IndexQueue() { replica_.host().loop().cancel(timer_); }

IndexQueue::Turn& IndexQueue::add_turn() {
  const api::KeyspaceRef keyspace = definition().keyspace;
  const kv::GroupState& state = replica_.state_machine().state();
  const auto job = std::make_shared<IndexJob>();
  job->index = index_;
  job->view = std::make_unique<kv::IndexView>(definition(), state.engine.snapshot_to_read(), state.clock(),
                                              state.served_ranges(keyspace));
  job->dirt = std::exchange(dirt(), {.keyspace = keyspace});
  queued_keys_ += job->dirt.keys.size();
  return waiting_.emplace_back(job, job->dirt.keys.size(), state.engine.count());
}

void IndexQueue::add_search(WaitingSearch search, index::GroupQuestion question, WallMillis wall) {
  Turn& turn = add_turn();
  turn.job->question = std::move(question);
  turn.job->wall = wall;
  turn.job->deadline = search.read.deadline;
  turn.job->memory = MemoryRoom::Watch(replica_.host().admission().room());
  turn.search = std::move(search);
  ++search_count_;
  start_jobs();
}

void IndexQueue::maintain(bool may_tidy) {
  const bool has_work = !summary_.unbuilt.empty() || summary_.waiting_keys > 0 || (may_tidy && summary_.needs_tidying);
  if (has_upkeep_ || (!has_work && dirt().empty())) return;
  env::Loop& loop = replica_.host().loop();
  if (loop.now() < upkeep_not_before_ && (!has_work || summary_.has_obstacle)) {
    if (timer_ == env::TimerId()) timer_ = loop.call_at(upkeep_not_before_, [this] { timer_ = {}, replica_.wake(); });
    return;
  }
  has_upkeep_ = true;
  add_turn().job->may_tidy = may_tidy;
  start_jobs();
}

void IndexQueue::start_jobs() {
  ReplicaHost& host = replica_.host();
  while (!waiting_.empty() && (running_.empty() || !running_.front().job->changes_index)) {
    const auto turn = waiting_.begin();
    IndexJob& job = *turn->job;
    job.changes_index = !job.question || !job.dirt.empty() || !index_->derived.equals(*job.view);
    if (job.changes_index && !running_.empty()) break;
    if (!running_.empty()) FLUX_PROBE("two searches run at the same time");
    job.may_grow = may_grow();
    running_.splice(running_.end(), waiting_, turn);
    index_->is_awaited = !waiting_.empty();
    host.long_work().search_threads.submit(
        host.loop(), [job = turn->job, &loop = host.loop(), &files = host.long_work().links] { job->run(loop, files); },
        lifetime_.guard([this, turn] { finish(turn); }));
  }
  index_->is_awaited = !waiting_.empty();
}

// A node that was full has had room for its indexes, so it must be able to build them again after a restart.
bool IndexQueue::may_grow() const {
  const Admission& admission = replica_.host().admission();
  return !admission.over_memory() || (!is_new_ && admission.lasting_memory() < admission.room()->ceiling());
}

void IndexQueue::finish(std::list<Turn>::iterator place) {
  Turn turn = std::move(*place);
  running_.erase(place);
  queued_keys_ -= turn.dirty_keys;
  IndexJob& job = *turn.job;
  if (job.changes_index) sum_up(turn);
  ReplicaHost& host = replica_.host();
  for (KeptIndex::Links& links : job.links) {
    host.long_work().background.submit(
        host.loop(),
        [&files = host.long_work().links, links = std::move(links)] { files.save(links.name, links.bytes); }, [] {},
        [] {});
  }
  if (!job.question) has_upkeep_ = false;
  replica_.wake();
  start_jobs();
  if (!turn.search) return;
  --search_count_;
  done_(*std::move(turn.search), job);
}

void IndexQueue::sum_up(const Turn& turn) {
  const IndexJob& job = *turn.job;
  const kv::DerivedIndex& derived = index_->derived;
  if (!job.obstacle.ok() && !summary_.has_obstacle)
    log::warn("group {}: the index {} is behind: {}", replica_.id(), definition().name, job.obstacle.to_string());
  const uint64_t bytes = derived.index().bytes();
  summary_ = {.is_built = derived.backlog().ranges.empty(),
              .unbuilt = derived.backlog().ranges,
              .waiting_keys = derived.backlog().keys.size(),
              .needs_tidying = derived.index().needs_tidying(),
              .has_obstacle = !job.obstacle.ok(),
              .time_of_key =
                  job.absorbed_count == 0
                      ? summary_.time_of_key
                      : (3 * summary_.time_of_key + job.absorbing_time / static_cast<int64_t>(job.absorbed_count)) / 4,
              .bytes = bytes,
              .bytes_of_key = bytes / std::max<size_t>(derived.index().numbers(), 1),
              .live_bytes = static_cast<uint64_t>(static_cast<double>(bytes) * derived.index().live_share()),
              .stored_keys =
                  derived.backlog().keys.empty() ? turn.stored_keys : std::max(turn.stored_keys, summary_.stored_keys)};
  is_new_ = is_new_ && !summary_.is_built;
  upkeep_not_before_ = replica_.host().loop().now() + (summary_.has_obstacle ? kPauseAfterObstacle : kAbsorbingPause);
}

uint64_t IndexQueue::live_bytes() const {
  const uint64_t keys = replica_.install ? summary_.stored_keys : replica_.engine().count();
  return keys >= summary_.stored_keys ? summary_.live_bytes : summary_.live_bytes / summary_.stored_keys * keys;
}

// Neither an index that cannot go on, nor a long search, must stop the writes.
bool IndexQueue::is_behind() const {
  const size_t keys = dirt().keys.size() + queued_keys_ + summary_.waiting_keys;
  const auto is_long = [](const Turn& turn) { return turn.job->is_long_search.load(); };
  const uint64_t limit = replica_.host().admission().memory_bytes_max();
  return !summary_.has_obstacle && std::ranges::none_of(running_, is_long) &&
         (keys > portion(kBacklogKeysMax, 8) || summary_.time_of_key * static_cast<int64_t>(keys) > kBacklogMax ||
          (limit != 0 && summary_.bytes_of_key * keys > limit / kBacklogShareOfMemory));
}

void IndexQueue::take_searches(std::vector<WaitingRead>& reads) {
  for (std::list<Turn>* const turns : {&running_, &waiting_}) {
    for (Turn& turn : *turns) {
      turn.job->is_cancelled = true;
      if (turn.search) reads.push_back(std::move(turn.search->read));
      turn.search.reset();
    }
  }
  search_count_ = 0;
}

void IndexQueue::drop() {
  lifetime_.end();
  waiting_.clear();
  index_->is_dropped = index_->is_awaited = true;
  ReplicaHost& host = replica_.host();
  host.long_work().search_threads.submit(host.loop(), [index = std::move(index_)]() mutable { index.reset(); }, [] {});
}

void IndexQueue::save_links() {
  for (const KeptIndex::Links& links : index_->take_unsaved_links(0, 1))
    replica_.host().long_work().links.save(links.name, links.bytes);
}

}  // namespace flux::node
