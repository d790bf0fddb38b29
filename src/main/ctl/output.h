// Formats the output of fluxctl.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace flux::main::ctl {

enum class Format : uint8_t { kTable, kJson };

using Rows = std::vector<std::vector<std::string>>;

// Aligns columns with spaces. The first row is the heading.
void print_table(const Rows& rows);

// Printable ASCII stays as it is; other bytes become \xNN.
std::string escape(std::string_view bytes);

// "0 B", "1.5 KiB", "20.0 GiB".
std::string human_bytes(double bytes);
// "4 s", "3 min 20 s", "2 h 5 min".
std::string human_duration(double seconds);

// The growth rate of a count, from samples of the last ten seconds.
class Rate {
 public:
  // `seconds` must never decrease. If the count does, the rate begins anew.
  void add(double seconds, uint64_t count);
  // 0: not known, or the count does not grow.
  double per_second() const;

 private:
  std::deque<std::pair<double, uint64_t>> samples_;
};

// From 0 to 100; 0 if `total` is 0.
uint64_t percent(uint64_t done, uint64_t total);
// For example "35.0 MiB of 1.2 GiB (2%), 12.0 MiB/s, about 1 min 40 s left"; unknown parts are left out.
std::string progress_text(uint64_t done, uint64_t total, double per_second);

}  // namespace flux::main::ctl
