#include "search/matching.h"

#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <numbers>

#include "base/overloaded.h"
#include "index/terms.h"
#include "search/phrases.h"
#include "search/ranking.h"

namespace flux::search {
namespace {

using Kind = index::Condition::Kind;
using Node = index::Condition::Node;

constexpr size_t kConditionDepthMax = 1'024;
// The words of one phrase may occur in so many fields, and in some more for each document of the index. That bounds its
// memory by 64 MiB, and about as much as the index has.
constexpr size_t kOccurrencesMax = 2'000'000;
constexpr size_t kOccurrencesOfDocumentMax = 16;
// In one document they may have so many positions, which take 64 MiB.
constexpr size_t kPositionsMax = 4'000'000;
// The constants k1 and b of BM25.
constexpr double kSaturation = 1.2;
constexpr double kShareOfLength = 0.75;

// One word in one field of a document.
struct Occurrence {
  DocId doc;
  uint32_t place;
  uint32_t count;
  std::string_view positions;  // only if they were wanted
};

// Sorts a list that consists of sorted runs, which end at `ends`. Equal documents keep their order.
void merge_runs(std::vector<Occurrence>& list, const std::vector<size_t>& ends) {
  const auto at = [&](size_t run) {
    return list.begin() + static_cast<ptrdiff_t>(ends[std::min(run, ends.size() - 1)]);
  };
  for (size_t width = 1; width + 1 < ends.size(); width *= 2) {
    for (size_t run = 0; run + width + 1 < ends.size(); run += 2 * width)
      std::ranges::inplace_merge(at(run), at(run + width), at(run + 2 * width), {}, &Occurrence::doc);
  }
}

// Finds the words of queries in the visible documents.
class WordFinder {
 public:
  WordFinder(const Index& index, types::WorkMeter& meter) : index_(index), meter_(meter) {}

  // Ascending by document and place.
  std::vector<Occurrence> find(const index::Word& word, bool wants_positions) {
    const std::string stem = word.form == index::Word::Form::kStem ? stemmer().stem_of(word.text) : "";
    std::vector<Occurrence> found;
    std::vector<size_t> ends{0};
    for (uint32_t place = 0; place < index_.definition().schema.size(); ++place) {
      if ((word.places >> place & 1) == 0) continue;
      const auto add = [&](DocId doc, uint32_t count, std::string_view positions = {}) {
        if (index_.visible().has(doc)) found.push_back({doc, place, count, positions});
      };
      for (const Postings* const postings : index_.field(place).text->expand(word, stem, meter_)) {
        if (!meter_.count(1 + postings->size_max() / 4)) return {};
        if (found.empty()) found.reserve(postings->size_max());
        wants_positions ? postings->for_each_with_positions(add) : postings->for_each(add);
        ends.push_back(found.size());
      }
    }
    merge_runs(found, ends);
    return found;
  }

 private:
  Stemmer& stemmer() { return stemmer_ ? *stemmer_ : stemmer_.emplace(index_.definition().language); }

