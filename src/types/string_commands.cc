// The commands on strings that came after cluster version 1. The older ones are in commands/string_commands.cc.
#include <absl/strings/ascii.h>

#include "types/byte_string.h"
#include "types/expiry_words.h"
#include "types/row.h"
#include "types/xxh3.h"

namespace flux::types {
namespace {

constexpr size_t kDigestDigits = 16;

std::string digest_of(String& string) { return fmt::format("{:016x}", xxh3(string.whole())); }

// IFEQ value | IFNE value | IFDEQ digest | IFDNE digest
struct Comparison {
  bool wants_equal = true;
  bool is_of_digest = false;
  std::string_view operand;
  static void fields(auto& self, auto& io) { io(flags(self.wants_equal, self.is_of_digest), self.operand); }
  static std::optional<Comparison> parse_option(Args& args) {
    constexpr std::string_view kNames[] = {"ifeq", "ifne", "ifdeq", "ifdne"};
    for (size_t i = 0; i < std::size(kNames); ++i) {
      if (!args.option(kNames[i], 1)) continue;
      const Comparison comparison{.wants_equal = i % 2 == 0, .is_of_digest = i >= 2, .operand = args.word()};
      const bool is_hex = comparison.operand.find_first_not_of("0123456789abcdefABCDEF") == std::string_view::npos;
      if (comparison.is_of_digest && (comparison.operand.size() != kDigestDigits || !is_hex))
        args.fail("must be exactly 16 hexadecimal characters");
      return comparison;
    }
    return std::nullopt;
  }
  bool holds_for(String& string) const {
    if (!string.exists()) return !wants_equal;
    if (is_of_digest) return is_word(operand, digest_of(string)) == wants_equal;
    return (string.size() == operand.size() && string.whole() == operand) == wants_equal;
  }
};

void replace_string(Keys& keys, size_t place, std::string_view value, const NewExpiry& expiry) {
  keys.check(check_string_size(value.size(), keys.limits().written_string_bytes));
  if (!keys.ok()) return;
  const std::optional<WallMillis> kept = expiry.keeps ? keys.deadline(place) : std::nullopt;
  String& string = keys.create<String>(place);
  value.size() > api::kValueBytesMax ? string.write(0, value) : string.assign(std::string(value));
  keys.set_deadline(string, expiry.time ? expiry.time->deadline(keys.now()) : kept);
  keys.save(string, "set");
  if (expiry.time) keys.save(string, "expire", 'g');
}

// A SET with a comparison. Any other is an api::Put.
struct StringSetIf {
  std::string_view value;
  Comparison comparison;
  NewExpiry expiry;
  bool returns_old = false;
  static void fields(auto& self, auto& io) { io(self.value, self.comparison, self.expiry, self.returns_old); }
  static StringSetIf parse(Args& args) {
    args.key();
    StringSetIf set{.value = args.word()};
    std::optional<Comparison> given;
    for (bool has_taken = true; has_taken;) {
      has_taken = set.expiry.parse_option(args, 1) || (!given && (given = Comparison::parse_option(args)));
      if (args.option("get")) has_taken = set.returns_old = true;
    }
    given ? void(set.comparison = *given) : args.fail();
    return set;
  }
  void run(Keys& keys, Answer& answer) const {
    String& old = keys.open<String>(0);
    const bool holds = comparison.holds_for(old);
    if (returns_old) old.exists() ? answer.string(old.whole()) : answer.null();
    if (!returns_old) holds ? answer.ok() : answer.null();
    if (holds) replace_string(keys, 0, value, expiry);
  }
};

struct StringsSet {
  Words values;  // one for each key
  Presence presence;
  NewExpiry expiry;
  static void fields(auto& self, auto& io) { io(self.values, self.presence, self.expiry); }
  static StringsSet parse(Args& args) {
    StringsSet set;
    for (uint64_t left = args.at_least(1, "invalid numkeys value or out of range"); left > 0 && args.ok(); --left) {
      args.key();
      set.values.push_back(args.word());
    }
    while (set.presence.parse_option(args) || set.expiry.parse_option(args, 1)) {
    }
    return set;
  }
  void run(Keys& keys, Answer& answer) const {
    if (values.size() != keys.size()) return keys.fail("each key needs a value");
    for (size_t i = 0; i < keys.size() && presence.any(); ++i) {
      if (!presence.allows(keys.type(i).has_value())) return answer.integer(0);
    }
    for (size_t i = 0; i < keys.size(); ++i) replace_string(keys, i, values[i], expiry);
    answer.integer(1);
  }
};

struct StringDeleteIf {
  std::optional<Comparison> comparison;
  bool is_delex = false;  // it has its own error for another type
  static void fields(auto& self, auto& io) { io(self.comparison, self.is_delex); }
  static StringDeleteIf parse_equal(Args& args) {
    return args.key(), StringDeleteIf{Comparison{.operand = args.word()}};
  }
  static StringDeleteIf parse(Args& args) {
    args.key();
    if (args.left() != 0 && args.left() != 2) args.fail_arity();
    const StringDeleteIf erase{.comparison = Comparison::parse_option(args), .is_delex = true};
    if (!args.done()) args.fail("Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    return erase;
  }
  void run(Keys& keys, Answer& answer) const {
    const std::optional<api::ValueType> type = keys.type(0);
    if (type && type != String::kType && comparison && is_delex)
      return keys.fail("Key should be of string type if conditions are specified");
    const bool holds = type && (!comparison || comparison->holds_for(keys.open<String>(0)));
    if (holds) keys.erase(0);
    answer.integer(holds ? 1 : 0);
  }
};

struct StringDigest : NoFields {
  void run(Keys& keys, Answer& answer) const {
    String& string = keys.open<String>(0);
    string.exists() ? answer.string(digest_of(string)) : answer.null();
  }
};

// A BITOP that selects bits by the sources that have them. Any other is an api::CombineBits.
struct BitsSelect {
  // DIFF, DIFF1, ANDOR and ONE.
  enum class Which : uint8_t { kOnlyInFirst = 1, kOnlyInOthers = 2, kInFirstAndOthers = 3, kInOne = 4 };
  friend constexpr Which last_of(Which) { return Which::kInOne; }

