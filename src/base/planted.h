// Bugs that show that the simulator finds real ones. sim/planted/README.md lists them.
//
//   if (log_.term_at(held) != term_ && !is_planted("commits_older_terms")) return;
//
// The answer is a constant false, except in the build of the preset `planted`. There the variable FLUX_BUG names the
// bug.
#pragma once

#include <cstdlib>
#include <string_view>

namespace flux {

#ifdef FLUX_PLANTED
inline bool is_planted(std::string_view bug) {
  static const std::string_view kChosen = std::getenv("FLUX_BUG") != nullptr ? std::getenv("FLUX_BUG") : "";
  return bug == kChosen;
}
#else
constexpr bool is_planted(std::string_view) { return false; }
#endif

}  // namespace flux
