// The distances of documents from the vectors of one query, as their true vectors give them. Each is read once.
//
// Not thread-safe.
#pragma once

#include <map>

#include "search/index.h"

namespace flux::search {

inline Status differs_from_keys() {
  return {ErrorCode::kCorruption, "the index differs from its keys; see 'fluxctl index verify'"};
}

class TrueDistances {
 public:
  // The references must outlive this object, and so must each origin.
  TrueDistances(const Index& index, Source& source, types::WorkMeter& meter)
      : index_(index), source_(source), meter_(meter) {}

  // REQUIRES for both: the origin fits its field.
  const index::Vector& vector_of(const index::Origin& origin);
  // REQUIRES: the document has a vector.
  Result<double> distance(const index::Origin& origin, DocId doc);

 private:
  const Index& index_;
  Source& source_;
  types::WorkMeter& meter_;
  std::map<const index::Origin*, index::Vector> vectors_;
  std::map<std::pair<const index::Origin*, NodeId>, double> distances_;
};

}  // namespace flux::search
