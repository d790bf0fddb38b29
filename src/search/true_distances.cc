#include "search/true_distances.h"

namespace flux::search {

const index::Vector& TrueDistances::vector_of(const index::Origin& origin) {
  index::Vector& vector = vectors_[&origin];
  if (vector.empty()) vector = *index::vector_of_bytes(index_.definition().schema[origin.place].vector, origin.bytes);
  return vector;
}

Result<double> TrueDistances::distance(const index::Origin& origin, DocId doc) {
  const std::pair ends(&origin, index_.field(origin.place).vectors->nodes().node_of(doc));
  if (const auto known = distances_.find(ends); known != distances_.end()) return known->second;
  const index::Vector& from = vector_of(origin);
  if (!meter_.count(16 + from.size() / 8)) return types::WorkMeter::stopped();
  FLUX_TRY(const FieldValues to, source_.read(index_.encoded_key_of(doc), origin.place));
  if (to.numbers.size() != from.size()) return differs_from_keys();
  return distances_[ends] = index::distance(index_.definition().schema[origin.place].vector.metric, from, to.numbers);
}

}  // namespace flux::search
