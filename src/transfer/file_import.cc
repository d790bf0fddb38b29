// The command `fluxctl import FILE`.
#include <fmt/format.h>

#include "base/text.h"
#include "tool/output.h"
#include "transfer/snapshot.h"
#include "transfer/transfer.h"

namespace flux::transfer {
namespace {

// The same files with the same flags are the same import, on any machine.
uint32_t id_of(const std::vector<Snapshot>& snapshots, const DatabaseMap& databases) {
  std::string all = databases.text();
  for (const Snapshot& each : snapshots) Encoder(all).u64(each.checksum());
  return static_cast<uint32_t>(fnv1a(all) >> 32) | 1;
}

Status load_files(const std::vector<Snapshot>& snapshots, Destination& destination, uint64_t loaded) {
  constexpr Micros kNoteEvery = Millis(1'000);
  backup::Connection& connection = destination.target().connection();
  MonoTime next_note = connection.now() + kNoteEvery;
  uint64_t before = 0;
  for (const Snapshot& snapshot : snapshots) {
    const auto note = [&](uint64_t done) {
      if (connection.now() < next_note) return Status();
      next_note = connection.now() + kNoteEvery;
      return destination.note_loaded(before + done);
    };
    if (loaded < before + snapshot.size()) {
      FLUX_RETURN_IF_ERROR(snapshot.load(destination, loaded - std::min(loaded, before), note));
    }
    before += snapshot.size();
  }
  return {};
}

}  // namespace

Status import_files(const tool::Common& common, const ImportOptions& options) {
  FLUX_TRY(const DatabaseMap databases, DatabaseMap::parse(options.databases));
  const auto connection = connect_to_cluster(common);
  const MonoTime began = connection->now();
  std::vector<Snapshot> snapshots;
  Survey all;
  for (const std::string& path : options.files) {
    FLUX_TRY(Snapshot snapshot, Snapshot::read(path, databases, connection->wall_now()));
    all.add(snapshots.emplace_back(std::move(snapshot)).survey());
  }
  if (options.is_dry_run) return all.show_dry_run(common, databases), Status();
  if (!options.skips_unsupported) FLUX_RETURN_IF_ERROR(all.check_whole());

  Destination destination(*connection, databases, id_of(snapshots, databases),
                          fmt::format("{}", fmt::join(options.files, " ")));
  FLUX_TRY(const std::optional<uint64_t> loaded, destination.resume());
  if (loaded)
    tell(common, "resumed",
         fmt::format("The import has begun earlier, and goes on after {}.", tool::counted(*loaded, "key")));
  if (!all.libraries.empty()) {
    FLUX_RETURN_IF_ERROR(destination.check(all.databases()));
    FLUX_TRY(const auto node, connect_to_node(common));
    FLUX_RETURN_IF_ERROR(check_libraries_fit(*node, all.libraries));
    FLUX_RETURN_IF_ERROR(set_libraries(*node, all.libraries));
  }
  FLUX_RETURN_IF_ERROR(destination.open(all.databases()));
  const Status sent = load_files(snapshots, destination, loaded.value_or(0));
  if (!sent.ok()) {
    return {
        sent.code(),
        sent.message() +
            ". The keyspaces take no writes until the same command has come to its end, or 'fluxctl import --cancel'"};
  }
  // A request that is sent again finds its own keys, too, so only the cluster can count.
  uint64_t keys = 0;
  for (const auto& [database, keyspace] : destination.keyspaces()) {
    FLUX_TRY(const uint64_t count, destination.target().count(keyspace));
    keys += count;
  }
  FLUX_RETURN_IF_ERROR(destination.end());

  std::string text =
      fmt::format("Imported {} into {}, in {}.", tool::counted(keys, "key"), tool::counted(all.keys.size(), "keyspace"),
                  human_duration(std::chrono::duration<double>(connection->now() - began).count()));
  if (!all.libraries.empty()) text += fmt::format("\nLibraries of functions: {}.", all.libraries.size());
  if (keys < all.key_count()) {
    text += fmt::format("\nLeft out: {} that an earlier file has, too.", tool::counted(all.key_count() - keys, "key"));
  }
  boost::json::object facts = all.facts(databases);
  facts["keys"] = keys;
  tell(common, "imported", text + all.rest_text(), facts);
  return {};
}

}  // namespace flux::transfer
