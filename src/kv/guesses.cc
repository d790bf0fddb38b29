#include "kv/guesses.h"

#include <absl/hash/hash.h>

#include <algorithm>

#include "api/command_scope.h"
#include "api/limits.h"

namespace flux::kv {
namespace {

// More than the commands in the body of a usual loop.
constexpr size_t kExamplesMax = 32;
constexpr size_t kExampleBytesMax = 1_MiB;
// A loop that only an absent key ends locks up to so many times the keys that it needs.
constexpr double kGuessesPerExample = 8;
constexpr double kGuessesMax = 100'000;
// A script that follows links gets the same link again and again.
constexpr uint8_t kRepeatsMax = 4;
constexpr size_t kComparedBytesMax = 256;

// The traits by which commands are compared. Only those of one kind have results of the same form.
struct Traits {
  size_t kind = 0;
  std::string_view key;
  std::string_view arguments;
};

Traits traits_of(const api::Command& command) {
  const api::CommandScope scope = api::scope_of(command);
  size_t subkind = 0;
  std::string_view arguments;
  if (const auto* const look = std::get_if<api::Look>(&command)) {
    subkind = static_cast<size_t>(look->query.aspect);
    arguments = look->query.arguments;
    if (look->query.aspect == api::Aspect::kOperation) subkind += Decoder(arguments).varint() << 8;  // its number
  } else if (const auto* const operation = std::get_if<api::Operation>(&command)) {
    subkind = operation->number;
    arguments = operation->arguments;
  } else if (const auto* const copy = std::get_if<api::Copy>(&command)) {
    arguments = copy->destination;
  }
  return {.kind = subkind << 8 | command.index(),
          .key = scope.keys().front().key.substr(0, kComparedBytesMax),
          .arguments = arguments.substr(0, kComparedBytesMax)};
}

// The bytes that two texts share at their beginning and at their end.
size_t likeness(std::string_view a, std::string_view b) {
  const auto prefix = std::mismatch(a.begin(), a.end(), b.begin(), b.end()).first - a.begin();
  const auto suffix = std::mismatch(a.rbegin(), a.rend(), b.rbegin(), b.rend()).first - a.rbegin();
  return static_cast<size_t>(prefix + suffix);
}

}  // namespace

// If the keys of the guesses are like those so far, they take half of the room that is left.
Guesses::Guesses(size_t fetched_bytes)
    : per_example_(std::clamp((double{api::kFetchedBytesMax} / static_cast<double>(fetched_bytes + 1) - 1) / 2, 0.0,
                              kGuessesPerExample)) {}

void Guesses::learn(const api::Command& command, const api::CommandResult& result) {
  if (result.code != ErrorCode::kOk || result.value.size() > kExampleBytesMax) return;
  const Traits traits = traits_of(command);
  if (examples_.size() == kExamplesMax) examples_.pop_back();
  examples_.push_front({traits.kind, std::string(traits.key), std::string(traits.arguments), result});
  left_ = std::min(left_ + per_example_, kGuessesMax);
}

const api::CommandResult* Guesses::guess(const api::Command& command) {
  if (left_ < 1) return nullptr;
  const Traits traits = traits_of(command);
  const Example* best = nullptr;
  size_t best_likeness = 0;
  for (const Example& each : examples_) {
    if (each.kind != traits.kind) continue;
    const size_t of_each = likeness(each.key, traits.key) + likeness(each.arguments, traits.arguments);
    if (best == nullptr || of_each > best_likeness) best = &each, best_likeness = of_each;
  }
  if (best == nullptr) return nullptr;
  uint8_t& repeats = repeats_[absl::HashOf(traits.kind, traits.key, traits.arguments)];
  if (repeats == kRepeatsMax) return nullptr;
  ++repeats, --left_;
  return &best->result;
}

}  // namespace flux::kv
