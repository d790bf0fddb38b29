#include "api/survey.h"
#include "node/storage/identity.h"
#include "samples.h"

namespace flux::golden {

Samples samples_of_version_4() {
  return {
      {"identity", node::encode_identity({.pinned = kVersion4})},
      {"report/peers", write_fields(api::NodeReport{.peers = {.foreign = "text", .unreachable = {NodeId(2)}}})},
  };
}

}  // namespace flux::golden
