#include "search/search.h"

#include <algorithm>

#include "index/terms.h"
#include "search/ranking.h"

namespace flux::search {
namespace {

using Ranked = Ranking::Ranked;

const index::Nearest* nearest_of(const Question& question) { return question.condition.nearest(); }

// The origin whose distance decides the order, or null.
const index::Origin* sorting_origin(const Question& question) {
  if (question.sort_by.empty()) return nearest_of(question) != nullptr ? &nearest_of(question)->origin : nullptr;
  for (const index::Origin* const origin : named_origins(question.condition)) {
    if (origin->distance_name == question.sort_by) return origin;
  }
  return nullptr;
}

class Search {
 public:
  Search(const Index& index, const Question& question, Source& source, types::WorkMeter& meter)
      : index_(index), question_(question), source_(source), meter_(meter) {}

  Result<Found> run() {
    const Scoring scoring{question_.needs_statistics(), question_.statistics ? &*question_.statistics : nullptr};
    FLUX_TRY(matches_, find_matches(index_, question_.condition, scoring, distances_, meter_));
    const index::Nearest* const nearest = nearest_of(question_);
    if (nearest != nullptr) matches_.docs.intersect(vectors_of(nearest->origin).nodes().docs());
    Found found{.total = matches_.docs.count(), .statistics = std::move(matches_.statistics)};
    if (question_.limit == 0) return found;
    std::map<DocId, std::string> nearness;
    if (nearest != nullptr) {
      FLUX_TRY(const std::vector<Ranked> neighbours, find_nearest(*nearest));
      matches_.docs = {};
      for (const Ranked& each : neighbours) matches_.docs.add(each.doc), nearness[each.doc] = each.rank();
    }
    FLUX_TRY(const std::vector<Ranked> first,
             rank(Ranking(nearest != nullptr ? nearness.size() : question_.limit, question_.after)));
    for (const Ranked& each : first) {
      Hit& hit = found.hits.emplace_back(std::string(index_.encoded_key_of(each.doc)), each.rank(), nearness[each.doc],
                                         score_of(each.doc));
      FLUX_TRY(hit.distances, distances_of(each.doc));
    }
    return found;
  }

 private:
  // A document whose sort value is costly, and the lowest head that this can have.
  struct Guess {
    uint64_t head;
    DocId doc;
  };
  using ValueOf = absl::FunctionRef<Result<std::string>(const Guess&)>;

  const VectorField& vectors_of(const index::Origin& origin) const { return *index_.field(origin.place).vectors; }
  std::string_view key_of(DocId doc) const { return api::decoded_key(index_.encoded_key_of(doc)); }
  static uint64_t head_of_number(double number, bool is_descending) {
    return is_descending ? ~index::ordered_bits(number) : index::ordered_bits(number);
  }

  double score_of(DocId doc) const {
    const auto found = std::ranges::lower_bound(matches_.scores, doc, {}, &Matches::Score::doc);
    return found != matches_.scores.end() && found->doc == doc ? found->value : 0;
  }

  Result<std::vector<std::optional<double>>> distances_of(DocId doc) {
    std::vector<std::optional<double>> all;
    for (const index::Origin* const origin : origins_) {
      FLUX_TRY(all.emplace_back(), distance_of(*origin, doc));
    }
    return all;
  }

  Result<std::optional<double>> distance_of(const index::Origin& origin, DocId doc) {
    if (!vectors_of(origin).nodes().docs().has(doc)) return std::optional<double>();
    FLUX_TRY(const double distance, distances_.distance(origin, doc));
    return distance <= radius_of(origin) ? std::optional(distance) : std::nullopt;
  }

  double radius_of(const index::Origin& origin) const {
    for (const index::Condition::Node& node : question_.condition.nodes) {
      const auto* const range = node.as<index::VectorRange>();
      if (range != nullptr && &range->origin == &origin) return range->radius;
    }
    return HUGE_VAL;
  }

  // --- Ranking ---

