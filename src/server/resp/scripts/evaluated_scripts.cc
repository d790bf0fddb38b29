#include "server/resp/scripts/evaluated_scripts.h"

#include <algorithm>
#include <vector>

#include "api/keyspace.h"
#include "api/system_keys.h"
#include "base/text.h"

namespace flux::server::resp {
namespace {

constexpr size_t kMarksInPage = 1'000;

int64_t cost_in(const api::Item& mark) { return parse_integer(mark.value).value_or(0); }

api::WriteDone passing_status(EvaluatedScripts::Done done) {
  return [done = std::move(done)](const api::WriteReply& reply) mutable { done(reply.status); };
}

}  // namespace

std::string EvaluatedScripts::mark_of(std::string_view sha) { return std::string(api::kEvaluatedPrefix).append(sha); }

// A mark outlives its script if loaded scripts have needed the room.
void EvaluatedScripts::put(api::KvService& catalog, std::string_view sha, std::string_view text, size_t cost,
                           Done done) {
  const std::string mark = mark_of(sha), cost_text = std::to_string(cost);
  const auto delta = static_cast<int64_t>(cost);
  const api::Command commands[] = {api::Compare{.key = sha, .condition = api::Condition::kIfAbsent},
                                   api::Put{.key = sha, .value = text},
                                   api::Increment{.key = api::kScriptBytesKey, .delta = delta},
                                   api::Compare{.key = mark, .condition = api::Condition::kIfAbsent, .skips = 1},
                                   api::Increment{.key = api::kEvaluatedBytesKey, .delta = delta},
                                   api::Put{.key = mark, .value = cost_text}};
  catalog.write({.commands = commands, .branches = {.compares = 1}}, passing_status(std::move(done)));
}

void EvaluatedScripts::unmark(api::KvService& catalog, std::string_view sha, const api::Item& mark, Done done) {
  const std::string key = mark_of(sha);
  const api::Command commands[] = {api::unchanged(key, mark.version), api::Delete{.key = key},
                                   api::Increment{.key = api::kEvaluatedBytesKey, .delta = -cost_in(mark)}};
  catalog.write({.commands = commands, .branches = {.compares = 1}}, passing_status(std::move(done)));
}

void EvaluatedScripts::evict(api::KvService& catalog, std::string_view sha) {
  if (!is_evicting_.exchange(true)) evict_from(catalog, sha);
}

void EvaluatedScripts::evict_from(api::KvService& catalog, std::string_view sha) {
  const auto remove = [this, &catalog, is_first_page = sha.empty()](const api::ReadReply& page) {
    if (page.status.ok() && page.items.size() < 2 && !is_first_page) return evict_from(catalog, {});
    std::vector<api::Item> old(page.items.begin(), page.items.end());
    std::ranges::sort(old, {}, &api::Item::version);
    old.resize(old.size() / 2);
    if (old.empty()) return void(is_evicting_ = false);
    // The guards keep the counts right if two nodes evict at once, and spare a script that is loaded meanwhile.
    std::vector<api::Command> commands;
    for (const api::Item& mark : old) commands.push_back(api::unchanged(mark.key, mark.version));
    for (const api::Item& mark : old) {
      const std::string_view script = mark.key.substr(api::kEvaluatedPrefix.size());
      commands.insert(
          commands.end(),
          {api::Delete{.key = mark.key}, api::Increment{.key = api::kEvaluatedBytesKey, .delta = -cost_in(mark)},
           api::Compare{.key = script, .condition = api::Condition::kIfPresent, .skips = 2}, api::Delete{.key = script},
           api::Increment{.key = api::kScriptBytesKey, .delta = -cost_in(mark)}});
    }
    catalog.write({.commands = commands, .branches = {.compares = static_cast<uint32_t>(old.size())}},
                  [this](const api::WriteReply&) { is_evicting_ = false; });
  };
  const std::string start = api::encoded_key({}, mark_of(sha));
  const std::string end = api::after_prefix(api::encoded_key({}, api::kEvaluatedPrefix));
  catalog.read({.what = api::ScanRequest{.start = start, .end = end, .keys_max = kMarksInPage, .values = true},
                .consistency = api::Consistency::kLinearizable},
               remove);
}

}  // namespace flux::server::resp
