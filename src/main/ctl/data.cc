// The commands get, put, del and scan. They use RESP, with any node that answers.
#include <fmt/core.h>

#include <algorithm>

#include "api/keyspace.h"
#include "main/ctl/answers.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {
namespace {

// Sends a command. An error reply becomes a Status.
Result<RespReply> call(RespClient& client, const std::vector<std::string>& arguments) {
  FLUX_TRY(RespReply value, client.call(arguments));
  if (value.type == RespReply::Type::kError) return Status(ErrorCode::kPrecondition, value.text);
  return value;
}

// The settings of a connection. An empty level is the node's default.
struct Access {
  std::string keyspace{api::kDefaultKeyspaceName};
  std::string consistency;
  std::string durability;
};

// A weak read is meant for the node that --endpoints names, so that one comes first.
Result<std::vector<env::Address>> endpoints_for(const Common& common, const Access& access) {
  FLUX_TRY(std::vector<env::Address> endpoints, resp_endpoints(common));
  if (access.consistency.empty() || !common.resp.empty()) return endpoints;
  FLUX_TRY(const api::NodeStatus status, node_status(common));
  const api::NodeRecord* const self = with_id(status.nodes, status.node_id);
  const std::string address(self != nullptr ? self->address(api::protocol::kResp) : "");
  const auto own = std::ranges::find(endpoints, address, &env::Address::to_string);
  if (own != endpoints.end()) std::rotate(endpoints.begin(), own, own + 1);
  return endpoints;
}

Status set_up(RespClient& client, const Access& access) {
  if (access.keyspace != api::kDefaultKeyspaceName) {
    FLUX_RETURN_IF_ERROR(call(client, {"SELECT", access.keyspace}).status());
  }
  if (!access.consistency.empty()) {
    FLUX_RETURN_IF_ERROR(call(client, {"CLIENT", "CONSISTENCY", access.consistency}).status());
  }
  return access.durability.empty() ? Status() : call(client, {"CLIENT", "DURABILITY", access.durability}).status();
}

Result<std::unique_ptr<RespClient>> connect(const Common& common, const Access& access) {
  FLUX_TRY(const std::vector<env::Address> endpoints, endpoints_for(common, access));
  Status last(ErrorCode::kUnavailable, "no node");
  for (const env::Address& endpoint : endpoints) {
    Result<std::unique_ptr<RespClient>> client =
        RespClient::connect(*common.network, endpoint, common.timeout(), common.login);
    last = client.status();
    if (!client.ok()) continue;
    FLUX_RETURN_IF_ERROR(set_up(**client, access));
    return client;
  }
  return last;
}

// `at`: a version or a time; empty: now.
Status get(const Common& common, const Access& access, const std::string& key, const std::string& at) {
  FLUX_TRY(const std::unique_ptr<RespClient> client, connect(common, access));
  FLUX_TRY(const RespReply reply,
           at.empty() ? call(*client, {"GET", key}) : call(*client, {"GET", key, "AS", "OF", at}));
  if (reply.type == RespReply::Type::kNull) {
    return {ErrorCode::kNotFound, at.empty() ? "there is no such key" : "there was no such key at that time"};
  }
  const std::string& value = reply.text;
  if (common.format() == Format::kJson) {
    fmt::print("{}\n", json::serialize(json::object{{"key", escape(key)}, {"value", escape(value)}}));
  } else {
    fmt::print("{}\n", value);  // without escapes, so that it can be piped
  }
  return {};
}

Status put(const Common& common, const Access& access, const std::string& key, const std::string& value,
           uint64_t ttl_seconds) {
  FLUX_TRY(const std::unique_ptr<RespClient> client, connect(common, access));
  std::vector<std::string> arguments = {"SET", key, value};
  if (ttl_seconds != 0) {
    arguments.emplace_back("EX");
    arguments.push_back(std::to_string(ttl_seconds));
  }
  FLUX_RETURN_IF_ERROR(call(*client, arguments).status());
  fmt::print("{}\n", common.format() == Format::kJson ? R"({"ok":true})" : "OK");
  return {};
}

Status del(const Common& common, const Access& access, const std::vector<std::string>& keys) {
  FLUX_TRY(const std::unique_ptr<RespClient> client, connect(common, access));
  std::vector<std::string> arguments = {"DEL"};
  arguments.insert(arguments.end(), keys.begin(), keys.end());
  FLUX_TRY(const RespReply value, call(*client, arguments));
  fmt::print("{}\n", common.format() == Format::kJson ? fmt::format(R"({{"deleted":{}}})", value.integer)
                                                      : fmt::format("{} deleted", value.integer));
  return {};
}

// A pattern that matches all keys beginning with `prefix`.
std::string prefix_pattern(const std::string& prefix) {
  std::string pattern;
  for (const char c : prefix) {
    if (std::string_view("*?[]^\\").find(c) != std::string_view::npos) pattern += '\\';
    pattern += c;
  }
  return pattern + '*';
}

struct ScanArguments {
  Access access;
  std::string prefix;
  std::string start;
  std::string end;
  uint64_t limit = 1000;
  bool values = false;
};

void print_pair(const Common& common, const std::string& key, const std::string* value) {
  if (common.format() == Format::kJson) {
    json::object line{{"key", escape(key)}};
    if (value != nullptr) line["value"] = escape(*value);
    fmt::print("{}\n", json::serialize(line));
  } else {
    fmt::print("{}{}{}\n", escape(key), value != nullptr ? "\t" : "", value != nullptr ? escape(*value) : "");
  }
}

// Prints keys in order: those that have the prefix and lie between start and end.
Status scan_in_order(const Common& common, RespClient& client, const ScanArguments& given) {
  std::string start = std::max(given.start, given.prefix);
  std::string end = api::after_prefix(given.prefix);
  if (end.empty() || (!given.end.empty() && given.end < end)) end = given.end;
  uint64_t left = given.limit;
  while (left > 0 && (end.empty() || start < end)) {
    std::vector<std::string> arguments = {"FLUX.SCAN", start, end, "COUNT",
                                          std::to_string(std::min<uint64_t>(left, 1000))};
    if (given.values) arguments.emplace_back("VALUES");
    FLUX_TRY(const RespReply page, call(client, arguments));
    if (page.items.size() != 2) return Status(ErrorCode::kCorruption, "the answer to FLUX.SCAN is not a page");
    const std::vector<RespReply>& items = page.items[1].items;
    const size_t width = given.values ? 2 : 1;
    for (size_t at = 0; at + width <= items.size(); at += width) {
      const bool has_value = given.values && items[at + 1].type != RespReply::Type::kNull;
      print_pair(common, items[at].text, has_value ? &items[at + 1].text : nullptr);
      --left;
    }
    if (page.items[0].type == RespReply::Type::kNull) break;
    start = page.items[0].text;
  }
  return {};
}

// Prints keys in the order of slots.
Status scan_slots(const Common& common, RespClient& client, const ScanArguments& given) {
  std::string cursor = "0";
  uint64_t printed = 0;
  do {
    FLUX_TRY(const RespReply page,
             call(client, {"SCAN", cursor, "MATCH", prefix_pattern(given.prefix), "COUNT", "1000"}));
    if (page.items.size() != 2) return Status(ErrorCode::kCorruption, "the answer to SCAN is not a page");
    cursor = page.items[0].text;
    for (const RespReply& key : page.items[1].items) {
      if (printed == given.limit) return {};
      std::optional<std::string> value;  // none for a hash, or for a key that was deleted since the scan
      if (given.values) {
        FLUX_TRY(const RespReply found, call(client, {"MGET", key.text}));
        if (found.items.size() == 1 && found.items[0].type != RespReply::Type::kNull) value = found.items[0].text;
      }
      ++printed;
      print_pair(common, key.text, value ? &*value : nullptr);
    }
  } while (cursor != "0");
  return {};
}

Status scan(const Common& common, const ScanArguments& given) {
  FLUX_TRY(const std::unique_ptr<RespClient> client, connect(common, given.access));
  FLUX_TRY(const api::ClusterView view, cluster_view(common));
  const bool in_order = std::ranges::any_of(view.keyspaces, [&](const api::KeyspaceView& keyspace) {
    return keyspace.name == given.access.keyspace && keyspace.kind == "range";
  });
  if (in_order) return scan_in_order(common, *client, given);
  if (!given.start.empty() || !given.end.empty()) {
    return Status(ErrorCode::kInvalidArgument,
                  "--start and --end need a range keyspace: this keyspace does not keep its keys in order");
  }
  return scan_slots(common, *client, given);
}

}  // namespace

