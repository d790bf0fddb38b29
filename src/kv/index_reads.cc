#include "kv/index_reads.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "api/limits.h"
#include "base/portion.h"
#include "index/terms.h"
#include "kv/indexes.h"
#include "kv/snapshot_store.h"
#include "types/byte_string.h"
#include "types/hash.h"
#include "types/json.h"

namespace flux::kv {

using engine::Family;

namespace {

constexpr size_t kWorkOfStep = 256;
constexpr size_t kBytesOfWork = 256;
constexpr size_t kWorkOfSeek = 32;
// All counting for the choice of a cover.
constexpr uint64_t kCountedEntriesMax = 20'000;
// A longer list of tags is taken to have one entry for each.
constexpr size_t kCountedRangesMax = 16;
constexpr size_t kUniqueValuesOfPage = 2'000;
constexpr size_t kAuditedOfPage = 20'000;
constexpr size_t kFaultsOfPage = 100;

// Walks the records of an index whose keys are a prefix and then lie in some ranges.
class RangeWalk {
 public:
  RangeWalk(const engine::Snapshot& snapshot, Family family, std::string prefix, index::Ranges ranges)
      : snapshot_(snapshot), family_(family), prefix_(std::move(prefix)), ranges_(std::move(ranges)) {}

  // Moves on to a record, or only towards it. Returns false at the end.
  Result<bool> step() {
    if (place_ == ranges_.size()) return false;
    if (is_at_record_) {
      at_->next();
    } else {
      at_ = snapshot_.iterate(family_, prefix_ + ranges_[place_].start, prefix_ + ranges_.back().end);
    }
    FLUX_RETURN_IF_ERROR(at_->status());
    while (place_ < ranges_.size() && (!at_->valid() || ranges_[place_].end <= rest())) ++place_;
    is_at_record_ = place_ < ranges_.size() && ranges_[place_].start <= rest();
    return place_ < ranges_.size();
  }
  bool is_at_record() const { return is_at_record_; }
  // For few ranges. Returns false at the end.
  Result<bool> next() {
    Result<bool> more = step();
    while (more.ok() && *more && !is_at_record_) more = step();
    return more;
  }
  const index::Ranges& ranges() const { return ranges_; }
  std::string_view rest() const { return at_->key().substr(prefix_.size()); }
  std::string_view value() const { return at_->value(); }
  Result<IndexEntry> entry() const { return read_index_entry(at_->key(), at_->value()); }

 private:
  const engine::Snapshot& snapshot_;
  const Family family_;
  const std::string prefix_;
  const index::Ranges ranges_;
  size_t place_ = 0;  // in ranges_
  bool is_at_record_ = false;
  std::unique_ptr<engine::Iterator> at_;
};

api::KeyRange terms_of(size_t place) {
  return {std::string(1, static_cast<char>(place)), std::string(1, static_cast<char>(place + 1))};
}

index::Ranges from_on(const index::Ranges& ranges, const std::string& start) {
  return index::subtract(ranges, index::unite({{"", start}}));
}

class NoRead final : public IndexRead {
 public:
  explicit NoRead(Setting setting) : IndexRead(std::move(setting)) {}
  Result<bool> advance() override { return false; }
};

// Walks the entries of the narrowest condition, or else all rows, and tests the whole condition on each row.
class LookupRead final : public IndexRead {
 public:
  LookupRead(Setting setting, index::Lookup lookup) : IndexRead(std::move(setting)), lookup_(std::move(lookup)) {
    const engine::Snapshot& snapshot = *setting_.snapshot;
    const api::IndexId id = setting_.index.id;
    uint64_t counted = 0;
    std::optional<index::Ranges> cover = lookup_.condition.narrowest_cover([&](const auto& ranges, uint64_t enough) {
      if (ranges.size() > kCountedRangesMax) return uint64_t{ranges.size()};
      if ((counted += ranges.size() * kWorkOfSeek) >= kCountedEntriesMax) return enough;
      uint64_t count = 0;
      for (RangeWalk walk(snapshot, Family::kIndex, entries_prefix(id), ranges); count < enough; ++count, ++counted) {
        const Result<bool> more = walk.next();  // the search itself reports an error
        if (!more.ok() || !*more) break;
      }
      return count;
    });
    has_cover_ = cover.has_value();
    walk_.emplace(snapshot, Family::kIndex, has_cover_ ? entries_prefix(id) : rows_prefix(id),
                  std::move(cover).value_or(from_on(setting_.answer.served, lookup_.only_lists ? lookup_.after : "")));
  }