  Result<std::vector<Ranked>> find_nearest(const index::Nearest& nearest) {
    const bool is_nearest_first = sorting_origin(question_) == &nearest.origin && !question_.is_descending;
    const size_t count = std::min<uint64_t>(nearest.count, is_nearest_first ? question_.limit : UINT64_MAX);
    std::vector<Guess> guesses;
    for (const Candidate& each :
         vectors_of(nearest.origin)
             .nearest(distances_.vector_of(nearest.origin), count, nearest.ef_runtime, matches_.docs, meter_))
      guesses.push_back({head_of_number(each.bounds.least, false), each.doc});
    return refine(Ranking(count, {}), std::move(guesses),
                  [&](const Guess& guess) { return value_by_distance(nearest.origin, guess.doc, false); });
  }

  Result<std::vector<Ranked>> rank(Ranking ranking) {
    if (const index::Origin* const origin = sorting_origin(question_))
      return rank_by_distance(std::move(ranking), *origin);
    if (question_.is_by_key) return rank_by_heads(std::move(ranking), [](DocId) { return uint64_t{0}; });
    if (question_.sort_by.empty()) {
      auto next = matches_.scores.begin();
      return rank_by_heads(std::move(ranking), [&](DocId doc) {
        return head_of_number(next != matches_.scores.end() && next->doc == doc ? next++->value : 0, true);
      });
    }
    const size_t place = *index_.definition().place_of(question_.sort_by);
    if (index_.definition().schema[place].kind != api::FieldKind::kNumeric)
      return rank_by_text(std::move(ranking), place);
    return rank_by_heads(std::move(ranking), [&](DocId doc) {
      const std::span<const uint64_t> all = index_.field(place).heads.values_of(doc);
      return all.empty() ? kHeadOfNothing : question_.is_descending ? ~std::ranges::max(all) : std::ranges::min(all);
    });
  }

  // For sort values that have only a head. `head_of` gets the documents in order.
  std::vector<Ranked> rank_by_heads(Ranking ranking, auto head_of) {
    matches_.docs.for_each([&](DocId doc) {
      if (const uint64_t head = head_of(doc); ranking.may_take(head))
        ranking.offer({sort_value_of(head), key_of(doc), doc});
      return meter_.count();
    });
    return std::move(ranking).finish();
  }

  // Gets sort values by rising heads, until no further one can enter.
  Result<std::vector<Ranked>> refine(Ranking ranking, std::vector<Guess> guesses, ValueOf value_of) {
    std::ranges::make_heap(guesses, std::greater(), &Guess::head);
    for (; !guesses.empty() && ranking.may_take(guesses.front().head) && meter_.count(2); guesses.pop_back()) {
      std::ranges::pop_heap(guesses, std::greater(), &Guess::head);
      FLUX_TRY(std::string value, value_of(guesses.back()));
      ranking.offer({std::move(value), key_of(guesses.back().doc), guesses.back().doc});
    }
    return std::move(ranking).finish();
  }

  Result<std::string> value_by_distance(const index::Origin& origin, DocId doc, bool is_descending) {
    FLUX_TRY(const std::optional<double> distance, distance_of(origin, doc));
    return sort_value_of(distance ? head_of_number(*distance, is_descending) : kHeadOfNothing);
  }

  Result<std::vector<Ranked>> rank_by_distance(Ranking ranking, const index::Origin& origin) {
    const bool is_descending = question_.is_descending;
    Bitmap with = matches_.docs, without = matches_.docs;
    with.intersect(vectors_of(origin).nodes().docs());
    without.subtract(with);
    std::vector<Guess> guesses;
    without.for_each([&](DocId doc) { return guesses.push_back({kHeadOfNothing, doc}), true; });
    const double radius = radius_of(origin);
    vectors_of(origin).scan(distances_.vector_of(origin), with, meter_, [&](const Candidate& each) {
      const uint64_t head = head_of_number(is_descending ? each.bounds.most : each.bounds.least, is_descending);
      guesses.push_back({each.bounds.least > radius ? kHeadOfNothing : head, each.doc});
    });
    return refine(std::move(ranking), std::move(guesses), [&](const Guess& guess) -> Result<std::string> {
      return guess.head == kHeadOfNothing ? sort_value_of(guess.head)
                                          : value_by_distance(origin, guess.doc, is_descending);
    });
  }

