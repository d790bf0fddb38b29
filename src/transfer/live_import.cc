// The command `fluxctl import --follow`.
#include <fmt/format.h>
#include <algorithm>

#include "base/entropy.h"
#include "base/log.h"
#include "tool/output.h"
#include "transfer/cut_over.h"
#include "transfer/scan_follower.h"
#include "transfer/stream_follower.h"
#include "transfer/transfer.h"
#include "transfer/work_dir.h"

namespace flux::transfer {
namespace {

constexpr Micros kLookEvery = Millis(20);
constexpr Micros kShowEvery = Millis(2'000);
// A cut-over begins when the copy is no further behind.
constexpr Micros kCaughtUpLag = Millis(500);
// A request for a cut-over is refused if the source has been away for so long.
constexpr Micros kUnlinkedMax = Millis(5'000);

class LiveImport {
 public:
  LiveImport(const tool::Common& common, const ImportOptions& options, Source source, DatabaseMap databases,
             WorkDir& dir)
      : common_(common),
        options_(options),
        source_(std::move(source)),
        databases_(std::move(databases)),
        dir_(dir),
        connection_(connect_to_cluster(common)) {}

  Status run() {
    Result<std::vector<Master>> masters = source_.discover();
    if (!masters.ok()) return Status(masters.status()).with("the source");
    masters_ = *std::move(masters);
    if (options_.is_dry_run) return try_out();
    FLUX_RETURN_IF_ERROR(begin());
    const Status ended = follow();
    followers_.clear();
    if (ended.ok()) return dir_.remove(), Status();
    if (dir_.cut_over_request()) dir_.answer_request(ended, {});
    const Result<std::optional<uint64_t>> is_open = destination_->resume();
    if (is_open.ok() && !*is_open) return dir_.remove(), ended;
    // A first refusal leaves the cluster as it was.
    if (!has_keys() && destination_->end().ok()) return dir_.remove(), ended;
    return {ended.code(),
            ended.message() +
                "\nThe keyspaces take no writes until the same command has cut over, or 'fluxctl import --cancel'."};
  }

 private:
  Status try_out() {
    Survey all;
    for (const Master& master : masters_) {
      FLUX_TRY(const Survey survey, survey_of(master));
      all.add(survey);
    }
    all.show_dry_run(common_, databases_);
    return {};
  }

  Result<Survey> survey_of(const Master& master) {
    if (options_.scans) return survey_by_scan(source_, master, databases_);
    auto link = ReplicationLink::open(source_, master.address, {}, {});
    if (link.status().code() == ErrorCode::kPermissionDenied || link.status().code() == ErrorCode::kOverloaded) {
      tell_of_scan(master, link.status());
      return survey_by_scan(source_, master, databases_);
    }
    FLUX_RETURN_IF_ERROR(link.status());
    const std::string path = options_.work_dir + "/dry-run.rdb";
    const Status received = (*link)->receive_snapshot(path);
    link->reset();
    const Result<Snapshot> snapshot =
        received.ok() ? Snapshot::read(path, databases_, connection_->wall_now()) : received;
    std::remove(path.c_str());
    FLUX_RETURN_IF_ERROR(snapshot.status());
    const Status readable = snapshot->survey().check_needs_no_scan();
    if (readable.ok()) return snapshot->survey();
    tell_of_scan(master, readable);
    return survey_by_scan(source_, master, databases_);
  }

  void tell_of_scan(const Master& master, const Status& why) const {
    tell(common_, "note",
         fmt::format("{}: {}. So the import reads it with SCAN, and fetches the keys that change.",
                     master.address.to_string(), why.message()));
  }

  FollowerSetting setting_of(size_t master) {
    return {common_, source_, masters_[master], *destination_, options_.skips_unsupported};
  }

  Status start_followers() {
    followers_.resize(masters_.size());
    for (size_t i = 0; i < masters_.size(); ++i) {
      FLUX_TRY(std::string path, dir_.of_master(i));
      if (options_.scans) FLUX_RETURN_IF_ERROR(start_scan(i));
      if (!options_.scans) followers_[i] = std::make_unique<StreamFollower>(setting_of(i), std::move(path));
    }
    return {};
  }

  // The stream no longer fits the copy then, so a later run must not go on with it.
  Status start_scan(size_t master) {
    followers_[master].reset();
    FLUX_RETURN_IF_ERROR(dir_.forget_stream(master));
    // A scan needs no stream, but after a failover its id tells that the new master has the same data.
    if (auto facts = replication_facts(); master == 0 && facts.ok() && !(*facts)["master_replid"].empty()) {
      FLUX_RETURN_IF_ERROR(dir_.set_history((*facts)["master_replid"]));
    }
    followers_[master] = std::make_unique<ScanFollower>(setting_of(master));
    return {};
  }

  // A master that lacks replicas takes no writes, so a copy can wait for them, unless a cut-over waits for the copy.
  Status scan_where_link_is_refused() {
    for (size_t i = 0; i < followers_.size(); ++i) {
      const Follower::State each = followers_[i]->state();
      const ErrorCode code = each.link_refusal.code();
      if (code != ErrorCode::kPermissionDenied && code != ErrorCode::kOverloaded) continue;
      const bool can_wait = each.phase != Follower::State::Phase::kWaits && !is_cut_over_wanted();
      if (code == ErrorCode::kOverloaded && can_wait) continue;
      tell_of_scan(masters_[i], each.link_refusal);
      FLUX_RETURN_IF_ERROR(start_scan(i));
    }
    return {};
  }

  bool is_cut_over_wanted() { return options_.cuts_over || dir_.cut_over_request().has_value(); }

  Status begin() {
    const std::string name = source_.address().to_string() + databases_.text();
    // A cluster is the same through any of its nodes.
    std::string identity = masters_.front().slots.empty() ? name : "cluster" + databases_.text();
    for (const Master& master : masters_) {
      for (const auto& [first, last] : master.slots) identity += fmt::format(" {}-{}", first, last);
      identity += ';';
    }
    if (const std::optional<WorkDir::Earlier> earlier = dir_.earlier()) {
      destination_.emplace(*connection_, databases_, earlier->id, name);
      FLUX_TRY(const std::optional<uint64_t> is_open, destination_->resume());
      const bool has_failed_over =
          is_open && earlier->source != identity && earlier->is_intact &&
          earlier->source.substr(earlier->source.find_first_of(" ;")) == databases_.text() + ';' && continues_history();
      if (has_failed_over) FLUX_RETURN_IF_ERROR(dir_.change_source(earlier->id, identity));
      if (is_open && earlier->source != identity && !has_failed_over) {
        return {ErrorCode::kPrecondition, fmt::format("{} has an import from another source, or from other masters; go "
                                                      "on with that one, or run 'fluxctl import --cancel'",
                                                      options_.work_dir)};
      }
      if (is_open) {
        tell(common_, "resumed",
             earlier->is_intact ? "The import has begun earlier, and goes on."
                                : "The machine has restarted, so the import copies all keys anew.");
        return earlier->is_intact ? Status() : dir_.begin(earlier->id, identity);
      }
    }
    return begin_first_run(name, identity);
  }

  Result<std::map<std::string, std::string>> replication_facts() {
    FLUX_TRY(const auto server, source_.connect(masters_.front().address));
    return read_info(*server, "replication");
  }

  // Whether a single server has the stream that the import has followed at another address.
  bool continues_history() {
    auto facts = replication_facts();
    const std::string history = dir_.history();
    return facts.ok() && masters_.front().slots.empty() && !history.empty() &&
           ((*facts)["master_replid"] == history || (*facts)["master_replid2"] == history);
  }

  Status begin_first_run(const std::string& name, const std::string& identity) {
    std::set<uint64_t> wanted;
    Libraries libraries;
    for (const Master& master : masters_) {
      FLUX_TRY(const auto server, source_.connect(master.address));
      FLUX_TRY(const auto counts, read_key_counts(*server));
      for (const auto& [database, count] : counts) {
        if (databases_.keyspace_of(database)) wanted.insert(database);
      }
      FLUX_TRY(libraries, list_libraries(*server));
    }
    for (const auto& [database, keyspace] : databases_.chosen()) wanted.insert(database);
    if (wanted.empty()) wanted.insert(0);
    // An earlier run may have closed the keyspaces, and no more.
    const std::optional<WorkDir::Earlier> earlier = dir_.earlier();
    const uint32_t id = earlier ? earlier->id : static_cast<uint32_t>(random_id());
    destination_.emplace(*connection_, databases_, id, name);
    FLUX_RETURN_IF_ERROR(destination_->resume().status());
    if (!libraries.empty()) {
      FLUX_TRY(const auto node, connect_to_node(common_));
      FLUX_RETURN_IF_ERROR(check_libraries_fit(*node, libraries));
    }
    FLUX_RETURN_IF_ERROR(destination_->check(wanted));
    FLUX_RETURN_IF_ERROR(dir_.begin(id, identity));
    FLUX_RETURN_IF_ERROR(dir_.set_own_libraries({}));
    return destination_->open(wanted);
  }

  bool has_keys() const {
    return std::ranges::any_of(destination_->keyspaces(), [&](const auto& each) {
      const Result<uint64_t> keys = destination_->target().count(each.second);
      return !keys.ok() || *keys != 0;
    });
  }

  Status follow() {
    FLUX_RETURN_IF_ERROR(start_followers());
    for (MonoTime linked_at = connection_->now(), next_word = linked_at + kShowEvery;; connection_->sleep(kLookEvery)) {
      FLUX_RETURN_IF_ERROR(scan_where_link_is_refused());
      const Follower::State all = state();
      if (all.link_refusal.code() == ErrorCode::kPermissionDenied) continue;
      FLUX_RETURN_IF_ERROR(all.failure);
      const bool is_following = all.phase == Follower::State::Phase::kFollows;
      const bool has_caught_up = is_following && all.is_linked && all.lag <= kCaughtUpLag;
      if (has_caught_up && !std::exchange(has_caught_up_, true)) {
        tell(common_, "caught_up",
             options_.cuts_over ? "The copy has caught up."
                                : "The copy has caught up, and follows. 'fluxctl import --cut-over' ends the import.");
      }
      if (connection_->now() >= next_word ||
          (is_following && all.function_changes != function_changes_ && !lacks_libraries_)) {
        next_word = connection_->now() + kShowEvery;
        show(all);
        if (is_following && all.function_changes != function_changes_) follow_libraries(all.function_changes);
      }
      if (all.is_linked || !is_following) linked_at = connection_->now();
      const bool stands_aside = all.link_refusal.code() == ErrorCode::kOverloaded;
      if (connection_->now() > linked_at + kUnlinkedMax && !stands_aside && dir_.cut_over_request()) {
        dir_.answer_request(
            {ErrorCode::kUnavailable,
             "the source is not connected; if it is gone for good, 'fluxctl import --finish' opens the copy as it is"},
            {});
      }
      const std::optional<bool> request = has_caught_up ? dir_.cut_over_request() : std::nullopt;
      if (!request && !(has_caught_up && options_.cuts_over)) continue;
      const auto copy = [this](tool::RespClient& master, tool::RespClient& node) {
        return copy_libraries(master, node);
      };
      const auto is_wanted = [this] { return is_cut_over_wanted(); };
      const Result<std::string> text = cut_over({common_, source_, *destination_, followers_, copy, is_wanted,
                                                 request.value_or(options_.leaves_source), options_.skips_unsupported});
      if (request) dir_.answer_request(text.status(), text.ok() ? *text : "");
      if (text.ok()) return tell(common_, "cut_over", *text), Status();
      if (!request) return Status(text.status()).with("no cut-over");
      log::warn("{} -> no cut-over; following on", text.status().message());
    }
  }

  // The state of the follower that is furthest behind, with the bytes of all.
  Follower::State state() const {
    Follower::State all{.phase = Follower::State::Phase::kFollows, .is_linked = true};
    for (const auto& follower : followers_) {
      const Follower::State each = follower->state();
      if (!each.failure.ok()) return each;
      all.phase = std::min(all.phase, each.phase);
      all.bytes_behind += each.bytes_behind;
      if (!each.link_refusal.ok()) all.link_refusal = each.link_refusal;
      all.lag = std::max(all.lag, each.lag);
      all.is_linked = all.is_linked && each.is_linked;
      all.function_changes += each.function_changes;
    }
    return all;
  }

  void show(const Follower::State& all) {
    if (all.phase == Follower::State::Phase::kLoads) return;  // the follower shows its own progress
    const std::string line = all.phase == Follower::State::Phase::kWaits
                                 ? "waiting for the source"
                                 : fmt::format("lag {} ms, {} to apply{}", all.lag / Millis(1),
                                               human_bytes(static_cast<double>(all.bytes_behind)),
                                               all.is_linked ? "" : "; the source is not connected");
    if (std::exchange(shown_, line) != line) log::info("{}", line);
  }

  // The cut-over copies the libraries once more, so a failure here can wait.
  void follow_libraries(uint64_t changes) {
    const Status copied = [&]() -> Status {
      FLUX_TRY(const env::Address address, source_.locate(masters_.front()));
      FLUX_TRY(const auto master, source_.connect(address));
      FLUX_TRY(const auto node, connect_to_node(common_));
      return copy_libraries(*master, *node);
    }();
    if (copied.ok()) function_changes_ = changes;
    if (!copied.ok() && !lacks_libraries_) log::warn("{} -> the functions will be copied later", copied.message());
    lacks_libraries_ = !copied.ok();
  }

  // Libraries belong to the whole cluster, whose other keyspaces may be in use.
  Status copy_libraries(tool::RespClient& master, tool::RespClient& node) {
    FLUX_TRY(const Libraries wanted, list_libraries(master));
    const std::optional<std::set<std::string>> noted = dir_.own_libraries();
    std::set<std::string> own = noted.value_or(std::set<std::string>());
    if (wanted.empty() && own.empty()) return {};
    FLUX_TRY(const Libraries present, list_libraries(node));
    Libraries others;
    for (const auto& [name, code] : wanted) {
      if (!noted || !present.contains(name)) own.insert(name);
      if (!own.contains(name)) others[name] = code;
    }
    FLUX_RETURN_IF_ERROR(check_libraries_fit(node, others));
    if (own != noted) FLUX_RETURN_IF_ERROR(dir_.set_own_libraries(own));
    FLUX_RETURN_IF_ERROR(set_libraries(node, wanted, own));
    const size_t deleted = std::erase_if(own, [&](const std::string& name) { return !wanted.contains(name); });
    return deleted > 0 ? dir_.set_own_libraries(own) : Status();
  }

  const tool::Common& common_;
  const ImportOptions& options_;
  Source source_;
  const DatabaseMap databases_;
  WorkDir& dir_;
  const std::unique_ptr<backup::Connection> connection_;
  std::vector<Master> masters_;
  std::optional<Destination> destination_;
  std::vector<std::unique_ptr<Follower>> followers_;
  uint64_t function_changes_ = 0;
  bool lacks_libraries_ = false;
  bool has_caught_up_ = false;
  std::string shown_;
};

}  // namespace

Status import_live(const tool::Common& common, const ImportOptions& options) {
  FLUX_TRY(Source source, Source::parse(options.source, options.source_password, options.source_tls));
  const bool url_decides = options.databases.empty() && !source.database().empty();
  FLUX_TRY(DatabaseMap databases, DatabaseMap::parse(url_decides ? std::vector{source.database()} : options.databases));
  if (url_decides)
    tell(common, "note", fmt::format("The URL names database {}, so only that one is copied.", source.database()));
  const Result<std::unique_ptr<WorkDir>> dir = WorkDir::lock(options.work_dir);
  if (dir.status().code() == ErrorCode::kAlreadyExists && options.cuts_over) {
    return {ErrorCode::kAlreadyExists,
            fmt::format("an import runs in {}; --cut-over without --follow ends it", options.work_dir)};
  }
  FLUX_RETURN_IF_ERROR(dir.status());
  Status ended = LiveImport(common, options, std::move(source), std::move(databases), **dir).run();
  if (!(*dir)->earlier()) (*dir)->remove();
  return ended;
}

}  // namespace flux::transfer
