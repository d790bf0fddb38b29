#include "search/pipeline.h"

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>
#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <ranges>

#include "api/key_text.h"
#include "base/overloaded.h"

namespace flux::search {

class Stage {
 public:
  virtual ~Stage() = default;
  virtual Status add(Row row) = 0;
  virtual Status finish() { return next_->finish(); }
  virtual bool wants_more() const { return next_->wants_more(); }

 protected:
  Stage* next_ = nullptr;
  Pipeline::Memory* memory_ = nullptr;

 private:
  friend class Pipeline;
};

namespace {

size_t bytes_of(const Row& row) {
  size_t bytes = sizeof(Row);
  for (const Cell& cell : row) {
    const auto* const text = std::get_if<std::string>(&cell.value);
    bytes += sizeof(Cell) + cell.name.size() + (text != nullptr ? text->size() : 0);
  }
  return bytes;
}

void set_cell(Row& row, const std::string& name, Value value) {
  const auto cell = std::ranges::find(row, name, &Cell::name);
  (cell != row.end() ? *cell : row.emplace_back(name)).value = std::move(value);
}

// Equal values have equal bytes, and those of no value begin with those of another.
void append_identity(std::string& out, const Value& value) {
  Encoder(out).u8(static_cast<uint8_t>(value.index()));
  Encoder(out).bytes(value == Value(0.0) ? "0" : text_of(value));
}

class LastStage final : public Stage {
 public:
  explicit LastStage(std::deque<Row>& ready) : ready_(ready) {}
  Status add(Row row) override { return memory_->take(bytes_of(ready_.emplace_back(std::move(row)))); }
  Status finish() override { return {}; }
  bool wants_more() const override { return true; }

 private:
  std::deque<Row>& ready_;
};

class ApplyStage final : public Stage {
 public:
  ApplyStage(Expression expression, std::string name) : expression_(std::move(expression)), name_(std::move(name)) {}
  Status add(Row row) override {
    set_cell(row, name_, expression_.evaluate(row));
    // Each step may copy a large value.
    const size_t bytes = bytes_of(row);
    FLUX_RETURN_IF_ERROR(memory_->take(bytes));
    memory_->used -= bytes;
    return next_->add(std::move(row));
  }

 private:
  const Expression expression_;
  const std::string name_;
};

class FilterStage final : public Stage {
 public:
  explicit FilterStage(Expression expression) : expression_(std::move(expression)) {}
  Status add(Row row) override { return is_true(expression_.evaluate(row)) ? next_->add(std::move(row)) : Status(); }

 private:
  const Expression expression_;
};

class LimitStage final : public Stage {
 public:
  explicit LimitStage(const Limit& limit) : left_(limit) {}
  Status add(Row row) override {
    if (left_.offset > 0) return --left_.offset, Status();
    return left_.count == 0 ? Status() : (--left_.count, next_->add(std::move(row)));
  }
  bool wants_more() const override { return left_.count > 0 && next_->wants_more(); }

 private:
  Limit left_;
};

class SortStage final : public Stage {
 public:
  explicit SortStage(SortBy order) : order_(std::move(order)) {}
  Status add(Row row) override {
    FLUX_RETURN_IF_ERROR(memory_->take(bytes_of(rows_.emplace_back(std::move(row)))));
    if (rows_.size() / 2 > order_.count_max) cut();
    return {};
  }
  Status finish() override {
    cut();
    for (Row& row : std::exchange(rows_, {})) {
      memory_->used -= bytes_of(row);
      FLUX_RETURN_IF_ERROR(next_->add(std::move(row)));
    }
    return next_->finish();
  }

 private:
  static bool has_order(const Value& value) { return value.index() != 0 && value == value; }

  bool is_before(const Row& first, const Row& second) const {
    for (const SortBy::Key& key : order_.keys) {
      const Value &one = value_in(first, key.name), &other = value_in(second, key.name);
      if (has_order(one) != has_order(other)) return has_order(one);
      if (has_order(one) && one != other) return (one < other) != key.is_descending;
    }
    return false;
  }

