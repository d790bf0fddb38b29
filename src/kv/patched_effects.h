// Effects that tell how a value or a part changes, instead of repeating it (docs/design/0033-transactions.md). The lock
// of its key keeps the base as the coordinator has fetched it.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>

#include "kv/batch_data.h"
#include "kv/draft.h"

namespace flux::kv {

// Turns effects into patches where these are shorter, and returns the bytes that this saves.
// REQUIRES: `effects` are the first ones of a run on `data`; their groups take patches.
size_t use_patches(std::span<Effect> effects, const BatchData& data);

// Makes the effects of one group whole again. It must see each of them in order, just before that is applied.
class PatchReader {
 public:
  explicit PatchReader(Draft& draft) : draft_(draft) {}

  // Returns a kStore or a kPutPart. nullopt: the patch does not fit its base. REQUIRES: effect.needs_base().
  Result<std::optional<Effect>> make_whole(Effect effect);

 private:
  Draft& draft_;
  std::map<std::string, std::string> set_aside_;  // values, by key
};

}  // namespace flux::kv
