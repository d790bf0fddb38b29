// Commands about all keys of a keyspace: SCAN, KEYS, DBSIZE, FLUX.SCAN.
#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "api/limits.h"
#include "api/slot.h"
#include "base/byte_budget.h"
#include "base/glob.h"
#include "base/text.h"
#include "server/resp/cluster_map.h"
#include "server/resp/scan_cursor.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// The range of encoded keys that a pattern can match. In a range keyspace it is narrowed by the beginning of the
// pattern.
api::KeyRange range_of_pattern(api::KeyspaceRef keyspace, std::string_view pattern) {
  const std::string prefix = keyspace.kind == api::KeyspaceKind::kRange ? glob_prefix(pattern) : std::string();
  if (prefix.empty()) return api::keyspace_range(keyspace);
  std::string start = api::encoded_key(keyspace, prefix);
  std::string end = api::after_prefix(start);
  return {.start = std::move(start), .end = std::move(end)};
}

// Whether the user may see a key in a list of all keys.
bool is_visible(const access::Account& account, acl::CommandId command, std::string_view key) {
  return account.user.may_everything() ||
         account.user.may({.command = command, .keys = {&key, 1}, .access = acl::kReads});
}

// A reply of KEYS with more than this is refused.
constexpr size_t kKeysBytesMax = 256_MiB;

// The size of a page of FLUX.SCAN without COUNT.
constexpr size_t kFluxScanCount = 1000;

// In cluster mode, SCAN, KEYS and DBSIZE cover only the slots that this node is the master of: clients ask every
// master, and must see each key once. Returns the next range to read in `left`; empty if there is none.
api::KeyRange next_part(const api::SlotOwners* owners, const api::KeyRange& left) {
  if (owners == nullptr || left.empty()) return left;
  constexpr uint16_t kSlotsMax = 1024;  // bounds the time of one look
  const auto is_own = [&](uint16_t slot) { return owners->redirect(Slot(slot)).empty(); };
  const uint16_t at = api::slot_of_encoded(left.start).value();
  uint16_t first = at;
  while (first < api::kSlotCount && !is_own(first)) ++first;
  uint16_t end = first;
  while (end < api::kSlotCount && end - first < kSlotsMax && is_own(end)) ++end;
  return {.start = first == at ? left.start : api::slot_start(first), .end = std::min(left.end, api::slot_start(end))};
}

// Reads all keys of a range, one page per request, and answers the current request with those that match, or with their
// number.
struct KeysWalk {
  static inline const acl::CommandId kKeys = acl::find_command("keys");

  SessionPtr session;
  const api::SlotOwners* owners = nullptr;  // as Session::owners()
  api::KeyspaceRef keyspace;
  uint64_t slot = 0;
  bool listing = true;  // false: only count the keys
  std::string pattern;
  api::KeyRange left;
  std::string found;  // the keys that match, as they are sent
  ByteShare found_bytes;
  access::AccountPtr account;  // sees only his keys
  int64_t count = 0;           // of these; if only counting, of all

  explicit KeysWalk(SessionPtr of) : session(std::move(of)), found_bytes(session->context().waiting_bytes) {}

  static void next(std::unique_ptr<KeysWalk> walk) {
    const api::KeyRange part = next_part(walk->owners, walk->left);
    if (part.empty()) return walk->reply();
    const api::ReadRequest request{
        .what = api::ScanRequest{.start = part.start, .end = part.end, .keys_max = api::kScanKeysMax},
        .keyspace = walk->keyspace};
    api::KvService& kv = walk->session->kv();
    kv.read(request, [walk = std::move(walk), end = part.end](const api::ReadReply& page) mutable {
      KeysWalk& at = *walk;
      if (at.session->closed()) return at.reply();
      if (!page.status.ok()) {
        return at.session->complete(at.slot, [&](Reply& reply) { reply.error(page.status); });
      }
      Reply keys(at.found, at.session->settings().protocol);
      for (const api::Item& item : page.items) {
        if (at.listing && !(glob_match(at.pattern, item.key) && is_visible(*at.account, kKeys, item.key))) continue;
        if (at.listing) keys.bulk(item.key);
        ++at.count;
      }
      at.found_bytes.set(at.found.size());
      const bool is_small = at.found.size() <= ByteShare::kSmallBytes;
      if (at.found.size() > kKeysBytesMax || (!is_small && at.found_bytes.is_budget_exceeded())) {
        return at.session->complete(
            at.slot, [](Reply& reply) { reply.error("ERR too many keys match for one reply; use SCAN"); });
      }
      at.left.start = page.scan_resume.empty() ? end : page.scan_resume;
      // An empty end is the end of all keys.
      if (at.left.start.empty() || at.left.empty()) return at.reply();
      next(std::move(walk));
    });
  }

  void reply() const {
    session->complete(slot, [&](Reply& reply) {
      if (!listing) return reply.integer(count);
      reply.array(static_cast<size_t>(count));
      reply.encoded(found);
    });
  }
};

