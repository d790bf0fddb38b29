#include "kv/txn_step.h"

#include <fmt/core.h>

#include "api/request_codec.h"
#include "kv/collection_format.h"
#include "kv/record_format.h"

namespace flux::kv {

std::string to_string(const BatchId& id) {
  return fmt::format("{}.{}.{}", id.group.value(), id.term.value(), id.number);
}

Result<std::string> encode_step(const Step& step, bool grows) {
  const std::string bytes = write_fields(step);
  const api::Command command = api::TxnStep{.bytes = bytes, .grows = grows};
  std::string request;
  FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = {&command, 1}}));
  if (request.size() <= api::kTxnStepBytesMax || std::holds_alternative<Run>(step)) return request;
  return Status(ErrorCode::kTooLarge, fmt::format("the request is over the limit of {} bytes", api::kRequestBytesMax));
}

Status check_size_for_version_2(std::string_view request) {
  FLUX_RETURN_IF_ERROR(api::check_size_for_version_2(request));
  if (request.size() <= api::kSizeLimitsOfVersion2.commands || !api::is_txn_step(request)) return {};
  FLUX_TRY(const Step step, step_of(request));
  const auto* const run = std::get_if<Run>(&step);
  return run != nullptr ? api::check_size_for_version_2(run->request) : Status();
}

Result<Step> decode_step(std::string_view bytes) { return read_fields<Step>(bytes, "a step of a transaction"); }

Result<Step> step_of(std::string_view request) {
  api::DecodedRequest decoded;
  FLUX_RETURN_IF_ERROR(api::decode_one_request(request, decoded));
  return decode_step(std::get<api::TxnStep>(decoded.commands.front()).bytes);
}

bool serves_held_locks(std::string_view request) {
  if (!api::is_txn_step(request)) return false;
  const Result<Step> step = step_of(request);
  return step.ok() && !std::holds_alternative<Lock>(*step) && !std::holds_alternative<Run>(*step);
}

Result<std::vector<Effect>> read_effects(std::string_view bytes) {
  std::vector<Effect> effects;
  Decoder decoder(bytes);
  FieldReader reader(decoder);
  for (Version newest; decoder.ok() && decoder.remaining() > 0; newest = effects.back().version) {
    Effect& effect = effects.emplace_back();
    reader(effect);
    const bool is_too_long = effect.key.size() > api::kEncodedKeyBytesMax || effect.name.size() > kPartKeyBytesMax;
    if (effect.version < newest || is_too_long) decoder.fail();
    if (!decoder.ok() || !effect.has_record()) continue;
    FLUX_TRY(const Record record, read_record(effect.value));
    if (record.is_spread && effect.kind == Effect::Kind::kPatch) decoder.fail();
    if (record.is_spread) FLUX_RETURN_IF_ERROR(read_head(record).status());
  }
  FLUX_RETURN_IF_ERROR(decoder.finish("the effects of a transaction"));
  return effects;
}

std::vector<api::KeyRange> ranges_cleared_by(const Step& step) {
  std::string_view bytes;
  if (const auto* finish = std::get_if<Finish>(&step)) bytes = finish->effects;
  if (const auto* decide = std::get_if<Decide>(&step)) {
    for (const Share& share : decide->decision.shares) {
      if (share.group == decide->id.group) bytes = share.effects;
    }
  }
  std::vector<api::KeyRange> ranges;
  const Result<std::vector<Effect>> effects = read_effects(bytes);
  if (!effects.ok()) return ranges;
  for (const Effect& effect : *effects) {
    if (effect.kind == Effect::Kind::kClear) ranges.push_back({effect.key, effect.name});
  }
  return ranges;
}

}  // namespace flux::kv
