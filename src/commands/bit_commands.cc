// Commands about the bits of strings. The functions that read arguments return the text of an error, or nothing.
#include <initializer_list>

#include "base/text.h"
#include "commands/formatters.h"
#include "commands/table.h"
#include "types/table.h"

namespace flux::commands {
namespace {

using api::BitField;

constexpr std::string_view kBadBitOffset = "ERR bit offset is not an integer or out of range";

// Returns the value of an enum that `word` names. `names` has those of the values from 1 on.
template <typename Enum>
std::optional<Enum> enum_named(std::string_view word, std::initializer_list<std::string_view> names) {
  const auto found =
      std::ranges::find_if(names, [&](std::string_view name) { return equals_ignoring_case(word, name); });
  return found == names.end() ? std::nullopt : std::optional(static_cast<Enum>(found - names.begin() + 1));
}

// The offset counts units of so many bits.
std::optional<uint32_t> parse_bit_offset(std::string_view text, uint32_t unit = 1) {
  const std::optional<int64_t> number = parse_integer(text);
  if (!number || *number < 0 || *number > UINT32_MAX / unit) return std::nullopt;
  return static_cast<uint32_t>(*number) * unit;
}

// [first [last [BYTE|BIT]]]
std::string_view read_bit_range(Arguments words, api::BitRange& range) {
  if (words.size() > 3) return kSyntaxError;
  const std::optional<int64_t> first = words.empty() ? 0 : parse_integer(words[0]);
  if (words.size() > 1) range.last = parse_integer(words[1]);
  if (!first || (words.size() > 1 && !range.last)) return kNotInteger;
  range.first = *first;
  if (words.size() < 3) return {};
  range.in_bits = equals_ignoring_case(words[2], "bit");
  return range.in_bits || equals_ignoring_case(words[2], "byte") ? std::string_view() : kSyntaxError;
}

// type offset [operand]
std::string_view read_bit_field(Arguments words, BitField& field) {
  field.is_signed = words[0].starts_with('i');
  const int64_t width =
      field.is_signed || words[0].starts_with('u') ? parse_integer(words[0].substr(1)).value_or(0) : 0;
  if (width < 1 || width > (field.is_signed ? 64 : 63)) {
    return "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
  }
  field.width = static_cast<uint8_t>(width);
  const std::optional<uint32_t> offset =
      words[1].starts_with('#') ? parse_bit_offset(words[1].substr(1), field.width) : parse_bit_offset(words[1]);
  if (!offset) return kBadBitOffset;
  field.offset = *offset;
  const std::optional<int64_t> operand = words.size() > 2 ? parse_integer(words[2]) : 0;
  if (!operand) return kNotInteger;
  field.operand = *operand;
  return {};
}

// [GET type offset | SET type offset value | INCRBY type offset delta | OVERFLOW WRAP|SAT|FAIL]...
std::string_view read_bit_fields(Arguments words, api::BitFields& fields) {
  std::optional overflow = BitField::Overflow::kWrap;
  while (!words.empty()) {
    if (words.size() > 1 && equals_ignoring_case(words[0], "overflow")) {
      overflow = enum_named<BitField::Overflow>(words[1], {"wrap", "sat", "fail"});
      if (!overflow) return "ERR Invalid OVERFLOW type specified";
      words = words.subspan(2);
      continue;
    }
    const auto action = enum_named<BitField::Action>(words[0], {"get", "set", "incrby"});
    const size_t count = action == BitField::Action::kGet ? 2 : 3;
    if (!action || words.size() <= count) return kSyntaxError;
    fields.push_back({.action = *action, .overflow = *overflow});
    if (const auto error = read_bit_field(words.subspan(1, count), fields.back()); !error.empty()) return error;
    words = words.subspan(1 + count);
  }
  return {};
}

void reply_numbers(Reply& reply, std::string_view encoded) {
  const Result<api::Numbers> numbers = read_fields<api::Numbers>(encoded, "the numbers of an answer");
  if (!numbers.ok()) return reply.error(numbers.status());
  reply.array(numbers->size());
  for (const std::optional<int64_t>& number : *numbers) number ? reply.integer(*number) : reply.null();
}

}  // namespace

static void cmd_getbit(Call& call, Arguments arguments) {
  const std::optional<uint32_t> offset = parse_bit_offset(arguments[2]);
  if (!offset) return call.reply_error(kBadBitOffset);
  const api::BitFields fields = {{.offset = *offset}};
  query_key(call, arguments[1], {api::Aspect::kBitFields, write_fields(fields)}, format_number);
}

static void cmd_setbit(Call& call, Arguments arguments) {
  const std::optional<uint32_t> offset = parse_bit_offset(arguments[2]);
  if (!offset) return call.reply_error(kBadBitOffset);
  if (arguments[3] != "0" && arguments[3] != "1") return call.reply_error("ERR bit is not an integer or out of range");
  const api::BitFields fields = {
      {.action = BitField::Action::kSet, .offset = *offset, .operand = arguments[3] == "1" ? 1 : 0}};
  write_one(call, api::SetBits{.key = arguments[1], .operations = write_fields(fields)},
            [](Reply& reply, const api::WriteReply& answer, int64_t) {
              if (!reply_if_failed(reply, answer))
                reply.integer(first_number(answer.results.front().value).value_or(0));
            });
}

static void cmd_bitcount(Call& call, Arguments arguments) {
  api::BitRange range;
  if (const auto error = read_bit_range(arguments.subspan(2), range); !error.empty()) return call.reply_error(error);
  query_key(call, arguments[1], {api::Aspect::kBitCount, write_fields(range)}, format_number);
}

static void cmd_bitpos(Call& call, Arguments arguments) {
  const std::optional<int64_t> bit = parse_integer(arguments[2]);
  if (!bit) return call.reply_error(kNotInteger);
  if (*bit != 0 && *bit != 1) return call.reply_error("ERR The bit argument must be 1 or 0.");
  // Unlike BITCOUNT, it checks the unit before `last`.
  if (arguments.size() == 6 && parse_integer(arguments[3]) && lower(arguments[5]) != "bit" &&
      lower(arguments[5]) != "byte") {
    return call.reply_error(kSyntaxError);
  }
  api::BitRange range{.bit = *bit == 1};
  if (const auto error = read_bit_range(arguments.subspan(3), range); !error.empty()) return call.reply_error(error);
  query_key(call, arguments[1], {api::Aspect::kBitPosition, write_fields(range)}, format_number, range.bit ? -1 : 0);
}

static void cmd_bitop(Call& call, Arguments arguments) {
  const auto operation = enum_named<api::CombineBits::Operation>(arguments[1], {"and", "or", "xor", "not"});
  if (!operation) return call_row(call, *types::find_row("bitop"), arguments);
  const std::string sources = api::write_strings(arguments.subspan(3));
  write_one(call, api::CombineBits{.operation = *operation, .destination = arguments[2], .sources = sources},
            format_integer);
}

static void cmd_bitfield(Call& call, Arguments arguments) {
  api::BitFields fields;
  if (const auto error = read_bit_fields(arguments.subspan(2), fields); !error.empty()) return call.reply_error(error);
  write_one(call, api::SetBits{.key = arguments[1], .operations = write_fields(fields)},
            [](Reply& reply, const api::WriteReply& answer, int64_t) {
              if (!reply_if_failed(reply, answer)) reply_numbers(reply, answer.results.front().value);
            });
}

static void cmd_bitfield_ro(Call& call, Arguments arguments) {
  api::BitFields fields;
  if (const auto error = read_bit_fields(arguments.subspan(2), fields); !error.empty()) return call.reply_error(error);
  for (const BitField& field : fields) {
    if (field.action != BitField::Action::kGet)
      return call.reply_error("ERR BITFIELD_RO only supports the GET subcommand");
  }
  const ReadFormatter format = [](Reply& reply, const api::ReadReply& answer, int64_t count) {
    if (answer.items.front().found) return reply_numbers(reply, answer.items.front().value);
    reply.array(static_cast<size_t>(count));
    for (int64_t i = 0; i < count; ++i) reply.integer(0);
  };
  query_key(call, arguments[1], {api::Aspect::kBitFields, write_fields(fields)}, format, std::ssize(fields));
}

void add_bit_commands(Rows& rows) {
  rows.group = "bitmap";
  rows.add("bitcount", "key [start [end [BYTE|BIT]]]", -2, kOneKey, kReadsValues, cmd_bitcount,
           "Counts the bits that are set.");
  rows.add("bitfield", "key [GET type offset|(SET|INCRBY) type offset value|OVERFLOW (WRAP|SAT|FAIL)] ...", -2, kOneKey,
           kWritesKeys, cmd_bitfield, "Reads and changes integers within a value.");
  rows.add("bitfield_ro", "key [GET type offset] ...", -2, kOneKey, kReadsValues, cmd_bitfield_ro,
           "Reads integers within a value.");
  rows.add("bitop", "(AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE) destination key ...", -4, {2, -1, 1}, kWritesKeys, cmd_bitop,
           "Combines values bit by bit.");
  rows.add("bitpos", "key bit [start [end [BYTE|BIT]]]", -3, kOneKey, kReadsValues, cmd_bitpos,
           "Finds the first bit that is set, or clear.");
  rows.add("getbit", "key offset", 3, kOneKey, kReadsValues, cmd_getbit, "Returns a bit of a value.");
  rows.add("setbit", "key offset bit", 4, kOneKey, kWritesKeys, cmd_setbit, "Sets a bit of a value.");
}

}  // namespace flux::commands
