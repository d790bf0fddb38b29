// Many names in one block of memory, so that a hash table can take them bucket by bucket (buckets.h).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"

namespace flux::types {

class Names {
 public:
  // REQUIRES: all have less than 4 GiB.
  void add(std::string_view name) { ends_.push_back(static_cast<uint32_t>(bytes_.append(name).size())); }
  bool is_full() const { return size() >= 2'000'000 || bytes_.size() >= 64_MiB; }
  size_t size() const { return ends_.size() - 1; }
  std::string_view operator[](size_t i) const { return {bytes_.data() + ends_[i], ends_[i + 1] - ends_[i]}; }

 private:
  std::string bytes_;
  std::vector<uint32_t> ends_ = {0};
};

}  // namespace flux::types
