#include "transfer/stream_follower.h"

#include <fmt/core.h>
#include <algorithm>

#include "api/key_text.h"
#include "api/limits.h"
#include "base/log.h"
#include "base/text.h"
#include "server/resp/parser.h"
#include "tool/output.h"
#include "tool/wait.h"
#include "transfer/dialects.h"
#include "transfer/lanes.h"
#include "transfer/rewriting.h"

namespace flux::transfer {
namespace {

constexpr size_t kStepBytes = 256_KiB;
constexpr size_t kStepWritesMax = 2'048;
constexpr size_t kRequestWritesMax = 512;
constexpr size_t kJournalBytes = 128;

Status begin_anew(std::string_view why) { return {ErrorCode::kStaleRequest, std::string(why)}; }

void name_unfetched(const KeysByDatabase& keys) {
  for (const auto& [database, names] : keys) {
    for (const std::string& name : names) {
      log::warn("key {} of database {} can no longer be fetched from the source -> its copy lacks a write",
                api::key_text(name.substr(0, 128)), database);
    }
  }
}

}  // namespace

StreamFollower::StreamFollower(FollowerSetting setting, std::string dir)
    : setting_(std::move(setting)),
      dir_(std::move(dir)),
      translator_(setting_.destination, setting_.master),
      writer_(setting_),
      fetcher_(setting_.source, setting_.master),
      read_bytes_(kStepBytes),
      thread_([this](const std::stop_token& stop) { run(stop); }) {}

Follower::State StreamFollower::state() const {
  const std::lock_guard lock(mutex_);
  State now = state_;
  now.has_doubts = !doubted_.empty();
  if (spool_ == nullptr) return now;
  now.bytes_behind = std::max(spool_->end(), now.applied) - now.applied;
  now.lag = spool_->age();
  return now;
}

void StreamFollower::doubt(uint64_t database, const std::string& key, bool is_changing) {
  if (!is_changing) update([&](State&) { doubted_[database].insert(key); });
}

void StreamFollower::update(absl::FunctionRef<void(State&)> change) {
  const std::lock_guard lock(mutex_);
  change(state_);
}

void StreamFollower::run(const std::stop_token& stop) {
  stop_ = stop;
  Status status = open_journal();
  if (status.ok()) status = read_doubted_keys();
  while (status.ok()) {
    status = copy();
    update([](State& state) { state.phase = State::Phase::kWaits, ++state.copies; });
    const bool is_forgotten = status.code() == ErrorCode::kStaleRequest || status.code() == ErrorCode::kSessionExpired;
    if (is_forgotten) log::warn("{}: {} -> copying it anew", setting_.master.address.to_string(), status.message());
    // The next run would fail at the same write or snapshot.
    const bool is_spoiled = status.code() == ErrorCode::kDataLoss || status.code() == ErrorCode::kUnsupported ||
                            status.code() == ErrorCode::kTooLarge || journal_.stage == Journal::Stage::kHasSnapshot;
    if (!is_forgotten && !is_spoiled) break;
    journal_ = {};
    writer_.forget_session();
    if (Status saved = save_journal(); is_forgotten) status = std::move(saved);
  }
  update([&](State& state) {
    if (needs_scan_) state.link_refusal = status;
    state.failure = failure_of(setting_.master, std::move(status));
  });
}

Status StreamFollower::copy() {
  const std::string who = setting_.master.address.to_string();
  std::unique_ptr<ReplicationLink> link;
  if (journal_.stage == Journal::Stage::kEmpty) {
    FLUX_RETURN_IF_ERROR(persist(who, stop_, [&]() -> Status {
      FLUX_TRY(link, fetch_snapshot());
      return {};
    }));
  }
  FLUX_TRY(std::unique_ptr<Spool> spool, Spool::open(dir_ + "/stream", journal_.start));
  update([&](State& state) {
    spool_ = std::move(spool);
    link_failure_ = {};
    state.phase = State::Phase::kLoads;
    state.applied = journal_.applied;
  });
  seen_ = journal_.applied;
  FLUX_RETURN_IF_ERROR(ahead_.open(dir_, journal_.applied));
  const std::jthread listener([&](const std::stop_token& own_stop) {
    Status ended = persist(who, own_stop, [&] { return listen(std::move(link), own_stop); });
    update([&](State&) { link_failure_ = std::move(ended); });
  });
  return persist("copying " + who, stop_, [&] {
    if (journal_.stage != Journal::Stage::kLoaded) FLUX_RETURN_IF_ERROR(load_snapshot());
    return apply_stream();
  });
}

// --- The master ------------------------------------------------------------------------------------------------------

Result<std::unique_ptr<ReplicationLink>> StreamFollower::open_link(const StreamPlace& wanted,
                                                                   const std::stop_token& stop) {
  FLUX_TRY(const env::Address address, setting_.source.locate(setting_.master));
  Result<std::unique_ptr<ReplicationLink>> link = ReplicationLink::open(setting_.source, address, wanted, stop);
  update([&](State& state) { state.link_refusal = link.status(); });
  return link;
}

Result<std::unique_ptr<ReplicationLink>> StreamFollower::fetch_snapshot() {
  FLUX_TRY(std::unique_ptr<ReplicationLink> link, open_link({}, stop_));
  FLUX_RETURN_IF_ERROR(link->receive_snapshot(dir_ + "/snapshot.rdb"));
  std::ignore = fs_.remove(dir_ + "/stream");
  std::ignore = fs_.remove(dir_ + "/ahead");
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "history", link->place().history));
  journal_ = {.stage = Journal::Stage::kHasSnapshot, .start = link->place().offset, .applied = link->place().offset};
  FLUX_RETURN_IF_ERROR(save_journal());
  return link;
}

