// Usage: cut_ranges STORE SEED. Cuts ranges in the store of a stopped node, among the keys of a group that it lacks.
#include <cstdio>
#include <span>

#include "base/values.h"
#include "engine/rocksdb/rocks_keys.h"
#include "engine/testing/cut_ranges.h"

int main(int argc, char** argv) {
  using namespace flux;
  const std::span arguments(argv, static_cast<size_t>(argc));
  const std::optional<uint64_t> seed = argc == 3 ? parse_whole_number(arguments[2]) : std::nullopt;
  const Status status =
      seed ? engine::testing::cut_ranges(arguments[1], engine::group_prefix(GroupId(99)), *seed).status()
           : invalid_argument("usage: cut_ranges STORE SEED");
  if (!status.ok()) std::fprintf(stderr, "%s\n", status.to_string().c_str());
  return status.ok() ? 0 : 1;
}
