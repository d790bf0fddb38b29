// The keys that a restore has left alone because the cluster has them. It names those whose value in the backup is
// another one, and can store that value beside them. Not thread-safe.
#pragma once

#include "backup/loader.h"

namespace flux::backup {

inline constexpr size_t kNamedKeysMax = 1'000;

struct DifferingKey {
  std::string keyspace;
  std::string key;
  std::string beside;  // the key that has the value of the backup now; empty: none has
};

struct Differences {
  uint64_t count = 0;
  uint64_t too_long = 0;            // of those, the ones whose name leaves no room for the text before it
  std::vector<DifferingKey> first;  // at most kNamedKeysMax
};

class KeptKeys {
 public:
  // `beside` begins the names under which the values of the backup are stored; empty: they are not. If such a name has
  // yet another value, `beside` is put before it once more. REQUIRES: Target::can_read_keys().
  KeptKeys(const Target& target, std::string beside)
      : target_(target), beside_(std::move(beside)), loader_(target, api::Load::Mode::kKeep, [](size_t) {}) {}

  void add(std::string_view encoded_key) { pending_.emplace_back(encoded_key); }
  size_t pending() const { return pending_.size(); }
  // Deals with the keys that were added since the last call. They are of this snapshot, and were for this keyspace.
  Status settle(const engine::Snapshot& snapshot, api::KeyspaceRef keyspace, const std::string& keyspace_name);

  const Differences& differences() const { return differences_; }

 private:
  struct Value {
    std::string encoded_key;
    std::string record;
    api::KeyDigest digest;
    size_t bytes = 0;
    std::string name;  // under which it is looked for
  };
  static Result<Value> read_value(const engine::Snapshot& snapshot, std::string encoded_key);
  // Looks for each value under its name, and stores it there if that is free. Returns those that need another name.
  Result<std::vector<Value>> place(std::vector<Value> values, const engine::Snapshot& snapshot,
                                   api::KeyspaceRef keyspace, const std::string& keyspace_name);
  void note(DifferingKey key);

  const Target& target_;
  const std::string beside_;
  Loader loader_;
  std::vector<std::string> pending_;
  Differences differences_;
};

}  // namespace flux::backup