Status StreamFollower::listen(std::unique_ptr<ReplicationLink> link, const std::stop_token& stop) {
  if (link == nullptr) {
    FLUX_TRY(const std::string history, env::read_file(fs_, dir_ + "/history", 1_KiB));
    FLUX_TRY(link, open_link({history, spool_->end()}, stop));
    if (link->has_snapshot()) {
      return begin_anew("the source no longer has the writes that are missing; a larger repl-backlog-size keeps more");
    }
    if (link->place().history != history) {
      FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "history", link->place().history));
    }
  }
  update([&](State& state) { state.is_linked = true, history_ = link->place().history; });
  Status ended = link->receive_stream(*spool_, stop);
  update([](State& state) { state.is_linked = false; });
  return ended;
}

Status StreamFollower::check_not_stopped() const {
  return stop_.stop_requested() ? Status(ErrorCode::kCancelled, "the import has stopped") : Status();
}

Status StreamFollower::check_link() const {
  FLUX_RETURN_IF_ERROR(check_not_stopped());
  const std::lock_guard lock(mutex_);
  return link_failure_;
}

// --- The snapshot ----------------------------------------------------------------------------------------------------

Status StreamFollower::load_snapshot() {
  const std::string path = dir_ + "/snapshot.rdb";
  // A key whose deadline has passed comes too, because the stream may renew it.
  FLUX_TRY(const Snapshot snapshot, Snapshot::read(path, setting_.destination.databases(), WallMillis()));
  if (Status readable = snapshot.survey().check_needs_no_scan(); !readable.ok()) return needs_scan_ = true, readable;
  if (!setting_.skips_unsupported) FLUX_RETURN_IF_ERROR(snapshot.survey().check_whole());
  FLUX_RETURN_IF_ERROR(setting_.destination.open(snapshot.survey().databases()));
  if (journal_.stage == Journal::Stage::kHasSnapshot) {
    FLUX_RETURN_IF_ERROR(check_not_emptied(setting_, snapshot.survey().key_count()));
    FLUX_RETURN_IF_ERROR(setting_.destination.fence());
    FLUX_RETURN_IF_ERROR(writer_.clear(std::nullopt, stop_));
    journal_.stage = Journal::Stage::kCleared;
    FLUX_RETURN_IF_ERROR(save_journal());
  }
  const auto note = [&](uint64_t done) {
    journal_.loaded = done;
    FLUX_RETURN_IF_ERROR(save_journal());
    return check_not_stopped();
  };
  FLUX_RETURN_IF_ERROR(snapshot.load(setting_.destination, journal_.loaded, note));
  FLUX_RETURN_IF_ERROR(setting_.destination.fence());
  if (const std::string rest = snapshot.survey().rest_text(); !rest.empty()) {
    tell(setting_.common, "left_out", rest.substr(1), snapshot.survey().facts(setting_.destination.databases()));
  }
  journal_.stage = Journal::Stage::kLoaded;
  journal_.database = snapshot.database_of_stream();
  journal_.has_skipped = !snapshot.survey().losses.empty();
  FLUX_RETURN_IF_ERROR(save_journal());
  return fs_.remove(path);
}

