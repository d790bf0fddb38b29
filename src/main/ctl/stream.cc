// The command stream: what the consumers of `fluxkv cdc` do, and orders for them.
#include <fmt/core.h>

#include <chrono>

#include "cdc/event.h"
#include "cdc/stream_store.h"
#include "main/ctl/answers.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {
namespace {

// The keys NAME/state and NAME/owner by name.
struct Stream {
  json::object state;
  bool has_owner = false;
};
using Streams = std::map<std::string, Stream>;

Result<cdc::StreamStore> open_store(const Common& common) {
  FLUX_TRY(std::vector<env::Address> nodes, parse_endpoints(common.endpoints));
  return cdc::StreamStore({.network = common.network, .nodes = std::move(nodes), .login = common.login});
}

Result<Streams> read_streams(cdc::StreamStore& store) {
  using Entries = std::map<std::string, std::string>;
  FLUX_TRY(const Entries entries, store.read_all());
  Streams streams;
  for (const auto& [key, value] : entries) {
    const size_t slash = std::min(key.rfind('/'), key.size());
    Stream& stream = streams[key.substr(0, slash)];
    if (key.substr(slash) == "/owner") stream.has_owner = true;
    if (key.substr(slash) == "/state") {
      FLUX_TRY(stream.state, parse_object(value));
    }
  }
  // One that has only just begun has told nothing yet.
  std::erase_if(streams, [](const auto& entry) { return entry.second.state.empty(); });
  return streams;
}

uint64_t now_ms() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(now).count());
}

// How old the newest change is that a place includes.
std::string age_of(const std::string& place) {
  const uint64_t now = now_ms();
  const uint64_t place_ms = wall_of(cdc::version_of(place)).value();
  if (place_ms == 0) return "-";
  return human_duration(static_cast<double>(now - std::min(now, place_ms)) / 1000);
}

std::string condition_of(const Stream& stream, const json::object& sink) {
  if (!stream.has_owner) return "nobody delivers it";
  for (const json::object* const part : {&sink, &stream.state}) {
    if (const std::string problem = text(*part, "problem"); !problem.empty()) return problem;
  }
  if (flag(stream.state, "paused")) return "paused";
  if (number(sink, "too_large") != 0) return fmt::format("running; {} changes did not fit", number(sink, "too_large"));
  return "running";
}

Status print_streams(const Common& common) {
  FLUX_TRY(cdc::StreamStore store, open_store(common));
  FLUX_TRY(const Streams streams, read_streams(store));
  json::array all;
  Rows rows = {{"STREAM", "KEYSPACE", "SINK", "BEHIND", "JOURNAL", "CONDITION"}};
  for (const auto& [name, stream] : streams) {
    json::object each = stream.state;
    each["name"] = name;
    each["has_owner"] = stream.has_owner;
    all.push_back(std::move(each));
    for (const json::value& value : list(stream.state, "sinks")) {
      const json::object& sink = value.as_object();
      rows.push_back({name, text(stream.state, "keyspace"), text(sink, "name"), age_of(text(sink, "place")),
                      human_bytes(static_cast<double>(number(stream.state, "journal_bytes"))),
                      condition_of(stream, sink)});
    }
  }
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(all));
  } else if (rows.size() == 1) {
    fmt::print("There are no streams. 'fluxkv cdc' begins one.\n");
  } else {
    print_table(rows);
  }
  return {};
}

Status order(const Common& common, const std::string& name, const std::string& what) {
  FLUX_TRY(cdc::StreamStore store, open_store(common));
  FLUX_TRY(const Streams streams, read_streams(store));
  if (!streams.contains(name)) {
    std::string known;
    for (const auto& [other, stream] : streams) known += (known.empty() ? "" : ", ") + other;
    return Status(ErrorCode::kNotFound,
                  fmt::format("there is no stream '{}'; there are: {}", name, known.empty() ? "none" : known));
  }
  const std::string key = name + (what == "snapshot" ? "/snapshot" : "/order");
  FLUX_TRY(const std::optional<cdc::StreamStore::Entry> old, store.get(key));
  FLUX_RETURN_IF_ERROR(store.put(key, fmt::format("{} {}", what, now_ms()), old ? old->version : Version()).status());
  fmt::print("{}\n", common.format() == Format::kJson
                         ? R"({"ok":true})"
                         : "OK: the consumer will do it within a few seconds; see 'fluxctl stream list'");
  return {};
}

Status remove(const Common& common, const std::string& name) {
  FLUX_TRY(cdc::StreamStore store, open_store(common));
  FLUX_TRY(const Streams streams, read_streams(store));
  const auto found = streams.find(name);
  if (found == streams.end()) return Status(ErrorCode::kNotFound, fmt::format("there is no stream '{}'", name));
  if (found->second.has_owner) {
    return Status(ErrorCode::kPrecondition, fmt::format("a consumer delivers '{}': stop it first", name));
  }
  for (const char* const key : {"/order", "/snapshot", "/state"}) {
    FLUX_TRY(const std::optional<cdc::StreamStore::Entry> entry, store.get(name + key));
    if (entry) FLUX_RETURN_IF_ERROR(store.erase(name + key, entry->version));
  }
  fmt::print("{}\n", common.format() == Format::kJson ? R"({"ok":true})" : "OK");
  return {};
}

}  // namespace

void add_stream_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App* stream = app.add_subcommand("stream", "The streams that 'fluxkv cdc' delivers");
  stream->require_subcommand(1);
  stream->add_subcommand("list", "Show each stream and its sinks")->callback([&common, &run] {
    run = [&common] { return print_streams(common); };
  });
  const auto add = [&](const char* command, const char* what, const char* help) {
    auto name = std::make_shared<std::string>();
    CLI::App* added = stream->add_subcommand(command, help);
    added->add_option("stream", *name, "Its name")->required();
    added->callback(
        [&common, &run, name, what] { run = [&common, name, what] { return order(common, *name, what); }; });
  };
  add("pause", "pause", "Deliver nothing until 'resume'");
  add("resume", "run", "Go on after 'pause'");
  add("snapshot", "snapshot", "Deliver all keys as they are, then go on with the changes");
  auto name = std::make_shared<std::string>();
  CLI::App* removed = stream->add_subcommand("remove", "Forget a stream that nobody delivers any more");
  removed->add_option("stream", *name, "Its name")->required();
  removed->callback([&common, &run, name] { run = [&common, name] { return remove(common, *name); }; });
}

}  // namespace flux::main::ctl
