#include "kv/patched_effects.h"

#include <absl/container/flat_hash_map.h>

#include <utility>
#include <vector>

#include "base/portion.h"
#include "base/probe.h"
#include "kv/patch.h"

namespace flux::kv {
namespace {

// A shorter value or part is sent whole.
constexpr size_t kPatchedBytesMin = 64;

// The bytes that the group will have under a key or a part key when it comes to the next effect.
struct Base {
  std::string_view bytes;
  Effect* emptied_by = nullptr;  // the first effect since then that stores a record without its value
};

// The part, or the value of the record. Empty if the effect erases.
std::string_view bytes_of(const Effect& effect) {
  if (effect.kind == Effect::Kind::kStore) return read_record(effect.value).value().value;  // the run has encoded it
  return effect.shared_value.empty() ? effect.value : effect.shared_value.view();
}

bool replaces_value(api::ChangeCause cause) {
  using enum api::ChangeCause;
  return cause == kPut || cause == kCopy || cause == kRename || cause == kRestore;
}

}  // namespace

size_t use_patches(std::span<Effect> effects, const BatchData& data) {
  const size_t bytes_min = portion(kPatchedBytesMin, 4);
  absl::flat_hash_map<std::string_view, Base> values, parts;  // they point into `data` and `effects`
  std::vector<std::pair<Effect*, std::string>> patches;
  for (Effect& effect : effects) {
    if (effect.kind == Effect::Kind::kClear) break;
    const bool is_of_part = effect.kind == Effect::Kind::kPutPart || effect.kind == Effect::Kind::kErasePart;
    auto& bases = is_of_part ? parts : values;
    const std::string_view name = is_of_part ? effect.name : effect.key, bytes = bytes_of(effect);
    const auto known = bases.find(name);
    Base base =
        known != bases.end() ? known->second : Base{is_of_part ? data.fetched_part(name) : data.fetched_value(name)};
    if (base.bytes.size() < bytes_min && bytes.size() < bytes_min) continue;  // no patch will use either
    // An operator who repeats lost writes needs such a value, even if a later effect carries it.
    if (!is_of_part && replaces_value(effect.cause)) base = {};
    if (effect.kind == Effect::Kind::kStore && bytes.empty()) {
      if (base.emptied_by == nullptr) base.emptied_by = &effect;
      bases[name] = base;
      continue;
    }
    bases[name] = {bytes};
    if (base.bytes.size() < bytes_min || bytes.size() < bytes_min) continue;
    if (!is_of_part && read_record(effect.value)->is_spread) continue;
    std::string patch = make_patch(base.bytes, bytes);
    if (patch.size() >= bytes.size()) continue;
    if (base.emptied_by != nullptr) base.emptied_by->kind = Effect::Kind::kSetAside;
    patches.emplace_back(&effect, std::move(patch));
  }
  size_t saved = 0;
  for (const auto& [effect, patch] : patches) {
    const size_t whole = bytes_of(*effect).size();
    const bool is_of_part = effect->kind == Effect::Kind::kPutPart;
    effect->value = effect->value.substr(0, is_of_part ? 0 : effect->value.size() - whole) + patch;
    effect->shared_value = {};
    effect->kind = is_of_part ? Effect::Kind::kPatchPart : Effect::Kind::kPatch;
    saved += whole - patch.size();
  }
  return saved;
}

Result<std::optional<Effect>> PatchReader::make_whole(Effect effect) {
  if (effect.kind == Effect::Kind::kPatchPart) {
    FLUX_PROBE("a transaction patches a part");
    std::string base;
    FLUX_TRY(const bool exists, draft_.get_part(effect.name, base));
    std::optional<std::string> part = exists ? apply_patch(base, effect.value) : std::nullopt;
    if (!part) return std::optional<Effect>();
    effect.kind = Effect::Kind::kPutPart;
    effect.value = *std::move(part);
    return std::optional(std::move(effect));
  }
  FLUX_TRY(const std::optional<Record> old, draft_.find(effect.key));
  if (!old) return std::optional<Effect>();
  if (std::exchange(effect.kind, Effect::Kind::kStore) == Effect::Kind::kSetAside) {
    FLUX_PROBE("a transaction sets a value aside for its patch");
    set_aside_[effect.key] = old->value;
    return std::optional(std::move(effect));
  }
  FLUX_TRY(const Record record, read_record(effect.value));
  const auto aside = set_aside_.extract(effect.key);
  const std::optional<std::string> value = apply_patch(aside ? aside.mapped() : old->value, record.value);
  if (!value) return std::optional<Effect>();
  effect.value.resize(effect.value.size() - record.value.size());
  effect.value += *value;
  return std::optional(std::move(effect));
}

}  // namespace flux::kv
