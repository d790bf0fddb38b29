#include "server/aggregation.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "base/portion.h"
#include "search/search.h"
#include "server/index_lookups.h"

namespace flux::server {
namespace {

constexpr size_t kFirstAggregatedPage = 1'000;
constexpr size_t kAggregatedPageBytesTarget = 2_MiB;
constexpr std::string_view kKeyName = "__key";
constexpr std::string_view kScoreName = "__score";

// A step reads the first element if a field of the schema is an array, as in RediSearch. So that element is asked for,
// too, just before its field.
std::vector<index::Part> with_first_elements(std::vector<index::Part> parts, const api::IndexDefinition& index,
                                             const std::set<std::string>& inputs) {
  std::vector<index::Part> all;
  for (index::Part& part : parts) {
    const Result<size_t> place = index.place_of(part.text);
    if (inputs.contains(part.name) && place.ok() && index.schema[*place].kind != api::FieldKind::kVector)
      all.emplace_back(part.name, index.schema[*place].path + "[0]");
    all.push_back(std::move(part));
  }
  return all;
}

}  // namespace

Result<std::shared_ptr<Aggregation>> Aggregation::make(env::Loop& loop, std::shared_ptr<IndexGroups> groups,
                                                       const AggregateIndex& call,
                                                       std::shared_ptr<AggregationMeans> means, size_t bytes_max) {
  std::shared_ptr<Aggregation> made(new Aggregation(loop, std::move(groups), std::move(means), bytes_max));
  FLUX_RETURN_IF_ERROR(made->prepare(call));
  return made;
}

Status Aggregation::prepare(const AggregateIndex& call) {
  const api::IndexDefinition& index = groups_->index();
  FLUX_TRY(pipeline_, search::Pipeline::make(call.steps, bytes_max_));
  keeps_matches_ = std::ranges::none_of(call.steps, [](const search::Step& step) {
    return std::holds_alternative<search::GroupBy>(step) || std::holds_alternative<search::Filter>(step);
  });
  SearchIndex search{.query = call.query, .parameters = call.parameters, .text = call.text};
  FLUX_TRY(lookup_, lookup_of(search, index));
  FLUX_TRY(search.parts, choose_parts(call));
  FLUX_TRY(lookup_, lookup_of(search, index));
  lookup_.wants_documents = call.loads_all || !lookup_.parts.empty();
  lookup_.derived.wants_scores = call.text.wants_scores && index.is_derived();
  adds_scores_ = call.text.wants_scores;
  // In the order of the keys, no write between two pages moves a match.
  const bool has_nearest = lookup_.condition.nearest() != nullptr;
  lookup_.only_lists = index.is_derived() && !has_nearest;
  lookup_.limit = has_nearest ? index::kMatchesMax : portion(kFirstAggregatedPage);
  return {};
}

Result<std::vector<index::Part>> Aggregation::choose_parts(const AggregateIndex& call) {
  const api::IndexDefinition& index = groups_->index();
  std::vector<index::Part> parts;
  const auto add = [&](const std::string& name, const std::string& source) {
    if (std::ranges::contains(parts, name, &index::Part::name) || std::ranges::contains(key_names_, name)) return;
    source == kKeyName ? key_names_.push_back(name) : parts.push_back({name, source});
    const Result<size_t> place = index.place_of(source);
    if (place.ok() && index.schema[*place].kind == api::FieldKind::kNumeric) numeric_names_.insert(name);
  };
  for (const index::Origin* const origin : search::named_origins(lookup_.condition)) {
    add(origin->distance_name, origin->distance_name);
    numeric_names_.insert(origin->distance_name);
  }
  if (call.loads_all && index.source == api::IndexSource::kJson) add("$", "$");
  for (const index::Part& load : call.loads) add(load.name, load.text);
  for (const std::string& name : pipeline_->inputs()) {
    if (name == kKeyName || index.place_of(name).ok()) add(name, name);
    const bool is_known = std::ranges::contains(parts, name, &index::Part::name) ||
                          std::ranges::contains(key_names_, name) || (name == kScoreName && call.text.wants_scores);
    if (!is_known && !call.loads_all)
      return invalid_argument(
          fmt::format("'{}' is not loaded, and not in the schema", api::key_text(name.substr(0, 255))));
  }
  if (index.source == api::IndexSource::kJson) return with_first_elements(std::move(parts), index, pipeline_->inputs());
  if (!call.loads_all) return parts;
  for (index::Part& part : parts) {
    if (const Result<size_t> place = index.place_of(part.text); place.ok()) part.text = index.schema[*place].path;
    if (part.name != part.text) aliases_.push_back(std::move(part));
  }
  return std::vector<index::Part>();
}

void Aggregation::read(uint64_t count, IndexGroups::Done done) {
  wanted_count_ = count;
  done_ = std::move(done);
  pipeline_->ready_count() > 0 ? run_apart([this] { return take_rows(); }) : go_on();
}

bool Aggregation::is_full() const {
  return answer_.matches.size() >= wanted_count_ || answer_bytes_ >= api::kReadBytesMax / 2;
}

void Aggregation::go_on() {
  if (!is_full() && !has_all_)
    return groups_->look_up(lookup_, std::bind_front(&Aggregation::on_page, shared_from_this()));
  answer_.total = keeps_matches_ ? match_count_ : answer_.matches.size();
  answer_bytes_ = 0;
  std::exchange(done_, nullptr)(std::exchange(answer_, {}));
}

void Aggregation::on_page(Result<index::GroupAnswer> page) {
  const bool has_nearest = lookup_.condition.nearest() != nullptr;
  if (page.status().code() == ErrorCode::kTooLarge && lookup_.limit > 1 && !has_nearest)
    return lookup_.limit = (lookup_.limit + 7) / 8, go_on();
  if (page.ok() && has_nearest && page->total > index::kMatchesMax)
    page = invalid_argument(fmt::format("an aggregation may take {} nearest keys", index::kMatchesMax));
  if (!page.ok()) return std::exchange(done_, nullptr)(page.status());
  match_count_ = page->total;
  has_all_ = has_nearest || page->matches.size() < lookup_.limit || page->total == page->matches.size();
  if (!has_all_) turn_page(lookup_, *page);
  run_apart([this, matches = std::move(page->matches)]() mutable { return add_matches(std::move(matches)); });
}

void Aggregation::run_apart(absl::AnyInvocable<Status()> work) {
  const auto status = std::make_shared<Status>();
  auto run = [status, work = std::move(work)]() mutable { *status = work(); };
  auto finish = [self = shared_from_this(), status] {
    status->ok() ? self->go_on() : std::exchange(self->done_, nullptr)(*status);
  };
  if (means_->thread != nullptr) return means_->thread->submit(loop_, std::move(run), [] {}, std::move(finish));
  run();
  loop_.post(std::move(finish));
}

Status Aggregation::add_matches(std::vector<index::Match> matches) {
  size_t bytes = 0;
  for (index::Match& match : matches) {
    bytes += match.bytes();
    if (pipeline_->wants_more()) FLUX_RETURN_IF_ERROR(pipeline_->add(row_of(std::move(match))));
  }
  if (bytes < kAggregatedPageBytesTarget) lookup_.limit = std::min(2 * lookup_.limit, portion(index::kMatchesMax));
  has_all_ = has_all_ || !pipeline_->wants_more();
  if (has_all_) FLUX_RETURN_IF_ERROR(pipeline_->finish());
  return take_rows();
}

search::Row Aggregation::row_of(index::Match match) const {
  search::Row row;
  if (adds_scores_) row.emplace_back(std::string(kScoreName), match.score);
  for (const std::string& name : key_names_) row.emplace_back(name, match.key);
  for (const index::Part& alias : aliases_) {
    const auto field = std::ranges::find(match.parts, alias.text, &index::Part::name);
    if (field != match.parts.end() && !std::ranges::contains(match.parts, alias.name, &index::Part::name))
      match.parts.push_back({alias.name, field->text});
  }
  for (index::Part& part : match.parts) {
    if (!row.empty() && row.back().name == part.name) continue;  // the array after its first element
    search::Cell& cell = row.emplace_back(std::move(part.name), std::move(part.text));
    if (!numeric_names_.contains(cell.name)) continue;
    if (const std::optional<double> number = search::number_of(cell.value)) cell.value = *number;
  }
  return row;
}

Status Aggregation::take_rows() {
  while (pipeline_->ready_count() > 0 && !is_full()) {
    index::Match& match = answer_.matches.emplace_back();
    for (search::Cell& cell : pipeline_->take()) {
      // The rank marks the values that are missing.
      match.rank.push_back(std::holds_alternative<std::monostate>(cell.value) ? kMissingCell : '\0');
      match.parts.emplace_back(std::move(cell.name), search::text_of(cell.value));
    }
    answer_bytes_ += match.bytes() + 8;
  }
  const size_t bytes = pipeline_->bytes(), before = std::exchange(counted_bytes_, bytes);
  if ((means_->bytes += bytes - before) <= bytes_max_ || bytes <= before) return {};
  return {ErrorCode::kOverloaded, "other aggregations and cursors hold too much memory; read or delete those cursors"};
}

}  // namespace flux::server
