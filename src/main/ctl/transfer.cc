// The commands import and export.
#include <fmt/core.h>
#include <boost/json.hpp>
#include <csignal>

#include "api/key_text.h"
#include "base/entropy.h"
#include "base/log.h"
#include "main/ctl/commands.h"
#include "main/etcd_doors.h"
#include "main/grpc_network.h"
#include "main/password.h"
#include "main/scratch_guard.h"
#include "transfer/destination.h"
#include "transfer/etcd_import.h"
#include "transfer/events.h"
#include "transfer/transfer.h"
#include "transfer/work_dir.h"

namespace flux::main::ctl {
namespace {

struct ImportFlags : transfer::ImportOptions {
  std::string source_password_file;
  std::string store;
  bool takes_users = false;
  bool shows_status = false;
  bool cancels = false;
  bool finishes = false;
  bool yes = false;
};

Status show_imports(const Common& common) {
  const auto connection = transfer::connect_to_cluster(common);
  FLUX_TRY(const ctrl::State state, backup::Target(*connection).state(common.timeout()));
  Rows rows = {{"KEYSPACE", "SOURCE"}};
  boost::json::array list;
  for (const auto& [id, import] : state.upkeep.imports) {
    const std::string& name = state.config().keyspace(id)->name;
    rows.push_back({name, api::key_text(import.source)});
    list.push_back(boost::json::object{{"keyspace", name}, {"source", api::key_text(import.source)}});
  }
  if (common.format() == Format::kJson) return tool::say(serialize(boost::json::object{{"imports", list}})), Status();
  list.empty() ? tool::say("No import is open. 'fluxctl etcd status' shows those of etcd stores.") : print_table(rows);
  return {};
}

// --cancel and --finish.
Status end_import(const Common& common, const ImportFlags& flags) {
  FLUX_TRY(const transfer::DatabaseMap databases, transfer::DatabaseMap::parse(flags.databases));
  const auto connection = transfer::connect_to_cluster(common);
  const backup::Target target(*connection);
  FLUX_TRY(const ctrl::State state, target.state(common.timeout()));
  std::set<uint32_t> ids;
  for (const auto& [id, import] : state.upkeep.imports) {
    if (flags.databases.empty() || databases.database_of(state.config().keyspace(id)->name)) ids.insert(import.id);
  }
  if (ids.empty()) return {ErrorCode::kNotFound, "no such import is open"};
  if (ids.size() > 1)
    return invalid_argument("several imports are open; name a keyspace of one, as in --db 0=KEYSPACE");
  for (const auto& [id, import] : state.upkeep.imports) {
    if (import.id != *ids.begin()) continue;
    const std::string keys = fmt::format("the keys that keyspace {} has from {}", state.config().keyspace(id)->name,
                                         api::key_text(import.source));
    transfer::tell(common, "note",
                   flags.cancels ? "Cancelling deletes " + keys + "."
                                 : "Finishing keeps " + keys + ", which may be incomplete or old.");
  }
  if (!flags.yes) return {ErrorCode::kPrecondition, "nothing was changed; add --yes to do it"};
  transfer::Destination successor(*connection, databases, static_cast<uint32_t>(random_id()), "a cancelled import");
  FLUX_RETURN_IF_ERROR(flags.cancels ? successor.cancel(*ids.begin())
                                     : target.submit(ctrl::EndImport{.id = *ids.begin()}));
  flags.cancels ? transfer::tell(common, "cancelled", "The import is cancelled.")
                : transfer::tell(common, "finished", "The keyspaces take writes.");
  return {};
}

Status import_into_store(const Common& common, ImportFlags flags) {
  FLUX_TRY(const std::string keyspace, keyspace_of_store(flags.store.empty() ? "default" : flags.store));
  if (flags.shows_status) return invalid_argument("'fluxctl etcd status' shows the imports of etcd stores");
  if (flags.finishes || flags.is_dry_run || flags.scans || flags.skips_unsupported || !flags.databases.empty())
    return invalid_argument("--finish, --dry-run, --scan, --skip-unsupported and --db are not for an etcd store");
  if (flags.cancels && !flags.yes)
    return {ErrorCode::kPrecondition, "cancelling deletes the keys that were copied; add --yes to do it"};
  if (flags.cancels) return transfer::cancel_etcd_import(common, keyspace);
  if (flags.files.size() == 1) return transfer::import_etcd_snapshot(common, flags.files.front(), keyspace);
  if (!flags.source.starts_with(transfer::kEtcdScheme))
    return invalid_argument("name one snapshot file, or a running etcd with --follow etcd://HOST:PORT");
  FLUX_TRY(flags.source_password,
           read_password(flags.source_password_file, "FLUXCTL_SOURCE_PASSWORD", "--source-password-file"));
  const client::TlsFiles& files = flags.source_tls;
  GrpcNetwork network;
  FLUX_RETURN_IF_ERROR(network.open({.certificate = {files.certificate, "--source-cert"},
                                     .key = {files.key, "--source-key"},
                                     .authorities = {files.ca, "--source-ca"}}));
  return transfer::import_etcd(common, flags, keyspace, network.transport());
}

Status import_users(const Common& common, ImportFlags flags) {
  if (flags.source.starts_with(transfer::kEtcdScheme)) return invalid_argument("the users of etcd come with its keys");
  if (flags.source.empty() && flags.files.size() != 1)
    return invalid_argument("name one ACL file, or a running server with --follow");
  if (!flags.source.empty()) {
    FLUX_TRY(flags.source_password,
             read_password(flags.source_password_file, "FLUXCTL_SOURCE_PASSWORD", "--source-password-file"));
  }
  return transfer::import_users(common, flags);
}

Status run_import(const Common& common, ImportFlags flags) {
  if (flags.takes_users) return import_users(common, std::move(flags));
  if (!flags.store.empty() || flags.source.starts_with(transfer::kEtcdScheme))
    return import_into_store(common, std::move(flags));
  if (flags.shows_status) return show_imports(common);
  if (flags.cancels || flags.finishes) return end_import(common, flags);
  if (!flags.source.empty()) {
    FLUX_TRY(flags.source_password,
             read_password(flags.source_password_file, "FLUXCTL_SOURCE_PASSWORD", "--source-password-file"));
    return transfer::import_live(common, flags);
  }
  if (flags.cuts_over) return transfer::ask_for_cut_over(common, flags.work_dir, flags.leaves_source);
  if (flags.files.empty()) return invalid_argument("name an RDB file, or a running server with --follow");
  if (flags.files.front().find("://") != std::string::npos)
    return invalid_argument("name a running server with --follow");
  if (transfer::is_etcd_snapshot(flags.files.front()))
    return invalid_argument("the file is the snapshot of an etcd store; name its destination, as in --store default");
  return transfer::import_files(common, flags);
}

Status run_export(const Common& common, transfer::ExportOptions options) {
  if (!options.store.empty()) {
    FLUX_TRY(options.store, keyspace_of_store(options.store));
  }
  backup::WorkspaceOptions guarded;
  const ScratchGuard guard(guarded);
  options.on_directory = guarded.on_directory;
  return transfer::export_file(common, options);
}

void begin_long_work(std::string_view name) {
  log::configure(log::Level::kInfo, log::Format::kText, name);
  for (const int ignored : {SIGPIPE, SIGXFSZ}) std::signal(ignored, SIG_IGN);
}

void add_database_option(CLI::App& command, std::vector<std::string>& databases, const char* help) {
  command.add_option("--db", databases, help)->type_name("N[=KEYSPACE],...")->delimiter(',')->allow_extra_args(false);
}

void add_source_options(CLI::App& command, ImportFlags& flags, CLI::Option* follow) {
  const auto add_file = [&](const char* name, std::string& path, const char* help) {
    command.add_option(name, path, help)->type_name("FILE")->needs(follow);
  };
  add_file("--source-password-file", flags.source_password_file,
           "File with the password of the source; or set FLUXCTL_SOURCE_PASSWORD");
  add_file("--source-ca", flags.source_tls.ca,
           "Authority that signs the certificate of the source; with it, TLS is used");
  add_file("--source-cert", flags.source_tls.certificate, "Certificate for a source that wants one");
  add_file("--source-key", flags.source_tls.key, "Private key of --source-cert");
  command.add_flag("--scan", flags.scans, "Follow with SCAN and key events, also if the source allows PSYNC")
      ->needs(follow);
  command.add_option("--work-dir", flags.work_dir, "Directory for the snapshot and the stream of the source")
      ->type_name("DIR")
      ->capture_default_str();
}

void add_import_command(CLI::App& app, const Common& common, Run& run) {
  const auto flags = std::make_shared<ImportFlags>();
  CLI::App& command =
      *app.add_subcommand("import", "Copy the data of Redis, Valkey or etcd, from files or from a running server");
  CLI::Option* const files = command.add_option("file", flags->files, "RDB file; for a cluster, one of each master");
  add_database_option(command, flags->databases,
                      "Only this database, into the keyspace of its number or into KEYSPACE");
  CLI::Option* const dry_run =
      command.add_flag("--dry-run", flags->is_dry_run, "List what would come and what cannot, and write nothing");
  command.add_flag("--skip-unsupported", flags->skips_unsupported, "Leave out what FluxKV has no place for");
  CLI::Option* const follow =
      command
          .add_option("--follow", flags->source,
                      "Follow this server or cluster: HOST:PORT, a redis:// URL, or etcd://[USER@]HOST:PORT")
          ->type_name("URL")
          ->excludes(files);
  add_source_options(command, *flags, follow);
  command
      .add_option("--store", flags->store,
                  "Import into this etcd store; the file is then one of 'etcdctl snapshot save'")
      ->type_name("NAME");
  CLI::Option* const cut_over = command
                                    .add_flag("--cut-over", flags->cuts_over,
                                              "Compare the data, make the source refuse writes, and open the "
                                              "keyspaces. An etcd cannot refuse them: stop its clients. Alone, it asks "
                                              "the import that runs in --work-dir")
                                    ->excludes(files, dry_run);
  command
      .add_flag("--leave-source", flags->leaves_source, "Neither pause nor close the source, whose writers are stopped")
      ->needs(cut_over);
  CLI::Option* const status =
      command.add_flag("--status", flags->shows_status, "List the keyspaces whose import has not ended")
          ->excludes(files, follow, cut_over);
  CLI::Option* const work_dir = command.get_option("--work-dir");
  CLI::Option* const cancel = command
                                  .add_flag("--cancel", flags->cancels,
                                            "Delete the keys of an import that has not ended, and open its keyspaces")
                                  ->excludes(files, follow, cut_over, dry_run, status, work_dir);
  command.add_flag("--finish", flags->finishes, "Open the keyspaces of an import as they are, without a comparison")
      ->excludes(files, follow, cut_over, dry_run, status, work_dir, cancel);
  command.add_flag("--users", flags->takes_users, "Copy the users instead of the keys; the file is then an ACL file")
      ->excludes("--db", "--store", "--scan", "--cut-over", "--status", "--cancel", "--finish");
  command.add_flag("--yes", flags->yes, "Confirm --cancel or --finish");
  command.callback([&common, &run, flags] {
    run = [&common, flags] { return begin_long_work("import"), run_import(common, *flags); };
  });
}

void add_export_command(CLI::App& app, const Common& common, Run& run) {
  const auto options = std::make_shared<transfer::ExportOptions>();
  CLI::App& command = *app.add_subcommand(
      "export", "Write the data as an RDB file, which Redis and Valkey load, or a store as a snapshot of etcd");
  command.add_option("file", options->file, "The file")->required();
  add_database_option(command, options->databases,
                      "Only this database, from the keyspace of its number or from KEYSPACE");
  const auto choose = [options](const std::string& name) {
    using enum rdb::Dialect;
    options->dialect = name == "redis" ? kRedis : name == "valkey" ? kValkey : kRedis86;
  };
  command
      .add_option_function<std::string>("--for", choose,
                                        "For deadlines of fields: the file is for Redis 7.4, or for Valkey 9. "
                                        "With redis-8.6, streams also keep their IDMP names")
      ->transform(CLI::IsMember({"redis", "redis-8.6", "valkey"}, CLI::ignore_case));
  command
      .add_option(
          "--json", options->documents,
          "Write the documents among these keys, and strings with a JSON object or array, for a server with the "
          "module for JSON")
      ->type_name("PATTERN")
      ->allow_extra_args(false);
  command
      .add_option("--store", options->store, "Write this etcd store, as a file that 'etcdutl snapshot restore' takes")
      ->type_name("NAME")
      ->excludes("--db", "--for", "--json");
  command.add_flag("--replace", options->replaces, "Replace the file if it exists");
  command
      .add_option("--scratch", options->scratch,
                  "Directory for a copy of the data meanwhile; default: that of the file")
      ->type_name("DIR");
  command.callback([&common, &run, options] {
    run = [&common, options] { return begin_long_work("export"), run_export(common, *options); };
  });
}

}  // namespace

void add_transfer_commands(CLI::App& app, const Common& common, Run& run) {
  add_import_command(app, common, run);
  add_export_command(app, common, run);
}

}  // namespace flux::main::ctl
