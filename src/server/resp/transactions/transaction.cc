#include "server/resp/transactions/transaction.h"

#include <fmt/core.h>

#include "api/limits.h"

namespace flux::server::resp {

void Transaction::watch(api::KeyspaceRef keyspace, std::string_view key, Seen seen) {
  if (watched_.emplace(api::encoded_key(keyspace, key), std::move(seen)).second) other_bytes_ += key.size() + 64;
}

void Transaction::add(const Command& command, Arguments arguments, ScriptPtr script) {
  other_bytes_ += sizeof(Queued) + (script != nullptr ? script->text.size() : 0);
  if (command.selects) selected_ = arguments[1];
  queue_.push_back(
      {.command = &command, .script = std::move(script), .first = ends_.size(), .count = arguments.size()});
  for (const std::string_view word : arguments) {
    words_.append(word);
    ends_.push_back(static_cast<uint32_t>(words_.size()));
  }
}

Arguments Transaction::arguments_of(const Queued& queued) {
  views_.clear();
  for (size_t i = queued.first; i < queued.first + queued.count; ++i) {
    const size_t start = i == 0 ? 0 : ends_[i - 1];
    views_.push_back(std::string_view(words_).substr(start, ends_[i] - start));
  }
  return views_;
}

Status Transaction::check_room(size_t commands, Arguments arguments) const {
  size_t total = bytes();
  for (const std::string_view word : arguments) total += word.size();
  const size_t count = watched_.size() + queue_.size() + commands;
  if (count <= api::kCommandsPerRequestMax && total <= api::kLargeRequestBytesMax) return {};
  return {ErrorCode::kTooLarge, fmt::format("a transaction may have at most {} commands and watched keys, and {} bytes",
                                            api::kCommandsPerRequestMax, api::kLargeRequestBytesMax)};
}

}  // namespace flux::server::resp