  Which which = Which::kOnlyInFirst;
  static void fields(auto& self, auto& io) { io(self.which); }
  static BitsSelect parse(Args& args) {
    using enum Which;
    const std::string name = absl::AsciiStrToUpper(std::string(args.peek()));
    const BitsSelect select{args.option("diff")           ? kOnlyInFirst
                            : args.option("diff1")        ? kOnlyInOthers
                            : args.either("andor", "one") ? kInFirstAndOthers
                                                          : kInOne};
    if (select.which != kInOne && args.left() < 3)
      args.fail(fmt::format("BITOP {} must be called with at least two source keys.", name));
    args.keys(args.left());
    return select;
  }

  // Returns the size of the longest source, and 0 after an error.
  static uint64_t check_sources(Keys& keys) {
    uint64_t longest = 0;
    for (size_t i = 1; i < keys.size(); ++i) longest = std::max(longest, keys.open<String>(i).size());
    if (longest > api::kCombinedBytesMax) {
      keys.check(
          {ErrorCode::kTooLarge, fmt::format("BITOP takes strings of at most {} MiB", api::kCombinedBytesMax / 1_MiB)});
    }
    if (longest * (keys.size() - 1) > api::kCombinedSourcesBytesMax) {
      keys.check({ErrorCode::kTooLarge, fmt::format("BITOP combines at most {} MiB; name fewer keys",
                                                    api::kCombinedSourcesBytesMax / 1_MiB)});
    }
    return keys.ok() ? longest : 0;
  }
  // Returns a piece of the result.
  std::string select(Keys& keys, std::span<const String* const> sources, uint64_t offset, size_t bytes) const {
    std::string result = sources.front()->read(offset, bytes);
    result.resize(bytes);
    std::string others(bytes, '\0');                                 // the bits that any other source has
    std::string repeated(which == Which::kInOne ? bytes : 0, '\0');  // the bits that several others have
    for (const String* const source : sources.subspan(1)) {
      const std::string piece = source->read(offset, bytes);
      for (size_t i = 0; i < std::min(piece.size(), repeated.size()); ++i)
        repeated[i] = static_cast<char>(repeated[i] | (others[i] & piece[i]));
      for (size_t i = 0; i < piece.size(); ++i) others[i] |= piece[i];
      keys.count(piece.size() / WorkMeter::kStepBytes + 1);
    }
    const auto keep = [&](auto bits_at) {
      for (size_t i = 0; i < bytes; ++i) result[i] = static_cast<char>(bits_at(i));
    };
    if (which == Which::kOnlyInFirst) keep([&](size_t i) { return result[i] & ~others[i]; });
    if (which == Which::kOnlyInOthers) keep([&](size_t i) { return ~result[i] & others[i]; });
    if (which == Which::kInFirstAndOthers) keep([&](size_t i) { return result[i] & others[i]; });
    if (which == Which::kInOne) keep([&](size_t i) { return (result[i] ^ others[i]) & ~repeated[i]; });
    keys.count(bytes / WorkMeter::kStepBytes);
    return result;
  }
  void run(Keys& keys, Answer& answer) const {
    constexpr uint64_t kPieceBytes = 64_KiB;
    const uint64_t size = check_sources(keys);
    answer.integer(size);
    if (size == 0) return keys.erase(0);
    std::vector<const String*> sources;
    for (size_t i = 1; i < keys.size(); ++i) sources.push_back(&keys.open<String>(i));
    String& destination = keys.create<String>(0);
    std::string packed;
    for (uint64_t offset = 0; offset < size && keys.ok(); offset += kPieceBytes) {
      const std::string piece = select(keys, sources, offset, std::min(kPieceBytes, size - offset));
      size > api::kValueBytesMax ? destination.write(offset, piece) : void(packed += piece);
    }
    if (size <= api::kValueBytesMax) destination.assign(std::move(packed));
    keys.save(destination, "set");
  }
};

}  // namespace

Rows string_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<StringSetIf>(v2, 140, "set", -5, kOneKey, kGrows, kAll, "Sets a value if a comparison holds."),
      row<StringsSet>(v2, 141, "msetex", -4, kCountedKeys, kGrows, kSmall, "Sets several values with one expiry.",
                      "numkeys (key value) ... [NX|XX] [(EX|PX|EXAT|PXAT) time|KEEPTTL]"),
      row<StringDeleteIf>(v2, 142, "delex", -2, kOneKey, kFrees, kAll, "Deletes a key if a comparison holds.",
                          "key [(IFEQ|IFNE) value|(IFDEQ|IFDNE) digest]"),
      row<StringDeleteIf, &StringDeleteIf::parse_equal>(v2, 143, "delifeq", 3, kOneKey, kFrees, kSmall,
                                                        "Deletes a key if it has this value.", "key value"),
      row<StringDigest, parse_keys<StringDigest>>(v2, 144, "digest", 2, kOneKey, kReads, kAll,
                                                  "Returns the XXH3 hash of a value.", "key"),
      row<BitsSelect>(kVersion3, 231, "bitop", -4, kCountedKeys, kGrows, kAll, "Selects bits of values."),
  };
}

}  // namespace flux::types
