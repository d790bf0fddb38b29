// Fails the test unless the program takes a rare branch (base/probe.h) while the object lives. A test of a fix has one,
// so that it notices when a change of the product leads it past the situation that it is about.
//
//   const ExpectProbe reached("a waiting write meets a recovery");
#pragma once

#include <gtest/gtest.h>

#include <string_view>

#include "base/probe.h"

namespace flux::testing {

class ExpectProbe {
 public:
  explicit ExpectProbe(std::string_view what) : what_(what), before_(hits()) {}
  ~ExpectProbe() { EXPECT_TRUE(is_reached()) << "the test has not reached this branch: " << what_; }
  ExpectProbe(const ExpectProbe&) = delete;
  ExpectProbe& operator=(const ExpectProbe&) = delete;

  uint64_t count() const { return hits() - before_; }
  bool is_reached() const { return count() > 0; }

 private:
  uint64_t hits() const {
    for (const Probe& probe : probes()) {
      if (probe.what == what_) return probe.hits;
    }
    return 0;
  }

  const std::string_view what_;
  const uint64_t before_;
};

}  // namespace flux::testing