void add_data_commands(CLI::App& app, const Common& common, Run& run) {
  struct Arguments {
    std::string key;
    std::string value;
    std::string at;
    uint64_t ttl = 0;
    ScanArguments scan;
  };
  auto arguments = std::make_shared<Arguments>();
  const auto add = [&](const char* name, const char* what, std::function<Status()> body) {
    CLI::App* command = app.add_subcommand(name, what);
    command->add_option("-k,--keyspace", arguments->scan.access.keyspace, "The keyspace")->capture_default_str();
    command->callback([&run, body = std::move(body)] { run = body; });
    return command;
  };
  Access& access = arguments->scan.access;
  const auto add_consistency = [&](CLI::App* command) {
    return command
        ->add_option(
            "--consistency", access.consistency,
            "linearizable, lease, stale, bounded=MILLISECONDS or session=POSITIONS; default: as the node was started")
        ->type_name("LEVEL");
  };
  const auto add_durability = [&](CLI::App* command) {
    command->add_option("--durability", access.durability, "Also wait for one standby (semi), or for all (full)")
        ->check(CLI::IsMember({"async", "semi", "full"}));
  };
  CLI::App* get_command = add("get", "Print a value", [&common, arguments, &access] {
    return get(common, access, arguments->key, arguments->at);
  });
  get_command->add_option(
      "--at", arguments->at,
      "What it was at this version or time, such as 2026-01-31T12:00:00Z, if the changes since then "
      "are kept");
  add_consistency(get_command)->excludes("--at");
  get_command->add_option("key", arguments->key)->required();
  CLI::App* put_command = add("put", "Set a value", [&common, arguments, &access] {
    return put(common, access, arguments->key, arguments->value, arguments->ttl);
  });
  put_command->add_option("key", arguments->key)->required();
  put_command->add_option("value", arguments->value)->required();
  put_command->add_option("--ttl", arguments->ttl, "Seconds until the key expires; 0: never")->capture_default_str();
  add_durability(put_command);
  // CLI11 takes "[a,b]" for two values of a list. So only the first key is an option, and the others are what is left.
  CLI::App* del_command = add("del", "Delete keys", {});
  del_command->preparse_callback([&app](size_t) {
    if (app.remaining_size() == 0) app.allow_extras();  // a word before "del" is an error
  });
  del_command->add_option("key", arguments->key, "The key to delete; others may follow")->required();
  add_durability(del_command);
  del_command->callback([&run, &common, &app, arguments, &access, del_command] {
    std::vector<std::string> keys = app.remaining();
    const std::vector<std::string> marks = del_command->remaining();
    const bool all_are_keys = std::find(marks.begin(), marks.end(), "--") != marks.end();
    for (const std::string& key : keys) {
      if (all_are_keys || !key.starts_with('-')) continue;
      throw CLI::ParseError(
          fmt::format("{} is no option of del. To delete a key of this name, write: del -- {}", key, key),
          CLI::ExitCodes::ExtrasError);
    }
    keys.push_back(arguments->key);
    run = [&common, &access, keys] { return del(common, access, keys); };
  });
  CLI::App* scan_command = add("scan", "Print the keys that begin with a prefix; in order if it is a range keyspace",
                               [&common, arguments] { return scan(common, arguments->scan); });
  scan_command->add_option("prefix", arguments->scan.prefix);
  scan_command->add_option("--start", arguments->scan.start, "Begin with this key; range keyspaces");
  scan_command->add_option("--end", arguments->scan.end, "Stop before this key; range keyspaces");
  scan_command->add_option("--limit", arguments->scan.limit, "Number of keys to print at most")->capture_default_str();
  scan_command->add_flag("--values", arguments->scan.values, "Also print the values");
  add_consistency(scan_command);
}

}  // namespace flux::main::ctl
