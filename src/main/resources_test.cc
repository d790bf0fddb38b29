// Goal: a node in a container sizes itself by the container's limits, unless the operator says otherwise.
#include "main/resources.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <map>

#include "main/server_options.h"

namespace flux::main {
namespace {

Resources resources_with(const std::map<std::string, std::string>& files) {
  const std::filesystem::path root = ::testing::TempDir() + "flux_resources_" + std::to_string(::getpid());
  for (const auto& [name, text] : files) {
    std::filesystem::create_directories((root / name).parent_path());
    std::ofstream(root / name) << text << "\n";
  }
  const Resources resources = granted_resources(root.string());
  std::filesystem::remove_all(root);
  return resources;
}

TEST(Resources, the_lowest_limit_above_the_process_counts) {
  const Resources unit = resources_with({{"proc/self/cgroup", "0::/slice/unit"},
                                         {"sys/fs/cgroup/slice/memory.max", "1073741824"},
                                         {"sys/fs/cgroup/slice/unit/memory.max", "2147483648"},
                                         {"sys/fs/cgroup/slice/unit/cpu.max", "50000 100000"}});
  EXPECT_EQ(unit.memory_bytes, 1_GiB);
  EXPECT_EQ(unit.processors, 1U);
  const Resources docker = resources_with({{"proc/self/cgroup", "4:memory:/docker/1\n3:cpu,cpuacct:/docker/1"},
                                           {"sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912"},
                                           {"sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "100000"},
                                           {"sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "100000"}});
  EXPECT_EQ(docker.memory_bytes, 512_MiB);
  EXPECT_EQ(docker.processors, 1U);
}

TEST(Resources, no_limit_is_no_limit) {
  const Resources free = resources_with({{"proc/self/cgroup", "4:memory:/\n0::/"},
                                         {"sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712"},
                                         {"sys/fs/cgroup/memory.max", "max"},
                                         {"sys/fs/cgroup/cpu.max", "max 100000"}});
  EXPECT_FALSE(free.memory_bytes);
  EXPECT_EQ(free.processors, resources_with({}).processors);
}

TEST(Resources, defaults_follow_the_limits_and_settings_win) {
  const Resources container{.memory_bytes = 512_MiB, .processors = 3};
  Settings settings(server_settings());
  const ProcessOptions fitted = server_options(settings, container).value().process;
  EXPECT_EQ(fitted.node.memory_bytes_max, 384_MiB);
  EXPECT_EQ(fitted.node.rocksdb_cache_bytes, 64_MiB);
  EXPECT_EQ(fitted.node.rocksdb_write_buffer_bytes, 32_MiB);
  EXPECT_EQ(fitted.workers, 1U);
  ASSERT_TRUE(settings.read_text("max-memory: 0\nrocksdb-cache: 100MiB\nworkers: Auto", "f").ok());
  const ProcessOptions chosen = server_options(settings, container).value().process;
  EXPECT_EQ(chosen.node.memory_bytes_max, 0U);
  EXPECT_EQ(chosen.node.rocksdb_cache_bytes, 100_MiB);
  EXPECT_EQ(chosen.workers, 3U);
}

}  // namespace
}  // namespace flux::main
