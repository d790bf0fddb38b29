// Keeps the copy of a master that sends no stream: fetches all keys once, and then each key that an event names.
//
// Each key of the copy has a value that it had at the source, but two keys are not of the same moment until the source
// is quiet. Nothing is kept on disk. When events may be lost, all keys are fetched again; the copy is overwritten key
// by key, and never emptied.
#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "transfer/copy_writer.h"
#include "transfer/key_events.h"
#include "transfer/snapshot.h"

namespace flux::transfer {

class ScanFollower final : public Follower {
 public:
  explicit ScanFollower(FollowerSetting setting);

  const Master& master() const override { return setting_.master; }
  State state() const override;
  // A position counts the calls of this function.
  Result<uint64_t> position(tool::RespClient& master, Depth depth) override;
  void doubt(uint64_t database, const std::string& key, bool is_changing) override;

 private:
  using Clock = std::chrono::steady_clock;
  // The wishes of other threads.
  struct Orders {
    uint64_t position = 0;
    Depth depth = Depth::kTold;
    KeysByDatabase doubted;
  };

  void run(const std::stop_token& stop);
  // Follows until a connection fails.
  Status follow();
  Status connect();
  Status carry_out(const Orders& orders);
  Status notice_unannounced_commands();
  Status check_loss_was_ordered();
  Status await_count_of_flush();
  Status copy_changes_if_due();
  Status copy_changes();
  Status copy_all();
  Status copy_streams();
  Status delete_extra_keys();
  Status delete_extra_keys(uint64_t database, std::vector<std::string> keys);
  Status copy(uint64_t database, std::vector<std::string> keys);
  Status write(uint64_t database, std::span<const Fetched> values);
  // The databases that are not left out and have keys, with their numbers.
  Result<std::map<uint64_t, uint64_t>> count_keys();
  Result<uint64_t> count_all_keys();
  void update(absl::FunctionRef<void(State&)> change);

  const FollowerSetting setting_;
  std::stop_token stop_;
  CopyWriter writer_;
  // These last as long as the connections.
  std::optional<Fetcher> fetcher_;
  std::unique_ptr<KeyEvents> events_;
  bool must_scan_ = true;
  bool was_written_ = false;  // the source, since its statistics were read
  bool was_flushed_ = false;  // by a command, since the last scan began
  bool may_groups_differ_ = false;
  Clock::time_point streams_due_;
  Clock::time_point changes_due_;
  Clock::time_point statistics_due_;
  std::string flushes_;         // as INFO counts them
  std::string function_calls_;  // likewise
  std::string group_calls_;     // likewise
  // A hash of the copy of each stream, by database and key.
  std::map<uint64_t, std::map<std::string, uint64_t>> streams_;

  mutable std::mutex mutex_;
  std::condition_variable_any has_orders_;
  State state_;                                    // guarded by mutex_
  Orders orders_;                                  // likewise
  std::optional<Clock::time_point> behind_since_;  // likewise
  std::jthread thread_;
};

// Fetches all keys of a master, and only counts them.
Result<Survey> survey_by_scan(const Source& source, const Master& master, const DatabaseMap& databases);

}  // namespace flux::transfer
