// A record that rots in one replica, behind the back of its log. No command reads it, so clients see nothing. But it is
// part of the state: scrubs must find it, and snapshots and backups copy it.
#pragma once

#include "engine/engine.h"

namespace flux::sim {

inline constexpr std::string_view kRottenKey = "rotten";

inline Status rot_record(engine::Engine& engine, std::string_view value) {
  engine::Batch batch;
  batch.put(engine::Family::kMeta, kRottenKey, value);
  return engine.write_part(std::move(batch));
}

inline bool has_rot(engine::Engine& engine) {
  engine::PinnedValue value;
  return engine.get(engine::Family::kMeta, kRottenKey, value).value();
}

// The hash of a state is the sum over its records.
inline uint64_t hash_without_rot(const engine::Snapshot& state) {
  const std::string after = std::string(kRottenKey) + '\0';
  return engine::state_hash(state).value() -
         engine::content_hash(state, engine::Family::kMeta, kRottenKey, after).value();
}

}  // namespace flux::sim
