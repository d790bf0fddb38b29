// The commands wal dump and wal lost.
#include "wal/dump.h"

#include <fmt/core.h>

#include "env/posix/posix_fs.h"
#include "main/ctl/change.h"
#include "main/ctl/lost_writes.h"

namespace flux::main::ctl {

void add_wal_commands(CLI::App& app, Run& run) {
  CLI::App* wal = app.add_subcommand("wal", "Inspect the log of a node");
  wal->require_subcommand(1);
  CLI::App* dump = wal->add_subcommand("dump", "Print every record of a log; changes nothing");
  auto dir = std::make_shared<std::string>();
  dump->add_option("dir", *dir, "A node's data directory, or the wal directory in it")->required();
  dump->callback([&run, dir] {
    run = [dir]() -> Status {
      env::PosixFs fs;
      FLUX_TRY(const bool is_data_dir, fs.exists(*dir + "/wal"));
      return wal::dump(fs, is_data_dir ? *dir + "/wal" : *dir, [](std::string_view line) { fmt::print("{}\n", line); });
    };
  });

  auto forks = std::make_shared<std::string>();
  CLI::App* lost =
      add_command(*wal, run, "lost", "Print the writes that a failover has lost, as JSON lines; changes nothing",
                  [dir, forks] { return print_lost_writes(*dir, *forks); });
  lost->add_option("dir", *dir, "The data directory of a node that the failover has removed")->required();
  lost->add_option("--forks", *forks, "The output of 'fluxctl -o json timeline list' after the failover")
      ->type_name("FILE")
      ->required();
}

}  // namespace flux::main::ctl
