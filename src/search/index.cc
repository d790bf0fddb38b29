#include "search/index.h"

#include <algorithm>

#include "index/terms.h"
#include "search/ranking.h"
#include "types/xxh3.h"

namespace flux::search {
namespace {

Nodes::Digest digest_of(const Document& document) {
  std::string bytes(1, document.is_bad ? 1 : 0);
  Encoder out(bytes);
  for (const FieldValues& values : document.fields) {
    out.u8(values.is_missing ? 1 : 0);
    append_fields(bytes, values.texts);
    out.bytes({reinterpret_cast<const char*>(values.numbers.data()), values.numbers.size() * sizeof(double)});
  }
  const types::Hash128 hash = types::xxh3_128({bytes});
  return {hash.low, hash.high};
}

}  // namespace

Index::Index(api::IndexDefinition definition) : definition_(std::move(definition)) {
  for (const api::IndexField& field : definition_.schema) {
    Field& added = fields_.emplace_back();
    if (field.kind == api::FieldKind::kText) added.text = std::make_unique<TextField>(definition_, field);
    if (field.kind == api::FieldKind::kVector) added.vectors = std::make_unique<VectorField>(field.vector);
  }
}

void Index::put(std::string_view encoded_key, const std::optional<Document>& document) {
  auto key = entries_.lower_bound(encoded_key);
  if (key == entries_.end() || key->first != encoded_key) {
    if (!document) return;
    key = entries_.emplace_hint(key, encoded_key, Entry());
    key_bytes_ += encoded_key.size();
  }
  Entry& entry = key->second;
  hide(*key);
  if (!document) {
    retire(entry);
    key_bytes_ -= encoded_key.size();
    return void(entries_.erase(key));
  }
  if (const Nodes::Digest digest = digest_of(*document); std::exchange(entry.digest, digest) != digest) {
    retire(entry);
    if (!document->is_bad) {
      entry.doc = static_cast<DocId>(keys_.size());
      keys_.push_back(&*key);
      add_fields(entry.doc, *document);
    }
  }
  entry.deadline = document->deadline;
  if (index::contains(served_, key->first)) show(*key);
}

void Index::serve(index::Ranges encoded_keys) {
  for (const api::KeyRange& range : index::subtract(served_, encoded_keys))
    std::for_each(entries_.lower_bound(range.start), entries_.lower_bound(range.end), [this](auto& key) { hide(key); });
  for (const api::KeyRange& range : index::subtract(encoded_keys, served_))
    std::for_each(entries_.lower_bound(range.start), entries_.lower_bound(range.end), [this](auto& key) { show(key); });
  served_ = std::move(encoded_keys);
}

void Index::show(Entries::value_type& key) {
  Entry& entry = key.second;
  entry.is_served = true;
  if (entry.deadline != types::kNever) due_.emplace(entry.deadline, key.first);
  if (entry.doc == kNoNumber) return void(++bad_count_);
  visible_.add(entry.doc), ++visible_count_;
  for (Field& field : fields_) field.served_length += field.text != nullptr ? field.text->length_of(entry.doc) : 0;
}

void Index::hide(Entries::value_type& key) {
  Entry& entry = key.second;
  if (!std::exchange(entry.is_served, false)) return;
  due_.erase({entry.deadline, key.first});
  if (entry.doc == kNoNumber) return void(--bad_count_);
  visible_.remove(entry.doc), --visible_count_;
  for (Field& field : fields_) field.served_length -= field.text != nullptr ? field.text->length_of(entry.doc) : 0;
}

void Index::retire(Entry& entry) {
  if (entry.doc == kNoNumber) return;
  for (const Field& field : fields_) {
    if (field.vectors != nullptr) field.vectors->remove(entry.doc);
  }
  keys_[std::exchange(entry.doc, kNoNumber)] = nullptr;
  ++dead_count_;
}

void Index::add_fields(DocId doc, const Document& document) {
  std::vector<std::string> terms;
  double length = 0;
  for (size_t place = 0; place < fields_.size(); ++place) {
    add_field(doc, place, document.fields[place], terms);
    if (fields_[place].text != nullptr)
      length += definition_.schema[place].weight * fields_[place].text->length_of(doc);
  }
  lengths_.push_back(static_cast<float>(length));
  std::ranges::sort(terms);
  terms.erase(std::ranges::unique(terms).begin(), terms.end());
  for (const std::string& term : terms) terms_.add(*terms_.find_or_add(term).first, doc);
}

void Index::add_field(DocId doc, size_t place, const FieldValues& values, std::vector<std::string>& terms) {
  const api::IndexField& about = definition_.schema[place];
  Field& field = fields_[place];
  if (values.is_missing && about.indexes_missing) terms.push_back(index::mark_term(place, index::Mark::kMayBeMissing));
  switch (about.kind) {
    case api::FieldKind::kNumeric:
      for (const double number : values.numbers) field.heads.add(doc, index::ordered_bits(number));
      return;
    case api::FieldKind::kGeo:
      for (size_t i = 0; i + 1 < values.numbers.size(); i += 2)
        field.points.add(doc, {values.numbers[i], values.numbers[i + 1]});
      return;
    case api::FieldKind::kVector:
      if (!values.numbers.empty()) field.vectors->add(doc, values.numbers);
      return;
    case api::FieldKind::kTag:
      terms.append_range(values.texts);
      break;
    case api::FieldKind::kText:
      field.text->add(doc, values.texts, tokenizer_);
      if (about.indexes_empty && std::ranges::contains(values.texts, "")) terms.push_back(index::bytes_term(place, ""));
      break;
  }
  if (values.texts.empty()) return;
  const auto [lowest, highest] = sort_values_of(definition_, place, values.texts);
  field.heads.add(doc, head_of(lowest));
  if (head_of(highest) != head_of(lowest)) field.heads.add(doc, head_of(highest));
}

bool Index::needs_tidying() const {
  return is_compaction_due() || std::ranges::any_of(fields_, [](const Field& field) {
           return field.vectors != nullptr && field.vectors->needs_tidying();
         });
}

Status Index::tidy(Source& source) {
  if (is_compaction_due()) return compact(), Status();
  for (size_t place = 0; place < fields_.size(); ++place) {
    if (fields_[place].vectors == nullptr) continue;
    FLUX_RETURN_IF_ERROR(fields_[place].vectors->tidy([&](DocId doc) -> Result<index::Vector> {
      FLUX_TRY(FieldValues values, source.read(encoded_key_of(doc), place));
      return std::move(values.numbers);
    }));
  }
  return {};
}

void Index::compact() {
  std::vector<DocId> numbers(keys_.size());
  for (DocId doc = 0, kept = 0; doc < keys_.size(); ++doc)
    numbers[doc] = keys_[doc] == nullptr ? kNoNumber : (keys_[doc]->second.doc = kept++);
  renumber(keys_, numbers);
  renumber(lengths_, numbers);
  visible_.renumber(numbers);
  terms_.renumber(numbers, [](const Dictionary::Entry&) {});
  for (Field& field : fields_) {
    field.heads.renumber(numbers);
    field.points.renumber(numbers);
    if (field.text != nullptr) field.text->renumber(numbers);
    if (field.vectors != nullptr) field.vectors->renumber(numbers);
  }
  dead_count_ = 0;
}

std::vector<std::string> Index::keys_in(const api::KeyRange& range, size_t count_max) const {
  std::vector<std::string> keys;
  for (auto key = entries_.lower_bound(range.start);
       key != entries_.end() && key->first < range.end && keys.size() < count_max; ++key)
    keys.push_back(key->first);
  return keys;
}

bool Index::agrees_with(std::string_view encoded_key, const std::optional<Document>& document) const {
  const auto key = entries_.find(encoded_key);
  if (key == entries_.end() || !document) return key == entries_.end() && !document;
  return key->second.digest == digest_of(*document) && key->second.deadline == document->deadline;
}

size_t Index::bytes() const {
  constexpr size_t kBytesOfTreeNode = 32;
  size_t bytes = key_bytes_ + entries_.size() * (sizeof(Entries::value_type) + kBytesOfTreeNode) +
                 due_.size() * (sizeof(Due) + kBytesOfTreeNode) + keys_.size() * (sizeof(void*) + sizeof(float)) +
                 visible_.bytes() + terms_.bytes();
  for (const Field& field : fields_) {
    bytes += field.heads.bytes() + field.points.bytes() + (field.text != nullptr ? field.text->bytes() : 0) +
             (field.vectors != nullptr ? field.vectors->bytes() : 0);
  }
  return bytes;
}

}  // namespace flux::search
