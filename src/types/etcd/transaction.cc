#include "types/etcd/transaction.h"

namespace flux::types::etcd {
namespace {

// `next`: the block that the next Nested must name.
bool is_well_formed(const Txn& txn, size_t depth, size_t& next) {
  if (next >= txn.blocks.size() || depth > Txn::kDepthMax) return false;
  const auto is_valid = [&](const Step& step) {
    if (const auto* const nested = std::get_if<Nested>(&step))
      return nested->block == next && is_well_formed(txn, depth + 1, next);
    const auto* const put = std::get_if<Put>(&step);
    return put == nullptr || put->is_valid();
  };
  const Block& block = txn.blocks[next++];
  return std::ranges::all_of(block.success, is_valid) && std::ranges::all_of(block.failure, is_valid);
}

bool is_related(Comparison::Relation relation, std::strong_ordering order) {
  using enum Comparison::Relation;
  return relation == kEqual     ? order == 0
         : relation == kGreater ? order > 0
         : relation == kLess    ? order < 0
                                : order != 0;
}

class Transaction {
 public:
  Transaction(EtcdStore& store, const Txn& txn, size_t answer_bytes, Txn::Answer& results)
      : store_(store), history_(store.history()), txn_(txn), room_(answer_bytes), results_(results) {}

  Refusal run() {
    choose(txn_.blocks.front());
    if (compared_ > kTouchedKeysMax) return Refusal::kTooManyKeys;
    if (const Refusal refusal = check(); refusal != Refusal::kNone) return refusal;
    for (size_t i = 0; i < chosen_.size(); ++i) {
      if (chosen_[i] != nullptr) std::visit([&](const auto& step) { run(step, results_[i]); }, *chosen_[i]);
      results_[i].revision = history_.revision();
    }
    history_.end_revision();
    return Refusal::kNone;
  }

 private:
  bool holds(const Comparison& comparison, const State& state) const {
    using enum Comparison::Target;
    if (comparison.target == kValue)
      return is_related(comparison.relation, history_.value_at(state.at).value_or("") <=> comparison.value);
    const int64_t number = comparison.target == kVersion    ? state.version
                           : comparison.target == kCreated  ? state.created
                           : comparison.target == kModified ? state.at.revision
                                                            : state.lease;
    return is_related(comparison.relation, number <=> comparison.number);
  }

  bool holds(const Comparison& comparison) {
    std::optional<bool> all;
    history_.visit(comparison.range, [&](std::string_view, const State& state) {
      compared_ += 1 + (comparison.target == Comparison::Target::kValue ? state.size / 1_KiB : 0);
      return *(all = compared_ <= kTouchedKeysMax && holds(comparison, state));
    });
    return all ? *all : comparison.target != Comparison::Target::kValue && holds(comparison, State());
  }

  void choose(const Block& block) {
    const bool succeeds = std::ranges::all_of(block.comparisons, [this](const auto& each) { return holds(each); });
    chosen_.push_back(nullptr);
    results_.push_back({.has_succeeded = succeeds});
    for (const Step& step : succeeds ? block.success : block.failure) {
      if (const auto* const nested = std::get_if<Nested>(&step)) {
        choose(txn_.blocks[nested->block]);
      } else {
        chosen_.push_back(&step);
        results_.emplace_back();
      }
    }
  }

  // In etcd's order, because a request may have several faults.
  Refusal check() const {
    for (const Step* const step : chosen_) {
      const auto* const put = std::get_if<Put>(step);
      if (put == nullptr) continue;
      if ((put->keeps_value || put->keeps_lease) && !history_.find(put->key)) return Refusal::kKeyNotFound;
      if (put->lease != 0 && !store_.leases().find(put->lease)) return Refusal::kLeaseNotFound;
    }
    uint64_t deleted = 0;
    for (const Step* const step : chosen_) {
      const auto* const get = std::get_if<Get>(step);
      const Refusal refusal = get != nullptr ? check_readable(store_.head(), get->revision) : Refusal::kNone;
      if (refusal != Refusal::kNone) return refusal;
      const auto* const erase = std::get_if<Delete>(step);
      if (erase != nullptr && store_.head().keys > kTouchedKeysMax) deleted += history_.count(erase->range);
    }
    return deleted > kTouchedKeysMax ? Refusal::kTooManyKeys : Refusal::kNone;
  }