  Result<bool> advance() override {
    if (walk_) {
      if (!walk_->is_at_record()) work_ += kWorkOfSeek;
      FLUX_TRY(const bool more, walk_->step());
      if (walk_->is_at_record()) FLUX_RETURN_IF_ERROR(has_cover_ ? visit_entry() : visit_row());
      if (!more || (lookup_.only_lists && first_.size() == lookup_.limit)) walk_.reset();
      return true;
    }
    if (!unread_parts_.empty()) {
      FLUX_RETURN_IF_ERROR(read_json_part());
      return true;
    }
    if (first_.empty()) return false;
    auto next = first_.extract(first_.begin());
    index::Match& match = setting_.answer.matches.emplace_back();
    match.rank = std::move(next.key());
    match.key = api::decoded_key(next.mapped());
    if (lookup_.wants_documents) FLUX_RETURN_IF_ERROR(read_document(next.mapped(), match.parts));
    return true;
  }

 private:
  Status visit_entry() {
    FLUX_TRY(const IndexEntry entry, walk_->entry());
    if (!index::contains(setting_.answer.served, entry.encoded_key)) return {};
    FLUX_TRY(const std::optional<index::Row> row, row_at(entry.encoded_key));
    if (!row) return {ErrorCode::kCorruption, "an entry of the index has no row; see 'fluxctl index verify'"};
    // A key with several entries in the cover counts at the first one.
    const auto is_covered = [&](const index::Row::Term& term) { return index::contains(walk_->ranges(), term.bytes); };
    const auto first = std::ranges::find_if(row->terms, is_covered);
    return first != row->terms.end() && first->bytes == entry.term ? test(entry.encoded_key, *row) : Status();
  }

  Status visit_row() {
    FLUX_TRY(const index::Row row, index::read_row(walk_->value()));
    return test(walk_->rest(), row);
  }

  Status test(std::string_view encoded_key, const index::Row& row) {
    work_ += lookup_.condition.nodes.size() * (row.terms.size() + 1) / 32;
    if (!is_live(encoded_key, row)) return {};
    if (row.is_bad) return ++setting_.answer.bad, Status();
    if (!lookup_.condition.can_test(row)) {
      return invalid_argument(
          fmt::format("{} has a tag of 256 bytes or more, so only an index with a TEXT field can find the end of it",
                      api::key_text(api::decoded_key(encoded_key))));
    }
    if (!lookup_.condition.holds_for(row, setting_.clock)) return {};
    ++setting_.answer.total;
    if (lookup_.limit == 0) return {};
    std::string rank =
        lookup_.only_lists ? std::string(encoded_key) : sort_value_of(row).append(api::decoded_key(encoded_key));
    if (rank <= lookup_.after || (first_.size() == lookup_.limit && rank > first_.rbegin()->first)) return {};
    if (first_.size() == lookup_.limit) bytes_ -= 2 * first_.extract(std::prev(first_.end())).key().size();
    const size_t size = rank.size();
    first_.emplace(std::move(rank), encoded_key);
    return add_bytes(2 * size);
  }

  // A key with several values is ranked by the one that sorts first.
  std::string sort_value_of(const index::Row& row) const {
    const index::Row::Term* chosen = nullptr;
    for (const index::Row::Term& term : row.terms) {
      const bool is_of_field = lookup_.sort_by == index::place_of(term.bytes) && term.deadline > setting_.clock;
      if (is_of_field && (chosen == nullptr || lookup_.is_descending)) chosen = &term;
    }
    if (chosen == nullptr) return "\xFF";
    std::string value = chosen->bytes;
    for (size_t i = 1; lookup_.is_descending && i < value.size(); ++i) value[i] = static_cast<char>(~value[i]);
    return value;
  }