// --- The stream ------------------------------------------------------------------------------------------------------

Status StreamFollower::apply_stream() {
  update([&](State& state) {
    state.phase = State::Phase::kFollows;
    state.has_skipped = journal_.has_skipped;
    ++state.function_changes;
  });
  while (true) {
    FLUX_RETURN_IF_ERROR(check_not_stopped());
    FLUX_RETURN_IF_ERROR(refresh_routes());
    // All that has arrived is applied first, because a source that has lost its place may have lost its keys, too.
    const Status link = check_link();
    if (link.ok() && journal_.step_end <= journal_.applied) FLUX_RETURN_IF_ERROR(fetch_doubted_keys());
    FLUX_TRY(Step step, read_step());
    if (step.end == journal_.applied && seen_ == spool_->end()) FLUX_RETURN_IF_ERROR(link);
    if (step.end > journal_.applied) FLUX_RETURN_IF_ERROR(apply(step));
    spool_->release(journal_.applied);
    FLUX_RETURN_IF_ERROR(ahead_.release(journal_.applied));
    update([&](State& state) { state.applied = journal_.applied, state.has_skipped = journal_.has_skipped; });
  }
}

Status StreamFollower::refresh_routes() {
  const MonoTime now = setting_.destination.target().connection().now();
  const bool is_under_way = journal_.step_end > journal_.applied;
  if (is_under_way && routes_.keyspaces.empty()) {
    FLUX_TRY(const std::string bytes, env::read_file(fs_, dir_ + "/routes", api::kPeerFrameBytesMax));
    FLUX_TRY(const ctrl::State state, ctrl::decode_state(bytes));
    routes_ = state.config();
  }
  if (is_under_way || now < routes_due_) return {};
  FLUX_TRY(const ctrl::State state, setting_.destination.target().state());
  if (state.config().num != routes_.num) {
    FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "routes", ctrl::encode_state(state)));
    routes_ = state.config();
  }
  routes_due_ = now + kRoutesKeptFor;
  return {};
}

// A step that is under way is read as it was before.
Result<StreamFollower::Step> StreamFollower::read_step() {
  const bool is_under_way = journal_.step_end > journal_.applied;
  const size_t bytes_max = is_under_way ? journal_.step_end - journal_.applied : read_bytes_;
  FLUX_TRY(const std::string bytes, spool_->read(journal_.applied, bytes_max, seen_));
  Step step{.writes = {}, .stale = {}, .end = journal_.applied, .database = journal_.database};
  server::resp::Parser parser({.arguments_max = INT32_MAX, .bulk_bytes_max = 2 * api::kStringBytesMax});
  size_t size = 0;
  for (std::string_view rest = bytes; !rest.empty(); rest.remove_prefix(size), step.end += size) {
    const server::resp::Parsed parsed = parser.parse(rest, size);
    if (parsed == server::resp::Parsed::kError) return begin_anew("its stream is malformed: " + parser.error());
    if (parsed == server::resp::Parsed::kIncomplete) break;
    if (parser.arguments().empty()) continue;
    FLUX_TRY(const bool is_added, add_to(step, parser.arguments()));
    if (!is_added) break;
  }
  const bool lacks_command = step.end == journal_.applied;
  const bool needs_more = lacks_command && bytes.size() == bytes_max;
  read_bytes_ = needs_more ? 2 * read_bytes_ : lacks_command ? read_bytes_ : kStepBytes;
  seen_ = lacks_command && !needs_more ? journal_.applied + bytes.size() : journal_.applied;
  FLUX_RETURN_IF_ERROR(sort_into_lanes(step.writes, routes_, setting_.destination.databases()));
  return step;
}

