#include "main/ctl/transfer/follower.h"

#include <fmt/core.h>
#include <algorithm>

#include "api/key_text.h"
#include "api/request_codec.h"
#include "api/slot.h"
#include "base/log.h"
#include "base/text.h"
#include "server/resp/parser.h"

namespace flux::main::transfer {
namespace {

constexpr size_t kStepBytes = 256_KiB;
constexpr size_t kStepWritesMax = 512;
constexpr size_t kJournalBytes = 128;
constexpr Micros kRetryPause = Millis(500);
// Groups forget a session after an hour without a request.
constexpr Micros kSessionRenewedAfter = std::chrono::minutes(10);

Status begin_anew(std::string_view why) { return {ErrorCode::kStaleRequest, std::string(why)}; }

// Calls `attempt` until it succeeds, or fails with an error that will not pass.
Status persist(const std::string& who, const std::stop_token& stop, absl::FunctionRef<Status()> attempt) {
  for (std::string told;;) {
    Status status = attempt();
    if (stop.stop_requested()) return {ErrorCode::kCancelled, "the import has stopped"};
    if (!backup::may_pass(status.code())) return status;
    if (std::exchange(told, status.message()) != status.message()) log::warn("{}: {} -> trying again", who, told);
    std::this_thread::sleep_for(kRetryPause);
  }
}

}  // namespace

Follower::Follower(const Source& source, Master master, Destination& destination, std::string dir,
                   bool skips_unsupported)
    : source_(source),
      master_(std::move(master)),
      destination_(destination),
      dir_(std::move(dir)),
      skips_unsupported_(skips_unsupported),
      translator_(destination_, master_),
      read_bytes_(kStepBytes),
      thread_([this](const std::stop_token& stop) { run(stop); }) {}

Follower::State Follower::state() const {
  const std::lock_guard lock(mutex_);
  State now = state_;
  if (spool_ != nullptr) now.received = spool_->end(), now.lag = spool_->age();
  return now;
}

void Follower::update(absl::FunctionRef<void(State&)> change) {
  const std::lock_guard lock(mutex_);
  change(state_);
}

void Follower::run(const std::stop_token& stop) {
  stop_ = stop;
  Status status = open_journal();
  while (status.ok()) {
    status = copy();
    update([](State& state) { state.phase = State::Phase::kWaits, ++state.copies; });
    const bool is_forgotten = status.code() == ErrorCode::kStaleRequest || status.code() == ErrorCode::kSessionExpired;
    if (is_forgotten) log::warn("{}: {} -> copying it anew", master_.address.to_string(), status.message());
    // After a write that has failed, or a snapshot that is refused, the next run must not go on either.
    const bool is_spoiled = status.code() == ErrorCode::kDataLoss || journal_.stage == Journal::Stage::kHasSnapshot;
    if (!is_forgotten && !is_spoiled) break;
    journal_ = {};
    session_ = {};
    if (Status saved = save_journal(); is_forgotten) status = std::move(saved);
  }
  update([&](State& state) { state.failure = std::move(status).with(master_.address.to_string()); });
}

Status Follower::copy() {
  const std::string who = master_.address.to_string();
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
  const std::jthread listener([&](const std::stop_token& own_stop) {
    Status ended = persist(who, own_stop, [&] { return listen(std::move(link), own_stop); });
    update([&](State&) { link_failure_ = std::move(ended); });
  });
  return persist("the cluster", stop_, [&] {
    if (journal_.stage != Journal::Stage::kLoaded) FLUX_RETURN_IF_ERROR(load_snapshot());
    return apply_stream();
  });
}

// --- The master ------------------------------------------------------------------------------------------------------

Result<std::unique_ptr<ReplicationLink>> Follower::fetch_snapshot() {
  FLUX_TRY(const env::Address address, source_.locate(master_));
  FLUX_TRY(std::unique_ptr<ReplicationLink> link, ReplicationLink::open(source_, address, {}, stop_));
  FLUX_RETURN_IF_ERROR(link->receive_snapshot(dir_ + "/snapshot.rdb"));
  std::ignore = fs_.remove(dir_ + "/stream");
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "history", link->place().history));
  journal_ = {.stage = Journal::Stage::kHasSnapshot, .start = link->place().offset, .applied = link->place().offset};
  FLUX_RETURN_IF_ERROR(save_journal());
  return link;
}