  Status add_bytes(size_t bytes) {
    work_ += bytes / kBytesOfWork;
    return (bytes_ += bytes) <= api::kReadBytesMax ? Status() : index::too_many_matches();
  }

  Status read_document(std::string_view encoded_key, std::vector<index::Part>& parts) {
    std::string bytes;
    FLUX_TRY(const bool exists, setting_.snapshot->get(Family::kData, encoded_key, bytes));
    FLUX_TRY(const Record record, exists ? read_record(bytes) : Result<Record>(Record{.type = api::ValueType::kList}));
    if (!index::has_type_of(setting_.index, record))
      return {ErrorCode::kCorruption, "a row of the index has no key; see 'fluxctl index verify'"};
    SnapshotStore store(*setting_.snapshot);
    types::Context context{.store = store, .now = setting_.clock};
    Status status;
    const auto add = [&](std::string_view name, std::string_view value) {
      parts.push_back({std::string(name), std::string(value)});
      return (status = add_bytes(name.size() + value.size() + 8)).ok();
    };
    if (record.is_string()) {
      types::String string(context, encoded_key, &record);
      FLUX_RETURN_IF_ERROR(read_json(string.whole(), add));
    } else {
      FLUX_RETURN_IF_ERROR(read_hash(types::Hash(context, encoded_key, &record), add));
    }
    return context.ok() ? status : context.failure;
  }

  using AddPart = absl::FunctionRef<bool(std::string_view name, std::string_view value)>;

  Status read_hash(const types::Hash& hash, AddPart add) const {
    if (lookup_.parts.empty()) return hash.walk(0, [&](uint32_t, auto name, auto value) { return add(name, value); });
    for (const index::Part& part : lookup_.parts) {
      FLUX_TRY(const std::optional<std::string_view> value, hash.get(part.text));
      if (value && !add(part.name, *value)) break;
    }
    return {};
  }

  Status read_json(std::string_view text, AddPart add) {
    if (lookup_.parts.empty()) return add("$", text), Status();
    FLUX_TRY(document_, types::json::check(text));
    work_ += text.size() / kBytesOfWork;
    unread_parts_ = lookup_.parts;
    return {};
  }

  // One at a time, because each path scans the document.
  Status read_json_part() {
    const index::Part& part = unread_parts_.front();
    unread_parts_ = unread_parts_.subspan(1);
    FLUX_TRY(const types::json::Path path, types::json::Path::parse(part.text));
    const std::vector<std::string_view> values = types::json::select(document_, path);
    work_ += document_.size() / kBytesOfWork;
    if (values.empty()) return {};
    std::vector<index::Part>& parts = setting_.answer.matches.back().parts;
    parts.push_back({part.name, types::json::text_of(values.front())});
    return add_bytes(part.name.size() + parts.back().text.size() + 8);
  }

  const index::Lookup lookup_;
  bool has_cover_ = false;
  std::optional<RangeWalk> walk_;              // none: all matches are known
  std::map<std::string, std::string> first_;   // encoded keys, by rank
  std::string document_;                       // the JSON of the last match
  std::span<const index::Part> unread_parts_;  // of that one
  size_t bytes_ = 0;
};

class UniqueRead final : public IndexRead {
 public:
  UniqueRead(Setting setting, const index::ListUnique& list)
      : IndexRead(std::move(setting)),
        walk_(*setting_.snapshot, Family::kIndex, entries_prefix(setting_.index.id),
              from_on(unique_terms(setting_.index), list.cursor)) {}