Result<bool> StreamFollower::add_to(Step& step, commands::Arguments words) {
  using enum Translated::Kind;
  const bool has_wide_write = !step.writes.empty() && step.writes.back().kind == kWideWrite;
  if (step.writes.size() >= kStepWritesMax || step.flush != kNothing || has_wide_write) return false;
  std::string buffer;
  // Only a command of one part can be for the next step.
  for (const Words& part : rewrite(words, buffer)) {
    if (lower(part.front()) == "xidmprecord" && setting_.destination.target().version() < kVersion4) {
      FLUX_RETURN_IF_ERROR(leave_out("idmp", "the source has run XADD with IDMP, whose names need cluster version 4"));
      continue;
    }
    FLUX_TRY(const bool is_added, add_part_to(step, part));
    if (!is_added) return false;
  }
  return true;
}

Result<bool> StreamFollower::add_part_to(Step& step, commands::Arguments words) {
  using enum Translated::Kind;
  Result<Translated> command = translator_.translate(step.database, words);
  if (command.status().code() == ErrorCode::kUnsupported) {
    FLUX_RETURN_IF_ERROR(add_unrepeatable(step, words, command.status().message()));
    return true;
  }
  FLUX_RETURN_IF_ERROR(command.status());
  const bool is_write = command->kind == kWrite || command->kind == kWideWrite;
  // No comparison would find such a difference in the last writes before the cut-over, or in a large value.
  const bool may_differ = is_write && may_have_other_effect(words);
  if (may_differ && is_first_time(lower(words[0])))
    log::info("{} may have another effect in FluxKV -> fetching its keys from the source", api::key_text(words[0]));
  if (may_differ || (is_write && (!step.stale.empty() || ahead_.reaches(step.end)))) {
    FLUX_TRY(const KeysByDatabase keys, keys_of(*command));
    const bool reads_any_key = command->kind == kWideWrite && !command->other_database;
    if (may_differ || reads_any_key || is_out_of_step(step, keys)) return make_stale(step, keys), true;
  }
  const bool stands_alone = command->kind == kWideWrite || command->kind == kFlush || command->kind == kFlushAll;
  if (stands_alone && !step.writes.empty()) return false;
  if (command->kind == kSelect) step.database = command->database;
  if (command->kind == kFunction) update([](State& state) { ++state.function_changes; });
  if (command->kind == kFlush || command->kind == kFlushAll) {
    step.flush = command->kind;
    // The flush deletes values that were written after it.
    add_keys(step.stale, ahead_.all_at(step.end));
  }
  if (is_write) step.writes.push_back(*std::move(command));
  return true;
}

Status StreamFollower::add_unrepeatable(Step& step, commands::Arguments words, const std::string& why) {
  const std::string name = lower(words[0].substr(0, 40));
  const Result<Fetcher::Names> names = fetcher_.keys_named_by(words);
  if (!names.ok()) FLUX_RETURN_IF_ERROR(check_link());
  if (names.status().code() == ErrorCode::kPrecondition) {
    return leave_out(name, fmt::format("{}, and its keys cannot be fetched: {}", why, names.status().message()));
  }
  FLUX_RETURN_IF_ERROR(names.status());
  if (names->empty()) return leave_out(name, why + ", and it names no key that could be fetched");
  if (is_first_time(name)) log::info("{} -> fetching the keys of such commands from the source", why);
  KeysByDatabase keys;
  for (const uint64_t database : {step.database, other_database_of(words).value_or(step.database)}) {
    keys[database].insert(names->begin(), names->end());
  }
  make_stale(step, keys);
  return {};
}

