#include "index/row.h"

#include <algorithm>
#include <map>

#include "index/terms.h"
#include "types/byte_string.h"
#include "types/hash.h"
#include "types/json_excerpts.h"

namespace flux::index {
namespace {

namespace json = types::json;

bool is_unique(const api::IndexDefinition& index, const Row::Term& term) {
  const size_t place = place_of(term.bytes);
  return place < index.schema.size() && index.schema[place].is_unique;
}

class RowMaker {
 public:
  enum class Fields : uint8_t { kAll, kUnique };
  RowMaker(const api::IndexDefinition& index, const types::Record& record, Fields fields = Fields::kAll)
      : index_(index),
        fields_(fields),
        keeps_counts_(record.is_document && record.is_spread),
        row_{.deadline = std::min(record.deadline.value_or(types::kNever), record.last_field_deadline)} {}

  Status add_hash(const types::Hash& hash) {
    for (size_t place = 0; place < index_.schema.size(); ++place) {
      if (!is_wanted(place)) continue;
      FLUX_TRY(const std::optional<types::Hash::Field> field, hash.find(index_.schema[place].path));
      add_marks(place, field ? std::optional(field->deadline) : std::nullopt);
      if (!field) continue;
      read_bytes_ += field->value.size();
      add_text(place, field->value, field->deadline);
    }
    return {};
  }

  void add_json(types::String& string) {
    if (json::Parts* const parts = string.document_parts()) {
      for (size_t place = 0; place < index_.schema.size(); ++place) add_field(place, *parts);
      return;
    }
    const std::string_view text = string.whole();
    read_bytes_ += text.size() * (1 + index_.schema.size());
    const Result<std::string_view> document = string.is_document() ? text : json::check(text);
    if (!document.ok()) return leave_unread(index_.has_unique_field() && json::is_too_deep(text));
    for (size_t place = 0; place < index_.schema.size(); ++place) add_field(place, *document);
  }

  void add_field(size_t place, json::Parts& parts) {
    add_values(place, [&](const json::Path& path, TakeValue take) { read_bytes_ += json::select(parts, path, take); });
  }
  void add_field(size_t place, std::string_view document) {
    add_values(place, [&](const json::Path& path, TakeValue take) {
      std::ranges::for_each(json::select(document, path), take);
    });
  }
  // Adds the terms that the old row has for a field. REQUIRES: it has counts.
  void copy_field(size_t place, const Row& old) {
    for (size_t i = 0; i < old.terms.size(); ++i) {
      const std::string& term = old.terms[i].bytes;
      if (place_of(term) == place || term == mark_term(place, Mark::kMayBeMissing))
        add_term(term, types::kNever, old.counts[i]);
    }
  }
  // The same for a field that is not missing, without the terms of `lost` and with those of `gained`.
  void change_field(size_t place, const Row& old, const Row& lost, const Row& gained) {
    std::map<std::string_view, uint64_t> counts;
    for (const Row* const row : {&old, &gained, &lost}) {
      for (size_t i = 0; i < row->terms.size(); ++i) {
        if (place_of(row->terms[i].bytes) != place) continue;
        uint64_t& count = counts[row->terms[i].bytes];
        count = row == &lost ? count - std::min(count, row->counts[i]) : count + row->counts[i];
      }
    }
    for (const auto& [term, count] : counts) {
      if (count > 0) add_term(std::string(term), types::kNever, count);
    }
  }

  void leave_unread(bool has_unique) {
    spoil();
    row_.lacks_unique_terms = row_.lacks_unique_terms || has_unique;
  }
  size_t read_bytes() const { return read_bytes_; }

  Row finish() && {
    tidy();
    row_.terms.reserve(terms_.size());
    for (Counted& each : terms_) {
      row_.terms.push_back(std::move(each.term));
      if (keeps_counts_ && !row_.is_bad) row_.counts.push_back(each.count);
    }
    return std::move(row_);
  }

 private:
  using TakeValue = absl::FunctionRef<void(std::string_view value)>;
  struct Counted {
    Row::Term term;
    uint64_t count;
  };

  bool is_wanted(size_t place) const { return fields_ == Fields::kAll || index_.schema[place].is_unique; }
  void spoil() { row_.is_bad = true; }

