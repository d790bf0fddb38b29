// Commands about all keys of a keyspace: SCAN, KEYS, DBSIZE, RANDOMKEY, FLUX.SCAN.
#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "api/limits.h"
#include "api/read_codec.h"
#include "api/slot.h"
#include "base/byte_budget.h"
#include "base/glob.h"
#include "base/text.h"
#include "server/resp/cluster/cluster_map.h"
#include "server/resp/keys/scan_cursor.h"
#include "server/resp/scripts/running_script.h"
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
bool is_visible(const acl::User& user, acl::CommandId command, std::string_view database, std::string_view key) {
  return user.may_everything() ||
         user.may({.command = command, .database = database, .keys = {&key, 1}, .access = acl::kReads});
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
  const api::SlotOwners* owners = nullptr;  // as owners_for()
  api::KeyspaceRef keyspace;
  std::string database;  // its name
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
        if (at.listing &&
            !(glob_match(at.pattern, item.key) && is_visible(at.account->user, kKeys, at.database, item.key)))
          continue;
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

  ScanWalk(Session& of, ScanArguments asked)
      : session(&of),
        owners(owners_for(of)),
        keyspace(of.keyspace()),
        database(of.keyspace_name()),
        slot(of.open_slot()),
        account(of.principal().account()),
        left(range_of_pattern(keyspace, asked.pattern.value_or("*"))),
        page(std::move(asked), keyspace) {
    left.start = std::max(left.start, page.start());
  }

  static void next(std::unique_ptr<ScanWalk> walk) {
    ScanWalk& w = *walk;
    const api::KeyRange part = next_part(w.owners, w.left);
    if (part.empty()) return w.page.end(), w.reply();
    ++w.reads;
    // The later requests are for the rest of a large section.
    const size_t keys_max = std::min(std::max(w.page.asked().count, kReadKeysMin) * w.reads, api::kScanKeysMax);
    const bool tells_documents = w.page.asked().asks_for_documents() && w.session->has_version(kVersion4);
    const api::ReadRequest request{
        .what =
            api::ScanRequest{
                .start = part.start, .end = part.end, .keys_max = keys_max, .tells_documents = tells_documents},
        .keyspace = w.keyspace};
    w.session->kv().read(request, [walk = std::move(walk), end = part.end](const api::ReadReply& read) mutable {
      ScanWalk& at = *walk;
      if (!read.status.ok()) return at.session->complete(at.slot, [&](Reply& reply) { reply.error(read.status); });
      at.take(read, end) ? next(std::move(walk)) : at.reply();
    });
  }

  // Takes the keys that were read up to `end`. Returns false if the reply is complete.
  bool take(const api::ReadReply& read, const std::string& end) {
    for (const api::Item& item : read.items) {
      if (!page.add(item.key, is_visible(account->user, kScan, database, item.key))) return false;
      if (!page.asked().asks_for(item.type) && !item.is_document) of_other_types.emplace(item.key);
    }
    left.start = read.scan_resume.empty() ? end : read.scan_resume;
    if (left.start.empty() || left.empty()) return page.end(), false;
    return page.reach(left.start) && (reads < kReadsMax || !page.may_end_early());
  }

  void reply() const {
    session->complete(slot, [&](Reply& reply) {
      page.write(reply, [&](const std::string& key) { return !of_other_types.contains(key); });
    });
  }

  const SessionPtr session;
  const api::SlotOwners* const owners;  // as owners_for()
  const api::KeyspaceRef keyspace;
  const std::string database;  // its name
  const uint64_t slot;
  const access::AccountPtr account;  // sees only his keys
  api::KeyRange left;                // the encoded keys that have not been read
  ScanPage page;
  size_t reads = 0;
  std::set<std::string> of_other_types;
};

// Asks for random keys until the user may read one of them.
struct RandomKeySearch {
  static constexpr int kReadsMax = 100;

  explicit RandomKeySearch(Session& of)
      : session(&of),
        keyspace(of.keyspace()),
        database(of.keyspace_name()),
        account(of.principal().account()),
        slot(of.open_slot()) {}

