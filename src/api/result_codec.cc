// The results of a write, as bytes (api/request_codec.h).
#include "api/request_codec.h"
#include "base/fields.h"

namespace flux::api {
namespace {

ErrorCode decode_code(Decoder& decoder) {
  const uint8_t code = decoder.u8();
  if (code > static_cast<uint8_t>(kLastErrorCode)) decoder.fail();
  return static_cast<ErrorCode>(code);
}

}  // namespace

size_t value_bytes_of(const WriteReply& reply) {
  size_t bytes = 0;
  for (const CommandResult& result : reply.results) bytes += result.value.size();
  return bytes;
}

void encode_results(std::string& out, const WriteReply& reply) {
  Encoder encoder(out);
  encoder.u8(static_cast<uint8_t>(reply.status.code()));
  encoder.bytes(reply.status.message());
  encoder.id(reply.position.group);
  encoder.id(reply.position.index);
  encoder.id(reply.position.version);
  encoder.varint(reply.results.size());
  for (const CommandResult& result : reply.results) {
    encoder.u8(static_cast<uint8_t>(result.code));
    encoder.u8(static_cast<uint8_t>((result.applied ? 1 : 0) | (result.had_value ? 2 : 0)));
    encoder.zigzag(result.integer);
    encoder.bytes(result.value);
  }
}

Status decode_results(std::string_view bytes, WriteReply& reply) {
  Decoder decoder(bytes);
  const ErrorCode code = decode_code(decoder);
  const std::string_view message = decoder.bytes();
  reply.status = code == ErrorCode::kOk ? Status() : Status(code, std::string(message));
  reply.position.group = decoder.id<GroupId>();
  reply.position.index = decoder.id<Index>();
  reply.position.version = decoder.id<Version>();
  const uint64_t count = decoder.count(4);
  reply.results.clear();
  reply.results.reserve(count);
  for (uint64_t i = 0; i < count; ++i) {
    CommandResult& result = reply.results.emplace_back();
    result.code = decode_code(decoder);
    const uint8_t flags = decoder.u8();
    result.applied = (flags & 1) != 0;
    result.had_value = (flags & 2) != 0;
    result.integer = decoder.zigzag();
    result.value = decoder.bytes();
  }
  read_lineage(decoder, reply.position, reply.parts);
  return decoder.finish("the results of a request");
}

void append_lineage(std::string& out, const Position& position, std::span<const Position> parts) {
  if (position.config == ConfigNum() && parts.empty()) return;
  FieldWriter writer(out);
  writer(position.config, position.era(), uint64_t{parts.size()});
  for (const Position& part : parts) writer(part.group, part.index, part.config, part.era());
}

void read_lineage(Decoder& decoder, Position& position, std::vector<Position>& parts) {
  position.config = {};
  position.set_era(0);
  parts.clear();
  if (decoder.remaining() == 0) return;
  FieldReader reader(decoder);
  reader(position.config), position.set_era(decoder.varint());
  parts.resize(decoder.count(4));
  for (Position& part : parts) reader(part.group, part.index, part.config), part.set_era(decoder.varint());
  if (position.config == ConfigNum() && parts.empty()) decoder.fail();
}

}  // namespace flux::api
