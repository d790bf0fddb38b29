#include "server/resp/operators/client_filter.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "base/text.h"

namespace flux::server::resp {
namespace {

using LineTest = std::function<bool(std::string_view line)>;

// The letters of Valkey. A connection here has only some of them.
constexpr std::string_view kClientFlagLetters = "ASMPxbtRBdcuUrOeTNIi";

LineTest has_field(std::string_view field, std::string_view value) {
  return [field = std::string(field), value = std::string(value)](std::string_view line) {
    return client_field(line, field) == value;
  };
}

LineTest has_letters(std::string_view field, std::string_view letters) {
  return [field, letters = std::string(letters)](std::string_view line) {
    const std::string_view present = client_field(line, field);
    return std::ranges::all_of(letters, [&](char each) { return present.find(each) != std::string_view::npos; });
  };
}

Result<LineTest> has_seconds(std::string_view field, std::string_view name, std::string_view value) {
  const std::optional<int64_t> least = parse_integer(value);
  if (!least) return invalid_argument(fmt::format("{} is not an integer or out of range", name));
  if (*least <= 0) return invalid_argument(fmt::format("{} should be greater than 0", name));
  return LineTest([=](std::string_view line) { return parse_integer(client_field(line, field)) >= least; });
}

// A client with subscriptions has the type PUBSUB. Other nodes do not use this door.
Result<LineTest> has_type(std::string_view name) {
  const std::string type = lower(shown(name));
  constexpr std::string_view kTypes[] = {"normal", "pubsub", "master", "primary", "replica", "slave"};
  if (std::ranges::count(kTypes, type) == 0)
    return invalid_argument(fmt::format("Unknown client type '{}'", shown(name)));
  return LineTest([type](std::string_view line) {
    const auto has_some = [&](std::string_view field) { return client_field(line, field) != "0"; };
    return type == (has_some("sub") || has_some("psub") || has_some("ssub") ? "pubsub" : "normal");
  });
}

LineTest has_host(std::string_view value) {
  return [wanted = std::string(value)](std::string_view line) {
    std::string_view host = client_field(line, "addr");
    host = host.substr(0, host.rfind(':'));
    return host == wanted || (host.starts_with('[') && host.substr(1, host.size() - 2) == wanted);
  };
}

// These are the filters that have a form with NOT-.
Result<LineTest> negatable_test(std::string_view name, std::string_view value) {
  constexpr std::string_view kFields[] = {"addr", "laddr", "user", "name", "lib-name", "lib-ver", "db"};
  if (std::ranges::count(kFields, name) != 0) return has_field(name, value);
  if (name == "type") return has_type(value);
  if (name == "ip") return has_host(value);
  if (name == "capa") {
    if (value != "r")
      return invalid_argument(fmt::format("Unknown capa found in the provided filter: {}", shown(value)));
    return has_letters("capa", value);
  }
  if (name != "flags") return invalid_argument("syntax error");
  if (value.find_first_not_of(kClientFlagLetters) == std::string_view::npos) return has_letters("flags", value);
  return invalid_argument(fmt::format("Unknown flags found in the provided filter: {}", shown(value)));
}

// Takes the numbers at the front of `words`, at least one.
Result<std::vector<uint64_t>> take_ids(Arguments& words, std::string_view error) {
  std::vector<uint64_t> ids;
  for (; !words.empty() && (ids.empty() || parse_integer(words.front())); words = words.subspan(1)) {
    const int64_t id = parse_integer(words.front()).value_or(0);
    if (id < 1) return invalid_argument(std::string(error));
    ids.push_back(static_cast<uint64_t>(id));
  }
  std::ranges::sort(ids);
  ids.erase(std::ranges::unique(ids).begin(), ids.end());
  return ids;
}

LineTest has_id(std::vector<uint64_t> ids) {
  return [ids = std::move(ids)](std::string_view line) {
    return std::ranges::binary_search(ids, static_cast<uint64_t>(parse_integer(client_field(line, "id")).value_or(0)));
  };
}

}  // namespace

std::string_view client_field(std::string_view line, std::string_view name) {
  while (!line.empty()) {
    const std::string_view field = line.substr(0, line.find(' '));
    if (field.starts_with(name) && field.substr(name.size()).starts_with('=')) return field.substr(name.size() + 1);
    line.remove_prefix(std::min(line.size(), field.size() + 1));
  }
  return {};
}

Result<ClientFilter> ClientFilter::parse(Arguments words, uint64_t asker, bool skips_asker) {
  const std::string_view bad_id = skips_asker ? "client-id should be greater than 0" : "Invalid client ID";
  ClientFilter filter;
  std::map<std::string, LineTest> tests;  // the last one of each name counts
  while (!words.empty()) {
    if (words.size() < 2) return invalid_argument("syntax error");
    const std::string given = lower(shown(words[0]));
    const bool is_negated = given.starts_with("not-");
    const std::string_view name = std::string_view(given).substr(is_negated ? 4 : 0), value = words[1];
    words = words.subspan(name == "id" ? 1 : 2);
    LineTest test;
    if (name == "id") {
      FLUX_TRY(std::vector<uint64_t> ids, take_ids(words, bad_id));
      if (!is_negated) filter.ids_ = ids;
      test = has_id(std::move(ids));
    } else if (given == "skipme") {
      skips_asker = equals_ignoring_case(value, "yes");
      if (!skips_asker && !equals_ignoring_case(value, "no")) return invalid_argument("syntax error");
      continue;
    } else if (given == "maxage" || given == "idle") {
      FLUX_TRY(test, has_seconds(given == "idle" ? "idle" : "age", given, value));
    } else {
      FLUX_TRY(test, negatable_test(name, value));
    }
    tests[given] = is_negated ? LineTest(std::not_fn(std::move(test))) : std::move(test);
  }
  for (auto& [name, test] : tests) filter.conditions_.push_back(std::move(test));
  if (skips_asker) filter.conditions_.emplace_back(std::not_fn(has_id({asker})));
  return filter;
}

bool ClientFilter::matches(std::string_view line) const {
  return std::ranges::all_of(conditions_, [&](const LineTest& test) { return test(line); });
}

}  // namespace flux::server::resp
