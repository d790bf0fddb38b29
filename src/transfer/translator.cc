#include "transfer/translator.h"

#include <fmt/core.h>
#include <algorithm>

#include "api/command_scope.h"
#include "api/key_text.h"
#include "api/request_codec.h"
#include "base/text.h"
#include "commands/table.h"
#include "commands/tree_call.h"

namespace flux::transfer {
namespace {

// These change no key. A transaction need not stay whole, because the cut-over waits for its end.
constexpr std::string_view kWithoutEffect[] = {"ping",    "replconf", "multi",  "exec",
                                               "publish", "spublish", "script", "pfcount"};
// Redis sends the keys of a slot to another master with these.
constexpr std::string_view kOfMovingSlots[] = {"restore-asking", "trimslots", "cluster"};

Status cannot_follow(commands::Arguments words, std::string_view why) {
  const std::string key = words.size() > 1 ? " " + api::key_text(commands::shown(words[1])) : "";
  return {ErrorCode::kUnsupported,
          fmt::format("the source has run {}{}: {}", api::key_text(commands::shown(words[0])), key, why)};
}

// Before version 7, Redis sends times to live as they were given.
void make_absolute(api::Command& command, WallMillis now) {
  std::visit(
      [now](auto& each) {
        if constexpr (requires { each.expiry; }) {
          if (each.expiry.kind != api::Expiry::Kind::kIn) return;
          each.expiry = {api::Expiry::Kind::kAt,
                         static_cast<int64_t>(now.value()) + std::min(each.expiry.millis, INT64_MAX / 2)};
        }
      },
      command);
}

}  // namespace

Result<KeysByDatabase> keys_of(const Translated& write) {
  std::vector<api::Command> commands;
  FLUX_RETURN_IF_ERROR(api::decode_commands(write.request, commands));
  KeysByDatabase keys;
  for (const api::Command& command : commands) {
    const api::CommandScope scope = api::scope_of(command);
    for (const api::KeyAccess& each : scope.keys()) {
      keys[write.database].emplace(each.key);
      if (write.other_database) keys[*write.other_database].emplace(each.key);
    }
  }
  return keys;
}

std::optional<uint64_t> other_database_of(commands::Arguments words) {
  const commands::Command* const command = commands::data_table().find(words);
  const auto other = command != nullptr ? commands::database_named_by(*command, words) : std::nullopt;
  if (!other) return std::nullopt;
  return static_cast<uint64_t>(parse_integer(*other).value_or(0));
}

Result<Translated> Translator::translate(uint64_t database, commands::Arguments words) {
  using enum Translated::Kind;
  const std::string name = lower(words.front());
  if (std::ranges::count(kWithoutEffect, name) != 0) return Translated();
  if (name.starts_with("ft.") || name.starts_with("_ft.")) return Translated();  // the cut-over copies the indexes
  if (std::ranges::count(kOfMovingSlots, name) != 0 && !master_.slots.empty()) return slots_have_moved();
  if (name == "select" && words.size() == 2) {
    return Translated{.kind = kSelect, .database = static_cast<uint64_t>(parse_integer(words[1]).value_or(0))};
  }
  if (name == "function") return Translated{.kind = kFunction};
  if (name == "flushall") return Translated{.kind = kFlushAll};
  if (name == "swapdb") {
    const auto is_copied = [&](std::string_view number) {
      return destination_.databases().keyspace_of(static_cast<uint64_t>(parse_integer(number).value_or(0))).has_value();
    };
    if (std::ranges::none_of(words.subspan(1), is_copied)) return Translated();
    return Status(ErrorCode::kDataLoss, cannot_follow(words, "FluxKV cannot swap databases").message());
  }
  database_ = database;
  if (const uint64_t other = other_database_of(words).value_or(database); other != database) {
    return translate_to_other_database(words, other);
  }
  if (!destination_.databases().keyspace_of(database)) return Translated();
  if (name == "flushdb") return Translated{.kind = kFlush};
  return translate_write(words);
}

Result<Translated> Translator::translate_to_other_database(commands::Arguments words, uint64_t other) {
  const bool has_source = destination_.databases().keyspace_of(database_).has_value();
  if (!destination_.databases().keyspace_of(other)) {
    const std::string_view erase[] = {"del", words[1]};
    return has_source && lower(words[0]) == "move" ? translate_write(erase) : Translated();
  }
  if (!has_source) return cannot_follow(words, "the key comes from a database that is left out");
  FLUX_TRY(other_keyspace_, destination_.keyspace_of(other));
  FLUX_TRY(Translated write, translate_write(words));
  write.kind = Translated::Kind::kWideWrite;
  write.other_database = other;
  return write;
}

Result<Translated> Translator::translate_write(commands::Arguments words) {
  const commands::Command* const command = commands::data_table().find(words);
  if (lower(words.front()).starts_with("eval")) {
    return cannot_follow(words, "it sends scripts and not their effects, as Redis does before version 5");
  }
  if (command == nullptr || !command->takes(words)) {
    return cannot_follow(words, "FluxKV does not have this command");
  }
  const auto is_too_large = [](std::string_view word) { return word.size() > api::kSizeLimits.element_bytes; };
  if (std::ranges::any_of(words, is_too_large)) {
    return cannot_follow(words, "an argument has more than 128 MiB");
  }
  keyspace_name_ = commands::keyspace_name(std::to_string(database_));
  result_ = {};
  failure_ = {};
  plan(*command, words);
  if (failure_.code() == ErrorCode::kDataLoss || backup::may_pass(failure_.code())) return failure_;
  if (!failure_.ok())
    return cannot_follow(words, "FluxKV lacks one of its options, or it is beyond a limit: " + failure_.message());
  return std::move(result_);
}

void Translator::add_step(std::span<const api::Command> commands, const commands::StepFormat&) {
  std::vector<api::Command> writes(commands.begin(), commands.end());
  for (api::Command& command : writes) {
    // RESTORE reads its key only to choose among its errors.
    if (std::holds_alternative<api::Look>(command)) failure_ = invalid_argument("FluxKV does not take this value");
    make_absolute(command, wall_now());
    if (auto* const restore = std::get_if<api::Restore>(&command))
      restore->is_document &= destination_.target().version() >= kVersion4;
    const api::CommandScope scope = api::scope_of(command);
    if (!scope.keys().empty() && !master_.has_key(scope.keys().front().key)) failure_ = slots_have_moved();
  }
  result_ = {.kind = Translated::Kind::kWrite, .database = database_};
  const auto* const operation = std::get_if<api::Operation>(&writes.front());
  if (operation != nullptr && operation->has(api::Operation::kReadsAnyKey)) {
    // The other keys may be in any group, and this command makes the request a transaction over groups.
    const Result<api::KeyspaceRef> own = destination_.keyspace_of(database_);
    if (!own.ok()) failure_ = own.status();
    if (own.ok()) writes.insert(writes.begin(), api::UseKeyspace{.name = keyspace_name_, .keyspace = *own});
    result_.kind = Translated::Kind::kWideWrite;
  }
  if (failure_.ok()) failure_ = api::append_request(result_.request, {.commands = writes});
}

void Translator::answer(absl::FunctionRef<void(commands::Reply&)> write) {
  const Status status = commands::tree_of(write).status();
  if (!status.ok()) failure_ = invalid_argument(status.message());
}

}  // namespace flux::transfer
