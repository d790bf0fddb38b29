// The bytecode of the long texts that the interpreters of a process have compiled last. An interpreter whose host never
// gives it the time to compile such a text loads it from here, once another one has had the time.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "base/types.h"

namespace flux::lua {

class CompiledTexts {
 public:
  // A shorter text compiles within a fraction of a millisecond.
  static constexpr size_t kTextBytesMin = 8_KiB;

  struct Compiled {
    std::string sha;
    bool is_library = false;
    std::string bytecode;
  };

  // Null if the text is not here.
  std::shared_ptr<const Compiled> find(std::string_view sha, bool is_library) {
    const std::lock_guard lock(mutex_);
    for (const std::shared_ptr<const Compiled>& each : newest_first_) {
      if (each->sha == sha && each->is_library == is_library) return each;
    }
    missed_ = std::hash<std::string_view>()(sha);
    return nullptr;
  }

  // Whether this is the last text that find() has missed. An interpreter that still has it should add it again.
  bool is_missed(std::string_view sha) const { return missed_ == std::hash<std::string_view>()(sha); }

  // Does nothing without bytecode.
  void add(Compiled compiled) {
    if (is_missed(compiled.sha)) missed_ = 0;
    if (compiled.bytecode.empty()) return;
    const std::lock_guard lock(mutex_);
    bytes_ += compiled.bytecode.size();
    newest_first_.push_front(std::make_shared<const Compiled>(std::move(compiled)));
    for (; newest_first_.size() > (bytes_ > kBytesMax ? 1 : kTextsMax); newest_first_.pop_back())
      bytes_ -= newest_first_.back()->bytecode.size();
  }

 private:
  static constexpr size_t kTextsMax = 64;
  static constexpr size_t kBytesMax = 4_MiB;

  std::atomic<size_t> missed_ = 0;  // the hash of a digest
  std::mutex mutex_;                // guards the rest
  std::deque<std::shared_ptr<const Compiled>> newest_first_;
  size_t bytes_ = 0;
};

}  // namespace flux::lua
