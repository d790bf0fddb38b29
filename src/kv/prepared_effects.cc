#include "kv/prepared_effects.h"

#include <algorithm>

#include "kv/locks.h"

namespace flux::kv {

void ShareWriter::add(const Effect& effect) {
  // A backup finds the flushes in the log without replaying it, so they stay in the share.
  if (piece_bytes_ == 0 || effect.kind == Effect::Kind::kClear) {
    is_piece_open_ = false;
    return append_fields(share_, effect);
  }
  const std::string bytes = write_fields(effect);
  if (!is_piece_open_ || pieces_.back().size() + bytes.size() > piece_bytes_) {
    is_piece_open_ = true;
    pieces_.emplace_back();
    append_fields(share_, Effect{.kind = Effect::Kind::kPrepared, .version = effect.version});
  }
  pieces_.back() += bytes;
}

std::string PreparedEffects::key_of(uint64_t number) const {
  return std::string(kPreparedPrefix) + write_fields(id_) + write_fields(number);
}

Result<bool> PreparedEffects::has(uint64_t number) {
  FLUX_TRY(const std::optional<std::string> piece, draft_.get_raw(engine::Family::kMeta, key_of(number)));
  return piece.has_value();
}

Result<bool> PreparedEffects::store(uint64_t number, std::string_view effects) {
  FLUX_TRY(const bool is_next, number == 0 ? Result<bool>(true) : has(number - 1));
  if (is_next) draft_.put_raw(engine::Family::kMeta, key_of(number), effects);
  return is_next;
}

Result<bool> PreparedEffects::has_all(std::span<const Effect> share) {
  const auto count = static_cast<uint64_t>(std::ranges::count(share, Effect::Kind::kPrepared, &Effect::kind));
  return count == 0 ? Result<bool>(true) : has(count - 1);
}

Status PreparedEffects::take_all(std::span<const Effect> share, absl::FunctionRef<Status(const Effect&)> visit) {
  uint64_t number = 0;
  for (const Effect& effect : share) {
    if (effect.kind != Effect::Kind::kPrepared) {
      FLUX_RETURN_IF_ERROR(visit(effect));
      continue;
    }
    const std::string key = key_of(number++);
    FLUX_TRY(const std::optional<std::string> piece, draft_.get_raw(engine::Family::kMeta, key));
    if (!piece) return {ErrorCode::kCorruption, "prepared effects of a transaction are missing"};
    draft_.erase_raw(engine::Family::kMeta, key);
    FLUX_TRY(const std::vector<Effect> effects, read_effects(*piece));
    for (const Effect& each : effects) FLUX_RETURN_IF_ERROR(visit(each));
  }
  return {};
}

Status PreparedEffects::drop_all() {
  for (uint64_t number = 0;; ++number) {
    FLUX_TRY(const bool is_there, has(number));
    if (!is_there) return {};
    draft_.erase_raw(engine::Family::kMeta, key_of(number));
  }
}

}  // namespace flux::kv