  const Index& index_;
  types::WorkMeter& meter_;
  std::optional<Stemmer> stemmer_;
};

uint64_t count_holders(std::span<const Occurrence> occurrences) {
  uint64_t count = 0;
  for (size_t i = 0; i < occurrences.size(); ++i)
    count += i == 0 || occurrences[i].doc != occurrences[i - 1].doc ? 1U : 0U;
  return count;
}

Statistics statistics_without_words(const Index& index) {
  Statistics statistics{.documents = index.count()};
  for (size_t place = 0; place < index.definition().schema.size(); ++place)
    statistics.lengths.push_back(index.field(place).served_length);
  return statistics;
}

void add_scores(std::vector<Matches::Score>& sums, std::vector<Matches::Score> more) {
  if (sums.empty()) return void(sums = std::move(more));
  if (more.empty()) return;
  std::vector<Matches::Score> all;
  all.reserve(sums.size() + more.size());
  auto other = more.begin();
  for (const Matches::Score& each : sums) {
    while (other != more.end() && other->doc < each.doc) all.push_back(*other++);
    all.push_back(each);
    if (other != more.end() && other->doc == each.doc) all.back().value += other++->value;
  }
  all.insert(all.end(), other, more.end());
  sums = std::move(all);
}

// By the formula and the radius of Redis's commands for places.
double metres_between(const index::Point& one, const index::Point& other) {
  constexpr double kEarthRadius = 6'372'797.560856, kRadians = std::numbers::pi / 180;
  const double north = std::sin((one.latitude - other.latitude) * kRadians / 2);
  const double east = std::sin((one.longitude - other.longitude) * kRadians / 2);
  const double half_chord =
      north * north + std::cos(one.latitude * kRadians) * std::cos(other.latitude * kRadians) * east * east;
  return 2 * kEarthRadius * std::asin(std::sqrt(std::min(half_chord, 1.0)));
}

Status too_frequent_words() { return {ErrorCode::kTooLarge, "the words of a phrase occur too often; shorten it"}; }

// Each result has only visible documents.
class Matcher {
 public:
  Matcher(const Index& index, const index::Condition& condition, Scoring scoring, TrueDistances& distances,
          types::WorkMeter& meter)
      : index_(index), nodes_(condition.nodes), scoring_(scoring), distances_(distances), meter_(meter) {
    std::vector<size_t> stack;
    for (const Node& node : nodes_) {
      operands_.emplace_back(stack.end() - node.operands, stack.end());
      stack.resize(stack.size() - node.operands);
      stack.push_back(operands_.size() - 1);
    }
    own_.holders.resize(nodes_.size());
    const Statistics& all = statistics();
    documents_ = static_cast<double>(all.documents);
    for (size_t place = 0; place < all.lengths.size(); ++place)
      mean_length_ +=
          index.definition().schema[place].weight * static_cast<double>(all.lengths[place]) / std::max(documents_, 1.0);
  }

  // The index's own statistics count the holders of a word only once that word was scored.
  const Statistics& statistics() const { return scoring_.statistics != nullptr ? *scoring_.statistics : own_; }