  void cut() {
    std::ranges::stable_sort(rows_, [this](const Row& first, const Row& second) { return is_before(first, second); });
    for (; rows_.size() > order_.count_max; rows_.pop_back()) memory_->used -= bytes_of(rows_.back());
  }

  const SortBy order_;
  std::vector<Row> rows_;
};

class GroupStage final : public Stage {
 public:
  explicit GroupStage(GroupBy grouping) : grouping_(std::move(grouping)) {}
  Status add(Row row) override {
    std::string identity;
    for (const std::string& name : grouping_.names) append_identity(identity, value_in(row, name));
    const auto [place, is_new] = places_.try_emplace(std::move(identity), groups_.size());
    if (is_new) {
      Group& added = groups_.emplace_back(Row(), std::vector<Tally>(grouping_.reducers.size()));
      for (const std::string& name : grouping_.names) set_cell(added.row, name, value_in(row, name));
      FLUX_RETURN_IF_ERROR(hold(2 * bytes_of(added.row) + added.tallies.size() * sizeof(Tally)));
    }
    for (const auto& [reducer, tally] : std::views::zip(grouping_.reducers, groups_[place->second].tallies))
      FLUX_RETURN_IF_ERROR(count(reducer.kind, value_in(row, reducer.input), tally));
    return {};
  }
  Status finish() override {
    places_ = {};
    memory_->used -= held_bytes_;
    for (; !groups_.empty(); groups_.pop_front()) {
      Group& group = groups_.front();
      for (const auto& [reducer, tally] : std::views::zip(grouping_.reducers, group.tallies))
        set_cell(group.row, reducer.name, result_of(reducer.kind, tally));
      FLUX_RETURN_IF_ERROR(next_->add(std::move(group.row)));
    }
    return next_->finish();
  }

 private:
  using Kind = Reducer::Kind;
  struct Tally {
    double count = 0;
    double number = 0;
    absl::flat_hash_set<std::string> seen;
  };
  struct Group {
    Row row;
    std::vector<Tally> tallies;
  };

  Status hold(size_t bytes) { return held_bytes_ += bytes, memory_->take(bytes); }

  Status count(Kind kind, const Value& value, Tally& tally) {
    if (kind == Kind::kCount) return ++tally.count, Status();
    if (kind == Kind::kCountDistinct) {
      std::string identity;
      append_identity(identity, value);
      const size_t bytes = 2 * sizeof(identity) + identity.size();
      return value.index() != 0 && tally.seen.insert(std::move(identity)).second ? hold(bytes) : Status();
    }
    const double number = number_of(value).value_or(NAN);
    if (std::isnan(number)) return {};
    tally.number = tally.count++ == 0   ? number
                   : kind == Kind::kMin ? std::min(tally.number, number)
                   : kind == Kind::kMax ? std::max(tally.number, number)
                                        : tally.number + number;
    return {};
  }

  static Value result_of(Kind kind, const Tally& tally) {
    if (kind == Kind::kCount) return tally.count;
    if (kind == Kind::kCountDistinct) return static_cast<double>(tally.seen.size());
    if (tally.count == 0 && kind != Kind::kSum) return {};
    return kind == Kind::kAverage ? tally.number / tally.count : tally.number;
  }

  const GroupBy grouping_;
  absl::flat_hash_map<std::string, size_t> places_;  // in groups_
  std::deque<Group> groups_;
  size_t held_bytes_ = 0;
};

// Makes the stages in their order, and follows the names that rows have on the way.
class StageMaker {
 public:
  using Made = Result<std::unique_ptr<Stage>>;
  explicit StageMaker(std::set<std::string>& inputs) : inputs_(inputs) {}

