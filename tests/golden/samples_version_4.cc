#include "api/survey.h"
#include "ctrl/command.h"
#include "node/storage/identity.h"
#include "samples.h"

namespace flux::golden {

Samples samples_of_version_4() {
  return {
      {"controller/command/55",
       ctrl::encode_command(
           {{},
            ctrl::RecoverBehindGroups{{.timeline = {.id = api::TimelineId(3)}, .survivors = {NodeId(2)}, .groups = {}},
                                      {{GroupId(1), ConfigNum(9)}}}})},
      {"identity", node::encode_identity({.pinned = kVersion4})},
      {"report/peers", write_fields(api::NodeReport{.peers = {.foreign = "text", .unreachable = {NodeId(2)}}})},
  };
}

}  // namespace flux::golden