Status Follower::listen(std::unique_ptr<ReplicationLink> link, const std::stop_token& stop) {
  if (link == nullptr) {
    FLUX_TRY(const std::string history, env::read_file(fs_, dir_ + "/history", 1_KiB));
    FLUX_TRY(const env::Address address, source_.locate(master_));
    FLUX_TRY(link, ReplicationLink::open(source_, address, {history, spool_->end()}, stop));
    if (link->has_snapshot()) {
      return begin_anew("the source no longer has the writes that are missing; a larger repl-backlog-size keeps more");
    }
    if (link->place().history != history) {
      FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "history", link->place().history));
    }
  }
  update([](State& state) { state.is_linked = true; });
  Status ended = link->receive_stream(*spool_, stop);
  update([](State& state) { state.is_linked = false; });
  return ended;
}

Status Follower::check_link() const {
  if (stop_.stop_requested()) return {ErrorCode::kCancelled, "the import has stopped"};
  const std::lock_guard lock(mutex_);
  return link_failure_;
}

// --- The snapshot ----------------------------------------------------------------------------------------------------

Status Follower::load_snapshot() {
  const std::string path = dir_ + "/snapshot.rdb";
  // A key whose deadline has passed comes too, because the stream may renew it.
  FLUX_TRY(const Snapshot snapshot, Snapshot::read(path, destination_.databases(), WallMillis()));
  if (!skips_unsupported_) FLUX_RETURN_IF_ERROR(snapshot.survey().check_whole());
  FLUX_RETURN_IF_ERROR(destination_.open(snapshot.survey().databases()));
  if (journal_.stage == Journal::Stage::kHasSnapshot) {
    FLUX_RETURN_IF_ERROR(clear(std::nullopt));
    journal_.stage = Journal::Stage::kCleared;
    FLUX_RETURN_IF_ERROR(save_journal());
  }
  const auto note = [&](uint64_t done) {
    journal_.loaded = done;
    FLUX_RETURN_IF_ERROR(save_journal());
    return check_link();
  };
  FLUX_RETURN_IF_ERROR(snapshot.load(destination_, journal_.loaded, note).status());
  snapshot.survey().show_rest();
  journal_.stage = Journal::Stage::kLoaded;
  journal_.has_skipped = !snapshot.survey().losses.empty();
  FLUX_RETURN_IF_ERROR(save_journal());
  return fs_.remove(path);
}

// Deletes the keys of this master. Doing it twice does no harm, so the journal does not name the requests.
Status Follower::clear(std::optional<uint64_t> database) {
  for (const auto& [number, keyspace] : destination_.keyspaces()) {
    if (database.value_or(number) != number) continue;
    if (!master_.slots.empty() && keyspace.kind != api::KeyspaceKind::kHash) {
      return invalid_argument("a cluster can be followed only into a keyspace of the kind hash");
    }
    std::vector<api::KeyRange> ranges;
    const std::string prefix = api::keyspace_prefix(keyspace);
    for (const auto& [first, last] : master_.slots) {
      ranges.push_back({prefix + api::slot_start(first), prefix + api::slot_start(static_cast<uint16_t>(last + 1))});
    }
    if (ranges.empty()) ranges.push_back(api::keyspace_range(keyspace));
    std::vector<api::Command> commands;
    commands.reserve(ranges.size());
    for (const api::KeyRange& range : ranges) commands.emplace_back(api::DeleteRange{range.start, range.end});
    FLUX_TRY(const api::SessionRef session, next_in_session());
    // Only the same request is safe while an earlier try may still arrive.
    FLUX_RETURN_IF_ERROR(persist(
        "the cluster", stop_, [&, &keyspace = keyspace] { return destination_.write(keyspace, commands, session); }));
  }
  return {};
}

// --- The stream ------------------------------------------------------------------------------------------------------

Status Follower::apply_stream() {
  update([](State& state) { state.phase = State::Phase::kFollows, ++state.function_changes; });
  while (true) {
    FLUX_RETURN_IF_ERROR(check_link());
    FLUX_TRY(const Step step, read_step());
    if (step.end > journal_.applied) FLUX_RETURN_IF_ERROR(apply(step));
    spool_->release(journal_.applied);
    update([&](State& state) { state.applied = journal_.applied, state.has_skipped = journal_.has_skipped; });
  }
}

// A step that is under way is read as it was before.
Result<Follower::Step> Follower::read_step() {
  const bool is_under_way = journal_.step_end > journal_.applied;
  const size_t bytes_max = is_under_way ? journal_.step_end - journal_.applied : read_bytes_;
  FLUX_TRY(const std::string bytes, spool_->read(journal_.applied, bytes_max, seen_));
  Step step{.writes = {}, .end = journal_.applied, .database = journal_.database};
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
  return step;
}