  void read(const Get& get, StepResult& result) {
    constexpr size_t kPageOverheadBytes = 64;
    result.before = get.revision > 0 ? Moment::after(get.revision) : history_.now();
    if (room_ == 0) return;
    KeyPage page = history_.list(get.range, result.before, {.keys = get.limit, .bytes = room_, .values = get.values});
    // The page of a list ends soon after its bytes, but one value may be far larger.
    if (page.entries.size() > 2 * room_) return void(room_ = 0);
    if (page.resume) page.count_now = history_.count(get.range);
    // A page of the past may take much work, and return nothing.
    const bool is_past_range = result.before < history_.now() && !get.range.is_single();
    room_ -= std::min(room_, page.entries.size() + (is_past_range ? 256_KiB : kPageOverheadBytes));
    result.page = std::move(page);
  }

  void run(const Get& get, StepResult& result) { read(get, result); }
  void run(const Put& put, StepResult& result) {
    if (put.returns_previous) read({.range = {put.key}}, result);
    const std::optional<State> old = history_.find(put.key);
    const std::string kept(put.keeps_value && old ? history_.value_at(old->at).value_or("") : "");
    history_.put(put.key, put.keeps_value ? kept : put.value, put.keeps_lease && old ? old->lease : put.lease, old);
  }
  void run(const Delete& erase, StepResult& result) {
    if (erase.returns_previous) read({.range = erase.range}, result);
    result.deleted = history_.erase(erase.range);
  }
  static void run(const Nested&, StepResult&) {}

  EtcdStore& store_;
  History& history_;
  const Txn& txn_;
  size_t room_;
  uint64_t compared_ = 0;
  Txn::Answer& results_;
  absl::InlinedVector<const Step*, 4> chosen_;  // one for each result; null for a block
};

}  // namespace

uint16_t Txn::number() const {
  uint16_t highest = kReading;
  for_each_step([&](const Step& step) {
    if (std::holds_alternative<Delete>(step)) highest = std::max(highest, kDeleting);
    if (std::holds_alternative<Put>(step)) highest = kPutting;
  });
  return highest;
}

Refusal check_readable(const Head& head, int64_t revision) {
  if (revision > head.revision) return Refusal::kFutureRevision;
  return revision > 0 && revision < head.compacted ? Refusal::kCompacted : Refusal::kNone;
}

Refusal run_transaction(EtcdStore& store, const Txn& txn, size_t answer_bytes, Txn::Answer& results) {
  size_t blocks = 0;
  if (!is_well_formed(txn, 0, blocks)) return Refusal::kMalformed;
  return Transaction(store, txn, answer_bytes, results).run();
}

uint64_t elements_of(const Txn& txn) {
  constexpr uint64_t kElementsOfRange = 1'024;
  uint64_t elements = 0;
  const auto count = [&](Range range) { elements += range.is_single() ? 1 : kElementsOfRange; };
  for (const Block& block : txn.blocks) {
    for (const Comparison& comparison : block.comparisons) count(comparison.range);
  }
  txn.for_each_step([&](const Step& step) {
    if (const auto* const erase = std::get_if<Delete>(&step)) count(erase->range);
    if (std::holds_alternative<Get>(step)) ++elements;
    if (const auto* const put = std::get_if<Put>(&step)) elements += put->keeps_value || put->returns_previous ? 1 : 0;
  });
  return elements;
}

}  // namespace flux::types::etcd
