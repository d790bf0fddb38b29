#include "kv/derived_reads.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "base/portion.h"
#include "kv/snapshot_store.h"
#include "search/search.h"

namespace flux::kv {
namespace {

constexpr size_t kComparedOfPage = 5'000;
constexpr size_t kComparedBytesOfPage = 16_MiB;
constexpr size_t kDifferencesOfPage = 100;

// Reads the parts that a lookup wants of its matches. A distance counts as a part.
class PartReader {
 public:
  PartReader(IndexView& view, const index::Lookup& lookup)
      : view_(view), origins_(search::named_origins(lookup.condition)), wants_all_(lookup.parts.empty()) {
    for (size_t i = 0; wants_all_ && i < origins_.size(); ++i) distances_.emplace_back(origins_[i]->distance_name, i);
    for (const index::Part& part : lookup.parts) {
      const auto origin = std::ranges::find(origins_, part.text, &index::Origin::distance_name);
      origin != origins_.end() ? void(distances_.emplace_back(part.name, origin - origins_.begin()))
                               : stored_.push_back(part);
    }
  }

  Status read(const search::Hit& hit, std::vector<index::Part>& parts) {
    for (const auto& [name, place] : distances_) {
      if (const std::optional<double> distance = hit.distances[place])
        parts.emplace_back(std::string(name), fmt::format("{}", *distance));
    }
    if (!wants_all_ && stored_.empty()) return {};
    FLUX_TRY(const std::optional<Record> record, view_.find(hit.encoded_key));
    if (!record) return search::differs_from_keys();
    SnapshotStore store(*view_.snapshot);
    FLUX_TRY(std::vector<index::Part> found, search::read_parts(store, hit.encoded_key, *record, view_.clock, stored_));
    parts.append_range(found | std::views::as_rvalue);
    return {};
  }

 private:
  IndexView& view_;
  const std::vector<const index::Origin*> origins_;
  const bool wants_all_;
  std::vector<std::pair<std::string_view, size_t>> distances_;  // the names of parts, and the places of their origins
  std::vector<index::Part> stored_;
};

Status look_up(const search::Index& index, IndexView& view, const index::Lookup& lookup, types::WorkMeter& meter,
               index::GroupAnswer& answer) {
  if (!lookup.condition.is_well_formed() || lookup.limit > index::kMatchesMax)
    return invalid_argument("the search is malformed");
  if (lookup.derived.only_counts_words) {
    FLUX_RETURN_IF_ERROR(search::check_condition(index.definition(), lookup.condition));
    answer.derived.statistics = search::count_words(index, lookup.condition, meter);
    return {};
  }
  FLUX_TRY(search::Found found, search::search(index, search::question_of(lookup), view, meter));
  answer.total = found.total;
  answer.derived.statistics = std::move(found.statistics);
  PartReader reader(view, lookup);
  for (size_t bytes = 0; search::Hit& hit : found.hits) {
    index::Match& match =
        answer.matches.emplace_back(index::Match{.key = std::string(api::decoded_key(hit.encoded_key)),
                                                 .rank = std::move(hit.rank),
                                                 .score = hit.score,
                                                 .nearness = std::move(hit.nearness)});
    if (lookup.wants_documents) FLUX_RETURN_IF_ERROR(reader.read(hit, match.parts));
    if ((bytes += match.bytes()) > api::kReadBytesMax) return index::too_many_matches();
    if (!meter.count_record(match.bytes())) break;
  }
  return {};
}

// The cursor is the next encoded key.
Status compare_page(const search::Index& index, const IndexView& view, const index::Audit& audit,
                    index::GroupAnswer& answer) {
  const index::Ranges left = index::subtract(view.served, index::unite({{"", audit.cursor}}));
  if (left.empty()) return {};
  const auto note = [&](std::string_view encoded_key, std::string_view what) {
    answer.faults.push_back(fmt::format("{}: {}", api::key_text(api::decoded_key(encoded_key)), what));
  };
  api::KeyRange range = left.front();
  const auto stored = view.snapshot->iterate(engine::Family::kData, range.start, range.end);
  for (size_t keys = 0, bytes = 0;; stored->next()) {
    FLUX_RETURN_IF_ERROR(stored->status());
    const std::string key(stored->valid() ? stored->key() : range.end);
    for (const std::string& gone : index.keys_in({range.start, key}, kDifferencesOfPage))
      note(gone, "the index has a key that is gone");
    if (!stored->valid()) return answer.cursor = left.size() > 1 ? left[1].start : "", Status();
    if (++keys > portion(kComparedOfPage) || bytes > kComparedBytesOfPage || answer.faults.size() >= kDifferencesOfPage)
      return answer.cursor = key, Status();
    range.start = key + '\0';
    if (!index.definition().covers(key)) continue;
    FLUX_TRY(const Record record, read_record(stored->value()));
    FLUX_TRY(const std::optional<search::Document> document, view.document_of(key, record));
    bytes += record.is_spread ? 64_KiB : record.value.size();
    if (document) ++answer.total;
    if (!index.agrees_with(key, document)) note(key, "the index differs from the value");
  }
}

}  // namespace

Result<index::GroupAnswer> answer_question(const DerivedIndex& derived, IndexView& view,
                                           const index::GroupQuestion& question, types::WorkMeter& meter) {
  const search::Index& index = derived.index();
  index::GroupAnswer answer{.served = view.served, .is_built = derived.equals(view), .derived = {.is_given = true}};
  answer.bad = index.bad_count();
  for (size_t place = 0; place < index.definition().schema.size(); ++place) {
    if (const search::VectorField* const vectors = index.field(place).vectors.get())
      answer.derived.vector_bytes += vectors->bytes(), answer.derived.unlinked_vectors += vectors->unlinked_count();
  }
  if (!answer.is_built) return answer.total = index.count(), answer.derived.progress = derived.progress(), answer;
  answer.built_percent = 100;
  if (const auto* const lookup = std::get_if<index::Lookup>(&question.what))
    FLUX_RETURN_IF_ERROR(look_up(index, view, *lookup, meter, answer));
  if (const auto* const audit = std::get_if<index::Audit>(&question.what))
    FLUX_RETURN_IF_ERROR(compare_page(index, view, *audit, answer));
  return meter.has_stopped() ? Result<index::GroupAnswer>(types::WorkMeter::stopped()) : std::move(answer);
}

}  // namespace flux::kv
