#include "index/row.h"

#include <algorithm>

#include "index/terms.h"
#include "types/byte_string.h"
#include "types/hash.h"
#include "types/json.h"

namespace flux::index {
namespace {

namespace json = types::json;

bool is_unique(const api::IndexDefinition& index, const Row::Term& term) {
  const size_t place = place_of(term.bytes);
  return place < index.schema.size() && index.schema[place].is_unique;
}

class RowMaker {
 public:
  RowMaker(const api::IndexDefinition& index, const types::Record& record)
      : index_(index),
        row_{.deadline = std::min(record.deadline.value_or(types::kNever), record.last_field_deadline)} {}

  Status add_hash(const types::Hash& hash) {
    for (size_t place = 0; place < index_.schema.size(); ++place) {
      FLUX_TRY(const std::optional<types::Hash::Field> field, hash.find(index_.schema[place].path));
      add_marks(place, field ? std::optional(field->deadline) : std::nullopt);
      if (!field) continue;
      read_bytes_ += field->value.size();
      add_text(place, field->value, field->deadline);
    }
    return {};
  }

  void add_json(std::string_view text) {
    read_bytes_ += text.size() * (1 + index_.schema.size());
    const Result<std::string_view> document = json::check(text);
    if (!document.ok()) return leave_unread(index_.has_unique_field() && json::is_too_deep(text));
    for (size_t place = 0; place < index_.schema.size(); ++place) {
      const Result<json::Path> path = json::Path::parse(index_.schema[place].path);
      if (!path.ok()) continue;
      const std::vector<std::string_view> values = json::select(*document, *path);
      add_marks(place, values.empty() ? std::nullopt : std::optional(types::kNever));
      for (const std::string_view value : values) {
        for (const std::string_view each : value.front() == '[' ? json::children_of(value) : std::vector{value})
          add_scalar(place, each);
      }
    }
  }

  void leave_unread(bool has_unique) {
    spoil();
    row_.lacks_unique_terms = row_.lacks_unique_terms || has_unique;
  }
  size_t read_bytes() const { return read_bytes_; }

  Row finish() && {
    tidy();
    return std::move(row_);
  }

 private:
  void spoil() { row_.is_bad = true; }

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
    for (size_t at = 0; at <= text.size() && (!row_.is_bad || field.is_unique);) {
      const std::string_view piece = text.substr(at, text.find_first_of(field.separator, at) - at);
      at += piece.size() + 1;
      if (field.indexes_empty || !trim(piece).empty()) add_term(tag_term(index_, place, trim(piece)), deadline);
    }
  }

  void add_term(std::string term, WallMillis deadline) {
    row_.terms.push_back({std::move(term), deadline});
    if (row_.terms.size() > 2 * kTermsPerKeyMax) tidy();
  }

  void tidy() {
    std::ranges::sort(row_.terms, {}, &Row::Term::bytes);
    row_.terms.erase(std::unique(row_.terms.begin(), row_.terms.end()), row_.terms.end());
    if (row_.terms.size() > kTermsPerKeyMax) spoil();
    if (!row_.is_bad) return;
    // The removal of another field may mend the key, and nothing checks a removal. So the key keeps its unique values.
    std::erase_if(row_.terms, [&](const Row::Term& term) { return !is_unique(index_, term); });
    if (row_.terms.size() > kTermsPerKeyMax) row_.lacks_unique_terms = true;
    row_.terms.resize(std::min(row_.terms.size(), kTermsPerKeyMax));
  }

  const api::IndexDefinition& index_;
  Row row_;
  size_t read_bytes_ = 0;
};

}  // namespace

bool Row::has(std::string_view term) const {
  return std::ranges::binary_search(terms, term, {}, [](const Term& each) { return std::string_view(each.bytes); });
}

Result<Row> read_row(std::string_view bytes) {
  FLUX_TRY(Row row, read_fields<Row>(bytes, "a row of an index"));
  const auto is_odd = [](const Row::Term& term) { return term.bytes.empty() || term.bytes.size() > kTermBytesMax; };
  if (row.terms.size() > kTermsPerKeyMax || std::ranges::any_of(row.terms, is_odd) ||
      std::ranges::adjacent_find(row.terms, std::greater_equal(), &Row::Term::bytes) != row.terms.end()) {
    return Status(ErrorCode::kCorruption, "a row of an index has malformed terms");
  }
  return row;
}

Result<std::optional<Row>> row_of(const api::IndexDefinition& index, types::Store& store, std::string_view encoded_key,
                                  const types::Record& record, size_t* read_bytes) {
  if (!has_type_of(index, record)) return std::optional<Row>();
  RowMaker maker(index, record);
  types::Context context{.store = store, .now = {}};  // no field has expired at this time
  if (index.source == api::IndexSource::kHash) {
    FLUX_RETURN_IF_ERROR(maker.add_hash(types::Hash(context, encoded_key, &record)));
  } else {
    types::String string(context, encoded_key, &record);
    const std::string beginning = string.read(0, 64);
    const bool is_document = trim(beginning).starts_with('{') || trim(beginning).starts_with('[');
    if (!is_document && context.ok()) return std::optional<Row>();
    const size_t bytes_max = index.takes_large_documents ? api::kValueBytesMax : kDocumentBytesMax;
    string.size() > bytes_max ? maker.leave_unread(index.has_unique_field()) : maker.add_json(string.whole());
  }
  FLUX_RETURN_IF_ERROR(context.failure);
  if (read_bytes != nullptr) *read_bytes += maker.read_bytes();
  return std::optional(std::move(maker).finish());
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
