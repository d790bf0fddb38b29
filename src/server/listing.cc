#include "server/listing.h"

#include <algorithm>
#include <memory>
#include <optional>

#include "api/limits.h"
#include "api/slot.h"
#include "base/glob.h"
#include "base/portion.h"

namespace flux::server {
namespace {

// A page with few of many keys ends after this many reads.
constexpr size_t kReadsMax = 16;
constexpr size_t kReadKeysMin = 1000;
// No page keeps the loop busy for long.
constexpr size_t kPageBytesTarget = 1_MiB;
// Matching a key may take its length times that of the pattern.
constexpr size_t kMatchStepsInRead = 16'000'000;

// The first place from `encoded` on at which a key with the prefix can be; empty if there is none in the keyspace. It
// has no part of a key without the prefix. In a hash keyspace, the keys with a prefix lie together in each slot.
std::string next_place_with_prefix(api::KeyspaceRef keyspace, std::string_view prefix, std::string_view encoded) {
  const std::string head = api::keyspace_prefix(keyspace);
  if (!encoded.starts_with(head)) return {};
  const bool has_slots = keyspace.kind == api::KeyspaceKind::kHash;
  const uint16_t slot = has_slots ? api::slot_of_encoded(encoded.substr(head.size())).value() : uint16_t{0};
  if (slot >= api::kSlotCount) return {};
  const std::string first = head + (has_slots ? api::slot_start(slot) : std::string()) + std::string(prefix);
  if (encoded < first) return first;
  if (encoded.starts_with(first)) return std::string(encoded);
  if (!has_slots || slot + 1 == api::kSlotCount) return {};
  return head + api::slot_start(static_cast<uint16_t>(slot + 1)) + std::string(prefix);
}

struct Page {
  api::KvService& kv;
  api::KeyspaceRef keyspace;
  ReadLevel level;
  std::string prefix;
  std::optional<std::string> pattern;
  api::KeyRange left;
  std::string seen;  // encoded; nothing after it was listed yet
  size_t keys_max;
  bool values;
  ListItem add;
  ListDone done;
  size_t count = 0;
  size_t bytes = 0;
  size_t reads = 0;

  bool is_full() const { return count == keys_max || bytes > portion(kPageBytesTarget); }

  // Keys may be long, so a cursor is the shortest text between what was seen and the next place. Neither of the two
  // comes from a key without the prefix, which the user may not be allowed to know.
  std::string cursor_to(std::string_view encoded) const {
    const std::string place = next_place_with_prefix(keyspace, prefix, encoded);
    if (place.empty() || (!left.end.empty() && place >= left.end)) return {};
    const std::string_view next = place;
    const auto [at, ignored] = std::mismatch(next.begin(), next.end(), seen.begin(), seen.end());
    const auto common = static_cast<size_t>(at - next.begin());
    return std::string(next.substr(0, std::max(common + 1, api::kEncodedKeyPrefixMax)));
  }
};

void read_on(std::unique_ptr<Page> page) {
  Page& p = *page;
  if (p.left.empty()) return p.done(std::string());
  ++p.reads;
  const size_t keys =
      std::min(std::max(p.keys_max - p.count, p.prefix.empty() && !p.pattern ? 1 : kReadKeysMin), api::kScanKeysMax);
  api::ReadRequest request{
      .what = api::ScanRequest{.start = p.left.start, .end = p.left.end, .keys_max = keys, .values = p.values},
      .keyspace = p.keyspace};
  p.level.set_in(request);
  p.kv.read(request, [page = std::move(page)](const api::ReadReply& reply) mutable {
    Page& at = *page;
    if (!reply.status.ok()) return at.done(reply.status);
    size_t taken = 0;
    std::optional<std::string_view> last;
    for (size_t steps = 0; taken < reply.items.size() && !at.is_full() && steps < kMatchStepsInRead; ++taken) {
      const api::Item& item = reply.items[taken];
      if (!item.key.starts_with(at.prefix)) continue;
      last = item.key;
      if (at.pattern) steps += at.pattern->size() * item.key.size();
      if (at.pattern && !glob_match(*at.pattern, item.key)) continue;
      at.bytes += at.add(item, reply.clock);
      ++at.count;
    }
    if (last) at.seen = api::encoded_key(at.keyspace, *last);
    if (taken < reply.items.size()) {
      return at.done(at.cursor_to(api::encoded_key(at.keyspace, reply.items[taken].key)));
    }
    if (reply.scan_resume.empty()) return at.done(std::string());
    at.left.start = reply.scan_resume;
    if (at.is_full() || at.reads == kReadsMax) return at.done(at.cursor_to(at.left.start));
    read_on(std::move(page));
  });
}

}  // namespace

Result<api::KeyRange> list_range(api::KeyspaceRef keyspace, std::string_view start, std::string_view end) {
  api::KeyRange range = api::keyspace_range(keyspace);
  if (start.empty() && end.empty()) return range;
  if (keyspace.kind != api::KeyspaceKind::kRange) {
    return invalid_argument("start and end need a range keyspace; the keys of this one have no order");
  }
  if (!start.empty()) range.start = api::encoded_key(keyspace, start);
  if (!end.empty()) range.end = api::encoded_key(keyspace, end);
  return range;
}

std::optional<double> list_progress(api::KeyspaceRef keyspace, std::string_view cursor) {
  if (keyspace.kind != api::KeyspaceKind::kHash) return std::nullopt;
  if (cursor.empty()) return 1.0;
  return static_cast<double>(api::slot_of_encoded(cursor.substr(api::keyspace_prefix(keyspace).size())).value()) /
         api::kSlotCount;
}

void list_page(api::KvService& kv, const ListRequest& request, ListItem add, ListDone done) {
  api::KeyRange left = request.range;
  if (request.keyspace.kind == api::KeyspaceKind::kRange && !request.prefix.empty()) {
    const std::string first = api::encoded_key(request.keyspace, request.prefix);
    const std::string after = api::after_prefix(first);
    left.start = std::max(left.start, first);
    if (!after.empty() && (left.end.empty() || after < left.end)) left.end = after;
  }
  if (!request.cursor.empty()) {
    const api::KeyRange all = api::keyspace_range(request.keyspace);
    const bool is_inside = request.cursor >= all.start && (all.end.empty() || request.cursor < all.end);
    if (!is_inside || request.cursor.size() > api::kEncodedKeyBytesMax) {
      return done(invalid_argument("the cursor is from a list of another keyspace"));
    }
    left.start = std::max(left.start, request.cursor);
  }
  read_on(std::unique_ptr<Page>(new Page{.kv = kv,
                                         .keyspace = request.keyspace,
                                         .level = request.level,
                                         .prefix = request.prefix,
                                         .pattern = request.pattern,
                                         .left = left,
                                         .seen = left.start,
                                         .keys_max = request.keys_max,
                                         .values = request.values,
                                         .add = std::move(add),
                                         .done = std::move(done)}));
}

}  // namespace flux::server