Result<bool> Follower::add_to(Step& step, server::resp::Arguments words) {
  using enum Translated::Kind;
  const bool has_wide_write = !step.writes.empty() && step.writes.back().kind == kWideWrite;
  if (step.writes.size() == kStepWritesMax || step.flush != kNothing || has_wide_write) return false;
  Result<Translated> command = translator_.translate(step.database, words);
  if (command.status().code() == ErrorCode::kUnsupported) {
    if (!skips_unsupported_)
      return Status(ErrorCode::kUnsupported,
                    command.status().message() + "; --skip-unsupported leaves such commands out");
    constexpr size_t kToldMax = 100;
    const bool is_new =
        skipped_commands_.size() < kToldMax && skipped_commands_.insert(lower(words[0].substr(0, 40))).second;
    if (is_new) log::warn("{} -> skipping it and its like", command.status().message());
    return journal_.has_skipped = true;
  }
  FLUX_RETURN_IF_ERROR(command.status());
  const bool stands_alone = command->kind == kWideWrite || command->kind == kFlush || command->kind == kFlushAll;
  if (stands_alone && !step.writes.empty()) return false;
  if (command->kind == kSelect) step.database = command->database;
  if (command->kind == kFunction) update([](State& state) { ++state.function_changes; });
  if (command->kind == kFlush || command->kind == kFlushAll) step.flush = command->kind;
  if (command->kind == kWrite || command->kind == kWideWrite) {
    const auto place = std::ranges::upper_bound(step.writes, command->database, {}, &Translated::database);
    step.writes.insert(place, *std::move(command));
  }
  return true;
}

Status Follower::apply(const Step& step) {
  if (step.flush == Translated::Kind::kFlush) FLUX_RETURN_IF_ERROR(clear(step.database));
  if (step.flush == Translated::Kind::kFlushAll) FLUX_RETURN_IF_ERROR(clear(std::nullopt));
  for (size_t writes_max = kStepWritesMax; journal_.done < step.writes.size();) {
    const std::span<const Translated> rest = std::span(step.writes).subspan(journal_.done);
    if (journal_.sending == 0) {
      FLUX_TRY(journal_.session, next_in_session());
      const auto others = std::ranges::upper_bound(rest, rest.front().database, {}, &Translated::database);
      journal_.sending = std::min(writes_max, static_cast<size_t>(others - rest.begin()));
      journal_.step_end = step.end;
      FLUX_RETURN_IF_ERROR(save_journal());
    }
    if (journal_.sending > rest.size()) return begin_anew("the journal does not fit the stream");
    const Status sent = send(rest.first(journal_.sending));
    const bool is_too_large = sent.code() == ErrorCode::kTooLarge && journal_.sending > 1;
    if (!sent.ok() && !is_too_large) return sent;
    if (is_too_large) writes_max = journal_.sending / 2;
    if (sent.ok()) journal_.done += journal_.sending;
    journal_.sending = 0;
  }
  journal_.applied = step.end;
  journal_.database = step.database;
  journal_.done = 0;
  return save_journal();
}

Status Follower::send(std::span<const Translated> writes) {
  std::vector<api::Command> commands;
  for (const Translated& write : writes) FLUX_RETURN_IF_ERROR(api::decode_commands(write.request, commands));
  FLUX_TRY(const api::KeyspaceRef keyspace, destination_.keyspace_of(writes.front().database));
  return destination_.write(keyspace, std::move(commands), journal_.session);
}

Result<api::SessionRef> Follower::next_in_session() {
  const MonoTime now = destination_.target().connection().now();
  if (session_.client == 0 || now >= session_opened_ + kSessionRenewedAfter) {
    FLUX_TRY(const uint64_t client, destination_.open_session());
    session_ = {.client = client};
    session_opened_ = now;
  }
  ++session_.sequence;
  return session_;
}

// --- The journal -----------------------------------------------------------------------------------------------------

Status Follower::open_journal() {
  const std::string path = dir_ + "/journal";
  FLUX_TRY(const bool exists, fs_.exists(path));
  FLUX_TRY(journal_file_, fs_.open(path, exists ? env::OpenMode::kReadWrite : env::OpenMode::kCreate));
  FLUX_TRY(const std::string bytes, journal_file_->read_at(0, kJournalBytes));
  if (const Result<Journal> stored = read_fields<Journal>(Decoder(bytes).bytes(), "a journal"); stored.ok())
    journal_ = *stored;
  return {};
}

// The end of a process does not tear so small a write.
Status Follower::save_journal() {
  std::string bytes;
  Encoder(bytes).bytes(write_fields(journal_));
  return journal_file_->write_at(0, bytes);
}

}  // namespace flux::main::transfer
