#include "main/ctl/change.h"

namespace flux::main::ctl {

void add_scrub_commands(CLI::App&, const Common&, Run&) {}

}  // namespace flux::main::ctl
