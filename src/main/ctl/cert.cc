// The commands cert create and cert revoke: the certificates of a first cluster.
#include <fmt/core.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json.hpp>
#include <cctype>
#include <filesystem>

#include "base/progress.h"
#include "base/values.h"
#include "main/certificate_folder.h"
#include "main/ctl/commands.h"

namespace flux::main::ctl {
namespace {

namespace json = boost::json;
using Holder = CertificateFolder::Holder;

struct CertArguments {
  std::string dir = "certs";
  std::string cluster;
  std::vector<std::string> nodes;  // NAME or NAME=HOST,HOST
  std::vector<std::string> clients;
  int64_t days = 365;
  bool overwrite = false;
};

bool is_host(const std::string& text) {
  return !text.empty() && text.size() <= 253 && std::all_of(text.begin(), text.end(), [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '-' || c == '.' || c == ':' || c == '*';
  });
}

// Reads "NAME" or "NAME=HOST,HOST". A node without hosts keeps those of its certificate in `dir`.
Result<Holder> parse_holder(const std::string& text, bool is_node, const std::string& dir) {
  const size_t equals = is_node ? text.find('=') : std::string::npos;
  Holder holder{.name = text.substr(0, equals), .hosts = {}};
  FLUX_RETURN_IF_ERROR(CertificateFolder::check_name(holder.name));
  if (!is_node) return holder;
  if (equals == std::string::npos) {
    holder.hosts = CertificateFolder::present_hosts(dir, holder.name);
    if (holder.hosts.empty()) holder.hosts = {"localhost", "127.0.0.1", "::1"};
  }
  for (size_t start = equals; start != std::string::npos;) {
    const size_t end = text.find(',', ++start);
    holder.hosts.emplace_back(trimmed(text.substr(start, end == std::string::npos ? end : end - start)));
    if (!is_host(holder.hosts.back())) {
      return Status(
          ErrorCode::kInvalidArgument,
          fmt::format("'{}' has no list of hosts; expected NAME=HOST,HOST,... with names or IP addresses", text));
    }
    start = end;
  }
  return holder;
}

void print_result(const CertArguments& arguments, const std::vector<Holder>& made, const CertificateFolder& folder,
                  int64_t valid_until) {
  const std::string until = date_time_text(WallMillis(static_cast<uint64_t>(valid_until) * 1000)).substr(0, 10);
  Rows rows = {{"NAME", "KIND", "FOLDER", "VALID UNTIL"}};
  for (const Holder& each : made) {
    rows.push_back({each.name, each.hosts.empty() ? "client" : "node", folder.folder_of(each.name), until});
  }
  print_table(rows);
  fmt::print("\n{}/authority has the {} of cluster '{}'. Keep its keys where no node can read them.\n", arguments.dir,
             folder.is_new() ? "new authorities" : "authorities", folder.cluster());
  if (made.front().hosts.empty()) return;
  fmt::print(
      "Copy each folder to its node, and start the node there with these settings:\n\n"
      "  --tls-cert {0}/tls.crt --tls-key {0}/tls.key \\\n"
      "  --peer-tls-cert {0}/peer.crt --peer-tls-key {0}/peer.key --peer-tls-ca {0}/peer-ca.crt\n\n"
      "With --tls-client-ca {0}/ca.crt, clients must show a certificate, too.\n",
      made.front().name);
}

Status create(const Common& common, const CertArguments& arguments) {
  std::vector<Holder> holders;
  for (const bool is_node : {true, false}) {
    for (const std::string& text : is_node ? arguments.nodes : arguments.clients) {
      FLUX_TRY(Holder holder, parse_holder(text, is_node, arguments.dir));
      const std::string path = fmt::format("{}/{}", arguments.dir, holder.name);
      if (!arguments.overwrite && std::filesystem::exists(path)) {
        return Status(ErrorCode::kAlreadyExists,
                      fmt::format("{} exists already; --overwrite replaces the certificates in it", path));
      }
      holders.push_back(std::move(holder));
    }
  }
  if (holders.empty()) return Status(ErrorCode::kInvalidArgument, "name at least one node, or a client with --client");
  FLUX_TRY(const CertificateFolder folder, CertificateFolder::open_or_make(arguments.dir, arguments.cluster));
  int64_t valid_until = 0;
  for (const Holder& holder : holders) {
    FLUX_TRY(valid_until, folder.make(holder, arguments.days));
  }
  if (common.format() == Format::kTable) {
    print_result(arguments, holders, folder, valid_until);
    return {};
  }
  json::array out;
  for (const Holder& holder : holders) {
    out.push_back(json::object{{"name", holder.name},
                               {"kind", holder.hosts.empty() ? "client" : "node"},
                               {"folder", folder.folder_of(holder.name)},
                               {"valid_until", valid_until}});
  }
  fmt::print("{}\n", json::serialize(out));
  return {};
}

Status revoke(const Common& common, const std::string& dir, const std::vector<std::string>& names) {
  for (const std::string& name : names) FLUX_RETURN_IF_ERROR(CertificateFolder::check_name(name));
  FLUX_TRY(CertificateFolder folder, CertificateFolder::open(dir));
  FLUX_TRY(const std::vector<std::string> nodes, folder.revoke(names));
  if (common.format() == Format::kTable) {
    fmt::print(
        "Copy ca.crt and peer-ca.crt from the folder of each node to it: {}. The nodes read them within a few seconds "
        "and then refuse new connections with the revoked certificates.\n",
        fmt::join(nodes, ", "));
  } else {
    fmt::print("{}\n", json::serialize(json::value_from(nodes)));
  }
  return {};
}

}  // namespace

void add_cert_commands(CLI::App& app, const Common& common, Run& run) {
  CLI::App* cert = app.add_subcommand("cert", "Make and revoke certificates for TLS");
  cert->require_subcommand(1);
  CLI::App* creation = cert->add_subcommand(
      "create", "Make the certificates of nodes and clients, and the authorities that sign them if there are none");
  auto arguments = std::make_shared<CertArguments>();
  creation
      ->add_option("nodes", arguments->nodes,
                   "Nodes, each with the names and addresses at which clients reach it; without them: those of its "
                   "present certificate, or localhost")
      ->type_name("NAME[=HOST,...]");
  creation->add_option("--client", arguments->clients, "Also make a certificate for this client; may be repeated")
      ->allow_extra_args(false)
      ->type_name("NAME");
  creation->add_option("--dir", arguments->dir, "Folder for everything; each node and client gets a folder in it")
      ->capture_default_str();
  creation->add_option("--cluster", arguments->cluster, "Name of a new cluster in its certificates; default: fluxkv");
  creation->add_option("--days", arguments->days, "How long the certificates are valid")
      ->check(CLI::Range(1, 3650))
      ->capture_default_str();
  creation->add_flag("--overwrite", arguments->overwrite, "Replace the certificates of these nodes and clients");
  creation->callback([&common, &run, arguments] { run = [&common, arguments] { return create(common, *arguments); }; });

  CLI::App* revocation =
      cert->add_subcommand("revoke", "Revoke the certificates of nodes and clients that may no longer connect");
  struct Revocation {
    std::string dir = "certs";
    std::vector<std::string> names;
  };
  auto revoked = std::make_shared<Revocation>();
  revocation->add_option("names", revoked->names, "Nodes and clients")->required()->type_name("NAME");
  revocation->add_option("--dir", revoked->dir, "Folder that 'cert create' has made")->capture_default_str();
  revocation->callback(
      [&common, &run, revoked] { run = [&common, revoked] { return revoke(common, revoked->dir, revoked->names); }; });
}

}  // namespace flux::main::ctl