  static void next(std::unique_ptr<RandomKeySearch> search) {
    const api::ReadRequest request{.what = api::RandomKeyRequest{}, .keyspace = search->keyspace};
    api::KvService& kv = search->session->kv();
    kv.read(request, [search = std::move(search)](const api::ReadReply& answer) mutable {
      static const acl::CommandId kCommand = acl::find_command("randomkey");
      const bool is_found = answer.status.ok() && !answer.items.empty();
      const std::string_view key = is_found ? answer.items.front().key : std::string_view();
      const bool may = is_visible(search->account->user, kCommand, search->database, key);
      if (is_found && !may && ++search->reads < kReadsMax) return next(std::move(search));
      search->session->complete(search->slot, [&](Reply& reply) {
        if (!answer.status.ok()) return reply.error(answer.status);
        is_found&& may ? reply.bulk(key) : reply.null();
      });
    });
  }

  const SessionPtr session;
  const api::KeyspaceRef keyspace;
  const std::string database;  // its name
  const access::AccountPtr account;
  const uint64_t slot;
  int reads = 0;
};

std::unique_ptr<KeysWalk> walk_of(Session& session) {
  auto walk = std::make_unique<KeysWalk>(SessionPtr(&session));
  walk->account = session.principal().account();
  walk->owners = owners_for(session);
  walk->keyspace = session.keyspace();
  walk->database = session.keyspace_name();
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

// --- In a script, which has all keys at hand -------------------------------------------------------------------------

bool is_visible(RunningScript& script, std::string_view key) {
  return is_visible(script.user(), script.command().rule, script.keyspace_name(), key);
}

void dbsize_in_script(Call& call, Arguments) {
  RunningScript& script = script_of(call);
  int64_t count = 0;
  const Status status = script.store().for_each_key({}, [&](std::string_view) { return ++count > 0; });
  status.ok() ? script.reply().integer(count) : script.reply().error(status);
}

void keys_in_script(Call& call, Arguments arguments) {
  RunningScript& script = script_of(call);
  if (arguments[1].size() > kPatternBytesMax)
    return call.refuse(fmt::format("the pattern is longer than {} bytes", kPatternBytesMax));
  std::string keys;
  size_t count = 0;
  const Status status = script.store().for_each_key({}, [&](std::string_view key) {
    if (!glob_match(arguments[1], key) || !is_visible(script, key)) return true;
    Reply(keys, 2).bulk(key);
    ++count;
    return keys.size() <= api::kReadBytesMax;
  });
  if (!status.ok()) return script.reply().error(status);
  if (keys.size() > api::kReadBytesMax)
    return call.refuse(fmt::format("the keys that match have more than {} bytes", api::kReadBytesMax));
  script.reply().array(count);
  script.reply().encoded(keys);
}

void randomkey_in_script(Call& call, Arguments) {
  RunningScript& script = script_of(call);
  const auto slot = static_cast<uint16_t>(scan_order(std::to_string(script.draw())) % api::kSlotCount);
  std::optional<std::string> found;
  for (const std::string& from : {ScanPage({.cursor = {.section = slot}}, call.keyspace()).start(), std::string()}) {
    const Status status = script.store().for_each_key(from, [&](std::string_view key) {
      if (!found && is_visible(script, key)) found = key;
      return !found;
    });
    if (!status.ok()) return script.reply().error(status);
  }
  found ? script.reply().bulk(*found) : script.reply().null();
}

bool has_type_in_script(RunningScript& script, std::string_view key, const ScanArguments& asked) {
  const api::Aspect aspect = asked.asks_for_documents() ? api::Aspect::kIsDocument : api::Aspect::kNothing;
  const api::Command look = api::Look{.key = key, .query = {.aspect = aspect}};
  api::WriteReply done = script.store().run({&look, 1});
  if (!done.status.ok()) return false;
  api::OwnedReadReply seen;
  seen.assign(std::span(done.results));
  const api::Item& item = seen.view().items.front();
  return asked.asks_for_documents() ? item.value == write_fields(api::Numbers{1}) : asked.asks_for(item.type);
}

void scan_in_script(Call& call, Arguments arguments) {
  RunningScript& script = script_of(call);
  Result<ScanArguments> asked = read_scan_arguments(arguments, call.keyspace());
  if (!asked.ok()) return script.reply().error(asked.status());
  ScanPage page(*std::move(asked), call.keyspace());
  bool goes_on = true;
  const Status status = script.store().for_each_key(
      page.start(), [&](std::string_view key) { return goes_on = page.add(key, is_visible(script, key)); });
  if (!status.ok()) return script.reply().error(status);
  if (goes_on) page.end();
  page.write(script.reply(), [&](const std::string& key) { return has_type_in_script(script, key, page.asked()); });
}

}  // namespace