  Result<std::vector<Ranked>> rank_by_text(Ranking ranking, size_t place) {
    const bool is_descending = question_.is_descending;
    std::vector<Guess> guesses;
    matches_.docs.for_each([&](DocId doc) {
      const std::span<const uint64_t> ends = index_.field(place).heads.values_of(doc);
      guesses.push_back({ends.empty() ? kHeadOfNothing : is_descending ? reversed(ends.back()) : ends.front(), doc});
      return meter_.count(2);
    });
    return refine(std::move(ranking), std::move(guesses), [&](const Guess& guess) -> Result<std::string> {
      if (guess.head == kHeadOfNothing || is_whole_value(is_descending ? reversed(guess.head) : guess.head))
        return sort_value_of(guess.head);
      meter_.count(32);
      FLUX_TRY(const FieldValues values, source_.read(index_.encoded_key_of(guess.doc), place));
      if (values.texts.empty()) return differs_from_keys();
      auto [lowest, highest] = sort_values_of(index_.definition(), place, values.texts);
      return is_descending ? reversed(std::move(highest)) : std::move(lowest);
    });
  }

  const Index& index_;
  const Question& question_;
  Source& source_;
  types::WorkMeter& meter_;
  TrueDistances distances_{index_, source_, meter_};
  const std::vector<const index::Origin*> origins_ = named_origins(question_.condition);
  Matches matches_;
};

}  // namespace

bool Question::needs_statistics() const {
  const auto is_word = [](const index::Condition::Node& node) { return node.as<index::Word>() != nullptr; };
  const bool is_best_first = sort_by.empty() && !is_by_key && nearest_of(*this) == nullptr;
  return limit > 0 && (wants_scores || is_best_first) && std::ranges::any_of(condition.nodes, is_word);
}

Question question_of(const index::Lookup& lookup) {
  return {.condition = lookup.condition,
          .sort_by = lookup.derived.sort_by,
          .is_descending = lookup.is_descending,
          .after = lookup.after,
          .limit = lookup.limit,
          .wants_scores = lookup.derived.wants_scores,
          .is_by_key = lookup.only_lists,
          .statistics = lookup.derived.statistics};
}

std::vector<const index::Origin*> named_origins(const index::Condition& condition) {
  std::vector<const index::Origin*> origins;
  for (const index::Condition::Node& node : condition.nodes) {
    if (const auto* const range = node.as<index::VectorRange>()) origins.push_back(&range->origin);
    if (const auto* const nearest = node.as<index::Nearest>()) origins.push_back(&nearest->origin);
  }
  std::erase_if(origins, [](const index::Origin* origin) { return origin->distance_name.empty(); });
  return origins;
}

Status check_question(const api::IndexDefinition& index, const Question& question) {
  FLUX_RETURN_IF_ERROR(check_condition(index, question.condition));
  const std::optional<Statistics>& all = question.statistics;
  if (all && (all->lengths.size() != index.schema.size() || all->holders.size() != question.condition.nodes.size()))
    return invalid_argument("the statistics do not fit the search");
  if (nearest_of(question) != nullptr && !question.after.empty())
    return invalid_argument("a search with KNN takes no cursor");
  if (question.sort_by.empty() || sorting_origin(question) != nullptr) return {};
  FLUX_TRY(const size_t place, index.place_of(question.sort_by));
  if (index.schema[place].kind != api::FieldKind::kVector && index.schema[place].kind != api::FieldKind::kGeo)
    return {};
  return invalid_argument("a VECTOR or GEO field has no order");
}

Result<Found> search(const Index& index, const Question& question, Source& source, types::WorkMeter& meter) {
  FLUX_RETURN_IF_ERROR(check_question(index.definition(), question));
  Result<Found> found = Search(index, question, source, meter).run();
  return meter.has_stopped() ? types::WorkMeter::stopped() : std::move(found);
}

}  // namespace flux::search
