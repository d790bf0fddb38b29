// INCREX: a counter with bounds and a deadline. INCR and its kin are in commands/string_commands.cc.
#include <absl/numeric/int128.h>

#include <cmath>

#include "base/text.h"
#include "types/byte_string.h"
#include "types/expiry_words.h"
#include "types/numbers.h"
#include "types/row.h"

namespace flux::types {
namespace {

// The two kinds of counters. A sum or a difference never overflows `Number`, or else becomes infinite.
struct WholeCounter {
  using Number = absl::int128;
  static constexpr Number kLeast = INT64_MIN, kMost = INT64_MAX;
  static constexpr std::string_view kMalformed = "is not an integer or out of range";
  static constexpr std::string_view kExcess = "applied increment would overflow";
  static constexpr std::string_view kEvent = "incrby";

  static std::optional<Number> parse(std::string_view text) { return parse_integer(text); }
  static Number add(Number a, Number b) { return a + b; }
  static std::string text_of(Number number) { return std::to_string(static_cast<int64_t>(number)); }
  static void tell(Number number, Answer& answer) { answer.integer(static_cast<int64_t>(number)); }
};

struct RealCounter {
  using Number = long double;
  static constexpr FloatBits kBits = float_bits_of(kVersion4);
  static constexpr Number kMost = 0xF.FFFF'FFFF'FFFF'FFFp16380L, kLeast = -kMost;
  static constexpr std::string_view kMalformed = "is not a valid float";
  static constexpr std::string_view kExcess = "applied increment would be Infinity";
  static constexpr std::string_view kEvent = "incrbyfloat";

  static std::optional<Number> parse(std::string_view text) { return parse_float(text, kBits); }
  static Number add(Number a, Number b) { return add_rounded(a, b, kBits); }
  static std::string text_of(Number number) { return format_float(number); }
  static void tell(Number number, Answer& answer) { answer.text(AnswerKind::kDouble, format_float(number)); }
};

template <typename Counter>
struct CounterTerms {
  using Number = Counter::Number;

  static bool fits(Number number) { return Counter::kLeast <= number && number <= Counter::kMost; }
  static Result<Number> read(std::string_view name, std::string_view text) {
    if (const std::optional<Number> number = Counter::parse(text)) return *number;
    return invalid_argument(fmt::format("{} {}", name, Counter::kMalformed));
  }

  Number step = 0;
  Number lower = Counter::kLeast;
  Number upper = Counter::kMost;
};

// The numbers stay text in the log, because a long double has no portable bytes.
struct CounterAdd {
  std::optional<std::string_view> step, lower, upper;
  std::optional<ExpiryTime> expiry;
  bool is_real = false;
  bool saturates = false;
  bool persists = false;
  bool keeps_deadline = false;  // ENX
  static void fields(auto& self, auto& io) {
    io(self.step, self.lower, self.upper, self.expiry,
       flags(self.is_real, self.saturates, self.persists, self.keeps_deadline));
  }

  static CounterAdd parse(Args& args) {
    args.key();
    CounterAdd add;
    while (!args.done()) add.take_option(args);
    const Status valid = add.is_real ? add.terms<RealCounter>().status() : add.terms<WholeCounter>().status();
    if (!valid.ok()) args.fail(valid.message());
    if (add.keeps_deadline && !add.expiry) args.fail("ENX flag requires an expiration");
    return add;
  }
  void take_option(Args& args) {
    if (!step && args.option("byint", 1)) {
      step = args.word();
    } else if (!step && args.option("byfloat", 1)) {
      step = args.word();
      is_real = true;
    } else if (!lower && args.option("lbound", 1)) {
      lower = args.word();
    } else if (!upper && args.option("ubound", 1)) {
      upper = args.word();
    } else if (!saturates && args.option("saturate")) {
      saturates = true;
    } else if (!persists && !keeps_deadline && args.option("enx")) {
      keeps_deadline = true;
    } else if (!persists && !keeps_deadline && !expiry && args.option("persist")) {
      persists = true;
    } else if (persists || expiry || !(expiry = ExpiryTime::parse_option(args, 1))) {
      args.fail();
    }
  }

  template <typename Counter>
  Result<CounterTerms<Counter>> terms() const {
    CounterTerms<Counter> all;
    FLUX_TRY(all.step, all.read("Increment", step.value_or("1")));
    if (!all.fits(all.step)) return invalid_argument("BYFLOAT increment cannot be Infinity");
    if (lower) {
      FLUX_TRY(all.lower, all.read("LBOUND", *lower));
    }
    if (upper) {
      FLUX_TRY(all.upper, all.read("UBOUND", *upper));
    }
    if (all.lower > all.upper) return invalid_argument("LBOUND can't be greater than UBOUND");
    return all;
  }

  void run(Keys& keys, Answer& answer) const {
    is_real ? run_on<RealCounter>(keys, answer) : run_on<WholeCounter>(keys, answer);
  }
  template <typename Counter>
  void run_on(Keys& keys, Answer& answer) const {
    using Number = Counter::Number;
    constexpr uint64_t kReadBytesMax = 8_KiB;  // more than any number has
    const CounterTerms<Counter> all = keys.take(terms<Counter>());
    String& string = keys.open<String>(0);
    const Number old = keys.take(all.read("value", string.exists() ? string.read(0, kReadBytesMax) : "0"));
    if (!all.fits(old)) return keys.fail("value cannot be Infinity");
    const Number sum = Counter::add(old, all.step);
    const bool is_within = all.fits(sum) && all.lower <= sum && sum <= all.upper;
    const Number bound = sum > all.upper || sum > Counter::kMost ? all.upper : all.lower;
    const Number next = is_within ? sum : saturates ? bound : old;
    const Number applied = Counter::add(next, -old);
    if (!all.fits(applied)) return keys.fail(std::string(Counter::kExcess));
    answer.array(2);
    Counter::tell(next, answer);
    Counter::tell(applied, answer);
    if (is_within || saturates) store(keys, string, Counter::text_of(next), Counter::kEvent);
  }
  void store(Keys& keys, String& string, std::string text, std::string_view event) const {
    const bool has_deadline = keys.deadline(0).has_value();
    const bool expires = expiry && !(keeps_deadline && has_deadline);
    if (expires && expiry->deadline(keys.now()) <= keys.now()) return keys.erase(0);
    string.assign(std::move(text));
    if (expires) keys.set_deadline(string, expiry->deadline(keys.now()));
    if (persists) keys.set_deadline(string, std::nullopt);
    keys.save(string, event);
    if (expires || (persists && has_deadline)) keys.save(string, expires ? "expire" : "persist", 'g');
  }
};

}  // namespace

Rows counter_rows() {
  return {row<CounterAdd>(kVersion4, 243, "increx", -2, kOneKey, kGrows, kSmall,
                          "Adds to a number within bounds, and sets its expiry.",
                          "key [(BYINT|BYFLOAT) increment] [LBOUND least] [UBOUND most] [SATURATE] "
                          "[(EX|PX|EXAT|PXAT) time [ENX]|PERSIST]")};
}

}  // namespace flux::types