  void add_values(size_t place, absl::FunctionRef<void(const json::Path&, TakeValue)> select) {
    if (!is_wanted(place)) return;
    const Result<json::Path> path = json::Path::parse(index_.schema[place].path);
    if (!path.ok()) return;
    bool is_missing = true;
    select(*path, [&](std::string_view value) {
      is_missing = false;
      if (value.front() != '[') return add_scalar(place, value);
      for (const std::string_view each : json::children_of(value)) add_scalar(place, each);
    });
    if (is_missing) add_marks(place, std::nullopt);
  }

  // `deadline`: that of the field; nothing if the key lacks it.
  void add_marks(size_t place, std::optional<WallMillis> deadline) {
    if (!index_.schema[place].indexes_missing || deadline == types::kNever) return;
    add_term(mark_term(place, Mark::kMayBeMissing), types::kNever);
    if (deadline) add_term(mark_term(place, Mark::kNotYetMissing), *deadline);
  }

  void add_scalar(size_t place, std::string_view value) {
    if (value == "null") return;
    const bool is_tag = value.front() == '"' || value == "true" || value == "false";
    if (is_tag != (index_.schema[place].kind == api::FieldKind::kTag)) return spoil();
    add_text(place, json::text_of(value), types::kNever);
  }

  void add_text(size_t place, std::string_view text, WallMillis deadline) {
    const api::IndexField& field = index_.schema[place];
    if (text.size() > kDocumentBytesMax) return leave_unread(field.is_unique);
    if (field.kind == api::FieldKind::kNumeric) {
      const std::optional<double> number = parse_number(text);
      return number ? add_term(number_term(place, *number), deadline) : spoil();
    }
    split_tags(field, text, [&](std::string_view tag) {
      if (row_.is_bad && !field.is_unique) return false;
      return add_term(tag_term(index_, place, tag), deadline), true;
    });
  }

  void add_term(std::string term, WallMillis deadline, uint64_t count = 1) {
    terms_.push_back({{std::move(term), deadline}, count});
    if (terms_.size() > 2 * kTermsPerKeyMax) tidy();
  }

  void join_equal_terms() {
    std::ranges::sort(terms_, {}, [](const Counted& each) -> const std::string& { return each.term.bytes; });
    for (size_t i = 1; i < terms_.size(); ++i) {
      if (terms_[i].term == terms_[i - 1].term) terms_[i].count += std::exchange(terms_[i - 1].count, 0);
    }
    std::erase_if(terms_, [](const Counted& each) { return each.count == 0; });
  }

  void tidy() {
    join_equal_terms();
    if (terms_.size() > kTermsPerKeyMax) spoil();
    if (!row_.is_bad) return;
    // The removal of another field may mend the key, and nothing checks a removal. So the key keeps its unique values.
    std::erase_if(terms_, [&](const Counted& each) { return !is_unique(index_, each.term); });
    if (terms_.size() > kTermsPerKeyMax) row_.lacks_unique_terms = true;
    terms_.resize(std::min(terms_.size(), kTermsPerKeyMax));
  }