  Result<bool> advance() override {
    FLUX_TRY(const bool more, walk_.next());
    if (!more) return false;
    FLUX_TRY(const IndexEntry entry, walk_.entry());
    std::vector<index::Match>& values = setting_.answer.matches;
    const bool is_full = values.size() >= portion(kUniqueValuesOfPage) || bytes_ >= api::kScanBytesTarget;
    if (is_full && values.back().rank != entry.term) return setting_.answer.cursor = entry.term, false;
    const bool has_two = values.size() >= 2 && values[values.size() - 2].rank == entry.term;
    if (has_two || !index::contains(setting_.answer.served, entry.encoded_key)) return true;
    FLUX_TRY(const std::optional<index::Row> row, row_at(entry.encoded_key));
    const auto is_it = [&](const index::Row::Term& term) {
      return term.bytes == entry.term && term.deadline > setting_.clock;
    };
    if (row && is_live(entry.encoded_key, *row) && std::ranges::any_of(row->terms, is_it)) {
      values.push_back({.key = std::string(api::decoded_key(entry.encoded_key)), .rank = std::string(entry.term)});
      bytes_ += entry.encoded_key.size();
    }
    return true;
  }

 private:
  static index::Ranges unique_terms(const api::IndexDefinition& index) {
    std::vector<api::KeyRange> ranges;
    for (size_t place = 0; place < index.schema.size(); ++place) {
      if (index.schema[place].is_unique) ranges.push_back(terms_of(place));
    }
    return index::unite(std::move(ranges));
  }

  RangeWalk walk_;
  size_t bytes_ = 0;
};

// A cursor is the letter of a pass, and a place in it. The passes walk the keys, the rows and the entries.
class AuditRead final : public IndexRead {
 public:
  AuditRead(Setting setting, const index::Audit& audit)
      : IndexRead(std::move(setting)), pass_(audit.cursor.empty() ? 'k' : audit.cursor.front()) {
    const std::string place = audit.cursor.substr(audit.cursor.empty() ? 0 : 1);
    const api::IndexId id = setting_.index.id;
    walk_.emplace(*setting_.snapshot, pass_ == 'k' ? Family::kData : Family::kIndex,
                  pass_ == 'k'   ? ""
                  : pass_ == 'r' ? rows_prefix(id)
                                 : entries_prefix(id),
                  from_on(pass_ == 'k' || pass_ == 'r' ? setting_.answer.served : index::Ranges{{"", "\xFF"}}, place));
  }

  Result<bool> advance() override {
    FLUX_TRY(const bool more, walk_->next());
    std::string& cursor = setting_.answer.cursor;
    if (!more) {
      if (pass_ == 'k') cursor = "r";
      if (pass_ == 'r') cursor = "e";
      return false;
    }
    if (++seen_ > portion(kAuditedOfPage) || setting_.answer.faults.size() >= kFaultsOfPage) {
      cursor = pass_ + std::string(walk_->rest());
      return false;
    }
    FLUX_RETURN_IF_ERROR(pass_ == 'k' ? check_key() : pass_ == 'r' ? check_row() : check_entry());
    return true;
  }

 private:
  void note(std::string_view encoded_key, std::string_view what) {
    setting_.answer.faults.push_back(fmt::format("{}: {}", api::key_text(api::decoded_key(encoded_key)), what));
  }

  Status check_key() {
    const std::string_view key = walk_->rest();
    if (!setting_.index.covers(key)) return {};
    FLUX_TRY(const Record record, read_record(walk_->value()));
    SnapshotStore store(*setting_.snapshot);
    size_t read_bytes = record.value.size();
    FLUX_TRY(const std::optional<index::Row> wanted, index::row_of(setting_.index, store, key, record, &read_bytes));
    work_ += read_bytes / kBytesOfWork;
    FLUX_TRY(const std::optional<index::Row> stored, row_at(key));
    if (wanted) ++setting_.answer.total;
    if (wanted != stored) note(key, stored ? "the row differs from the value" : "the key has no row");
    return {};
  }

