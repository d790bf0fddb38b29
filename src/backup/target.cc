#include "backup/target.h"

#include "base/log.h"

namespace flux::backup {

Result<std::string> Target::call(const api::RestoreCall& request, Micros patience) const {
  constexpr Micros kWarnAfter = Millis(2'000);
  std::string bytes;
  if (const auto* const keys = std::get_if<api::LoadKeys>(&request)) bytes.reserve(keys->request.size() + 32);
  append_fields(bytes, request);
  const MonoTime began = connection_.now();
  bool has_warned = false;
  for (Micros pause = Millis(10);; pause = std::min<Micros>(2 * pause, Millis(500))) {
    Result<std::string> answer = connection_.call(api::Tool::kRestore, bytes);
    if (!may_pass(answer.status().code()) || connection_.now() >= began + patience) return answer;
    if (connection_.now() >= began + kWarnAfter && !std::exchange(has_warned, true)) {
      log::warn("{} -> trying again", answer.status().message());
    }
    connection_.sleep(pause);
  }
}

Result<ctrl::State> Target::state(Micros patience) const {
  for (const MonoTime until = connection_.now() + patience;; connection_.sleep(Millis(100))) {
    FLUX_TRY(const std::string bytes, call(api::GetState{}, patience));
    FLUX_TRY(ctrl::State state, ctrl::decode_state(bytes));
    version_ = state.version;
    for (const auto& [keyspace, open] : state.upkeep.imports) {
      if (open.id == import_) import_steps_ = state.upkeep.import_steps;
    }
    if (!state.config().keyspaces.empty()) return state;
    if (connection_.now() >= until) return Status(ErrorCode::kUnavailable, "the cluster is being set up");
  }
}

Status Target::submit(ctrl::CommandBody command) const {
  return call(api::SubmitCommand{ctrl::encode_command({.body = std::move(command)})}).status();
}

Result<uint64_t> Target::count(api::KeyspaceRef keyspace) const {
  FLUX_TRY(const std::string bytes, call(api::CountKeys{keyspace}));
  return read_fields<uint64_t>(bytes, "the number of keys");
}

Result<ctrl::Keyspace> Target::find_or_make(const std::string& name, const ctrl::Keyspace& model,
                                            uint32_t replication) const {
  api::MakeKeyspace make{.name = name, .kind = model.kind, .replication = replication};
  // Its transactions may use any keys together.
  if (model.kind == api::KeyspaceKind::kHash && model.shards.size() == 1) make.shards = 1;
  for (size_t i = 1; model.kind == api::KeyspaceKind::kRange && i < model.shards.size(); ++i) {
    make.split_at.push_back(model.shards[i].start);
  }
  for (bool is_made = false;; is_made = true) {
    FLUX_TRY(const ctrl::State now, state());
    if (const ctrl::Keyspace* const found = now.config().keyspace(name)) return *found;
    if (is_made) return Status(ErrorCode::kPrecondition, fmt::format("keyspace {} was dropped meanwhile", name));
    Status made = call(make).status();
    if (!made.ok() && made.code() != ErrorCode::kAlreadyExists && make.replication != 0) {
      log::warn("keyspace {}: {} -> it gets as many copies as the default keyspace", name, made.message());
      make.replication = 0;
      made = call(make).status();
    }
    if (!made.ok() && made.code() != ErrorCode::kAlreadyExists) return std::move(made).with("keyspace " + name);
  }
}

Status Target::add_scripts(const std::map<std::string, std::string>& scripts) const {
  api::LoadScripts some;
  size_t bytes = 0;
  for (auto next = scripts.begin(); next != scripts.end();) {
    some.scripts.insert(*next);
    bytes += next->second.size() + 256;
    if (++next != scripts.end() && bytes < 512_KiB) continue;
    FLUX_RETURN_IF_ERROR(call(std::exchange(some, {})).status());
    bytes = 0;
  }
  return {};
}

Result<api::LoadCounts> Target::write(std::string_view request) const {
  for (const MonoTime until = connection_.now() + kPatience; connection_.now() < until;) {
    FLUX_TRY(const std::string bytes, call(api::LoadKeys{request, import_, import_steps_}));
    FLUX_TRY(api::LoadCounts counts, read_fields<api::LoadCounts>(bytes, "the answer of a node"));
    if (!counts.contains(api::Load::Outcome::kFenced)) return counts;
    FLUX_RETURN_IF_ERROR(state().status());
  }
  return Status(ErrorCode::kUnavailable, "the groups take the keys for those of an earlier import");
}

Result<bool> Target::can_read_keys() const {
  const Status status = call(api::DigestKeys{}).status();
  if (status.ok() || status.code() == ErrorCode::kInvalidArgument) return status.ok();
  return status;
}

Result<api::LoadOutcomes> Target::write_each(std::string_view request) const {
  FLUX_TRY(const std::string bytes, call(api::LoadEachKey{request}));
  return read_fields<api::LoadOutcomes>(bytes, "the answer of a node");
}

Result<bool> Target::has_key(api::KeyspaceRef keyspace, const std::string& key) const {
  FLUX_TRY(const std::string bytes, call(api::DigestKeys{.keyspace = keyspace, .keys = {key}}));
  FLUX_TRY(const api::KeyDigests found, read_fields<api::KeyDigests>(bytes, "the answer of a node"));
  return found.size() == 1 && found[0].has_value();
}

Result<api::KeyDigests> Target::digests(api::KeyspaceRef keyspace, const std::vector<std::string>& keys) const {
  FLUX_TRY(const std::string bytes, call(api::DigestKeys{.keyspace = keyspace, .keys = keys, .reads_values = true}));
  FLUX_TRY(api::KeyDigests all, read_fields<api::KeyDigests>(bytes, "the answer of a node"));
  if (all.size() == keys.size()) return all;
  return Status(ErrorCode::kCorruption, "a node has not answered for each key");
}

Result<index::GroupAnswer> Target::ask_index(api::KeyspaceRef keyspace, GroupId group,
                                             const index::GroupQuestion& question) const {
  FLUX_TRY(const std::string bytes, call(api::AskIndex{keyspace, group, write_fields(question)}));
  return read_fields<index::GroupAnswer>(bytes, "the answer about an index");
}

}  // namespace flux::backup