// Reads one page for SCAN. Goes on through groups without keys until it has enough keys or has made kReadsMax requests.
struct ScanWalk {
  static inline const acl::CommandId kScan = acl::find_command("scan");
  static constexpr size_t kReadsMax = 64;
  static constexpr size_t kReadKeysMin = 128;  // fewer keys would not make a request cheaper

  SessionPtr session;
  const api::SlotOwners* owners = nullptr;  // as Session::owners()
  api::KeyspaceRef keyspace;
  uint64_t slot = 0;
  std::optional<std::string> pattern;
  access::AccountPtr account;       // sees only his keys
  std::optional<std::string> type;  // in lower case
  size_t wanted = 10;
  ScanCursor cursor;                   // where the walk goes on
  api::KeyRange left;                  // the encoded keys that have not been read
  std::optional<ScanSection> section;  // the keys of cursor.section; nullopt: none has been read
  size_t reads = 0;
  std::vector<std::string> found;
  std::set<std::string> of_other_types;  // they count towards the page, but are not shown

  static void next(std::unique_ptr<ScanWalk> walk) {
    ScanWalk& w = *walk;
    const api::KeyRange part = next_part(w.owners, w.left);
    if (part.empty()) return w.reply(!w.section || w.leave() ? ScanCursor() : w.cursor);
    ++w.reads;
    // The later requests are for the rest of a large section.
    const size_t keys_max = std::min(std::max(w.wanted, kReadKeysMin) * w.reads, api::kScanKeysMax);
    const api::ReadRequest request{.what = api::ScanRequest{.start = part.start, .end = part.end, .keys_max = keys_max},
                                   .keyspace = w.keyspace};
    w.session->kv().read(request, [walk = std::move(walk), end = part.end](const api::ReadReply& page) mutable {
      ScanWalk& at = *walk;
      if (!page.status.ok()) {
        return at.session->complete(at.slot, [&](Reply& reply) { reply.error(page.status); });
      }
      if (!at.take(page, end)) return at.reply(at.cursor);
      next(std::move(walk));
    });
  }

  // Takes the keys of a page that was read up to `end`. Returns false if the reply is complete.
  bool take(const api::ReadReply& page, const std::string& end) {
    for (const api::Item& item : page.items) {
      const uint16_t of_key = keyspace.kind == api::KeyspaceKind::kHash ? api::slot_of(item.key).value() : uint16_t{0};
      if (!enter(of_key)) return false;
      if (!section) section.emplace(cursor.order);
      // A cursor has the hash of the next key, so it must not come from a key that the user may not see.
      if (!is_visible(*account, kScan, item.key)) continue;
      section->add(item.key);
      if (type && *type != api::name_of(item.type)) of_other_types.emplace(item.key);
    }
    left.start = page.scan_resume.empty() ? end : page.scan_resume;
    if (left.start.empty() || left.empty()) {
      if (section && !leave()) return false;
      cursor = {};
      return false;
    }
    if (!enter(section_at(left.start))) return false;
    // Cursor 0 would tell the client that the walk is complete.
    return section.has_value() || reads < kReadsMax || cursor.number() == 0;
  }

  // Moves the cursor to a section. Returns false if the reply is complete before that.
  bool enter(uint16_t next_section) {
    if (next_section == cursor.section) return true;
    if (section && !leave()) return false;
    cursor = {.section = next_section, .order = 0};
    return found.size() < wanted;
  }

  // Takes keys of the current section, which has been read. Returns false if some are left.
  bool leave() {
    const std::optional<uint64_t> rest = section->take(wanted - found.size(), found);
    section.reset();
    cursor.order = rest.value_or(0);
    return !rest;
  }

  uint16_t section_at(std::string_view encoded) const {
    if (keyspace.kind != api::KeyspaceKind::kHash) return 0;
    return api::slot_of_encoded(encoded.substr(api::keyspace_prefix(keyspace).size())).value();
  }

  void reply(ScanCursor next_cursor) const {
    std::vector<std::string_view> shown_keys;
    for (const std::string& key : found) {
      const bool is_wanted = !of_other_types.contains(key) && (!pattern || glob_match(*pattern, key));
      if (is_wanted) shown_keys.push_back(key);
    }
    session->complete(slot, [&](Reply& reply) {
      reply.array(2);
      reply.bulk(fmt::format("{}", next_cursor.number()));
      reply.array(shown_keys.size());
      for (const std::string_view key : shown_keys) reply.bulk(key);
    });
  }
};

std::unique_ptr<KeysWalk> walk_of(Session& session) {
  auto walk = std::make_unique<KeysWalk>(SessionPtr(&session));
  walk->account = session.principal().account();
  walk->owners = session.owners();
  walk->keyspace = session.keyspace();
  walk->slot = session.open_slot();
  return walk;
}

