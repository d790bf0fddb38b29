// The generator of a thread, for choices that only need to look random, such as the members that SPOP takes. The
// simulator replaces it with one from its seed.
#pragma once

#include "base/entropy.h"
#include "base/rng.h"

namespace flux {

inline Rng& thread_rng() {
  thread_local Rng rng(system_entropy());
  return rng;
}

}  // namespace flux
