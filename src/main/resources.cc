#include "main/resources.h"

#include <sched.h>

#include <algorithm>
#include <fstream>

#include "base/values.h"

namespace flux::main {
namespace {

// Version 1 shows a huge number instead of "max".
constexpr uint64_t kNoMemoryLimit = uint64_t{1} << 60;

// The number at this place among the words of a file. nullopt if the file is missing, or has "max" or -1 there.
std::optional<uint64_t> number_in_file(const std::string& path, int place = 0) {
  std::ifstream file(path);
  std::string word;
  for (int i = 0; i <= place; ++i) file >> word;
  return file ? parse_whole_number(word) : std::nullopt;
}

void limit_memory(Resources& resources, std::optional<uint64_t> bytes) {
  if (bytes && *bytes < resources.memory_bytes.value_or(kNoMemoryLimit)) resources.memory_bytes = bytes;
}

void limit_processors(Resources& resources, std::optional<uint64_t> quota, std::optional<uint64_t> period) {
  if (!quota || period.value_or(0) == 0) return;
  resources.processors = std::clamp<uint64_t>((*quota + *period - 1) / *period, 1, resources.processors);
}

void apply_control_group(Resources& resources, const std::string& folder) {
  for (const char* file : {"/memory.max", "/memory.high", "/memory.limit_in_bytes"}) {
    limit_memory(resources, number_in_file(folder + file));
  }
  limit_processors(resources, number_in_file(folder + "/cpu.max"), number_in_file(folder + "/cpu.max", 1));
  limit_processors(resources, number_in_file(folder + "/cpu.cfs_quota_us"),
                   number_in_file(folder + "/cpu.cfs_period_us"));
}

}  // namespace

Resources granted_resources(const std::string& root) {
  Resources resources;
  cpu_set_t allowed;
  if (::sched_getaffinity(0, sizeof(allowed), &allowed) == 0) {
    resources.processors = static_cast<uint64_t>(CPU_COUNT(&allowed));
  }
  // Each line is NUMBER:CONTROLLERS:PATH. Version 2 has one line, without controllers.
  std::ifstream groups(root + "/proc/self/cgroup");
  for (std::string number, controllers, path;
       std::getline(groups, number, ':') && std::getline(groups, controllers, ':') && std::getline(groups, path);) {
    // A container may have its own group mounted at the top, so the top counts even if the path does not exist.
    const std::string top = root + "/sys/fs/cgroup/" + controllers;
    apply_control_group(resources, top);
    for (; path.size() > 1 && path.starts_with('/'); path.resize(path.rfind('/'))) {
      apply_control_group(resources, top + path);
    }
  }
  return resources;
}

}  // namespace flux::main
