// The commands on hashes that came after cluster version 1. The older ones are in commands/hash_commands.cc.
//
// A hash has no undo, so each command checks its fields and writes all large texts of its answer before any change.
#include <set>

#include "types/expiry_words.h"
#include "types/hash.h"
#include "types/row.h"

namespace flux::types {
namespace {

constexpr int kNoField = -2;
constexpr int kNoDeadline = -1;
constexpr std::string_view kWrongCount = "numfields should be greater than 0 and match the provided number of fields";

// FIELDS count, and `width` words for each field.
Words parse_fields(Args& args, size_t width = 1) {
  if (!args.option("fields")) args.fail();
  const auto count = static_cast<uint64_t>(args.integer());
  if (count == 0 || count != args.left() / width || args.left() % width != 0) args.fail(kWrongCount);
  return args.rest();
}

bool is_at_fields(const Args& args) { return args.done() || is_word(args.peek(), "fields"); }

// Opens the hash for a command that has `width` words for each field.
Hash& open_hash(Keys& keys, const Words& words, size_t width = 1) {
  Hash& hash = keys.open<Hash>(0);
  if (keys.allows(words.size() / width, keys.limits().fields)) keys.check(hash.check_named(words, width));
  return hash;
}

// Reads nothing once the command has failed.
std::optional<Hash::Field> find_field(Keys& keys, const Hash& hash, std::string_view name) {
  return keys.ok() ? keys.take(hash.find(name)) : std::nullopt;
}

// Changes the deadlines of fields, and saves the hash with their events.
class DeadlineChanges {
 public:
  DeadlineChanges(Keys& keys, Hash& hash) : keys_(keys), hash_(hash) {}

  // Returns whether the field stays.
  bool set(std::string_view name, Hash::Field field, WallMillis deadline) {
    const bool stays = deadline > keys_.now();
    if (deadline == kNever && field.deadline == kNever) return stays;
    keys_.take(stays ? hash_.set(name, std::string(field.value), deadline) : hash_.erase(name));
    event_ = !stays ? "hexpired" : deadline == kNever ? "hpersist" : "hexpire";
    return stays;
  }
  void save() {
    if (!event_.empty()) keys_.save(hash_, event_);
  }

