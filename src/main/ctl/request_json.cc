#include "main/ctl/request_json.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>

#include "api/elements.h"
#include "api/key_text.h"
#include "kv/record_format.h"
#include "kv/txn_step.h"
#include "types/table.h"

namespace flux::main::ctl {
namespace {

namespace json = boost::json;

json::value json_of(const types::Shown& shown) {
  const auto convert = []<typename T>(const T& value) -> json::value {
    if constexpr (std::same_as<T, std::monostate>) {
      return nullptr;
    } else if constexpr (std::same_as<T, std::string>) {
      return json::string(api::key_text(value));
    } else if constexpr (std::same_as<T, double>) {
      return json::string(fmt::format("{}", value));  // JSON has no infinity
    } else if constexpr (std::same_as<T, std::vector<types::Shown>>) {
      json::array all;
      for (const types::Shown& each : value) all.push_back(json_of(each));
      return all;
    } else {
      return value;
    }
  };
  return std::visit(convert, shown.value);
}

// Returns an empty object for an internal command.
class CommandDescriber {
 public:
  json::object operator()(const api::Put& c) const {
    json::object out = on_key("set", c.key, {{"value", api::key_text(c.value)}});
    add_expiry(out, c.expiry);
    add_condition(out, c.condition, c.if_version);
    return out;
  }
  json::object operator()(const api::Delete& c) const {
    json::object out = on_key("del", c.key);
    add_condition(out, c.condition, c.if_version);
    return out;
  }
  json::object operator()(const api::Increment& c) const { return on_key("incrby", c.key, {{"delta", c.delta}}); }
  json::object operator()(const api::IncrementFloat& c) const {
    return on_key("incrbyfloat", c.key, {{"delta", api::key_text(c.delta)}});
  }
  json::object operator()(const api::Append& c) const {
    return on_key("append", c.key, {{"value", api::key_text(c.value)}});
  }
  json::object operator()(const api::SetRange& c) const {
    return on_key("setrange", c.key, {{"offset", c.offset}, {"value", api::key_text(c.value)}});
  }
  json::object operator()(const api::SetExpiry& c) const {
    json::object out = on_key(c.expiry.kind == api::Expiry::Kind::kClear ? "persist" : "expire", c.key);
    add_expiry(out, c.expiry);
    constexpr const char* kOnly[] = {"nx", "xx", "gt", "lt"};
    for (size_t bit = 0; bit < std::size(kOnly); ++bit) {
      if (((c.only >> bit) & 1) != 0) out[kOnly[bit]] = true;
    }
    return out;
  }
  json::object operator()(const api::Copy& c) const {
    return on_key(c.remove_source ? "rename" : "copy", c.source,
                  {{"to", api::key_text(c.destination)}, {"replace", c.replace}});
  }
  json::object operator()(const api::Compare& c) const {
    json::object out = on_key("compare", c.key);
    add_condition(out, c.condition, c.if_version);
    if (c.skips != 0) out["skips"] = c.skips;
    return out;
  }
  json::object operator()(const api::Look& c) const { return on_key("read", c.key); }
  json::object operator()(const api::HashPut& c) const {
    return on_key(c.only_new ? "hsetnx" : "hset", c.key, {{"pairs", strings(c.pairs)}});
  }
  json::object operator()(const api::HashDelete& c) const {
    return on_key("hdel", c.key, {{"fields", strings(c.names)}});
  }
  json::object operator()(const api::HashIncrement& c) const {
    return on_key(c.is_float ? "hincrbyfloat" : "hincrby", c.key,
                  {{"field", api::key_text(c.name)}, {"delta", api::key_text(c.delta)}});
  }
  json::object operator()(const api::SetBits& c) const {
    constexpr const char* kActions[] = {"get", "set", "incrby"};
    constexpr const char* kOverflows[] = {"wrap", "sat", "fail"};
    const Result<api::BitFields> fields = read_fields<api::BitFields>(c.operations, "operations on bits");
    json::array operations;
    for (const api::BitField& each : fields.ok() ? *fields : api::BitFields()) {
      operations.push_back(json::object{{"action", kActions[static_cast<size_t>(each.action) - 1]},
                                        {"type", fmt::format("{}{}", each.is_signed ? 'i' : 'u', each.width)},
                                        {"offset", each.offset},
                                        {"operand", each.operand},
                                        {"overflow", kOverflows[static_cast<size_t>(each.overflow) - 1]}});
    }
    return on_key("bitfield", c.key, {{"operations", operations}});
  }
  json::object operator()(const api::CombineBits& c) const {
    constexpr const char* kOperations[] = {"and", "or", "xor", "not"};
    return on_key("bitop", c.destination,
                  {{"operation", kOperations[static_cast<size_t>(c.operation) - 1]}, {"sources", strings(c.sources)}});
  }
  json::object operator()(const api::Restore& c) const {
    json::object out = on_key("restore", c.key, {{"replace", c.replace}});
    add_contents(out, c.type, c.contents);
    add_expiry(out, c.expiry);
    return out;
  }
  json::object operator()(const api::Load& c) const {
    json::object out = on_key("load", c.key, {{"replace", c.mode == api::Load::Mode::kReplace}, {"piece", c.piece}});
    if (c.zeros != 0) out["zeros_before"] = c.zeros;
    add_contents(out, c.type, c.contents);
    if (c.deadline) out["expires_at_ms"] = c.deadline->value();
    return out;
  }
  json::object operator()(const api::Operation& c) const {
    const types::Row* const row = types::find_row(c.number);
    const std::string name = row != nullptr ? std::string(row->name) : fmt::format("operation {}", c.number);
    json::object out{{"op", name}, {"keys", strings(c.keys)}, {"arguments", api::key_text(c.arguments)}};
    if (row != nullptr) out["values"] = json_of({row->show(c.arguments)});
    return out;
  }
  json::object operator()(const api::DeleteAll&) const { return {{"op", "flushall"}}; }
  json::object operator()(const api::DeleteRange& c) const {
    return {{"op", "clear"}, {"start", api::key_text(c.start)}, {"end", api::key_text(c.end)}};
  }