// In cluster mode: answers with the number of keys in the slots of this node. Many keys are only estimated, because
// they would have to be read.
void count_own_keys(Session& session) {
  constexpr uint64_t kReadMax = 100'000;
  std::unique_ptr<KeysWalk> walk = walk_of(session);
  walk->listing = false;
  walk->left = api::keyspace_range(walk->keyspace);
  api::AdminService& admin = session.context().admin;
  admin.cluster(ConfigNum(), [walk = std::move(walk)](const Result<api::ClusterView>& view) mutable {
    uint64_t estimate = 0;
    if (view.ok()) {
      for (const api::ShardView& shard : view->shards) {
        const bool own = shard.keyspace == api::kDefaultKeyspaceName &&
                         walk->owners->redirect(api::slot_of_encoded(shard.start)).empty();
        if (own) estimate += shard.keys;
      }
    }
    if (estimate <= kReadMax) return KeysWalk::next(std::move(walk));
    walk->count = static_cast<int64_t>(estimate);
    walk->reply();
  });
}

}  // namespace

void cmd_dbsize(Session& session, Arguments) {
  if (session.owners() != nullptr) return count_own_keys(session);
  session.read({.what = api::CountRequest{}}, [](Reply& reply, const api::ReadReply& answer, int64_t) {
    reply.integer(static_cast<int64_t>(answer.count));
  });
}

void cmd_keys(Session& session, Arguments arguments) {
  if (arguments[1].size() > kPatternBytesMax) {
    return session.reply_error(fmt::format("ERR the pattern is longer than {} bytes", kPatternBytesMax));
  }
  std::unique_ptr<KeysWalk> walk = walk_of(session);
  walk->pattern = arguments[1];
  walk->left = range_of_pattern(walk->keyspace, walk->pattern);
  KeysWalk::next(std::move(walk));
}

// SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]
void cmd_scan(Session& session, Arguments arguments) {
  const api::KeyspaceRef keyspace = session.keyspace();
  Result<ScanArguments> asked = read_scan_arguments(arguments, keyspace);
  if (!asked.ok()) return session.reply([&](Reply& reply) { reply.error(asked.status()); });
  auto walk = std::make_unique<ScanWalk>();
  walk->pattern = std::move(asked->pattern);
  walk->wanted = asked->count;
  walk->type = std::move(asked->type);
  walk->session = SessionPtr(&session);
  walk->account = session.principal().account();
  walk->owners = session.owners();
  walk->keyspace = keyspace;
  walk->slot = session.open_slot();
  walk->cursor = asked->cursor;
  walk->left = range_of_pattern(keyspace, walk->pattern.value_or("*"));
  if (keyspace.kind == api::KeyspaceKind::kHash) {
    walk->left.start = api::keyspace_prefix(keyspace) + api::slot_start(asked->cursor.section);
  }
  ScanWalk::next(std::move(walk));
}

// FLUX.SCAN start end [COUNT n] [VALUES]: returns the keys from `start` up to `end`, in order; an empty bound is no
// bound. The reply has the key to go on with (null after the last page), then the page.
void cmd_flux_scan(Session& session, Arguments arguments) {
  const api::KeyspaceRef keyspace = session.keyspace();
  if (keyspace.kind != api::KeyspaceKind::kRange) {
    return session.reply_error("ERR FLUX.SCAN needs a range keyspace; use SCAN for this one");
  }
  size_t count = kFluxScanCount;
  bool values = false;
  for (size_t i = 3; i < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "values")) {
      values = true;
    } else if (equals_ignoring_case(arguments[i], "count") && i + 1 < arguments.size()) {
      const std::optional<int64_t> number = parse_integer(arguments[++i]);
      if (!number) return session.reply_error(kNotInteger);
      if (*number < 1) return session.reply_error(kSyntaxError);
      count = static_cast<size_t>(std::min<int64_t>(*number, api::kScanKeysMax));
    } else {
      return session.reply_error(kSyntaxError);
    }
  }
  const std::string_view prefix = acl::prefix_of_range(arguments[1], arguments[2]);
  if (!session.principal().account()->user.may(
          {.command = rule_name(session.command(), arguments), .keys = {&prefix, 1}, .are_prefixes = true})) {
    return session.reply_error(
        "NOPERM this user has no permissions to access all keys of the range: it must be within one of its patterns");
  }
  const std::string start = api::encoded_key(keyspace, arguments[1]);
  const std::string end = arguments[2].empty() ? std::string() : api::encoded_key(keyspace, arguments[2]);
  session.read(
      {.what = api::ScanRequest{.start = start, .end = end, .keys_max = count, .values = values}},
      [](Reply& reply, const api::ReadReply& page, int64_t with_values) {
        reply.array(2);
        page.scan_resume.empty() ? reply.null() : reply.bulk(api::decoded_key(page.scan_resume));
        reply.array(page.items.size() * (with_values != 0 ? 2 : 1));
        for (const api::Item& item : page.items) {
          reply.bulk(item.key);
          if (with_values != 0)
            item.type == api::ValueType::kString&& item.omitted_bytes == 0 ? reply.bulk(item.value) : reply.null();
        }
      },
      values ? 1 : 0);
}

}  // namespace flux::server::resp
