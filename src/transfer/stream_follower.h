// Keeps the copy of one master: loads its snapshot, and applies its stream, each command exactly once.
//
// The stream is applied in steps. A step is a few requests of a session, which go one after the other. The journal
// names each request before it is sent. So after a crash the same request is sent with the same sequence number.
//
// A command that cannot be repeated makes its keys stale, and so does each later command of the step that names a stale
// key. They are fetched at the end of the step. Their copies are then ahead of the stream (keys_ahead.h). Keys
// that a comparison doubts are fetched between two steps.
#pragma once

#include <mutex>
#include <thread>

#include "env/posix/posix_fs.h"
#include "transfer/copy_writer.h"
#include "transfer/keys_ahead.h"
#include "transfer/replication_link.h"
#include "transfer/snapshot.h"
#include "transfer/translator.h"

namespace flux::transfer {

class StreamFollower final : public Follower {
 public:
  // `dir`: the directory of this master (work_dir.h).
  StreamFollower(FollowerSetting setting, std::string dir);

  const Master& master() const override { return setting_.master; }
  State state() const override;
  // A position is an offset of the stream, which has every change.
  Result<uint64_t> position(tool::RespClient& master, Depth) override { return read_offset(master); }
  void doubt(uint64_t database, const std::string& key, bool is_changing) override;

 private:
  struct Journal {
    enum class Stage : uint8_t { kEmpty, kHasSnapshot, kCleared, kLoaded };
    friend constexpr Stage last_of(Stage) { return Stage::kLoaded; }
    // A value of `sending`: the keys of the remaining writes are fetched instead.
    static constexpr uint64_t kGivenUp = UINT64_MAX;
    Stage stage = Stage::kEmpty;
    uint64_t start = 0;   // the offset of the snapshot
    uint64_t loaded = 0;  // keys of the snapshot
    bool has_skipped = false;
    uint64_t applied = 0;   // the offset of the next step
    uint64_t database = 0;  // that is selected there
    // The step that is under way, if `step_end` is above `applied`.
    uint64_t step_end = 0;
    uint64_t done = 0;     // of its writes
    uint64_t sending = 0;  // writes of the request that may have arrived
    api::SessionRef session;
    static void fields(auto& self, auto& io) {
      io(from_zero(self.stage), self.start, self.loaded, self.has_skipped, self.applied, self.database, self.step_end,
         self.done, self.sending, self.session.client, self.session.sequence);
    }
  };
  struct Step {
    std::vector<Translated> writes;  // sorted into lanes
    KeysByDatabase stale;
    Translated::Kind flush = Translated::Kind::kNothing;  // then there is no write
    uint64_t end = 0;
    uint64_t database = 0;  // that is selected at the end
  };

  void run(const std::stop_token& stop);
  // These return only with an error. kStaleRequest: the copy must begin anew.
  Status copy();
  Status listen(std::unique_ptr<ReplicationLink> link, const std::stop_token& stop);
  Status apply_stream();

  Result<std::unique_ptr<ReplicationLink>> open_link(const StreamPlace& wanted, const std::stop_token& stop);
  Result<std::unique_ptr<ReplicationLink>> fetch_snapshot();
  Status load_snapshot();
  Status refresh_routes();
  Result<Step> read_step();
  // Returns false if the command belongs to the next step.
  Result<bool> add_to(Step& step, commands::Arguments words);
  Result<bool> add_part_to(Step& step, commands::Arguments words);
  Status add_unrepeatable(Step& step, commands::Arguments words, const std::string& why);
  Status leave_out(const std::string& kind, const std::string& why);
  bool is_first_time(const std::string& kind);
  bool is_out_of_step(const Step& step, const KeysByDatabase& keys) const;
  void make_stale(Step& step, KeysByDatabase keys) const;
  Status apply(Step& step);
  Status send_writes(const Step& step);
  Status fetch_stale_keys(const Step& step);
  Status read_doubted_keys();
  Status fetch_doubted_keys();
  Status await_in_spool(const StreamPlace& place);

  Status open_journal();
  Status save_journal();
  Status check_not_stopped() const;
  Status check_link() const;
  void update(absl::FunctionRef<void(State&)> change);

  const FollowerSetting setting_;
  const std::string dir_;
  std::stop_token stop_;
  env::PosixFs fs_;
  Translator translator_;
  CopyWriter writer_;
  Fetcher fetcher_;
  KeysAhead ahead_;
  Journal journal_;
  std::unique_ptr<env::File> journal_file_;
  size_t read_bytes_;    // of the spool for the next step
  uint64_t seen_ = 0;    // the spool has no whole command up to here
  ctrl::Config routes_;  // a file has them too, so that a step is sorted alike after a crash
  MonoTime routes_due_;
  std::set<std::string> told_;  // the kinds of commands that the log has named
  bool needs_scan_ = false;

  mutable std::mutex mutex_;
  State state_;                   // guarded by mutex_
  Status link_failure_;           // likewise
  KeysByDatabase doubted_;        // likewise
  std::string history_;           // likewise; the id of the stream in the spool
  std::unique_ptr<Spool> spool_;  // is replaced under mutex_
  std::jthread thread_;
};

}  // namespace flux::transfer