 private:
  Keys& keys_;
  Hash& hash_;
  std::string_view event_;
};

// Answers with the values of fields. `once`: a field that is named again has no value. Returns the fields that exist.
std::set<std::string_view> answer_values(Keys& keys, const Hash& hash, const Words& names, bool once, Answer& answer) {
  std::set<std::string_view> found;
  answer.array(names.size());
  for (const std::string_view name : names) {
    const std::optional<Hash::Field> field = find_field(keys, hash, name);
    const bool is_first = field && found.insert(name).second;
    is_first || (field && !once) ? answer.string(field->value) : answer.null();
  }
  return keys.ok() ? found : std::set<std::string_view>();
}

struct HashGetDelete {
  Words names;
  static void fields(auto& self, auto& io) { io(self.names); }
  static HashGetDelete parse(Args& args) { return args.key(), HashGetDelete{parse_fields(args)}; }
  uint64_t elements() const { return names.size(); }
  auto& named() { return names; }
  void run(Keys& keys, Answer& answer) const {
    Hash& hash = open_hash(keys, names);
    const std::set<std::string_view> found = answer_values(keys, hash, names, true, answer);
    for (const std::string_view name : found) keys.take(hash.erase(name));
    if (!found.empty()) keys.save(hash, "hdel");
  }
};

struct HashGetExpire {
  std::optional<ExpiryTime> time;
  bool persists = false;
  Words names;
  static void fields(auto& self, auto& io) { io(self.time, self.persists, self.names); }
  static HashGetExpire parse(Args& args) {
    args.key();
    HashGetExpire get{.time = ExpiryTime::parse_option(args, 0)};
    get.persists = !get.time && args.option("persist");
    get.names = parse_fields(args);
    return get;
  }
  uint64_t elements() const { return names.size(); }
  Reach reach() const { return {.writes = time || persists}; }
  auto& named() { return names; }
  void run(Keys& keys, Answer& answer) const {
    Hash& hash = open_hash(keys, names);
    const WallMillis deadline = time ? time->deadline(keys.now()) : kNever;
    const std::set<std::string_view> found = answer_values(keys, hash, names, deadline <= keys.now(), answer);
    if (!reach().writes) return;
    DeadlineChanges changes(keys, hash);
    for (const std::string_view name : found) {
      if (const std::optional<Hash::Field> field = find_field(keys, hash, name)) changes.set(name, *field, deadline);
    }
    changes.save();
  }
};

struct HashSetExpire {
  Presence of_key, of_fields;
  NewExpiry expiry;
  Words pairs;
  static void fields(auto& self, auto& io) { io(self.of_key, self.of_fields, self.expiry, self.pairs); }
  static HashSetExpire parse(Args& args) {
    args.key();
    HashSetExpire set;
    while (set.of_key.parse_option(args) || set.of_fields.parse_option(args, "fnx", "fxx") ||
           set.expiry.parse_option(args, 0)) {
    }
    set.pairs = parse_fields(args, 2);
    return set;
  }
  auto& named() { return pairs; }
  void run(Keys& keys, Answer& answer) const {
    bool is_allowed = of_key.allows(keys.type(0).has_value());
    Hash& hash = open_hash(keys, pairs, 2);
    keys.check(hash.check_pairs(pairs));
    for (size_t i = 0; i < pairs.size() && of_fields.any() && is_allowed && keys.ok(); i += 2) {
      is_allowed = of_fields.allows(keys.take(hash.look_at(pairs[i])).has_value());
    }
    answer.integer(is_allowed ? 1 : 0);
    if (!is_allowed || !keys.ok()) return;
    const WallMillis given = expiry.time ? expiry.time->deadline(keys.now()) : kNever;
    if (given <= keys.now()) return erase_all(keys, hash);
    for (size_t i = 0; i < pairs.size(); i += 2) {
      const std::optional<StoredField> old = expiry.keeps ? keys.take(hash.look_at(pairs[i])) : std::nullopt;
      keys.take(hash.set(pairs[i], pairs[i + 1], old ? old->deadline : given));
    }
    keys.save(hash, "hset");
    if (expiry.time) keys.save(hash, "hexpire");
  }
  void erase_all(Keys& keys, Hash& hash) const {
    bool has_erased = false;
    for (size_t i = 0; i < pairs.size(); i += 2) has_erased = keys.take(hash.erase(pairs[i])) || has_erased;
    if (has_erased) keys.save(hash, "hexpired");
  }
};

struct HashExpire {
  ExpiryTime time;
  Presence of_deadline;
  bool only_later = false;
  bool only_earlier = false;
  Words names;
  static void fields(auto& self, auto& io) {
    io(self.time, self.of_deadline, flags(self.only_later, self.only_earlier), self.names);
  }
  template <ExpiryTime::Unit unit>
  static HashExpire parse_in(Args& args) {
    args.key();
    HashExpire expire{.time = ExpiryTime::parse(args, unit, 0)};
    while (!is_at_fields(args)) {
      bool* const flag = args.option("nx")   ? &expire.of_deadline.only_absent
                         : args.option("xx") ? &expire.of_deadline.only_present
                         : args.option("gt") ? &expire.only_later
                         : args.option("lt") ? &expire.only_earlier
                                             : nullptr;
      flag != nullptr ? void(*flag = true)
                      : args.fail(fmt::format("Unsupported option {}", args.peek().substr(0, 128)));
    }
    if (args.done()) args.fail(kWrongCount);
    if (expire.of_deadline.only_absent && (expire.of_deadline.only_present || expire.only_later || expire.only_earlier))
      args.fail("NX and XX, GT or LT options at the same time are not compatible");
    if (expire.only_later && expire.only_earlier) args.fail("GT and LT options at the same time are not compatible");
    expire.names = parse_fields(args);
    return expire;
  }
  uint64_t elements() const { return names.size(); }
  bool allows(WallMillis old, WallMillis deadline) const {
    return of_deadline.allows(old != kNever) && (!only_later || deadline > old) && (!only_earlier || deadline < old);
  }
  auto& named() { return names; }
  void run(Keys& keys, Answer& answer) const {
    Hash& hash = open_hash(keys, names);
    DeadlineChanges changes(keys, hash);
    const WallMillis deadline = time.deadline(keys.now());
    answer.array(names.size());
    for (const std::string_view name : names) {
      const std::optional<Hash::Field> field = find_field(keys, hash, name);
      answer.integer(!field                                ? kNoField
                     : !allows(field->deadline, deadline)  ? 0
                     : changes.set(name, *field, deadline) ? 1
                                                           : 2);
    }
    changes.save();
  }
};

struct HashPersist {
  Words names;
  static void fields(auto& self, auto& io) { io(self.names); }
  static HashPersist parse(Args& args) { return args.key(), HashPersist{parse_fields(args)}; }
  uint64_t elements() const { return names.size(); }
  auto& named() { return names; }
  void run(Keys& keys, Answer& answer) const {
    Hash& hash = open_hash(keys, names);
    DeadlineChanges changes(keys, hash);
    answer.array(names.size());
    for (const std::string_view name : names) {
      const std::optional<Hash::Field> field = find_field(keys, hash, name);
      answer.integer(!field ? kNoField : field->deadline == kNever ? kNoDeadline : 1);
      if (field) changes.set(name, *field, kNever);
    }
    changes.save();
  }
};

struct HashTimes {
  std::optional<WallMillis> now;  // of the door; nothing: the times count from 1970
  bool in_seconds = false;
  Words names;
  static void fields(auto& self, auto& io) { io(self.now, self.in_seconds, self.names); }
  template <ExpiryTime::Unit unit>
  static HashTimes parse_in(Args& args) {
    using enum ExpiryTime::Unit;
    args.key();
    return {.now = unit <= kMillisFromNow ? std::optional(args.now()) : std::nullopt,
            .in_seconds = unit == kSecondsFromNow || unit == kSecondsUnix,
            .names = parse_fields(args)};
  }
  auto& named() { return names; }
  void run(Keys& keys, Answer& answer) const {
    const Hash& hash = open_hash(keys, names);
    const WallMillis origin = now ? std::max(*now, keys.now()) : WallMillis(0);
    answer.array(names.size());
    for (const std::string_view name : names) {
      const std::optional<Hash::Field> field = find_field(keys, hash, name);
      if (!field || field->deadline == kNever) {
        answer.integer(field ? kNoDeadline : kNoField);
        continue;
      }
      const uint64_t millis = std::max(field->deadline, origin).value() - origin.value();
      answer.integer(in_seconds ? (millis + 500) / 1'000 : millis);
    }
  }
};

template <ExpiryTime::Unit unit>
Row row_of_expire(uint16_t number, std::string_view name, std::string_view summary) {
  return row<HashExpire, &HashExpire::parse_in<unit>>(kVersion2, number, name, -6, kOneKey, kFrees, kSome, summary,
                                                      "key time [NX|XX|GT|LT] FIELDS numfields field ...");
}

template <ExpiryTime::Unit unit>
Row row_of_times(uint16_t number, std::string_view name, std::string_view summary) {
  return row<HashTimes, &HashTimes::parse_in<unit>>(kVersion2, number, name, -5, kOneKey, kReads, kSmall, summary,
                                                    "key FIELDS numfields field ...");
}

}  // namespace

Rows hash_rows() {
  using enum ExpiryTime::Unit;
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<HashGetDelete>(v2, 1, "hgetdel", -5, kOneKey, kFrees, kSome, "Returns fields of a hash and deletes them.",
                         "key FIELDS numfields field ..."),
      row<HashGetExpire>(v2, 2, "hgetex", -5, kOneKey, kFrees, kSome, "Returns fields of a hash and sets their expiry.",
                         "key [(EX|PX|EXAT|PXAT) time|PERSIST] FIELDS numfields field ..."),
      row<HashSetExpire>(v2, 3, "hsetex", -6, kOneKey, kGrows, kSmall, "Sets fields of a hash with their expiry.",
                         "key [NX|XX] [FNX|FXX] [(EX|PX|EXAT|PXAT) time|KEEPTTL] FIELDS numfields (field value) ..."),
      row_of_expire<kSecondsFromNow>(4, "hexpire", "Lets fields expire in some seconds."),
      row_of_expire<kMillisFromNow>(5, "hpexpire", "Lets fields expire in some milliseconds."),
      row_of_expire<kSecondsUnix>(6, "hexpireat", "Lets fields expire at a Unix time in seconds."),
      row_of_expire<kMillisUnix>(7, "hpexpireat", "Lets fields expire at a Unix time in milliseconds."),
      row<HashPersist>(v2, 8, "hpersist", -5, kOneKey, kFrees, kSome, "Removes the expiry of fields.",
                       "key FIELDS numfields field ..."),
      row_of_times<kSecondsFromNow>(9, "httl", "Returns the seconds until fields expire."),
      row_of_times<kMillisFromNow>(10, "hpttl", "Returns the milliseconds until fields expire."),
      row_of_times<kSecondsUnix>(11, "hexpiretime", "Returns the Unix times at which fields expire, in seconds."),
      row_of_times<kMillisUnix>(12, "hpexpiretime", "Returns the Unix times at which fields expire, in milliseconds."),
  };
}

}  // namespace flux::types
