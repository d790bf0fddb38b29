// The commands watch and history: the changes of a keyspace, and those of a key.
#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <boost/json.hpp>
#include <cstdio>
#include <thread>
#include <utility>

#include "api/key_text.h"
#include "client/blocking/watch_connection.h"
#include "main/ctl/answers.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {
namespace {

namespace json = boost::json;

constexpr std::chrono::milliseconds kRewatchPause(500);

using client::WatchRequest;
using Event = client::WatchEvent;

json::object change_in(const Event& event) {
  return json::parse(json::string_view(event.data.data(), event.data.size())).as_object();
}

std::string shown(const json::object& change, const std::string& name) { return api::key_text(bytes_of(change, name)); }

// For example " insert 0 a, trim 3 2". The pairs of a stream's entry follow its id.
std::string elements_text(const json::array& elements) {
  std::string line;
  for (const json::value& each : elements) {
    const json::object& element = each.as_object();
    line += fmt::format("{} {}", line.empty() ? "" : ",", text(element, "op"));
    for (const std::string name : {"index", "count", "member", "score", "value", "id"}) {
      const json::value* const found = element.if_contains(name);
      if (found == nullptr && !element.contains(name + "_base64")) continue;
      line += " " + (found != nullptr && found->is_number() ? json::serialize(*found) : shown(element, name));
    }
    if (!element.contains("pairs")) continue;
    for (const json::value& pair : element.at("pairs").as_array()) {
      line += fmt::format(" {}={}", shown(pair.as_object(), "name"), shown(pair.as_object(), "value"));
    }
  }
  return line;
}

// For example " (hash) a=1 -b", where b is deleted.
std::string fields_text(const json::object& change) {
  std::string line = fmt::format(" ({})", text(change, "type"));
  if (change.contains("elements")) return line + elements_text(change.at("elements").as_array());
  if (!change.contains("fields")) return line;
  for (const json::value& each : change.at("fields").as_array()) {
    const json::object& field = each.as_object();
    const bool is_set = field.contains("value") || field.contains("value_base64");
    line += is_set ? fmt::format(" {}={}", shown(field, "name"), shown(field, "value"))
                   : fmt::format(" -{}", shown(field, "name"));
  }
  return line;
}

std::string line_of(const Event& event) {
  const json::object change = change_in(event);
  const std::string time = text(change, "time");
  if (event.name == "gap")
    return "earlier changes are missing: the groups have forgotten them, or did not keep them yet";
  if (event.name == "clear") {
    const bool has_slots = change.contains("first_slot");
    return fmt::format("{}  {:8} {}", time, "clear",
                       has_slots
                           ? fmt::format("slots {} to {}", number(change, "first_slot"), number(change, "last_slot"))
                           : fmt::format("from '{}' to '{}'", shown(change, "start"), shown(change, "end")));
  }
  const bool is_read = event.name == "read";
  std::string line = fmt::format("{}  {:8} {}", time, is_read ? "read" : text(change, "cause"), shown(change, "key"));
  if (change.contains("type")) return line + fields_text(change);
  if (change.contains("value_size")) return line + fmt::format(" ({} bytes, not shown)", number(change, "value_size"));
  if (event.name == "set" || is_read) line += " = " + shown(change, "value");
  return line;
}

class Follower {
 public:
  // Returns whether it wants more.
  using Take = std::function<bool(const Event&)>;
  Follower(const Common& common, WatchRequest wanted, Take take)
      : common_(common), wanted_(std::move(wanted)), take_(std::move(take)) {}

  // Returns an error that another attempt would not change.
  Status run() {
    for (size_t attempt = 0;; ++attempt) {
      FLUX_TRY(const std::vector<env::Address> endpoints, endpoints_of(common_));
      const env::Address& node = endpoints[attempt % endpoints.size()];
      Status status = follow(node);
      if (is_done_ || status.code() == ErrorCode::kInvalidArgument) return status;
      if (!has_begun_ && attempt + 1 >= endpoints.size()) return status;
      fmt::print(stderr, "{}: {} -> trying again\n", node.to_string(), status.message());
      std::this_thread::sleep_for(kRewatchPause);
    }
  }

 private:
  Status follow(const env::Address& node) {
    FLUX_TRY(const std::unique_ptr<client::WatchConnection> connection,
             client::WatchConnection::open(*common_.network, node, common_.login, wanted_));
    while (!is_done_) {
      FLUX_TRY(const std::vector<Event> events, connection->next());
      has_begun_ = true;
      for (const Event& event : events) {
        if (!is_done_) take(event);
      }
    }
    return {};
  }

  void take(const Event& event) {
    // The next attempt goes on from here.
    if (!event.id.empty()) wanted_.from = event.id;
    if (event.timeline) wanted_.timeline = event.timeline;
    const bool is_mark = !event.id.empty() || event.name == "complete" || event.name == "error";
    if (!is_mark) is_done_ = event.name == "end" || !take_(event);
  }

  const Common& common_;
  WatchRequest wanted_;
  const Take take_;
  bool has_begun_ = false;
  bool is_done_ = false;
};

void print(const Common& common, const Event& event) {
  fmt::print("{}\n", common.format() == Format::kJson ? event.data : line_of(event));
  std::fflush(stdout);
}

bool is_of(const Event& event, const std::string& key) {
  return event.name == "gap" || event.name == "clear" || bytes_of(change_in(event), "key") == key;
}

}  // namespace

void add_watch_command(CLI::App& app, const Common& common, Run& run) {
  struct Arguments {
    WatchRequest wanted;
    uint64_t count = 0;
  };
  auto arguments = std::make_shared<Arguments>();
  WatchRequest& wanted = arguments->wanted;
  CLI::App* command = app.add_subcommand("watch", "Follow the changes of keys, until Ctrl-C");
  command->add_option("prefix", wanted.prefix, "Only keys that begin with this");
  command->add_option("-k,--keyspace", wanted.keyspace, "The keyspace")->capture_default_str();
  command->add_option("--from", wanted.from,
                      "Begin after this version or time, such as 2026-01-31T12:00:00Z; default: now");
  command->add_option("--count", arguments->count, "End after so many changes");
  command->add_flag("--snapshot", wanted.snapshot,
                    "First show all keys as they are, also again after a gap. With --from: only after a gap");
  command->callback([&common, &run, arguments] {
    run = [&common, arguments] {
      const auto take = [&common, arguments, seen = uint64_t{0}](const Event& event) mutable {
        print(common, event);
        return ++seen != arguments->count;
      };
      return Follower(common, arguments->wanted, take).run();
    };
  });
}

void add_history_command(CLI::App& app, const Common& common, Run& run) {
  auto wanted = std::make_shared<WatchRequest>();
  wanted->from = "0";
  wanted->until = "now";
  CLI::App* command = app.add_subcommand("history", "Show the changes of a key that its keyspace still has");
  command->add_option("key", wanted->prefix)->required();
  command->add_option("-k,--keyspace", wanted->keyspace, "The keyspace")->capture_default_str();
  command->add_option("--from", wanted->from, "Only changes after this version or time");
  command->callback([&common, &run, wanted] {
    run = [&common, wanted] {
      const auto take = [&common, wanted, has_gap = false](const Event& event) mutable {
        // Each group reports its own gap.
        if (event.name == "gap" && std::exchange(has_gap, true)) return true;
        if (is_of(event, wanted->prefix)) print(common, event);
        return true;
      };
      return Follower(common, *wanted, take).run();
    };
  });
}

}  // namespace flux::main::ctl
