#include "main/node_settings.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "env/posix/posix_fs.h"
#include "node/storage/sealed.h"

namespace flux::main {
namespace {

constexpr std::string_view kSettingsMagic = "FLUXSETT";

// A setting that the cluster may store. Those that name files, addresses or secrets, or that give up safety, stay with
// whoever runs the machine.
struct Storable {
  std::string_view name;
  bool is_live = false;
  std::string_view in_redis = {};  // its name for CONFIG SET, which also applies it
};
constexpr Storable kStorable[] = {
    {"log-level", true, "loglevel"},
    {"max-clients", true, "maxclients"},
    {"max-memory", true, "maxmemory"},
    {"notify-keyspace-events", true, "notify-keyspace-events"},
    {"resp-idle-timeout", true, "timeout"},
    {"slowlog-log-slower-than", true, "slowlog-log-slower-than"},
    {"slowlog-max-len", true, "slowlog-max-len"},
    // See NodeSettings::apply_options().
    {"log-format", true},
    {"log-keep", true},
    {"lost-after", true},
    {"move-rate", true},
    {"redis-version", true},
    {"request-timeout", true},
    {"rocksdb-cache", true},
    {"snapshot-log-bytes", true},
    {"split-rate", true},
    {"split-size", true},
    // Open connections or leases rely on these, or a start builds on them.
    {"cross-group"},
    {"default-consistency"},
    {"election-timeout"},
    {"heartbeat-interval"},
    {"sentinel-name"},
    {"sync-thread"},
    {"wal-segment-bytes"},
    {"workers"},
};

const Storable* storable(std::string_view name) {
  const auto* const found = std::ranges::find(kStorable, name, &Storable::name);
  return found != std::end(kStorable) ? found : nullptr;
}

struct StoredValue {
  api::StoredSettings::Value value;
  std::string_view source;  // empty: nothing is stored
  bool operator==(const StoredValue&) const = default;
};

StoredValue stored_value(const NodeSettings::Known& known, const std::string& name) {
  for (const NodeId node : {known.self, kNobody}) {
    const auto values = known.stored.of.find(node);
    if (values != known.stored.of.end() && values->second.contains(name))
      return {values->second.at(name), node == kNobody ? "cluster" : "node"};
  }
  return {};
}

bool beats_the_cluster(std::string_view source) { return source == "flag" || source == "environment"; }

Status check_alone(const std::string& name, const std::string& value) {
  if (api::key_text(value) != value) return invalid_argument("the value has characters that are not printable");
  Settings alone(server_settings());
  // Each of these two limits the other.
  alone.set_flag("heartbeat-interval", "1ms");
  alone.set_flag("election-timeout", "10m");
  alone.set_flag(name, value);
  FLUX_TRY(const ServerOptions options, server_options(alone));
  // A wrong unit would harm all nodes at once: it would empty every cache, or move replicas at each hiccup.
  const node::NodeOptions& node = options.process.node;
  if (node.memory_bytes_max != 0 && node.memory_bytes_max < 1_MiB)
    return invalid_argument("--max-memory is less than 1MiB; give a unit, or 0");
  if (node.rocksdb_cache_bytes < 1_MiB) return invalid_argument("--rocksdb-cache is less than 1MiB; give a unit");
  if (node.lost_after.get() != Micros() && node.lost_after.get() < Millis(1'000))
    return invalid_argument("--lost-after is less than 1s; give a longer time, or 0s");
  return {};
}

Result<NodeSettings::Known> read_known(const std::string& data_dir) {
  env::PosixFs fs;
  const std::string path = fmt::format("{}/{}", data_dir, NodeSettings::kFile);
  const Result<std::string> bytes = env::read_file(fs, path, 1_MiB);
  if (bytes.status().code() == ErrorCode::kNotFound) return NodeSettings::Known();
  FLUX_RETURN_IF_ERROR(bytes.status());
  FLUX_TRY(const std::string_view body, node::unseal(kSettingsMagic, *bytes, path));
  return read_fields<NodeSettings::Known>(body, path);
}

}  // namespace

Result<ServerOptions> options_with_stored_settings(const Settings& settings, const Resources& resources) {
  FLUX_TRY(const ServerOptions local, server_options(settings, resources));
  auto all = std::make_shared<NodeSettings>(settings, resources, local, read_known(local.process.node.data_dir));
  ServerOptions options = all->first_options();
  options.process.node_settings = std::move(all);
  return options;
}

NodeSettings::NodeSettings(Settings local, Resources resources, ServerOptions options, const Result<Known>& known)
    : local_{std::move(local), std::move(options)},
      resources_(resources),
      file_problem_(known.status()),
      known_(known.ok() ? *known : Known()),
      wanted_(resolve(known_)) {
  for (const Setting& each : local_.settings.known())
    in_effect_[each.name] = {text_of(each.name, wanted_), wanted_.settings.source(each.name)};
}

void NodeSettings::attach(std::vector<server::resp::Setting> of_redis, node::Node& node, size_t clients_fit) {
  const std::lock_guard lock(mutex_);
  of_redis_ = std::move(of_redis), node_ = &node, clients_fit_ = clients_fit, known_.self = node.identity().node;
  wanted_ = resolve(known_);
  in_effect_["max-clients"].value = text_of("max-clients", wanted_);
  for (auto& [name, effect] : in_effect_) {
    if (const auto* const live = this->of_redis(name)) effect.of_redis = live->get();
  }
  if (!file_problem_.ok())
    log::warn("{} -> the stored settings come with the cluster's state", file_problem_.message());
  for (const auto& [name, why] : wanted_.refused) log::warn("{} -> the stored {} is left out", why, name);
}

// The default of max-memory depends on the machine, and max-clients holds as far as it fits.
std::string NodeSettings::text_of(const std::string& name, const Resolved& all) const {
  const ProcessOptions& process = all.options.process;
  if (name == "max-memory" && !all.settings.given(name)) return std::to_string(process.node.memory_bytes_max);
  if (name == "max-clients") return std::to_string(std::min(process.connections_max, clients_fit_));
  return all.settings.shown(name);
}

const server::resp::Setting* NodeSettings::of_redis(std::string_view name) const {
  const Storable* const row = storable(name);
  const auto found = std::ranges::find(of_redis_, row != nullptr ? row->in_redis : "", &server::resp::Setting::name);
  return found != of_redis_.end() ? &*found : nullptr;
}

std::optional<std::string> NodeSettings::set_by_redis(const std::string& name) const {
  const auto* const live = of_redis(name);
  return live != nullptr && live->get() != in_effect_.at(name).of_redis ? std::optional(live->get()) : std::nullopt;
}

Result<ServerOptions> NodeSettings::options_of(const Settings& settings) const {
  FLUX_TRY(ServerOptions options, server_options(settings, resources_));
  const node::NodeOptions& own = local_.options.process.node;
  if (own.read_consistency == api::Consistency::kLease &&
      options.process.node.election_timeout_min != own.election_timeout_min)
    return invalid_argument("leases need the same --election-timeout at all nodes, also while they restart");
  for (const Storable& row : kStorable) {
    const std::string name(row.name);
    if (of_redis(name) == nullptr || settings.source(name) == local_.settings.source(name)) continue;
    if (Status fits = of_redis(name)->prepare(settings.get(name)).status(); !fits.ok()) return fits.with("--" + name);
  }
  return options;
}

NodeSettings::Resolved NodeSettings::resolve(const Known& known) const {
  Resolved all = local_;
  // A value may fit only after a later one, as a short election-timeout does after its heartbeat-interval.
  for (const bool is_retry : {false, true}) {
    for (const Storable& row : kStorable) {
      const std::string name(row.name);
      const StoredValue stored = stored_value(known, name);
      if (stored.source.empty() || (is_retry && all.refused.erase(name) == 0)) continue;
      Settings with = all.settings;
      with.set_stored(name, stored.value.text, stored.source);
      Result<ServerOptions> options = options_of(with);
      if (!options.ok()) all.refused[name] = api::key_text(options.status().message());
      if (options.ok()) all.settings = std::move(with), all.options = *std::move(options);
    }
  }
  return all;
}

void NodeSettings::apply_options(const ServerOptions& former, const ServerOptions& options) {
  node_->set_live_options(options.process.node);
  server::resp::set_redis_version(options.process.redis_version);
  if (options.log.format != former.log.format) log::set_format(options.log.format);
}

std::optional<std::string> NodeSettings::follow(NodeId self, const api::StoredSettings& stored) {
  const std::lock_guard lock(mutex_);
  const Known before = std::exchange(known_, {self, stored});
  std::erase_if(known_.stored.of, [self](const auto& each) { return each.first != self && each.first != kNobody; });
  if (known_.stored == before.stored) return std::nullopt;
  const ServerOptions former = std::exchange(wanted_, resolve(known_)).options;
  apply_options(former, wanted_.options);
  for (const Storable& row : kStorable) {
    const std::string name(row.name);
    InEffect next{text_of(name, wanted_), wanted_.settings.source(name)};
    if (stored_value(before, name) == stored_value(known_, name) || beats_the_cluster(next.source)) continue;
    if (wanted_.refused.contains(name)) log::warn("{} -> the stored {} is left out", wanted_.refused[name], name);
    if (const auto* const live = of_redis(name)) {
      const Result<std::function<void()>> apply = live->prepare(next.value);
      if (!apply.ok()) continue;
      (*apply)();
      next.of_redis = live->get();
    }
    if (row.is_live || next.value == in_effect_[name].value) in_effect_[name] = std::move(next);
  }
  return node::seal(kSettingsMagic, write_fields(known_));
}

Micros NodeSettings::request_timeout() const {
  const std::lock_guard lock(mutex_);
  return wanted_.options.process.node.request_timeout.get();
}

api::SettingState NodeSettings::state_of(const std::string& name) const {
  const InEffect& effect = in_effect_.at(name);
  const Storable* const row = storable(name);
  api::SettingState state{name, effect.value, std::string(effect.source),
                          row == nullptr ? ""
                          : row->is_live ? "live"
                                         : "restart",
                          ""};
  if (const std::optional<std::string> set = set_by_redis(name)) state.value = *set, state.source = "CONFIG SET";
  const StoredValue stored = stored_value(known_, name);
  const std::string wanted = text_of(name, wanted_);
  if (wanted_.refused.contains(name)) {
    state.note = fmt::format("the stored '{}' is refused: {}", stored.value.text, wanted_.refused.at(name));
  } else if (!stored.source.empty() && beats_the_cluster(effect.source)) {
    state.note = fmt::format("the {} wins over the stored '{}'", effect.source, stored.value.text);
  } else if (wanted != effect.value) {
    state.note = fmt::format("'{}' after a restart", wanted);
  }
  return state;
}

Result<std::string> NodeSettings::try_out(const api::SettingChange& change) const {
  const std::string& name = change.name;
  const Storable* const row = storable(name);
  if (row == nullptr && in_effect_.contains(name))
    return invalid_argument(fmt::format("--{} belongs to a machine; give it as a flag, or in the node's file", name));
  if (row == nullptr) {
    const std::string shown = api::key_text(name.substr(0, 64)), near = local_.settings.nearest(shown);
    return invalid_argument(
        fmt::format("there is no setting '{}'{}", shown, near.empty() ? "" : "; did you mean '" + near + "'?"));
  }
  // A value must be well-formed even if it is not in effect here.
  if (change.value) FLUX_RETURN_IF_ERROR(check_alone(name, *change.value));
  if (name == server::resp::kEventsSetting && change.node != kNobody && change.value &&
      !local_.options.process.resp_cluster)
    return invalid_argument("all nodes publish the same events; leave out the node");
  Known next = known_;
  next.stored.change(change.node, name, change.value);
  const Resolved then = resolve(next);
  for (const auto& [other, why] : then.refused) {
    if (!wanted_.refused.contains(other) || (change.value && stored_value(next, other) != stored_value(known_, other)))
      return invalid_argument(why);
  }
  const std::string_view source = then.settings.source(name);
  if (beats_the_cluster(source)) return fmt::format("the {} wins, with '{}'", source, then.settings.shown(name));
  if (source == "node" && change.node == kNobody)
    return fmt::format("the node's own stored '{}' wins", then.settings.get(name));
  const std::string value = text_of(name, then);
  return fmt::format("'{}' {}", value,
                     row->is_live || value == in_effect_.at(name).value ? "from now on" : "after a restart");
}

void NodeSettings::add_details(const api::SurveyRequest& request, api::NodeDetails& details) const {
  const std::lock_guard lock(mutex_);
  if (!wanted_.refused.empty()) details.setting_problem = wanted_.refused.begin()->second;
  for (const auto& [name, effect] : in_effect_) {
    if (request.settings) details.settings.push_back(state_of(name));
  }
  if (!request.trial) return;
  const Result<std::string> note = try_out(*request.trial);
  note.ok() ? details.trial_note = *note : details.trial_refusal = note.status().message();
}

std::vector<api::SetSetting> NodeSettings::changed_by_config_set() const {
  const std::lock_guard lock(mutex_);
  std::vector<api::SetSetting> changes;
  for (const auto& [name, effect] : in_effect_) {
    const bool is_of_all = name == server::resp::kEventsSetting && !local_.options.process.resp_cluster;
    if (const std::optional<std::string> set = set_by_redis(name))
      changes.push_back({name, *set, is_of_all ? kNobody : known_.self});
  }
  return changes;
}

}  // namespace flux::main
