// Lets the options of fluxctl take values as the settings of fluxkv do (base/values.h).
#pragma once

#include <CLI/CLI.hpp>

namespace flux::main::ctl {

// Gives each option of `app` and its commands a first step that rewrites a value into the form that CLI11 reads. Call
// it after all options were added.
void accept_all_spellings(CLI::App& app);

}  // namespace flux::main::ctl
