#include "api/survey.h"
#include "ctrl/command.h"
#include "kv/patch.h"
#include "kv/txn_step.h"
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
      {"report/trouble", write_fields(api::NodeReport{.trouble = {"text", {NodeId(2)}, {{"p:", 3}}}})},
      {"txn/effect/9", write_fields(kv::Effect{.kind = kv::Effect::Kind::kPatchPart,
                                               .key = "k",
                                               .name = "p",
                                               .value = kv::make_patch("a base", "a case")})},
      {"txn/fetched", write_fields(kv::Fetched{.abilities = {.takes_patches = true}})},
  };
}

}  // namespace flux::golden