  Made operator()(const Apply& apply) {
    FLUX_TRY(Expression expression, parse(apply.expression));
    made_.insert(apply.name);
    return make<ApplyStage>(std::move(expression), apply.name);
  }
  Made operator()(const Filter& filter) {
    FLUX_TRY(Expression expression, parse(filter.expression));
    return make<FilterStage>(std::move(expression));
  }
  Made operator()(const GroupBy& grouping) {
    for (const std::string& name : grouping.names) FLUX_RETURN_IF_ERROR(need(name));
    for (const Reducer& reducer : grouping.reducers) {
      if (reducer.kind != Reducer::Kind::kCount) FLUX_RETURN_IF_ERROR(need(reducer.input));
    }
    is_grouped_ = true;
    made_ = {grouping.names.begin(), grouping.names.end()};
    for (const Reducer& reducer : grouping.reducers) made_.insert(reducer.name);
    return make<GroupStage>(grouping);
  }
  Made operator()(const SortBy& order) {
    for (const SortBy::Key& key : order.keys) FLUX_RETURN_IF_ERROR(need(key.name));
    return make<SortStage>(order);
  }
  Made operator()(const Limit& limit) { return make<LimitStage>(limit); }

 private:
  template <typename Kind>
  static std::unique_ptr<Stage> make(auto&&... arguments) {
    return std::make_unique<Kind>(std::forward<decltype(arguments)>(arguments)...);
  }
  Status need(const std::string& name) {
    if (made_.contains(name)) return {};
    if (!is_grouped_) return inputs_.insert(name), Status();
    return invalid_argument(fmt::format("after GROUPBY, the rows have no '{}'", api::key_text(name.substr(0, 64))));
  }
  Result<Expression> parse(std::string_view text) {
    FLUX_TRY(Expression expression, Expression::parse(text));
    for (const std::string& name : expression.names()) FLUX_RETURN_IF_ERROR(need(name));
    return expression;
  }

  std::set<std::string>& inputs_;
  std::set<std::string> made_;
  bool is_grouped_ = false;
};

// A sort before a limit needs to keep only the rows that the limit reaches.
Step narrowed(const Step& step, const Step* next) {
  const auto* const order = std::get_if<SortBy>(&step);
  const auto* const limit = std::get_if<Limit>(next);
  if (order == nullptr || limit == nullptr || limit->count > UINT64_MAX - limit->offset) return step;
  return SortBy{order->keys, std::min(order->count_max, limit->offset + limit->count)};
}

}  // namespace

Status Pipeline::Memory::take(size_t bytes) {
  if ((used += bytes) <= most) return {};
  return {ErrorCode::kTooLarge, fmt::format("the aggregation needs more than {} MiB; narrow the query, load fewer "
                                            "fields, or give SORTBY a MAX",
                                            most / 1_MiB)};
}

Pipeline::Pipeline(size_t bytes_max) : memory_{.most = bytes_max} {}
Pipeline::~Pipeline() = default;

Result<std::unique_ptr<Pipeline>> Pipeline::make(std::span<const Step> steps, size_t bytes_max) {
  if (steps.size() > kStepsMax) return invalid_argument(fmt::format("an aggregation may have {} steps", kStepsMax));
  std::unique_ptr<Pipeline> pipeline(new Pipeline(bytes_max));
  std::vector<std::unique_ptr<Stage>>& stages = pipeline->stages_;
  StageMaker maker(pipeline->inputs_);
  for (size_t i = 0; i < steps.size(); ++i) {
    FLUX_TRY(stages.emplace_back(),
             std::visit(maker, narrowed(steps[i], i + 1 < steps.size() ? &steps[i + 1] : nullptr)));
  }
  stages.push_back(std::make_unique<LastStage>(pipeline->ready_));
  for (size_t i = 0; i < stages.size(); ++i) {
    stages[i]->memory_ = &pipeline->memory_;
    if (i > 0) stages[i - 1]->next_ = stages[i].get();
  }
  return pipeline;
}

bool Pipeline::wants_more() const { return stages_.front()->wants_more(); }
Status Pipeline::add(Row row) { return stages_.front()->add(std::move(row)); }
Status Pipeline::finish() { return stages_.front()->finish(); }

Row Pipeline::take() {
  Row row = std::move(ready_.front());
  ready_.pop_front();
  memory_.used -= bytes_of(row);
  return row;
}

}  // namespace flux::search
