// Values that one thread replaces now and then, and that all threads read often.
#pragma once

#include <atomic>
#include <concepts>
#include <cstdint>
#include <memory>
#include <mutex>
#include <utility>

namespace flux {

// An immutable value. Thread-safe.
template <typename T>
class Published {
 public:
  // Reads without a lock while the value stays. Owned by one thread.
  class Reader {
   public:
    explicit Reader(const Published& source) : source_(source), value_(source.get()) {}
    // The result is valid until the next call.
    const T& get() {
      const uint64_t version = source_.version_.load(std::memory_order_acquire);
      if (version != version_) [[unlikely]]
        version_ = version, value_ = source_.get();
      return *value_;
    }

   private:
    const Published& source_;
    std::shared_ptr<const T> value_;
    uint64_t version_ = 0;
  };

  void set(T value) {
    const std::lock_guard lock(mutex_);
    value_ = std::make_shared<const T>(std::move(value));
    ++version_;
  }
  std::shared_ptr<const T> get() const {
    const std::lock_guard lock(mutex_);
    return value_;
  }

 private:
  mutable std::mutex mutex_;
  std::shared_ptr<const T> value_ = std::make_shared<const T>();
  std::atomic<uint64_t> version_ = 0;
};

// A number among options that may change while they are in use. Thread-safe, so two reads may differ.
template <typename T>
class Live {
 public:
  Live(std::convertible_to<T> auto value) : value_(static_cast<T>(value)) {}  // NOLINT(google-explicit-constructor)
  Live(const Live& other) : value_(other.get()) {}
  Live& operator=(const Live& other) {
    if (this != &other) std::atomic_ref(value_).store(other.get(), std::memory_order_relaxed);
    return *this;
  }
  T get() const { return std::atomic_ref(value_).load(std::memory_order_relaxed); }
  operator T() const { return get(); }  // NOLINT(google-explicit-constructor)
  // REQUIRES: no other thread knows the options.
  T& unshared() { return value_; }

 private:
  mutable T value_;
};

}  // namespace flux
