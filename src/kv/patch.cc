#include "kv/patch.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/codec.h"

namespace flux::kv {
namespace {

// Equal bytes between two differences are worth a further hunk from this size on.
constexpr size_t kAnchorBytes = 8;
// A patch has at most 64 hunks, and each byte is searched so often.
constexpr int kHalvingsMax = 6;
constexpr size_t kBlockBytes = 256;

size_t common_prefix(std::string_view a, std::string_view b) {
  const size_t most = std::min(a.size(), b.size());
  size_t size = 0;
  while (size + kBlockBytes <= most && a.substr(size, kBlockBytes) == b.substr(size, kBlockBytes)) size += kBlockBytes;
  while (size < most && a[size] == b[size]) ++size;
  return size;
}

size_t common_suffix(std::string_view a, std::string_view b) {
  const size_t most = std::min(a.size(), b.size());
  size_t size = 0;
  const auto block_of = [&](std::string_view text) {
    return text.substr(text.size() - size - kBlockBytes, kBlockBytes);
  };
  while (size + kBlockBytes <= most && block_of(a) == block_of(b)) size += kBlockBytes;
  while (size < most && a[a.size() - 1 - size] == b[b.size() - 1 - size]) ++size;
  return size;
}

// Returns a place in each text at which both have the same kAnchorBytes.
std::optional<std::pair<size_t, size_t>> find_anchor(std::string_view base, std::string_view target) {
  if (base.size() < kAnchorBytes || target.size() < kAnchorBytes) return std::nullopt;
  for (const size_t eighths : {4U, 2U, 6U, 1U, 7U}) {
    const size_t place = (target.size() - kAnchorBytes) * eighths / 8;
    const std::string_view anchor = target.substr(place, kAnchorBytes);
    // Bytes that repeat should match where they have not moved.
    if (place <= base.size() && base.substr(place).starts_with(anchor)) return std::pair(place, place);
    const void* const found = ::memmem(base.data(), base.size(), anchor.data(), anchor.size());
    if (found != nullptr) return std::pair(static_cast<size_t>(static_cast<const char*>(found) - base.data()), place);
  }
  return std::nullopt;
}

class PatchWriter {
 public:
  explicit PatchWriter(std::string& out) : encoder_(out) {}

  // Adds the hunks for the next stretch of the base.
  void add(std::string_view base, std::string_view target, int halvings_left) {
    const size_t prefix = common_prefix(base, target);
    kept_ += prefix;
    base.remove_prefix(prefix), target.remove_prefix(prefix);
    const size_t suffix = common_suffix(base, target);
    base.remove_suffix(suffix), target.remove_suffix(suffix);
    if (const auto anchor = halvings_left > 0 ? find_anchor(base, target) : std::nullopt) {
      add(base.substr(0, anchor->first), target.substr(0, anchor->second), halvings_left - 1);
      add(base.substr(anchor->first), target.substr(anchor->second), halvings_left - 1);
    } else if (!base.empty() || !target.empty()) {
      encoder_.varint(std::exchange(kept_, 0));
      encoder_.varint(base.size());
      encoder_.bytes(target);
    }
    kept_ += suffix;
  }

 private:
  Encoder encoder_;
  size_t kept_ = 0;  // since the last hunk
};

}  // namespace

std::string make_patch(std::string_view base, std::string_view target) {
  std::string patch;
  PatchWriter(patch).add(base, target, kHalvingsMax);
  return patch;
}

std::optional<std::string> apply_patch(std::string_view base, std::string_view patch) {
  std::string target;
  target.reserve(base.size() + patch.size());
  for (Decoder decoder(patch); decoder.remaining() > 0;) {
    const uint64_t kept = decoder.varint();
    const uint64_t dropped = decoder.varint();
    const std::string_view inserted = decoder.bytes();
    if (!decoder.ok() || kept > base.size() || dropped > base.size() - kept) return std::nullopt;
    target.append(base.substr(0, kept)).append(inserted);
    base.remove_prefix(kept + dropped);
  }
  target.append(base);
  return target;
}

}  // namespace flux::kv