  json::object operator()(const api::ExpireDue&) const { return {}; }
  json::object operator()(const api::OpenSession&) const { return {}; }
  json::object operator()(const api::CloseSession&) const { return {}; }
  json::object operator()(const api::Control&) const { return {}; }
  json::object operator()(const api::ShardChange&) const { return {}; }
  json::object operator()(const api::Script&) const { return {}; }
  json::object operator()(const api::KillScript&) const { return {}; }
  json::object operator()(const api::Effects&) const { return {}; }
  json::object operator()(const api::TxnStep&) const { return {}; }
  json::object operator()(const api::UseKeyspace&) const { return {}; }

 private:
  static json::object on_key(std::string_view operation, std::string_view key, const json::object& more = {}) {
    json::object out{{"op", operation}, {"key", api::key_text(key)}};
    out.insert(more.begin(), more.end());
    return out;
  }

  static json::array strings(std::string_view encoded) {
    json::array out;
    const Result<api::Strings> all = api::read_strings(encoded);
    for (size_t i = 0; all.ok() && i < all->size(); ++i) out.emplace_back(api::key_text((*all)[i]));
    return out;
  }

  static void add_contents(json::object& out, api::ValueType type, std::string_view contents) {
    if (type == api::ValueType::kString) {
      out["value"] = api::key_text(contents);
    } else if (type == api::ValueType::kHash) {
      out["pairs"] = strings(contents);
    } else {
      out["type"] = api::name_of(type);
      out["elements"] = strings(contents);
    }
  }

  static void add_expiry(json::object& out, const api::Expiry& expiry) {
    if (expiry.kind == api::Expiry::Kind::kKeep) out["keep_ttl"] = true;
    if (expiry.kind == api::Expiry::Kind::kIn) out["ttl_ms"] = expiry.millis;
    if (expiry.kind == api::Expiry::Kind::kAt) out["expires_at_ms"] = expiry.millis;
  }

