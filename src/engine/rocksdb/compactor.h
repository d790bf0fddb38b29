// Compacts ranges of RocksDB in which much was deleted. By itself RocksDB compacts only as new data comes, so deleted
// data would keep its disk space, and would slow down each walk over its range.
//
// Thread-safe.
#pragma once

#include <rocksdb/db.h>

#include <condition_variable>
#include <map>
#include <mutex>
#include <string>
#include <thread>

namespace flux::engine {

// So many deleted keys are worth a compaction.
inline constexpr uint64_t kErasedKeysMany = 1'000;

class Compactor {
 public:
  // `db` must outlive the compactor.
  explicit Compactor(rocksdb::DB& db) : db_(db) {}
  // Breaks off the compaction that is under way.
  ~Compactor();
  Compactor(const Compactor&) = delete;
  Compactor& operator=(const Compactor&) = delete;

  // Compacts [begin, end) soon. Dropped if many ranges wait already: the next slow walk asks again.
  void ask(std::string begin, std::string end);

 private:
  void run();

  rocksdb::DB& db_;
  std::mutex mutex_;  // guards the members below
  std::condition_variable changed_;
  std::map<std::string, std::string> ranges_;  // the end by the beginning
  bool stops_ = false;
  std::thread thread_;  // begins with the first range
};

}  // namespace flux::engine