// The error keeps the journal, so the same command with the flag goes on from here.
Status StreamFollower::leave_out(const std::string& kind, const std::string& why) {
  if (!setting_.skips_unsupported) return {ErrorCode::kPrecondition, why + "; --skip-unsupported goes on without it"};
  if (is_first_time(kind)) log::warn("{} -> skipping it and its like", why);
  journal_.has_skipped = true;
  return {};
}

bool StreamFollower::is_first_time(const std::string& kind) {
  constexpr size_t kToldMax = 100;
  return told_.size() < kToldMax && told_.insert(kind).second;
}

// Whether the copy of one of the keys is older or newer than the place at which the step ends so far.
bool StreamFollower::is_out_of_step(const Step& step, const KeysByDatabase& keys) const {
  for (const auto& [database, names] : keys) {
    const auto stale = step.stale.find(database);
    for (const std::string& name : names) {
      if (stale != step.stale.end() && stale->second.contains(name)) return true;
      if (ahead_.has(database, name, step.end)) return true;
    }
  }
  return false;
}

// Keys that are ahead are fetched again along with the others. Otherwise two keys that are always written together
// would overtake each other forever.
void StreamFollower::make_stale(Step& step, KeysByDatabase keys) const {
  std::erase_if(keys, [&](const auto& each) { return !setting_.destination.databases().keyspace_of(each.first); });
  for (const auto& [database, names] : keys) {
    for (const std::string& name : names) {
      if (!ahead_.has(database, name, step.end)) return add_keys(step.stale, keys);
    }
  }
}

Status StreamFollower::apply(Step& step) {
  if (step.flush == Translated::Kind::kFlush) FLUX_RETURN_IF_ERROR(writer_.clear(step.database, stop_));
  if (step.flush == Translated::Kind::kFlushAll) FLUX_RETURN_IF_ERROR(writer_.clear(std::nullopt, stop_));
  FLUX_RETURN_IF_ERROR(send_writes(step));
  for (size_t i = journal_.done; i < step.writes.size(); ++i) {
    FLUX_TRY(KeysByDatabase keys, keys_of(step.writes[i]));
    make_stale(step, std::move(keys));
  }
  if (!step.stale.empty()) {
    // No write of the step may be sent again once a fetched value is in the cluster.
    journal_.step_end = step.end;
    FLUX_RETURN_IF_ERROR(save_journal());
    Status fetched = check_link();
    if (fetched.ok()) fetched = fetch_stale_keys(step);
    // The source has lost its history, and perhaps its keys. The rest of the stream is then their only copy.
    if (!fetched.ok() && check_link().code() == ErrorCode::kStaleRequest) {
      name_unfetched(step.stale);
      journal_.has_skipped = true;
    } else {
      FLUX_RETURN_IF_ERROR(fetched);
    }
  }
  journal_.applied = step.end;
  journal_.database = step.database;
  journal_.done = journal_.sending = 0;
  return save_journal();
}

// Stops at a request that the cluster cannot carry out as the source did.
Status StreamFollower::send_writes(const Step& step) {
  size_t writes_max = kRequestWritesMax;
  while (journal_.done < step.writes.size() && journal_.sending != Journal::kGivenUp) {
    const std::span<const Translated> rest = std::span(step.writes).subspan(journal_.done);
    if (journal_.sending == 0) {
      FLUX_TRY(journal_.session, writer_.next_in_session());
      journal_.sending = std::min(writes_max, first_lane_of(rest));
      journal_.step_end = step.end;
      FLUX_RETURN_IF_ERROR(save_journal());
    }
    if (journal_.sending > rest.size()) return begin_anew("the journal does not fit the stream");
    const Result<size_t> sent = writer_.send(rest.first(journal_.sending), journal_.session);
    const ErrorCode code = sent.status().code();
    if (code == ErrorCode::kTooLarge && journal_.sending > 1) {
      writes_max = std::exchange(journal_.sending, 0) / 2;
    } else if (code == ErrorCode::kTooLarge || code == ErrorCode::kDataLoss) {
      if (is_first_time("")) log::info("{} -> fetching such keys from the source", sent.status().message());
      journal_.sending = Journal::kGivenUp;
    } else {
      FLUX_RETURN_IF_ERROR(sent.status());
      journal_.done += *sent;
      journal_.sending = 0;
    }
  }
  return {};
}

