#include "main/ctl/change.h"

namespace flux::main::ctl {

void add_recover_commands(CLI::App&, const Common&, Run&) {}

}  // namespace flux::main::ctl