  Result<Matches> match(size_t at) {
    if (!meter_.count(1 + index_.numbers() / 4'096)) return types::WorkMeter::stopped();
    const Node& node = nodes_[at];
    if (node.kind == Kind::kTerms) return visible(find_terms(node.ranges));
    if (node.kind != Kind::kDerived) return combine(at, node.kind);
    return std::visit([&](const auto& test) -> Result<Matches> { return match(at, test); }, node.test);
  }

 private:
  Matches visible(Bitmap docs) const { return docs.intersect(index_.visible()), Matches{std::move(docs)}; }

  static void drop_scores_of_others(Matches& matches) {
    std::erase_if(matches.scores, [&](const Matches::Score& each) { return !matches.docs.has(each.doc); });
  }

  Result<Matches> combine(size_t at, Kind kind) {
    Matches all{kind == Kind::kOr ? Bitmap() : index_.visible()};
    for (const size_t operand : operands_[at]) {
      FLUX_TRY(Matches one, match(operand));
      kind == Kind::kAnd  ? all.docs.intersect(one.docs)
      : kind == Kind::kOr ? all.docs.unite(one.docs)
                          : all.docs.subtract(one.docs);
      if (kind == Kind::kNor) continue;
      meter_.count(all.scores.size() / 16);
      add_scores(all.scores, std::move(one.scores));
      if (kind == Kind::kAnd) drop_scores_of_others(all);
    }
    return all;
  }

  Result<Matches> match(size_t at, const index::Nearest&) { return match(operands_[at].front()); }

  Result<Matches> match(size_t at, const index::Optional&) {
    FLUX_TRY(Matches scored, match(operands_[at].front()));
    return Matches{index_.visible(), std::move(scored.scores)};
  }

  // --- Tags, numbers, places and vectors ---

  void add_docs(const Postings& postings, Bitmap& found) {
    if (meter_.count(1 + postings.size_max() / 16)) postings.for_each([&](DocId doc, uint32_t) { found.add(doc); });
  }

  Bitmap find_terms(const index::Ranges& ranges) {
    Bitmap found(index_.numbers());
    const std::vector<api::IndexField>& schema = index_.definition().schema;
    const Dictionary::Terms& terms = index_.terms().terms();
    for (const api::KeyRange& range : ranges) {
      const size_t place = range.start.empty() ? 0 : index::place_of(range.start);
      if (place < schema.size() && schema[place].kind == api::FieldKind::kNumeric) find_numbers(place, range, found);
      for (auto at = terms.lower_bound(range.start);
           at != terms.end() && at->first < range.end && !meter_.has_stopped(); ++at)
        add_docs(at->second, found);
    }
    return found;
  }

  // No number has the highest bits, so those stand for a bound beyond the field.
  void find_numbers(size_t place, const api::KeyRange& range, Bitmap& found) {
    const auto bits_of = [place](std::string term) {
      term.resize(1 + sizeof(uint64_t));
      return index::place_of(term) > place ? UINT64_MAX : head_of(std::string_view(term).substr(1));
    };
    const uint64_t first = bits_of(range.start), end = bits_of(range.end);
    const Column<uint64_t>& column = index_.field(place).heads;
    if (meter_.count(column.size() / 32))
      column.find([=](uint64_t bits) { return bits >= first && bits < end; }, found);
  }

  Matches match(size_t, const index::TagPart& part) {
    Bitmap found(index_.numbers());
    const Dictionary::Terms& terms = index_.terms().terms();
    for (auto at = terms.lower_bound(part.prefix.substr(0, 1));
         at != terms.end() && at->first.front() == part.prefix.front() && meter_.count(); ++at) {
      if (part.holds_for(at->first)) add_docs(at->second, found);
    }
    return visible(std::move(found));
  }

  Matches match(size_t, const index::Circle& circle) {
    constexpr double kMetresOfDegreeMin = 111'000;  // of latitude
    const auto is_inside = [&](const index::Point& point) {
      return std::abs(point.latitude - circle.centre.latitude) * kMetresOfDegreeMin <= circle.metres &&
             metres_between(point, circle.centre) <= circle.metres;
    };
    Bitmap found(index_.numbers());
    const Column<index::Point>& column = index_.field(circle.place).points;
    if (meter_.count(column.size() / 8)) column.find(is_inside, found);
    return visible(std::move(found));
  }

  Result<Matches> match(size_t, const index::VectorRange& range) {
    const VectorField& field = *index_.field(range.origin.place).vectors;
    Matches inside{Bitmap(index_.numbers())};
    std::vector<DocId> doubtful;
    field.scan(distances_.vector_of(range.origin), visible(field.nodes().docs()).docs, meter_,
               [&](const Candidate& each) {
                 if (each.bounds.least > range.radius) return;
                 each.bounds.most <= range.radius ? inside.docs.add(each.doc) : doubtful.push_back(each.doc);
               });
    for (const DocId doc : doubtful) {
      FLUX_TRY(const double distance, distances_.distance(range.origin, doc));
      if (distance <= range.radius) inside.docs.add(doc);
    }
    return inside;
  }

  // --- Words ---

  Result<Matches> match(size_t at, const index::Word& word) {
    std::vector<Occurrence> occurrences = words_.find(word, open_phrases_ > 0);
    Matches matches{Bitmap(index_.numbers())};
    for (const Occurrence& each : occurrences) matches.docs.add(each.doc);
    if (scoring_.is_wanted) {
      own_.holders[at] = count_holders(occurrences);
      matches.scores = score(at, word, occurrences);
    }
    if (open_phrases_ == 0) return matches;
    if ((kept_count_ += occurrences.size()) > kOccurrencesMax + kOccurrencesOfDocumentMax * index_.numbers())
      return too_frequent_words();
    kept_[at] = std::move(occurrences);
    return matches;
  }

  // The counts of a field are added as integers, so that no score depends on the order of the expansions.
  std::vector<Matches::Score> score(size_t at, const index::Word& word, std::span<const Occurrence> occurrences) const {
    const auto holders = static_cast<double>(statistics().holders[at]);
    const double weight = word.weight * std::log(1 + (std::max(documents_ - holders, 0.0) + 0.5) / (holders + 0.5));
    const double of_length = mean_length_ > 0 ? kSaturation * kShareOfLength / mean_length_ : 0;
    std::vector<Matches::Score> scores;
    scores.reserve(occurrences.size());
    for (size_t i = 0; i < occurrences.size();) {
      const DocId doc = occurrences[i].doc;
      double frequency = 0;
      while (i < occurrences.size() && occurrences[i].doc == doc) {
        const uint32_t place = occurrences[i].place;
        uint32_t count = 0;
        for (; i < occurrences.size() && occurrences[i].doc == doc && occurrences[i].place == place; ++i)
          count += occurrences[i].count;
        frequency += index_.definition().schema[place].weight * count;
      }
      const double damping = kSaturation * (1 - kShareOfLength) + of_length * index_.length_of(doc);
      scores.push_back({doc, weight * (kSaturation + 1) * frequency / (frequency + damping)});
    }
    return scores;
  }

  Result<Matches> match(size_t at, const index::Near&) {
    ++open_phrases_;
    FLUX_TRY(Matches matches, combine(at, Kind::kAnd));
    matches.docs.for_each([&](DocId doc) {
      position_count_ = 0;
      if (const std::optional<std::vector<Stretch>> found = stretches_of(at, doc); found && found->empty())
        matches.docs.remove(doc);
      return !meter_.has_stopped() && position_count_ <= kPositionsMax;
    });
    if (position_count_ > kPositionsMax) return too_frequent_words();
    drop_scores_of_others(matches);
    if (--open_phrases_ == 0) kept_.clear(), kept_count_ = 0;
    return matches;
  }

  // Nothing if the node is not only about words that must be there. It then takes no part in a phrase.
  std::optional<std::vector<Stretch>> stretches_of(size_t at, DocId doc) {
    const Node& node = nodes_[at];
    if (node.as<index::Word>() != nullptr) return positions_of(kept_.at(at), doc);
    const index::Near* const near = node.as<index::Near>();
    if (near == nullptr && node.kind != Kind::kAnd && node.kind != Kind::kOr) return std::nullopt;
    std::vector<Stretches> operands;
    for (const size_t operand : operands_[at]) {
      std::optional<std::vector<Stretch>> found = stretches_of(operand, doc);
      if (node.kind == Kind::kOr ? !found : found && found->empty()) return found;
      if (!found) continue;
      if (position_count_ > kPositionsMax || !meter_.count(found->size() * operands_[at].size() / 16))
        return std::nullopt;
      const index::Word* const word = nodes_[operand].as<index::Word>();
      operands.push_back({*std::move(found), word != nullptr && word->follows_separator});
    }
    if (operands.empty()) return std::nullopt;
    if (node.kind != Kind::kOr)
      return join(operands, near != nullptr ? *near : index::Near{index::Near::kAnySlop, false});
    std::vector<Stretch> all;
    for (const Stretches& operand : operands) all.append_range(operand.all);
    std::ranges::sort(all);
    return all;
  }

  std::vector<Stretch> positions_of(std::span<const Occurrence> occurrences, DocId doc) {
    std::vector<Stretch> all;
    for (const Occurrence& each : std::ranges::equal_range(occurrences, doc, {}, &Occurrence::doc)) {
      int64_t position = int64_t{each.place} << 32;
      for (Decoder gaps(each.positions); gaps.remaining() > 0;) {
        position += static_cast<int64_t>(gaps.varint());
        all.push_back({position, position});
      }
    }
    meter_.count(2 + all.size() / 4);
    position_count_ += all.size();
    std::ranges::sort(all);
    return all;
  }

  const Index& index_;
  const std::vector<Node>& nodes_;
  const Scoring scoring_;
  TrueDistances& distances_;
  types::WorkMeter& meter_;
  WordFinder words_{index_, meter_};
  std::vector<std::vector<size_t>> operands_;  // of each node
  Statistics own_ = statistics_without_words(index_);
  double documents_ = 0;
  double mean_length_ = 0;
  size_t open_phrases_ = 0;
  std::map<size_t, std::vector<Occurrence>> kept_;  // of the words in those phrases, by node
  size_t kept_count_ = 0;
  size_t position_count_ = 0;  // of their words in one document
};

bool fits(const api::IndexDefinition& index, const Node& node, bool is_last) {
  const auto has_kind = [&](size_t place, api::FieldKind kind) {
    return place < index.schema.size() && index.schema[place].kind == kind;
  };
  const auto has_texts = [&](index::Places places) {
    while (places != 0 && has_kind(static_cast<size_t>(std::countr_zero(places)), api::FieldKind::kText))
      places &= places - 1;
    return places == 0;
  };
  const auto has_vector = [&](const index::Origin& origin) {
    return has_kind(origin.place, api::FieldKind::kVector) &&
           index::vector_of_bytes(index.schema[origin.place].vector, origin.bytes);
  };
  return std::visit(
      Overloaded{
          [&](const index::Optional&) { return node.operands == 1; },
          [&](const index::Word& word) { return has_texts(word.places) && word.weight >= 0 && word.weight < 1e100; },
          [&](const index::Near&) { return true; },
          [&](const index::TagPart& part) {
            return !part.prefix.empty() && has_kind(index::place_of(part.prefix), api::FieldKind::kTag);
          },
          [&](const index::Circle& circle) { return has_kind(circle.place, api::FieldKind::kGeo); },
          [&](const index::VectorRange& range) { return has_vector(range.origin); },
          [&](const index::Nearest& nearest) { return is_last && node.operands == 1 && has_vector(nearest.origin); }},
      node.test);
}

}  // namespace

Status check_condition(const api::IndexDefinition& index, const index::Condition& condition) {
  Status malformed = invalid_argument("the search is malformed");
  if (!condition.is_well_formed()) return malformed;
  std::vector<size_t> depths;
  for (const Node& node : condition.nodes) {
    size_t depth = 0;
    for (uint32_t i = 0; i < node.operands; ++i) depth = std::max(depth, depths.back()), depths.pop_back();
    depths.push_back(depth + 1);
    if (depth > kConditionDepthMax) return malformed;
    if (node.kind == Kind::kDerived && !fits(index, node, &node == &condition.nodes.back())) return malformed;
  }
  return {};
}

Statistics count_words(const Index& index, const index::Condition& condition, types::WorkMeter& meter) {
  Statistics statistics = statistics_without_words(index);
  WordFinder words(index, meter);
  for (const Node& node : condition.nodes) {
    const index::Word* const word = node.as<index::Word>();
    statistics.holders.push_back(word != nullptr ? count_holders(words.find(*word, false)) : 0);
  }
  return statistics;
}

Result<Matches> find_matches(const Index& index, const index::Condition& condition, Scoring scoring,
                             TrueDistances& distances, types::WorkMeter& meter) {
  Matcher matcher(index, condition, scoring, distances, meter);
  Result<Matches> matches = matcher.match(condition.nodes.size() - 1);
  if (matches.ok() && scoring.is_wanted && scoring.statistics == nullptr) matches->statistics = matcher.statistics();
  return meter.has_stopped() ? types::WorkMeter::stopped() : std::move(matches);
}

}  // namespace flux::search