  Status check_row() {
    const std::string_view key = walk_->rest();
    FLUX_TRY(const index::Row row, index::read_row(walk_->value()));
    std::string unused;
    FLUX_TRY(const bool exists, setting_.snapshot->get(Family::kData, key, unused));
    if (!exists || !setting_.index.covers(key)) note(key, "the row has no key");
    for (const index::Row::Term& term : row.terms) {
      const std::string entry = entries_prefix(setting_.index.id).append(term.bytes).append(key);
      FLUX_TRY(const bool has_entry, setting_.snapshot->get(Family::kIndex, entry, unused));
      ++work_;
      if (!has_entry) return note(key, "a value has no entry"), Status();
    }
    return {};
  }

  Status check_entry() {
    FLUX_TRY(const IndexEntry entry, walk_->entry());
    FLUX_TRY(const std::optional<index::Row> row, row_at(entry.encoded_key));
    if (!row || !row->has(entry.term)) note(entry.encoded_key, "an entry has no value");
    return {};
  }

  const char pass_;
  std::optional<RangeWalk> walk_;
  size_t seen_ = 0;
};

template <typename Read, typename... Arguments>
std::unique_ptr<IndexRead> make_read(Arguments&&... arguments) {
  return std::make_unique<Read>(std::forward<Arguments>(arguments)...);
}

}  // namespace

uint64_t built_percent(const engine::Engine& engine, const index::Ranges& served, const index::Ranges& unbuilt) {
  const auto keys_in = [&](const index::Ranges& ranges) {
    uint64_t keys = 0;
    for (const api::KeyRange& each : ranges) keys += engine.approximate_count(Family::kData, each.start, each.end);
    return keys;
  };
  return 99 - std::min<uint64_t>(99, 100 * keys_in(unbuilt) / (keys_in(served) + 1));
}

Result<std::unique_ptr<IndexRead>> IndexRead::begin(Setting setting, index::GroupQuestion question) {
  auto* const lookup = std::get_if<index::Lookup>(&question.what);
  const Status malformed = invalid_argument("the search is malformed");
  if (lookup != nullptr && (!lookup->condition.is_well_formed() || lookup->limit > index::kMatchesMax))
    return malformed;
  if (setting.snapshot == nullptr || !(setting.answer.is_built || (lookup != nullptr && lookup->takes_unbuilt)))
    return make_read<NoRead>(std::move(setting));
  if (lookup != nullptr && !lookup->condition.suits_rows()) return malformed;
  if (lookup != nullptr) return make_read<LookupRead>(std::move(setting), std::move(*lookup));
  if (const auto* const audit = std::get_if<index::Audit>(&question.what))
    return make_read<AuditRead>(std::move(setting), *audit);
  return make_read<UniqueRead>(std::move(setting), std::get<index::ListUnique>(question.what));
}

Result<bool> IndexRead::step() {
  for (work_ = 0; work_ < portion(kWorkOfStep); ++work_) {
    FLUX_TRY(const bool more, advance());
    if (!more || overdue_) return true;
  }
  return false;
}

Result<std::optional<index::Row>> IndexRead::row_at(std::string_view encoded_key) {
  std::string bytes;
  FLUX_TRY(const bool exists,
           setting_.snapshot->get(Family::kIndex, rows_prefix(setting_.index.id).append(encoded_key), bytes));
  if (!exists) return std::optional<index::Row>();
  work_ += bytes.size() / kBytesOfWork;
  FLUX_TRY(index::Row row, index::read_row(bytes));
  return std::optional(std::move(row));
}

// One overdue key is enough: the commit of its expiry moves the log's clock past the deadlines of all others.
bool IndexRead::is_live(std::string_view encoded_key, const index::Row& row) {
  if (row.deadline <= setting_.clock) return false;
  WallMillis next = row.deadline;
  for (const index::Row::Term& term : row.terms) {
    if (term.deadline > setting_.clock) next = std::min(next, term.deadline);
  }
  if (next <= setting_.wall) overdue_ = {std::string(encoded_key), next};
  return true;
}

}  // namespace flux::kv
