#include "seed_features.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::sim {

std::string Features::to_text() const {
  std::string text;
  for (size_t i = 0; i < kFeatureCount; ++i) {
    if (bits_[i]) text += fmt::format("{}{}", text.empty() ? "" : ",", kFeatureNames[i]);
  }
  return text;
}

std::optional<Feature> feature_named(std::string_view name) {
  const auto* const found = std::ranges::find(kFeatureNames, name);
  if (found == kFeatureNames.end()) return std::nullopt;
  return static_cast<Feature>(found - kFeatureNames.begin());
}

bool can_meet(Feature one, Feature other) {
  // RocksDB evicts nothing.
  return std::min(one, other) != Feature::kLayers || std::max(one, other) != Feature::kEviction;
}

void FeatureCoverage::add(const Features& features) {
  ++seeds_;
  for (size_t i = 0; i < kFeatureCount; ++i) {
    for (size_t j = 0; j < kFeatureCount; ++j) {
      if (features.has(static_cast<Feature>(i)) && features.has(static_cast<Feature>(j))) ++pairs_[i][j];
    }
  }
}

std::string FeatureCoverage::first_gap() const {
  for (size_t i = 0; i < kFeatureCount; ++i) {
    if (pairs_[i][i] * 20 < seeds_) return fmt::format("only {} seeds have {}", pairs_[i][i], kFeatureNames[i]);
    for (size_t j = 0; j < i; ++j) {
      if (pairs_[i][j] == 0 && can_meet(static_cast<Feature>(i), static_cast<Feature>(j)))
        return fmt::format("no seed has both {} and {}", kFeatureNames[j], kFeatureNames[i]);
    }
  }
  return {};
}

std::string FeatureCoverage::to_text() const {
  std::string text = fmt::format("{:16}", "seeds with");
  for (size_t j = 0; j < kFeatureCount; ++j) text += fmt::format("{:>5}", j + 1);
  for (size_t i = 0; i < kFeatureCount; ++i) {
    text += fmt::format("\n{:>2} {:13}", i + 1, kFeatureNames[i]);
    for (size_t j = 0; j <= i; ++j) {
      const bool is_possible = can_meet(static_cast<Feature>(i), static_cast<Feature>(j));
      text += fmt::format("{:>5}", is_possible || pairs_[i][j] > 0 ? std::to_string(pairs_[i][j]) : "-");
    }
  }
  return text + "\n";
}

}  // namespace flux::sim