static void cmd_dbsize(Session& session, Arguments) {
  if (owners_for(session) != nullptr) return count_own_keys(session);
  session.read({.what = api::CountRequest{}}, [](commands::Reply& reply, const api::ReadReply& answer, int64_t) {
    reply.integer(static_cast<int64_t>(answer.count));
  });
}

static void cmd_keys(Session& session, Arguments arguments) {
  if (arguments[1].size() > kPatternBytesMax) {
    return session.reply_error(fmt::format("ERR the pattern is longer than {} bytes", kPatternBytesMax));
  }
  std::unique_ptr<KeysWalk> walk = walk_of(session);
  walk->pattern = arguments[1];
  walk->left = range_of_pattern(walk->keyspace, walk->pattern);
  KeysWalk::next(std::move(walk));
}

static void cmd_scan(Session& session, Arguments arguments) {
  const api::KeyspaceRef keyspace = session.keyspace();
  Result<ScanArguments> asked = read_scan_arguments(arguments, keyspace);
  if (!asked.ok()) return session.reply([&](Reply& reply) { reply.error(asked.status()); });
  ScanWalk::next(std::make_unique<ScanWalk>(session, *std::move(asked)));
}

// A user who may read only some keys gets one of those, or null if it is not found soon.
static void cmd_randomkey(Session& session, Arguments) {
  RandomKeySearch::next(std::make_unique<RandomKeySearch>(session));
}

// An empty bound is no bound. The reply has the key to go on with (null after the last page), then the page.
static void cmd_flux_scan(Session& session, Arguments arguments) {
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
  if (!session.principal().account()->user.may({.command = session.command().rule,
                                                .database = session.keyspace_name(),
                                                .keys = {&prefix, 1},
                                                .are_prefixes = true})) {
    return session.reply_error(
        "NOPERM this user has no permissions to access all keys of the range: it must be within one of its patterns");
  }
  const std::string start = api::encoded_key(keyspace, arguments[1]);
  const std::string end = arguments[2].empty() ? std::string() : api::encoded_key(keyspace, arguments[2]);
  session.read(
      {.what = api::ScanRequest{.start = start, .end = end, .keys_max = count, .values = values}},
      [](commands::Reply& reply, const api::ReadReply& page, int64_t with_values) {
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

void add_scan_commands(Rows& rows) {
  constexpr Rules kLists = kAfterWrites.with(InMulti::kListsKeys).with(InScript::kRuns);
  rows.group = "server";
  add_command<cmd_dbsize>(rows, "dbsize", "", 1, kNoKeys, kLists, "Returns the number of keys.",
                          {.run_in_script = dbsize_in_script});
  rows.group = "generic";
  add_command<cmd_flux_scan>(rows, "flux.scan", "start end [COUNT count] [VALUES]", -3, kNoKeys,
                             kAfterWrites.with(InScript::kUnsupported), "Returns a page of a range of keys, in order.");
  add_command<cmd_keys>(rows, "keys", "pattern", 2, kNoKeys, kLists, "Returns all keys that match a pattern.",
                        {.run_in_script = keys_in_script});
  add_command<cmd_randomkey>(rows, "randomkey", "", 1, kNoKeys, kLists, "Returns a random key.",
                             {.run_in_script = randomkey_in_script});
  add_command<cmd_scan>(rows, "scan", "cursor [MATCH pattern] [COUNT count] [TYPE type]", -2, kNoKeys, kLists,
                        "Walks the keys, a page at a time.", {.run_in_script = scan_in_script});
}

}  // namespace flux::server::resp
