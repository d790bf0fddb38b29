#include "transfer/source.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_split.h>
#include <fmt/core.h>
#include <algorithm>

#include "api/key_text.h"
#include "api/slot.h"
#include "base/text.h"

namespace flux::transfer {
namespace {

constexpr const char* kSystemAuthorities = "/etc/ssl/certs/ca-certificates.crt";

// A percent sign without two digits stays, because people paste passwords as they are.
std::string percent_decoded(std::string_view text) {
  std::string plain;
  for (size_t i = 0; i < text.size(); ++i) {
    const bool is_escape =
        text[i] == '%' && i + 2 < text.size() && hex_digit(text[i + 1]) >= 0 && hex_digit(text[i + 2]) >= 0;
    plain += is_escape ? static_cast<char>(hex_digit(text[i + 1]) << 4 | hex_digit(text[i + 2])) : text[i];
    if (is_escape) i += 2;
  }
  return plain;
}

Status bad_url() { return invalid_argument("--follow takes HOST:PORT or redis[s]://[USER:PASSWORD@]HOST:PORT"); }

}  // namespace

Status slots_have_moved() {
  return {ErrorCode::kDataLoss,
          "slots of the source have moved to another master; when no more move, run 'fluxctl import --cancel', and "
          "begin anew"};
}

Status error_of(std::string_view command, std::string_view text) {
  if (text.starts_with("NOAUTH")) {
    return {ErrorCode::kUnauthenticated,
            "the server wants a password; give that of the source with --source-password-file"};
  }
  constexpr std::string_view kPassing[] = {"LOADING",  "BUSY",    "NOMASTERLINK", "MASTERDOWN", "CLUSTERDOWN",
                                           "TRYAGAIN", "UNKNOWN", "MOVED",        "ASK",        "OOM"};
  const bool may_pass = std::ranges::count(kPassing, text.substr(0, text.find(' '))) != 0 ||
                        text.starts_with("ERR max number of clients");
  // The rest of this error would repeat the arguments.
  text = text.substr(0, text.find(", with args"));
  return {may_pass ? ErrorCode::kUnavailable : ErrorCode::kPrecondition,
          fmt::format("{} is refused: {}", command, api::key_text(text))};
}

Result<tool::RespReply> ask(tool::RespClient& server, const std::vector<std::string>& words) {
  FLUX_TRY(tool::RespReply answer, server.call(words));
  if (answer.type == tool::RespReply::Type::kError) return error_of(words.front(), answer.text);
  return answer;
}

Result<std::map<std::string, std::string>> read_info(tool::RespClient& server, const std::string& section) {
  FLUX_TRY(const tool::RespReply answer, ask(server, {"INFO", section}));
  return parse_info(answer.text);
}

std::map<std::string, std::string> parse_info(std::string_view text) {
  std::map<std::string, std::string> facts;
  for (const absl::string_view line : absl::StrSplit(absl::string_view(text.data(), text.size()), "\r\n")) {
    facts.insert(std::pair<std::string, std::string>(absl::StrSplit(line, absl::MaxSplits(':', 1))));
  }
  return facts;
}

Status scan_keys(tool::RespClient& server, absl::FunctionRef<Status(std::vector<std::string>)> visit) {
  for (std::string cursor; cursor != "0";) {
    FLUX_TRY(tool::RespReply page, ask(server, {"SCAN", cursor.empty() ? "0" : cursor, "COUNT", "1000"}));
    if (page.items.size() != 2 || page.items[0].text.empty()) {
      return {ErrorCode::kUnsupported, "the server answers SCAN in an unknown way"};
    }
    cursor = page.items[0].text;
    std::vector<std::string> keys;
    for (tool::RespReply& key : page.items[1].items) keys.push_back(std::move(key.text));
    FLUX_RETURN_IF_ERROR(visit(std::move(keys)));
  }
  return {};
}

Result<uint64_t> read_offset(tool::RespClient& server) {
  FLUX_TRY(auto facts, read_info(server, "replication"));
  const int64_t offset = parse_integer(facts["master_repl_offset"]).value_or(-1);
  if (offset < 0) return Status(ErrorCode::kUnsupported, "the source does not say how far its replication is");
  return static_cast<uint64_t>(offset);
}

Result<std::map<uint64_t, uint64_t>> read_key_counts(tool::RespClient& server, std::string_view kind) {
  FLUX_TRY(const auto facts, read_info(server, "keyspace"));
  const std::string label = fmt::format("{}=", kind);
  std::map<uint64_t, uint64_t> counts;
  for (const auto& [name, line] : facts) {
    const size_t at = line.find(label);
    if (!name.starts_with("db") || at == std::string::npos) continue;
    const std::string_view rest = std::string_view(line).substr(at + label.size());
    const int64_t database = parse_integer(name.substr(2)).value_or(-1);
    const int64_t keys = parse_integer(rest.substr(0, rest.find(','))).value_or(0);
    if (database >= 0 && keys > 0) counts[static_cast<uint64_t>(database)] = static_cast<uint64_t>(keys);
  }
  return counts;
}

bool Master::has_key(std::string_view key) const {
  if (slots.empty()) return true;
  const uint16_t slot = api::slot_of(key).value();
  const auto after = slots.upper_bound(slot);
  return after != slots.begin() && slot <= std::prev(after)->second;
}

// No error repeats the URL, which may have a password.
Result<Source> Source::parse(std::string_view url, std::string password, client::TlsFiles tls) {
  Source source;
  source.password_ = std::move(password);
  if (const size_t end = url.find("://"); end != std::string_view::npos) {
    const std::string scheme = lower(url.substr(0, end));
    const bool is_secure = scheme == "rediss" || scheme == "valkeys";
    if (!is_secure && scheme != "redis" && scheme != "valkey") return bad_url();
    if (is_secure && tls.ca.empty()) tls.ca = kSystemAuthorities;
    url.remove_prefix(end + 3);
  }
  if (const size_t end = url.rfind('@'); end != std::string_view::npos) {
    const size_t colon = std::min(url.find(':'), end);
    source.user_ = percent_decoded(url.substr(0, colon));
    if (colon < end) source.password_ = percent_decoded(url.substr(colon + 1, end - colon - 1));
    url.remove_prefix(end + 1);
  }
  if (const size_t slash = url.find('/'); slash != std::string_view::npos) {
    source.database_ = url.substr(slash + 1);
    if (!source.database_.empty() && !parse_integer(source.database_)) return bad_url();
    url = url.substr(0, slash);
  }
  // redis-cli takes a lone word before the @ as the password.
  if (source.password_.empty()) std::swap(source.user_, source.password_);
  const bool has_port = url.find(':') != std::string_view::npos && !url.ends_with(']');
  Result<env::Address> address = env::Address::parse(std::string(url) + (has_port ? "" : ":6379"));
  if (!address.ok()) return bad_url();
  source.address_ = *std::move(address);
  FLUX_TRY(source.network_, client::open_network(tls));
  return source;
}

std::vector<std::string> Source::login() const {
  if (password_.empty()) return {};
  return user_.empty() ? std::vector<std::string>{"AUTH", password_}
                       : std::vector<std::string>{"AUTH", user_, password_};
}

Result<std::unique_ptr<client::Socket>> Source::dial(const env::Address& address, Micros timeout) const {
  Result<std::unique_ptr<client::Socket>> socket = client::Socket::connect(*network_, address, timeout);
  if (socket.status().code() == ErrorCode::kNotFound) return Status(ErrorCode::kUnavailable, socket.status().message());
  return socket;
}

Result<std::unique_ptr<tool::RespClient>> Source::connect(const env::Address& address, Micros timeout) const {
  FLUX_TRY(std::unique_ptr<client::Socket> socket, dial(address, timeout));
  auto server = std::make_unique<tool::RespClient>(std::move(socket));
  if (!password_.empty()) FLUX_RETURN_IF_ERROR(ask(*server, login()).status());
  return server;
}

Result<std::vector<Master>> Source::discover() {
  FLUX_TRY(std::vector<Master> found, masters());
  for (const Master& master : found) {
    if (!master.slots.empty()) other_nodes_.push_back(master.address);
  }
  return found;
}

Result<std::vector<Master>> Source::masters() const {
  Result<std::vector<Master>> found = masters_known_to(address_);
  for (const env::Address& node : other_nodes_) {
    if (!found.ok()) found = masters_known_to(node);
  }
  return found;
}

Result<std::vector<Master>> Source::masters_known_to(const env::Address& node) const {
  FLUX_TRY(const auto server, connect(node));
  FLUX_TRY(auto facts, read_info(*server, "server"));
  const std::string mode = facts["redis_mode"] + facts["server_mode"];
  if (mode == "sentinel") return invalid_argument("this is a Sentinel; name its master");
  if (mode != "cluster") return std::vector{Master{.address = node, .slots = {}}};
  FLUX_TRY(const tool::RespReply ranges, ask(*server, {"CLUSTER", "SLOTS"}));
  std::vector<Master> found;
  for (const tool::RespReply& range : ranges.items) {
    if (range.items.size() < 3 || range.items[2].items.size() < 2) continue;
    const std::vector<tool::RespReply>& owner = range.items[2].items;
    const bool is_named = !owner[0].text.empty() && owner[0].text != "?";
    const env::Address address{is_named ? owner[0].text : node.host, static_cast<uint16_t>(owner[1].integer)};
    const auto known = std::ranges::find(found, address, &Master::address);
    Master& master = known != found.end() ? *known : found.emplace_back(Master{.address = address, .slots = {}});
    master.slots[static_cast<uint16_t>(range.items[0].integer)] = static_cast<uint16_t>(range.items[1].integer);
  }
  if (found.empty()) return Status(ErrorCode::kUnavailable, "no node of the cluster has a slot");
  std::ranges::sort(found, {}, &Master::slots);
  return found;
}

Result<env::Address> Source::locate(const Master& master) const {
  if (master.slots.empty()) return master.address;
  FLUX_TRY(const std::vector<Master> now, masters());
  const auto found = std::ranges::find(now, master.slots, &Master::slots);
  if (found == now.end()) return slots_have_moved();
  return found->address;
}

}  // namespace flux::transfer
