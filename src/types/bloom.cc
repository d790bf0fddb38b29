#include "types/bloom.h"

#include <algorithm>
#include <ranges>

#include "types/murmur.h"

namespace flux::types {

Bloom::Hashes::Hashes(std::string_view item) : a(murmur_hash(item, kMurmurFactor)), b(murmur_hash(item, a)) {}

Bloom::Bloom(Context& context, std::string_view encoded_key, const Record* record)
    : Collection(context, encoded_key, record) {
  if (record == nullptr) return;
  std::optional<BloomShape> shape = BloomShape::of_header(stored_state());
  shape ? create(*std::move(shape)) : pages.fail_as_damaged();
}

std::string_view Bloom::block(uint64_t number) {
  if (const auto changed = changed_.find(number); changed != changed_.end()) return changed->second;
  context().count();
  if (std::exchange(last_number_, number) != number) last_block_ = pages.read_bytes(Pages::indexed(number));
  return last_block_;
}

std::string& Bloom::changed_block(uint64_t number) {
  auto changed = changed_.find(number);
  if (changed == changed_.end()) changed = changed_.emplace(number, block(number)).first;
  changed->second.resize(kBlockBytes);
  return changed->second;
}

bool Bloom::may_have(std::string_view item) { return may_have(Hashes(item)); }

// The last layer has the most items.
bool Bloom::may_have(const Hashes& hashes) {
  uint64_t start = shape_.bytes();
  for (const BloomLayer& layer : shape_.layers | std::views::reverse) {
    start -= layer.bytes;
    const auto is_set = [&](uint32_t number) {
      const uint64_t bit = hashes.bit_of(number, layer), offset = start + bit / 8;
      const std::string_view bytes = block(offset / kBlockBytes);
      return offset % kBlockBytes < bytes.size() && (bytes[offset % kBlockBytes] >> bit % 8 & 1) != 0;
    };
    if (std::ranges::all_of(std::views::iota(0U, layer.hashes), is_set)) return true;
  }
  return false;
}

Result<bool> Bloom::add(std::string_view item) {
  const Hashes hashes(item);
  if (may_have(hashes)) return false;
  if (const BloomLayer last = shape_.layers.back(); last.items >= last.capacity) {
    if (!shape_.scales() || shape_.expansion == 0) return invalid_argument("non scaling filter is full");
    FLUX_RETURN_IF_ERROR(shape_.add_layer(last.capacity * shape_.expansion, last.error / 2));
  }
  BloomLayer& layer = shape_.layers.back();
  const uint64_t start = shape_.bytes() - layer.bytes;
  for (uint32_t number = 0; number < layer.hashes; ++number) {
    const uint64_t bit = hashes.bit_of(number, layer), offset = start + bit / 8;
    changed_block(offset / kBlockBytes)[offset % kBlockBytes] |= static_cast<char>(1 << bit % 8);
  }
  context().count(layer.hashes);
  ++layer.items;
  shape_.items = std::min(shape_.items + 1, BloomShape::kItemsMax);  // a loaded header may have any count
  note(api::HashEdit::Kind::kSet, item);
  return true;
}

std::string Bloom::read(uint64_t offset, size_t count) {
  std::string bytes(count, '\0');
  for (size_t done = 0; done < count && context().ok();) {
    const size_t skipped = (offset + done) % kBlockBytes, size = std::min(count - done, kBlockBytes - skipped);
    const std::string_view stored = block((offset + done) / kBlockBytes);
    if (skipped < stored.size()) stored.copy(&bytes[done], size, skipped);
    done += size;
  }
  return bytes;
}

void Bloom::write(uint64_t offset, std::string_view bytes) {
  note(api::HashEdit::Kind::kUnlisted, {});
  while (!bytes.empty() && context().ok()) {
    const size_t skipped = offset % kBlockBytes;
    const std::string_view some = bytes.substr(0, kBlockBytes - skipped);
    if (some.find_first_not_of('\0') != std::string_view::npos || !block(offset / kBlockBytes).empty())
      changed_block(offset / kBlockBytes).replace(skipped, some.size(), some);
    offset += some.size();
    bytes.remove_prefix(some.size());
  }
}

// A piece covers as many bytes of the filter, also if they are zeros. The cursor is the number of the next block.
std::string Bloom::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  Encoder out(contents);
  if (cursor.empty()) out.bytes(BloomElement{.shape = shape_}.write());
  const uint64_t blocks = (shape_.bytes() + kBlockBytes - 1) / kBlockBytes;
  const uint64_t first =
      cursor.empty() ? 0 : std::min(blocks, context().take(read_fields<uint64_t>(cursor, "a cursor")));
  const uint64_t end = std::min<uint64_t>(blocks, first + bytes / kBlockBytes + 1);
  for (uint64_t number = first; number < end && context().ok(); ++number) {
    const std::string_view stored = block(number).substr(0, shape_.bytes() - number * kBlockBytes);
    // No piece is empty.
    if (!stored.empty() || number + 1 == end)
      out.bytes(BloomElement{.offset = number * kBlockBytes, .bytes = stored}.write());
  }
  return end < blocks ? write_fields(end) : std::string();
}

void Bloom::import_piece(std::string_view contents) {
  note(api::HashEdit::Kind::kUnlisted, {});
  for (const std::string_view text : read_piece(contents, 1)) {
    std::optional<BloomElement> element = BloomElement::read(text);
    const bool fits = element && element->shape.has_value() != exists() &&
                      (element->shape || element->offset + element->bytes.size() <= shape_.bytes());
    if (!fits) return context().fail(invalid_argument("the contents of a Bloom filter are malformed"));
    element->shape ? create(*std::move(element->shape)) : write(element->offset, element->bytes);
  }
}

std::optional<Record> Bloom::finish() {
  if (!exists()) return std::nullopt;
  for (auto& [number, bytes] : changed_) {
    bytes.resize(bytes.find_last_not_of('\0') + 1);
    pages.write_bytes(Pages::indexed(number), std::move(bytes));
  }
  pages.flush();
  return make_record(kType, shape_.layers.size(), shape_.header());
}

}  // namespace flux::types
