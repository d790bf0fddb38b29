// Some indexes that share the keys of a keyspace, as groups do.
#pragma once

#include <deque>
#include <map>
#include <string>

#include "api/slot.h"
#include "index/query.h"
#include "search/search.h"

namespace flux::search::testing {

template <typename Element>
std::string bytes_of(const index::Vector& vector) {
  const std::vector<Element> elements(vector.begin(), vector.end());
  return {reinterpret_cast<const char*>(elements.data()), elements.size() * sizeof(Element)};
}

// Each index has all keys, and serves its share.
class Groups final : public Source {
 public:
  Groups(const api::IndexDefinition& index, size_t count) : definition(index) {
    for (size_t i = 0; i < count; ++i) indexes.emplace_back(definition);
    share(0);
  }

  // The group `first` gets the first share.
  void share(size_t first) {
    const auto border = [this](size_t i) {
      return i == indexes.size() ? api::keyspace_range({}).end
                                 : api::slot_start(static_cast<uint16_t>(i * 16'384 / indexes.size()));
    };
    for (size_t i = 0; i < indexes.size(); ++i)
      indexes[(first + i) % indexes.size()].serve({{border(i), border(i + 1)}});
  }
  void put(const std::string& key, const std::optional<Document>& document) {
    document ? void(documents[key] = *document) : void(documents.erase(key));
    for (Index& each : indexes) each.put(api::encoded_key({}, key), document);
  }
  void tidy(size_t slices = SIZE_MAX) {
    for (Index& each : indexes) {
      for (size_t i = 0; i < slices && each.needs_tidying(); ++i) FLUX_CHECK(each.tidy(*this).ok());
    }
  }

  Result<Found> ask(Question question) {
    if (indexes.size() > 1 && question.needs_statistics()) {
      question.statistics.emplace();
      for (const Index& each : indexes) question.statistics->add(count_words(each, question.condition, meter));
    }
    FLUX_TRY(const Question sent, read_fields<Question>(write_fields(question), "a question"));
    Found all;
    for (const Index& each : indexes) {
      FLUX_TRY(const Found found, search(each, sent, *this, meter));
      all.total += found.total;
      all.hits.append_range(found.hits);
    }
    index::keep_first(question.condition.nearest_count(), question.limit, all.hits, all.total);
    return all;
  }
  Result<Found> ask(std::string_view query, Question question = {}, const index::Parameters& parameters = {},
                    const index::WordOptions& options = {}) {
    FLUX_TRY(question.condition, index::parse_query(definition, query, parameters, options));
    return ask(std::move(question));
  }

  Result<FieldValues> read(std::string_view encoded_key, size_t place) override {
    ++reads;
    const auto found = documents.find(api::decoded_key(encoded_key));
    return found != documents.end() ? found->second.fields[place] : FieldValues();
  }

  const api::IndexDefinition definition;
  std::deque<Index> indexes;
  std::map<std::string, Document, std::less<>> documents;
  types::WorkMeter meter;
  size_t reads = 0;
};

inline std::vector<std::string> keys_of(const Found& found) {
  std::vector<std::string> keys;
  for (const Hit& hit : found.hits) keys.emplace_back(api::decoded_key(hit.encoded_key));
  return keys;
}

inline FieldValues texts(std::vector<std::string> all) { return {all.empty(), std::move(all)}; }
inline FieldValues numbers(std::vector<double> all) { return {all.empty(), {}, std::move(all)}; }

}  // namespace flux::search::testing
