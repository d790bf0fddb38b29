// The parts of the product that a seed may use. A seed draws a few, so that they meet.
#pragma once

#include <array>
#include <bitset>
#include <optional>
#include <string>
#include <string_view>

namespace flux::sim {

// sim/catalogue.md says what each one does.
enum class Feature : uint8_t {
  kWorkers,
  kGroups,
  kLayers,
  kLeases,
  kRegions,
  kStandbys,
  kGateway,
  kFlushes,
  kSessions,
  kScripts,
  kRanges,
  kTransactions,
  kCommands,
  kLargeValues,
  kQueues,
  kIndexes,
  kEviction,
  kUsers,
  kTracking,
  kReceipts,
  kFeed,
  kBackup,
  kScrub,
  kRestarts,
  kUpgrade,
  kDisaster,
  kDoctor,
  kSmallDisks,
  kSmallPages,
  kSlowCommands,
  kQuotas,
  kEtcd,
  kSmallBudgets,
};
inline constexpr auto kFeatureNames = std::to_array<std::string_view>(
    {"workers",     "groups",        "layers",   "leases",  "regions",      "standbys", "gateway",
     "flushes",     "sessions",      "scripts",  "ranges",  "transactions", "commands", "large_values",
     "queues",      "indexes",       "eviction", "users",   "tracking",     "receipts", "feed",
     "backup",      "scrub",         "restarts", "upgrade", "disaster",     "doctor",   "small_disks",
     "small_pages", "slow_commands", "quotas",   "etcd",    "small_budgets"});
inline constexpr size_t kFeatureCount = kFeatureNames.size();

class Features {
 public:
  bool has(Feature feature) const { return bits_[static_cast<size_t>(feature)]; }
  void set(Feature feature, bool is_used = true) { bits_[static_cast<size_t>(feature)] = is_used; }
  // The names, separated by commas.
  std::string to_text() const;

 private:
  std::bitset<kFeatureCount> bits_;
};

std::optional<Feature> feature_named(std::string_view name);
// False if the product does not have both together.
bool can_meet(Feature one, Feature other);

// Counts the seeds that have had each feature, and each pair.
class FeatureCoverage {
 public:
  void add(const Features& features);
  // Names a feature that fewer than 5 % of the seeds have, or a pair that can meet and has not; empty if there is none.
  std::string first_gap() const;
  // A table of features against features, with the single ones on its diagonal.
  std::string to_text() const;

 private:
  uint64_t seeds_ = 0;
  std::array<std::array<uint64_t, kFeatureCount>, kFeatureCount> pairs_{};
};

}  // namespace flux::sim