  const api::IndexDefinition& index_;
  const Fields fields_;
  const bool keeps_counts_;
  Row row_;  // without its terms, until finish()
  std::vector<Counted> terms_;
  size_t read_bytes_ = 0;
};

size_t document_bytes_max(const api::IndexDefinition& index) {
  return index.takes_large_documents ? api::kValueBytesMax : kDocumentBytesMax;
}

Result<std::optional<Row>> make_row(const api::IndexDefinition& index, types::Store& store,
                                    std::string_view encoded_key, const types::Record& record, RowMaker::Fields fields,
                                    size_t* read_bytes) {
  if (!has_type_of(index, record)) return std::optional<Row>();
  RowMaker maker(index, record, fields);
  types::Context context{.store = store, .now = {}};  // no field has expired at this time
  if (index.source == api::IndexSource::kHash) {
    FLUX_RETURN_IF_ERROR(maker.add_hash(types::Hash(context, encoded_key, &record)));
  } else {
    types::String string(context, encoded_key, &record);
    if (string.document_parts() == nullptr && !begins_like_document(string) && context.ok())
      return std::optional<Row>();
    string.size() > document_bytes_max(index) ? maker.leave_unread(index.has_unique_field()) : maker.add_json(string);
  }
  FLUX_RETURN_IF_ERROR(context.failure);
  if (read_bytes != nullptr) *read_bytes += maker.read_bytes();
  return std::optional(std::move(maker).finish());
}

// An excerpt has other places than its document.
bool names_place(const api::IndexField& field) {
  const Result<json::Path> path = json::Path::parse(field.path);
  return !path.ok() ||
         std::ranges::any_of(path->steps, [](const auto& step) { return std::holds_alternative<int64_t>(step); });
}

}  // namespace

bool begins_like_document(const types::String& string) {
  const std::string start = string.read(0, 64);
  return trim(start).starts_with('{') || trim(start).starts_with('[');
}

bool Row::has(std::string_view term) const {
  return std::ranges::binary_search(terms, term, {}, [](const Term& each) { return std::string_view(each.bytes); });
}

Result<Row> read_row(std::string_view bytes) {
  FLUX_TRY(Row row, read_fields<Row>(bytes, "a row of an index"));
  const auto is_odd = [](const Row::Term& term) { return term.bytes.empty() || term.bytes.size() > kTermBytesMax; };
  if (row.terms.size() > kTermsPerKeyMax || std::ranges::any_of(row.terms, is_odd) ||
      std::ranges::adjacent_find(row.terms, std::greater_equal(), &Row::Term::bytes) != row.terms.end() ||
      (!row.counts.empty() && row.counts.size() != row.terms.size())) {
    return Status(ErrorCode::kCorruption, "a row of an index has malformed terms");
  }
  return row;
}

Result<std::optional<Row>> row_of(const api::IndexDefinition& index, types::Store& store, std::string_view encoded_key,
                                  const types::Record& record, size_t* read_bytes) {
  return make_row(index, store, encoded_key, record, RowMaker::Fields::kAll, read_bytes);
}

Result<std::optional<Row>> unique_row_of(const api::IndexDefinition& index, types::Store& store,
                                         std::string_view encoded_key, const types::Record& record) {
  return make_row(index, store, encoded_key, record, RowMaker::Fields::kUnique, nullptr);
}

std::optional<Row> row_after(const api::IndexDefinition& index, types::Store& store, const DocumentChange& change,
                             const Row& old, size_t& read_bytes) {
  if (std::max(types::size_of_string(change.old), types::size_of_string(change.record)) > document_bytes_max(index))
    return std::nullopt;
  if (!old.is_bad && old.counts.size() != old.terms.size()) return std::nullopt;
  types::Context context{.store = store, .now = {}};
  json::Parts parts(context, change.encoded_key, change.record);
  const std::optional<json::Excerpts> excerpts = json::excerpts_of(parts, change.edits);
  if (!excerpts) return std::nullopt;
  const auto part_of = [&](size_t place, std::string_view excerpt) {
    RowMaker part(index, change.record);
    part.add_field(place, excerpt);
    read_bytes += excerpt.size();
    return std::move(part).finish();
  };
  RowMaker maker(index, change.record);
  for (size_t place = 0; place < index.schema.size(); ++place) {
    const bool is_shown = !names_place(index.schema[place]);
    const Row before = is_shown ? part_of(place, excerpts->before) : Row();
    const Row after = is_shown ? part_of(place, excerpts->after) : Row();
    if (old.is_bad) {
      if (!is_shown || before.is_bad != after.is_bad || before.terms != after.terms) return std::nullopt;
    } else if (is_shown && before == after) {
      maker.copy_field(place, old);
    } else if (is_shown && !before.is_bad && !after.is_bad && !after.has(mark_term(place, Mark::kMayBeMissing))) {
      maker.change_field(place, old, before, after);
    } else {
      maker.add_field(place, parts);
    }
  }
  read_bytes += maker.read_bytes();
  if (!context.ok()) return std::nullopt;
  return old.is_bad ? old : std::move(maker).finish();
}

std::string id_bytes(api::IndexId id) {
  return {static_cast<char>(id >> 24), static_cast<char>(id >> 16), static_cast<char>(id >> 8), static_cast<char>(id)};
}

void append_claims(const api::IndexDefinition& index, const Row& row, WallMillis now,
                   std::vector<std::string>& claims) {
  for (const Row::Term& term : row.terms) {
    if (is_unique(index, term) && std::min(row.deadline, term.deadline) > now)
      claims.push_back(std::string(kClaimPrefix) + id_bytes(index.id) + term.bytes);
  }
}

}  // namespace flux::index
