#include "main/ctl/change.h"

namespace flux::main::ctl {

void add_backup_commands(CLI::App&, const Common&, Run&) {}

}  // namespace flux::main::ctl
