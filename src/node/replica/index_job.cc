#include "node/replica/index_job.h"

#include "base/log.h"
#include "base/portion.h"
#include "base/probe.h"
#include "kv/derived_reads.h"

namespace flux::node {
namespace {

// A job holds its snapshot so long, and the next job waits.
constexpr Micros kIndexSlice = Millis(50);
constexpr Micros kAwaitedIndexSlice = Millis(2);
// A search absorbs single keys for longer, because a later snapshot would only have further ones.
constexpr Micros kAbsorbingOfSearchMax = Millis(2'000);
// The clock of the simulator stands still during a job.
constexpr size_t kStepsOfIndexSliceMax = 4'096;

constexpr double kUnsavedShareMax = 0.1;
constexpr size_t kUnsavedLinksMin = 4'096;

class SearchWatch final : public types::WorkMeter::Supervisor {
 public:
  SearchWatch(IndexJob& job, const env::Loop& loop) : job_(job), loop_(loop) {}
  bool may_go_on(uint64_t) override {
    const MonoTime now = loop_.precise_now();
    if (now >= began_ + kIndexSlice) job_.is_long_search = true;
    return !job_.is_cancelled && now < job_.deadline && !job_.memory.must_stop(now);
  }

 private:
  IndexJob& job_;
  const env::Loop& loop_;
  const MonoTime began_ = loop_.precise_now();
};

}  // namespace

void KeptIndex::load_links(const LinkFiles& files) {
  if (std::exchange(has_loaded_, true)) return;
  const api::IndexDefinition& definition = derived.index().definition();
  for (size_t place = 0; place < definition.schema.size(); ++place) {
    search::VectorField* const vectors = derived.index().vectors_at(place);
    if (vectors == nullptr || !definition.schema[place].vector.has_graph) continue;
    const std::string links = files.load({group_, definition.id, place});
    if (links.empty()) continue;
    if (vectors->load_links(links)) {
      FLUX_PROBE("a graph takes its saved links");
    } else {
      log::warn("group {}: the saved links of the index {} are damaged -> its vectors are linked anew", group_,
                definition.name);
    }
  }
}

Status KeptIndex::tidy(kv::IndexView& view) {
  const auto linked_at = [this](size_t place) {
    const search::VectorField* const vectors = derived.index().vectors_at(place);
    return vectors != nullptr ? vectors->linked_count() : 0;
  };
  std::array<size_t, api::kIndexFieldsMax> before = {};
  for (size_t place = 0; place < unsaved_.size(); ++place) before.at(place) = linked_at(place);
  FLUX_RETURN_IF_ERROR(derived.index().tidy(view));
  for (size_t place = 0; place < unsaved_.size(); ++place)
    unsaved_[place] += std::max(linked_at(place), before.at(place)) - before.at(place);
  return {};
}

std::vector<KeptIndex::Links> KeptIndex::take_unsaved_links(double share, size_t count_min) {
  std::vector<Links> all;
  for (size_t place = 0; place < unsaved_.size(); ++place) {
    if (unsaved_[place] < count_min) continue;
    const search::VectorField& vectors = *derived.index().vectors_at(place);
    if (static_cast<double>(unsaved_[place]) < share * static_cast<double>(vectors.linked_count())) continue;
    all.push_back({{group_, derived.index().definition().id, place}, vectors.save_links()});
    unsaved_[place] = 0;
  }
  return all;
}

void IndexJob::run(const env::Loop& loop, const LinkFiles& files) {
  if (changes_index) {
    index->load_links(files);
    absorb(loop);
  }
  question ? find_answer(loop) : tidy(loop);
  view.reset();
  index.reset();
}

void IndexJob::absorb(const env::Loop& loop) {
  kv::DerivedIndex& derived = index->derived;
  const MonoTime began = loop.precise_now();
  const uint64_t absorbed_before = derived.absorbed_count();
  derived.advance(*view, std::move(dirt));
  const auto has_time = [&](size_t steps) {
    if (question && derived.backlog().ranges.empty()) return loop.precise_now() < began + kAbsorbingOfSearchMax;
    return steps == 0 || (steps < portion(kStepsOfIndexSliceMax) && loop.precise_now() < began + kIndexSlice);
  };
  for (size_t steps = 0; obstacle.ok() && !derived.equals(*view) && !index->is_dropped && has_time(steps); ++steps)
    obstacle = derived.absorb(*view, may_grow);
  absorbed_count = derived.absorbed_count() - absorbed_before;
  absorbing_time = loop.precise_now() - began;
}

void IndexJob::tidy(const env::Loop& loop) {
  const search::Index& tidied = index->derived.index();
  // Saved links are worth less than the memory that a build waits for.
  const bool has_all_keys = may_tidy && index->derived.backlog().ranges.empty();
  if (!has_all_keys && !tidied.is_compaction_due() && obstacle.code() != ErrorCode::kOutOfMemory) return;
  // While keys wait, they come first. But the dead ones must not pile up.
  const bool has_backlog = !index->derived.backlog().keys.empty();
  const MonoTime began = loop.precise_now();
  for (size_t left = portion(kStepsOfIndexSliceMax); left > 0 && tidied.needs_tidying(); --left) {
    if (Status status = index->tidy(*view); !status.ok()) return void(obstacle = std::move(status));
    if (!has_all_keys && obstacle.ok()) break;
    if (loop.precise_now() >= began + (has_backlog || index->is_awaited ? kAwaitedIndexSlice : kIndexSlice)) break;
  }
  if (has_all_keys) links = index->take_unsaved_links(kUnsavedShareMax, portion(kUnsavedLinksMin));
}

void IndexJob::find_answer(const env::Loop& loop) {
  const kv::DerivedIndex& derived = index->derived;
  if (!obstacle.ok() && obstacle.code() != ErrorCode::kOutOfMemory) return void(answer = obstacle);
  if (const auto due = derived.index().first_due(); due && due->first <= wall && derived.equals(*view))
    return void(overdue = kv::Overdue{std::string(due->second), due->first});
  types::WorkMeter meter;
  SearchWatch watch(*this, loop);
  const types::WorkMeter::Supervision supervision(meter, watch);
  answer = kv::answer_question(derived, *view, *question, meter);
  if (answer.ok() && !obstacle.ok()) answer->faults.push_back(obstacle.message());
  if (!meter.has_stopped()) return;
  answer = memory.has_stopped()
               ? memory.refusal()
               : Status(ErrorCode::kTimeout, "the search did not end in time (--request-timeout); narrow it");
}

}  // namespace flux::node
