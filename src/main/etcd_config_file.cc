#include "main/etcd_config_file.h"

#include <fmt/core.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>

#include "base/text_file.h"
#include "base/values.h"

namespace flux::main {
namespace {

constexpr std::string_view kClientSection = "client-transport-security", kPeerSection = "peer-transport-security";

// The name of the flag for a key of a section; the section is empty at the top of the file.
std::string flag_of(std::string_view section, const std::string& key) {
  const bool is_allowance = key.starts_with("allowed-");
  if (section == kClientSection) return is_allowance ? "client-cert-" + key : key;
  if (section == kPeerSection) return (is_allowance ? "peer-cert-" : "peer-") + key;
  if (section == "discovery-config") return key.starts_with("discovery-") ? key : "discovery-" + key;
  if (section == "socket-options") return "socket-" + key;
  if (key == "experimental-snapshot-catch-up-entries") return "snapshot-catchup-entries";
  return section.empty() ? key : fmt::format("{}.{}", section, key);
}

Result<std::string> text_of(const YAML::Node& value, const std::string& flag) {
  if (value.IsNull()) return std::string();
  if (value.IsScalar()) {
    // The file has these times in nanoseconds.
    constexpr uint64_t kNanosInMilli = 1'000'000;
    const bool is_time = flag.ends_with("progress-notify-interval") || flag == "grpc-keepalive-min-time";
    const std::optional<uint64_t> nanos = is_time ? parse_whole_number(value.Scalar()) : std::nullopt;
    return nanos ? fmt::format("{}ms", *nanos / kNanosInMilli) : std::string(trimmed(value.Scalar()));
  }
  if (!value.IsSequence() || !std::all_of(value.begin(), value.end(), [](const auto& each) { return each.IsScalar(); }))
    return invalid_argument(fmt::format("'{}' is neither a value nor a list of values", flag));
  std::string list;
  for (const auto& each : value) list += (list.empty() ? "" : ",") + each.Scalar();
  return list;
}

Status add_flags(const YAML::Node& map, std::string_view section, const std::string& path, EtcdFlags& flags) {
  for (const auto& pair : map) {
    const std::string where = fmt::format("{}:{}", path, pair.first.Mark().line + 1);
    const auto key = pair.first.as<std::string>();
    if (section.empty() && pair.second.IsMap()) {
      FLUX_RETURN_IF_ERROR(add_flags(pair.second, key, path, flags));
      continue;
    }
    const std::string flag = flag_of(section, key);
    const Result<std::string> text = text_of(pair.second, flag);
    if (!text.ok()) return text.status().with(where);
    if (flag == "config-file") return invalid_argument(where + ": a configuration file cannot name another one");
    if (!text->empty() && !flags.emplace(flag, *text).second)
      return invalid_argument(fmt::format("{}: '{}' is set twice", where, key));
  }
  return {};
}

}  // namespace

Result<EtcdFlags> read_etcd_config(const std::string& text, const std::string& path) {
  try {
    EtcdFlags flags;
    for (const YAML::Node& root : YAML::LoadAll(decode_text_file(text))) {
      if (root.IsNull()) continue;
      if (!root.IsMap()) return invalid_argument(path + " is not a map of etcd's settings, like 'name: m1'");
      FLUX_RETURN_IF_ERROR(add_flags(root, {}, path, flags));
    }
    return flags;
  } catch (const YAML::Exception& error) {
    return invalid_argument(fmt::format("{}:{} is not valid YAML ({})", path, error.mark.line + 1, error.msg));
  }
}

}  // namespace flux::main
