// LCS: the longest common subsequence of two strings. The door computes it.
#include <fmt/core.h>

#include <algorithm>
#include <bit>

#include "base/text.h"
#include "commands/call.h"
#include "commands/table.h"

namespace flux::commands {
namespace {

// The product of both sizes. It bounds the memory, and the time for which the worker does nothing else.
constexpr size_t kLcsCellsMax = 4096 * 4096;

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

// Returns the last run first. Of several longest subsequences it finds the one that Redis finds.
std::vector<CommonRun> common_runs(std::string_view first, std::string_view second) {
  std::vector<uint16_t> lengths(first.size() * second.size());
  // The length of the subsequence for prefixes of these sizes.
  const auto length = [&](size_t i, size_t j) {
    return i == 0 || j == 0 ? 0 : lengths[(i - 1) * second.size() + j - 1];
  };
  for (size_t i = 0; i < first.size(); ++i) {
    for (size_t j = 0; j < second.size(); ++j) {
      const int longest = first[i] == second[j] ? length(i, j) + 1 : std::max(length(i, j + 1), length(i + 1, j));
      lengths[i * second.size() + j] = static_cast<uint16_t>(longest);
    }
  }
  std::vector<CommonRun> runs;
  for (size_t i = first.size(), j = second.size(); i > 0 && j > 0;) {
    size_t size = 0;
    while (i > 0 && j > 0 && first[i - 1] == second[j - 1]) --i, --j, ++size;
    if (size > 0) {
      runs.push_back({.in_first = i, .in_second = j, .size = size});
    } else {
      --(length(i - 1, j) > length(i, j - 1) ? i : j);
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
