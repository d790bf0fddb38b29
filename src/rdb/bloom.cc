#include "rdb/bloom.h"

#include <algorithm>
#include <bit>

#include "api/elements.h"
#include "base/types.h"
#include "types/bloom_shape.h"

namespace flux::rdb {
namespace {

constexpr uint64_t kUnsignedField = 2;
constexpr uint64_t kDoubleField = 4;
constexpr size_t kStretchBytes = 16_KiB;

uint64_t take_unsigned(Input& in) { return in.length() == kUnsignedField ? in.length() : (in.fail(), 0); }
uint32_t take_small(Input& in) { return static_cast<uint32_t>(std::min<uint64_t>(take_unsigned(in), UINT32_MAX)); }
double take_double(Input& in) { return std::bit_cast<double>(in.length() == kDoubleField ? in.u64() : (in.fail(), 0)); }
void put_unsigned(Encoder& out, uint64_t number) { write_length(out, kUnsignedField), write_length(out, number); }
void put_double(Encoder& out, double number) {
  write_length(out, kDoubleField), out.u64(std::bit_cast<uint64_t>(number));
}

// Reads all fields. `take_bytes` must read the string of each layer. The shape is not valid if FluxKV has no place for
// it.
types::BloomShape read_bloom_fields(Input& in, absl::FunctionRef<void(const types::BloomLayer&)> take_bytes) {
  types::BloomShape shape{.items = take_unsigned(in)};
  const uint64_t count = take_unsigned(in);
  shape.options = take_small(in), shape.expansion = take_small(in);
  while (shape.layers.size() < count && in.ok()) {
    types::BloomLayer& layer = shape.layers.emplace_back();
    layer.capacity = take_unsigned(in), layer.error = take_double(in);
    layer.hashes = take_small(in), layer.bits_of_item = take_double(in);
    const uint64_t bits = take_unsigned(in), power_of_two = take_unsigned(in);
    layer.bytes = bits % 8 == 0 && power_of_two == 0 ? bits / 8 : 0;
    in.length() == kStringField ? take_bytes(layer) : in.fail();
    layer.items = take_unsigned(in);
  }
  if (in.length() != kEndOfFields) in.fail();
  return shape;
}

// Writes the fields of each layer around its bytes.
class BloomWriter {
 public:
  explicit BloomWriter(const Output& out) : out_(out) {}

  Status add(std::string_view text) {
    std::optional<types::BloomElement> element = types::BloomElement::read(text);
    const bool fits =
        element && element->shape.has_value() == shape_.layers.empty() &&
        (element->shape || (element->offset >= offset_ && element->offset + element->bytes.size() <= shape_.bytes()));
    if (!fits) return malformed();
    if (element->shape) return begin(*std::move(element->shape)), Status();
    fill_up_to(element->offset);
    return append(element->bytes), Status();
  }

  Status finish() {
    if (shape_.layers.empty()) return malformed();
    fill_up_to(shape_.bytes());
    return write_length(fields_, kEndOfFields), Status();
  }

 private:
  static Status malformed() { return {ErrorCode::kCorruption, "the contents of a Bloom filter are malformed"}; }

  void begin(types::BloomShape shape) {
    shape_ = std::move(shape);
    put_unsigned(fields_, shape_.items), put_unsigned(fields_, shape_.layers.size());
    put_unsigned(fields_, shape_.options), put_unsigned(fields_, shape_.expansion);
    begin_layer();
  }

  void begin_layer() {
    const types::BloomLayer& layer = shape_.layers[place_];
    put_unsigned(fields_, layer.capacity), put_double(fields_, layer.error);
    put_unsigned(fields_, layer.hashes), put_double(fields_, layer.bits_of_item);
    put_unsigned(fields_, 8 * layer.bytes), put_unsigned(fields_, 0);
    write_length(fields_, kStringField), write_length(fields_, layer.bytes);
    layer_end_ += layer.bytes;
  }

  void append(std::string_view bytes) {
    while (!bytes.empty()) {
      const std::string_view some = bytes.substr(0, layer_end_ - offset_);
      fields_.raw(some);
      bytes.remove_prefix(some.size());
      if ((offset_ += some.size()) < layer_end_) break;
      put_unsigned(fields_, shape_.layers[place_].items);
      if (++place_ < shape_.layers.size()) begin_layer();
    }
    out_.drain();
  }

  void fill_up_to(uint64_t offset) {
    while (offset_ < offset) append(std::string(std::min<uint64_t>(offset - offset_, kStretchBytes), '\0'));
  }

  const Output& out_;
  Encoder fields_{out_.bytes};
  types::BloomShape shape_;
  size_t place_ = 0;  // of the layer that is being written
  uint64_t layer_end_ = 0;
  uint64_t offset_ = 0;
};

}  // namespace

// The contents begin with the whole shape, so the fields are read twice.
bool read_bloom(Input& in, PieceMaker& pieces) {
  Input ahead = in;
  const types::BloomShape shape = read_bloom_fields(ahead, [&](const types::BloomLayer&) { ahead.skip_string(); });
  if (!ahead.ok() || !shape.is_valid()) return false;
  pieces.begin(api::ValueType::kBloom);
  pieces.add(types::BloomElement{.shape = shape}.write());
  uint64_t start = 0;
  std::string buffer;
  read_bloom_fields(in, [&](const types::BloomLayer& layer) {
    const std::string_view bytes = in.string(buffer);
    if (bytes.size() != layer.bytes) return in.fail();
    for (size_t at = bytes.find_first_not_of('\0'); at < bytes.size() && !pieces.is_stopped();
         at = bytes.find_first_not_of('\0', at + kStretchBytes))
      pieces.add(types::BloomElement{.offset = start + at, .bytes = bytes.substr(at, kStretchBytes)}.write());
    start += layer.bytes;
  });
  return true;
}

Status write_bloom(const Output& out, const Value& value) {
  BloomWriter writer(out);
  FLUX_RETURN_IF_ERROR(for_each_contents(value, [&](std::string_view contents) -> Status {
    FLUX_TRY(const api::Strings elements, api::read_strings(contents));
    for (const std::string_view element : elements) FLUX_RETURN_IF_ERROR(writer.add(element));
    return {};
  }));
  return writer.finish();
}

}  // namespace flux::rdb