  static void add_condition(json::object& out, api::Condition condition, Version version) {
    constexpr const char* kConditions[] = {"", "absent", "present", "version", "absent_since"};
    if (condition != api::Condition::kAlways) out["if"] = kConditions[static_cast<size_t>(condition)];
    if (condition >= api::Condition::kIfVersion) out["version"] = std::to_string(version.value());
  }
};

// Returns an empty object for the parts of a collection: its key has an effect of its own.
json::object describe_effect(const kv::Effect& effect) {
  using enum kv::Effect::Kind;
  const std::optional<api::KeyspaceRef> keyspace = api::keyspace_at(effect.key);
  if (effect.kind == kClear)
    return {{"op", "clear"}, {"start", api::key_text(effect.key)}, {"end", api::key_text(effect.name)}};
  if (!keyspace || effect.kind == kPutPart || effect.kind == kErasePart || effect.kind == kPatchPart) return {};
  json::object out{{"op", effect.has_record() ? "set" : "del"},
                   {"keyspace", keyspace->id.value()},
                   {"key", api::key_text(api::decoded_key(effect.key))}};
  const Result<kv::Record> record = kv::read_record(effect.value);
  if (!effect.has_record() || !record.ok()) return out;
  const bool has_value = record->is_packed_string() && effect.kind == kStore;
  if (has_value) out["value"] = api::key_text(record->value);
  if (!has_value) out["type"] = api::name_of(record->type);
  if (record->is_packed_string() && effect.kind == kPatch) out["patch"] = api::key_text(record->value);
  if (record->deadline) out["expires_at_ms"] = record->deadline->value();
  return out;
}

// Adds the effects that a step of a transaction over groups has in the group that logs it. Returns false if it has
// none.
bool add_step_fields(json::object& line, const api::TxnStep& command) {
  const Result<kv::Step> step = kv::decode_step(command.bytes);
  if (!step.ok()) return false;
  const auto add = [&line](const kv::BatchId& id, std::string_view bytes) {
    const Result<std::vector<kv::Effect>> effects = kv::read_effects(bytes);
    json::array commands;
    for (const kv::Effect& effect : effects.ok() ? *effects : std::vector<kv::Effect>()) {
      if (json::object described = describe_effect(effect); !described.empty())
        commands.push_back(std::move(described));
    }
    line["transaction"] = kv::to_string(id);
    line["commands"] = commands;
    return !commands.empty();
  };
  if (const auto* const finish = std::get_if<kv::Finish>(&*step)) return add(finish->id, finish->effects);
  if (const auto* const prepare = std::get_if<kv::Prepare>(&*step)) return add(prepare->id, prepare->effects);
  const auto* const decide = std::get_if<kv::Decide>(&*step);
  if (decide == nullptr) return false;
  json::array groups;
  for (const kv::Share& share : decide->decision.shares) {
    if (!share.effects.empty()) groups.emplace_back(share.group.value());
    if (share.group == decide->id.group) add(decide->id, share.effects);
  }
  line["groups"] = groups;
  return !groups.empty();
}

bool only_reads(const api::Command& command) {
  if (const auto* const operation = std::get_if<api::Operation>(&command))
    return !operation->has(api::Operation::kWrites);
  return std::holds_alternative<api::Compare>(command) || std::holds_alternative<api::Look>(command);
}

}  // namespace

bool add_request_fields(json::object& line, const api::DecodedRequest& request) {
  const auto* const step = request.commands.size() == 1 ? std::get_if<api::TxnStep>(&request.commands[0]) : nullptr;
  if (step != nullptr) return add_step_fields(line, *step);
  json::array commands;
  bool writes = false;
  for (const api::Command& command : request.commands) {
    json::object described = std::visit(CommandDescriber(), command);
    if (described.empty()) continue;
    writes = writes || !only_reads(command);
    commands.push_back(std::move(described));
  }
  line["keyspace"] = request.keyspace.id.value();
  line["commands"] = std::move(commands);
  if (request.all_or_nothing) line["all_or_nothing"] = true;
  if (request.branches.compares != 0) line["compares"] = request.branches.compares;
  if (request.branches.otherwise != 0) line["otherwise"] = request.branches.otherwise;
  if (request.session.client != 0) {
    line["session"] = fmt::format("{}:{}", request.session.client, request.session.sequence);
  }
  return writes;
}

}  // namespace flux::main::ctl
