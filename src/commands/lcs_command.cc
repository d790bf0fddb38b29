// LCS: the longest common subsequence of two strings. The door computes it.
#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <bit>

#include "base/text.h"
#include "commands/call.h"
#include "commands/table.h"

namespace flux::commands {
namespace {

// The product of both sizes, which Redis bounds likewise. A cell takes one or two bits of memory.
constexpr size_t kLcsCellsMax = size_t{1} << 27;

// Has the size of a formatter's `extra`.
struct LcsOptions {
  enum class Form : uint16_t { kText, kLength, kRuns };
  uint32_t run_size_min = 0;
  Form form = Form::kText;
  uint16_t with_run_sizes = 0;
};

// Bytes of the subsequence that are neighbours in both strings.
struct CommonRun {
  size_t in_first = 0;
  size_t in_second = 0;
  size_t size = 0;
};

// Tells for two prefixes whether their subsequence needs the last byte of the second. The table of lengths is computed
// as differences, 64 cells at a time (Hyyrö, "Bit-parallel LCS-length computation revisited", 2004).
class LengthSteps {
 public:
  LengthSteps(std::string_view first, std::string_view second) : has_rows_of_first_(first.size() <= second.size()) {
    const std::string_view rows = has_rows_of_first_ ? first : second, columns = has_rows_of_first_ ? second : first;
    if (rows.empty()) return;
    words_ = (columns.size() + 63) / 64;
    std::array<std::vector<uint64_t>, 256> columns_with;  // each byte that a row has
    for (const char byte : rows) columns_with[static_cast<uint8_t>(byte)].resize(words_);
    for (size_t column = 0; column < columns.size(); ++column) {
      std::vector<uint64_t>& bits = columns_with[static_cast<uint8_t>(columns[column])];
      if (!bits.empty()) bits[column / 64] |= uint64_t{1} << column % 64;
    }
    steps_.reserve(rows.size() * words_);
    std::vector<uint64_t> level(words_, UINT64_MAX);  // the columns at which the length does not grow
    for (const char byte : rows) {
      const std::vector<uint64_t>& matches = columns_with[static_cast<uint8_t>(byte)];
      uint64_t carry = 0;
      for (size_t word = 0; word < words_; ++word) {
        const uint64_t before = level[word], matched = before & matches[word], sum = before + matched + carry;
        const uint64_t carries = matched | (before & ~sum);  // the columns that are longer than in the row before
        level[word] = sum | (before & ~matched);
        steps_.push_back(has_rows_of_first_ ? ~level[word] : carries);
        carry = carries >> 63;
      }
    }
  }

  // REQUIRES: neither prefix is empty.
  bool needs_last_of_second(size_t first_size, size_t second_size) const {
    const size_t row = (has_rows_of_first_ ? first_size : second_size) - 1;
    const size_t column = (has_rows_of_first_ ? second_size : first_size) - 1;
    return (steps_[row * words_ + column / 64] >> column % 64 & 1) != 0;
  }

 private:
  const bool has_rows_of_first_;  // the shorter string has the rows, so that few bits of a word are wasted
  size_t words_ = 0;              // of a row
  std::vector<uint64_t> steps_;
};

// Returns the last run first. Of several longest subsequences it finds the one that Redis finds.
std::vector<CommonRun> common_runs(std::string_view first, std::string_view second) {
  const LengthSteps steps(first, second);
  std::vector<CommonRun> runs;
  for (size_t i = first.size(), j = second.size(); i > 0 && j > 0;) {
    size_t size = 0;
    while (i > 0 && j > 0 && first[i - 1] == second[j - 1]) --i, --j, ++size;
    if (size > 0) {
      runs.push_back({.in_first = i, .in_second = j, .size = size});
    } else {
      --(steps.needs_last_of_second(i, j) ? i : j);
    }
  }
  return runs;
}

void reply_runs(Reply& reply, std::vector<CommonRun> runs, const LcsOptions& options) {
  std::erase_if(runs, [&](const CommonRun& run) { return run.size < options.run_size_min; });
  reply.array(runs.size());
  for (const CommonRun& run : runs) {
    reply.array(options.with_run_sizes != 0 ? 3 : 2);
    for (const size_t start : {run.in_first, run.in_second}) {
      reply.array(2);
      reply.integer(static_cast<int64_t>(start));
      reply.integer(static_cast<int64_t>(start + run.size - 1));
    }
    if (options.with_run_sizes != 0) reply.integer(static_cast<int64_t>(run.size));
  }
}

Status check_lcs_sizes(const api::ReadReply& answer) {
  if (answer.items.empty() || answer.items.front().value.size() * answer.items.back().value.size() <= kLcsCellsMax)
    return {};
  return invalid_argument(fmt::format("String too long for LCS: the product of both sizes is over {}", kLcsCellsMax));
}

void format_lcs(Reply& reply, const api::ReadReply& answer, int64_t extra) {
  for (const api::Item& item : answer.items) {
    if (item.type != api::ValueType::kString) return reply.error("ERR The specified keys must contain string values");
  }
  const std::string_view first = answer.items.front().value, second = answer.items.back().value;
  if (const Status fits = check_lcs_sizes(answer); !fits.ok()) return reply.error(fits);
  const std::vector<CommonRun> runs = common_runs(first, second);
  std::string text;
  for (auto run = runs.rbegin(); run != runs.rend(); ++run) text.append(first.substr(run->in_first, run->size));
  const auto options = std::bit_cast<LcsOptions>(extra);
  if (options.form == LcsOptions::Form::kText) return reply.bulk(text);
  if (options.form == LcsOptions::Form::kRuns) {
    reply.map(2);
    reply.bulk("matches");
    reply_runs(reply, runs, options);
    reply.bulk("len");
  }
  reply.integer(std::ssize(text));
}

}  // namespace

static void cmd_lcs(Call& call, Arguments arguments) {
  LcsOptions options;
  bool wants_length = false;
  for (size_t i = 3; i < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "len")) {
      wants_length = true;
    } else if (equals_ignoring_case(arguments[i], "idx")) {
      options.form = LcsOptions::Form::kRuns;
    } else if (equals_ignoring_case(arguments[i], "withmatchlen")) {
      options.with_run_sizes = 1;
    } else if (equals_ignoring_case(arguments[i], "minmatchlen") && i + 1 < arguments.size()) {
      const std::optional<int64_t> size = parse_integer(arguments[++i]);
      if (!size) return call.reply_error(kNotInteger);
      options.run_size_min = static_cast<uint32_t>(std::clamp<int64_t>(*size, 0, UINT32_MAX));
    } else {
      return call.reply_error(kSyntaxError);
    }
  }
  if (wants_length && options.form == LcsOptions::Form::kRuns) {
    return call.reply_error("ERR If you want both the length and indexes, please just use IDX.");
  }
  if (wants_length) options.form = LcsOptions::Form::kLength;
  call.read({.what = api::GetRequest{.keys = arguments.subspan(1, 2), .query = {api::Aspect::kIfString}}}, format_lcs,
            std::bit_cast<int64_t>(options));
}

void add_lcs_command(Rows& rows) {
  rows.group = "string";
  rows.add("lcs", "key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]", -3, kTwoKeys, kReadsKeys, cmd_lcs,
           "Finds the longest common subsequence.", {.check_values = check_lcs_sizes});
}

}  // namespace flux::commands
