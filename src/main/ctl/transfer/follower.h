// Keeps the copy of one master: loads its snapshot, and applies its stream, each command exactly once.
//
// The stream is applied in steps. A step is a few requests of a session, which go one after the other. The journal
// names each request before it is sent. So after a crash the same request is sent with the same sequence number.
#pragma once

#include <mutex>
#include <thread>

#include "env/posix/posix_fs.h"
#include "main/ctl/transfer/replication_link.h"
#include "main/ctl/transfer/snapshot.h"
#include "main/ctl/transfer/translator.h"

namespace flux::main::transfer {

class Follower {
 public:
  struct State {
    enum class Phase : uint8_t { kWaits, kLoads, kFollows };
    Phase phase = Phase::kWaits;
    uint64_t applied = 0;  // an offset
    uint64_t received = 0;
    Micros lag{0};
    bool is_linked = false;
    uint64_t copies = 0;            // how often this process has begun anew
    uint64_t function_changes = 0;  // likewise, how often libraries may have changed
    bool has_skipped = false;       // something that FluxKV has no place for
    Status failure;                 // the follower has ended
  };

  // Starts a thread. The references must outlive the follower.
  Follower(const ctl::Common& common, const Source& source, Master master, Destination& destination, std::string dir,
           bool skips_unsupported);

  const Master& master() const { return master_; }
  // Thread-safe.
  State state() const;

 private:
  struct Journal {
    enum class Stage : uint8_t { kEmpty, kHasSnapshot, kCleared, kLoaded };
    friend constexpr Stage last_of(Stage) { return Stage::kLoaded; }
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
    std::vector<Translated> writes;                       // sorted into lanes
    Translated::Kind flush = Translated::Kind::kNothing;  // then there is no write
    uint64_t end = 0;
    uint64_t database = 0;  // that is selected at the end
  };

  void run(const std::stop_token& stop);
  // These return only with an error. kStaleRequest: the copy must begin anew.
  Status copy();
  Status listen(std::unique_ptr<ReplicationLink> link, const std::stop_token& stop);
  Status apply_stream();

  Result<std::unique_ptr<ReplicationLink>> fetch_snapshot();
  Status load_snapshot();
  Status check_not_emptied(const Survey& survey);
  Status refresh_routes();
  Result<Step> read_step();
  // Returns false if the command belongs to the next step.
  Result<bool> add_to(Step& step, server::resp::Arguments words);
  Result<bool> add_part_to(Step& step, server::resp::Arguments words);
  Status apply(const Step& step);
  // Returns the number of writes that have run.
  Result<size_t> send(std::span<const Translated> writes);
  Status clear(std::optional<uint64_t> database);
  Result<api::SessionRef> next_in_session();

  Status open_journal();
  Status save_journal();
  Status check_link() const;
  void update(absl::FunctionRef<void(State&)> change);

  const ctl::Common& common_;
  const Source& source_;
  const Master master_;
  Destination& destination_;
  const std::string dir_;
  const bool skips_unsupported_;
  std::stop_token stop_;
  env::PosixFs fs_;
  Translator translator_;
  Journal journal_;
  std::unique_ptr<env::File> journal_file_;
  api::SessionRef session_;  // the newest request of this process
  MonoTime session_opened_;
  size_t read_bytes_;    // of the spool for the next step
  uint64_t seen_ = 0;    // the spool has no whole command up to here
  ctrl::Config routes_;  // a file has them too, so that a step is sorted alike after a crash
  MonoTime routes_due_;
  std::set<std::string> skipped_commands_;

  mutable std::mutex mutex_;
  State state_;                   // guarded by mutex_
  Status link_failure_;           // likewise
  std::unique_ptr<Spool> spool_;  // is replaced under mutex_
  std::jthread thread_;
};

}  // namespace flux::main::transfer
