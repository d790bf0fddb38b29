// A store in memory, for tests and the simulator. Not thread-safe: open its repository with std::launch::deferred.
#pragma once

#include <functional>
#include <map>

#include "backup/stores/store.h"

namespace flux::backup::testing {

class MemoryStore final : public Store {
 public:
  enum class Fate : uint8_t { kDone, kRefused, kAnswerLost };
  // Decides about each put and removal. Null: all are done.
  std::function<Fate(const std::string& name)> fate;
  // Called before each read, unless it is null.
  std::function<void(const std::string& name)> on_get;
  ErrorCode failure = ErrorCode::kUnavailable;
  std::map<std::string, std::string> objects;

  Status put(const std::string& name, std::string_view bytes) override {
    return change(name, [&] {
      return objects.emplace(name, bytes).second ? Status() : Status(ErrorCode::kAlreadyExists, name + " exists");
    });
  }
  Status remove(const std::string& name) override {
    return change(name, [&] { return objects.erase(name), Status(); });
  }
  Result<std::string> get(const std::string& name) override {
    if (on_get) on_get(name);
    if (!objects.contains(name)) return Status(ErrorCode::kNotFound, name + " does not exist");
    return objects.at(name);
  }
  // Pages are short, so that every reader needs several.
  Result<std::vector<std::string>> list(const std::string& folder, const std::string& after) override {
    std::vector<std::string> names;
    for (auto next = objects.upper_bound(std::max(folder, after));
         next != objects.end() && next->first.starts_with(folder) && names.size() < 7; ++next) {
      names.push_back(next->first);
    }
    return names;
  }
  std::string shown() const override { return "memory"; }

 private:
  Status change(const std::string& name, const std::function<Status()>& work) {
    const Fate decided = fate ? fate(name) : Fate::kDone;
    if (decided == Fate::kDone) return work();
    if (decided == Fate::kAnswerLost) std::ignore = work();
    return {failure, name + ": the store fails"};
  }
};

}  // namespace flux::backup::testing
