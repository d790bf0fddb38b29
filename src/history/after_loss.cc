#include "history/after_loss.h"

#include <map>
#include <string_view>

namespace flux::history {

History after_loss(const History& history, int64_t recovered_us) {
  std::map<std::string_view, const Operation*> first_reads;  // of the keys that may have lost something
  for (const Operation& each : history) {
    if (each.outcome == Outcome::kOk && each.called_us < recovered_us) first_reads[each.key] = nullptr;
  }
  for (const Operation& each : history) {
    const auto found = first_reads.find(each.key);
    if (found == first_reads.end() || each.kind != Kind::kGet || each.outcome != Outcome::kOk) continue;
    if (each.called_us >= recovered_us && (!found->second || each.returned_us < found->second->returned_us))
      found->second = &each;
  }
  History later;
  for (Operation each : history) {
    const auto found = first_reads.find(each.key);
    const Operation* const read = found != first_reads.end() ? found->second : nullptr;
    if (found != first_reads.end() && read == nullptr) continue;
    if (read != nullptr && each.outcome == Outcome::kOk && each.called_us <= read->returned_us) {
      if (each.kind == Kind::kGet || each.returned_us < read->called_us) continue;
      each.outcome = Outcome::kUnknown;  // the read may have seen it or not
    }
    later.push_back(std::move(each));
  }
  for (const auto& [key, read] : first_reads) {
    if (read == nullptr || !read->result) continue;
    later.push_back({.client = read->client,
                     .number = read->number,
                     .key = read->key,
                     .kind = Kind::kSet,
                     .argument = *read->result,
                     .outcome = Outcome::kOk,
                     .result = {},
                     .called_us = read->called_us,
                     .returned_us = read->called_us});
  }
  return later;
}

}  // namespace flux::history