Status StreamFollower::fetch_stale_keys(const Step& step) {
  std::vector<KeysAhead::Entry> fetched;
  for (const auto& [database, keys] : step.stale) {
    const auto take = [&, number = database](std::span<const Fetched> values) -> Status {
      for (const Fetched& value : values) {
        FLUX_RETURN_IF_ERROR(await_in_spool(value.place));
        fetched.push_back({number, value.key, value.place.offset});
      }
      FLUX_TRY(const bool has_skipped, writer_.replace(number, values, stop_));
      journal_.has_skipped = journal_.has_skipped || has_skipped;
      return {};
    };
    FLUX_RETURN_IF_ERROR(fetcher_.fetch(database, {keys.begin(), keys.end()}, Fetcher::Place::kExact, take));
  }
  return ahead_.add(step.end, std::move(fetched));
}

Status StreamFollower::read_doubted_keys() {
  FLUX_TRY(const bool exists, fs_.exists(dir_ + "/doubted"));
  if (!exists) return {};
  FLUX_TRY(const std::string bytes, env::read_file(fs_, dir_ + "/doubted", SIZE_MAX));
  FLUX_TRY(const KeysByDatabase keys, read_fields<KeysByDatabase>(bytes, "the doubted keys"));
  update([&](State&) { add_keys(doubted_, keys); });
  return {};
}

// The file comes first. After a crash, a copy that is ahead without saying so would get its last commands twice.
Status StreamFollower::fetch_doubted_keys() {
  Step step{.writes = {}, .stale = {}, .end = journal_.applied};
  update([&](State&) { step.stale = doubted_; });
  if (step.stale.empty()) return {};
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "doubted", write_fields(step.stale)));
  for (const auto& [database, keys] : step.stale) {
    log::info("the copy of database {} differs from the source in {}, such as {} -> fetching them again", database,
              tool::counted(keys.size(), "key"), api::key_text(keys.begin()->substr(0, 128)));
  }
  FLUX_RETURN_IF_ERROR(fetch_stale_keys(step));
  FLUX_RETURN_IF_ERROR(fs_.remove(dir_ + "/doubted"));
  update([&](State&) {
    for (const auto& [database, keys] : step.stale) {
      for (const std::string& key : keys) doubted_[database].erase(key);
      if (doubted_[database].empty()) doubted_.erase(database);
    }
  });
  return {};
}

// A value is of use only if this stream leads to it. The server may have restarted empty, or its last writes may be
// lost in a failover.
Status StreamFollower::await_in_spool(const StreamPlace& place) {
  const Status status = tool::wait_until({.pause = Millis(1), .limit = Millis(5'000)}, [&]() -> tool::Obstacle {
    FLUX_RETURN_IF_ERROR(check_link());
    const std::lock_guard lock(mutex_);
    if (spool_->end() >= place.offset && history_ == place.history) return std::string();
    return std::string("the stream of the source does not reach the keys that were fetched from it");
  });
  return status.code() == ErrorCode::kTimeout ? Status(ErrorCode::kUnavailable, status.message()) : status;
}

// --- The journal -----------------------------------------------------------------------------------------------------

Status StreamFollower::open_journal() {
  const std::string path = dir_ + "/journal";
  FLUX_TRY(const bool exists, fs_.exists(path));
  FLUX_TRY(journal_file_, fs_.open(path, exists ? env::OpenMode::kReadWrite : env::OpenMode::kCreate));
  FLUX_TRY(const std::string bytes, journal_file_->read_at(0, kJournalBytes));
  if (const Result<Journal> stored = read_fields<Journal>(Decoder(bytes).bytes(), "a journal"); stored.ok())
    journal_ = *stored;
  return {};
}

// The end of a process does not tear so small a write.
Status StreamFollower::save_journal() {
  std::string bytes;
  Encoder(bytes).bytes(write_fields(journal_));
  return journal_file_->write_at(0, bytes);
}

}  // namespace flux::transfer
