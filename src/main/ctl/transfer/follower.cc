#include "main/ctl/transfer/follower.h"

#include <fmt/core.h>
#include <algorithm>

#include "api/key_text.h"
#include "api/request_codec.h"
#include "api/slot.h"
#include "base/log.h"
#include "base/text.h"
#include "main/backup.h"
#include "main/ctl/transfer/lanes.h"
#include "main/ctl/transfer/rewriting.h"
#include "server/resp/parser.h"

namespace flux::main::transfer {
namespace {

constexpr size_t kStepBytes = 256_KiB;
constexpr size_t kStepWritesMax = 2'048;
constexpr size_t kRequestWritesMax = 512;
constexpr Micros kRoutesKeptFor = Millis(5'000);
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

// The keys that the cluster has in the slots of a master.
Result<uint64_t> count_in_slots(const ctl::Common& common, const Destination& destination, const Master& master) {
  constexpr int kAskedAtOnce = 256;
  FLUX_TRY(const auto node, connect_to_node(common));
  uint64_t keys = 0;
  for (const auto& [database, keyspace] : destination.keyspaces()) {
    FLUX_RETURN_IF_ERROR(ask(*node, {"SELECT", *destination.databases().keyspace_of(database)}).status());
    for (const auto& [first, last] : master.slots) {
      for (int sent = first, next = first; next <= last; ++next) {
        for (; sent <= last && sent < next + kAskedAtOnce; ++sent) {
          node->send({"CLUSTER", "COUNTKEYSINSLOT", std::to_string(sent)});
        }
        FLUX_TRY(const ctl::RespValue count, node->receive());
        if (count.kind == ctl::RespValue::Kind::kError) return error_of("CLUSTER COUNTKEYSINSLOT", count.text);
        keys += static_cast<uint64_t>(count.integer);
      }
    }
  }
  return keys;
}

}  // namespace

Follower::Follower(const ctl::Common& common, const Source& source, Master master, Destination& destination,
                   std::string dir, bool skips_unsupported)
    : common_(common),
      source_(source),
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
    // The next run would fail at the same write or snapshot.
    const bool is_spoiled = status.code() == ErrorCode::kDataLoss || status.code() == ErrorCode::kUnsupported ||
                            status.code() == ErrorCode::kTooLarge || journal_.stage == Journal::Stage::kHasSnapshot;
    if (!is_forgotten && !is_spoiled) break;
    journal_ = {};
    session_ = {};
    if (Status saved = save_journal(); is_forgotten) status = std::move(saved);
  }
  const bool is_of_cluster = status.code() == ErrorCode::kOutOfMemory || status.code() == ErrorCode::kNoSpace;
  const std::string who = is_of_cluster ? "the cluster" : "following " + master_.address.to_string();
  update([&](State& state) { state.failure = std::move(status).with(who); });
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
    FLUX_RETURN_IF_ERROR(check_not_emptied(snapshot.survey()));
    FLUX_RETURN_IF_ERROR(destination_.fence());
    FLUX_RETURN_IF_ERROR(clear(std::nullopt));
    journal_.stage = Journal::Stage::kCleared;
    FLUX_RETURN_IF_ERROR(save_journal());
  }
  const auto note = [&](uint64_t done) {
    journal_.loaded = done;
    FLUX_RETURN_IF_ERROR(save_journal());
    return check_link();
  };
  FLUX_RETURN_IF_ERROR(snapshot.load(destination_, journal_.loaded, note));
  FLUX_RETURN_IF_ERROR(destination_.fence());
  if (const std::string rest = snapshot.survey().rest_text(); !rest.empty()) {
    tell(common_, "left_out", rest.substr(1), snapshot.survey().facts(destination_.databases()));
  }
  journal_.stage = Journal::Stage::kLoaded;
  journal_.database = snapshot.database_of_stream();
  journal_.has_skipped = !snapshot.survey().losses.empty();
  FLUX_RETURN_IF_ERROR(save_journal());
  return fs_.remove(path);
}

// A source without persistence comes back empty after a crash, and the copy is then all that is left.
Status Follower::check_not_emptied(const Survey& survey) {
  uint64_t copied = 0;
  for (const auto& [database, keyspace] : destination_.keyspaces()) {
    FLUX_TRY(const uint64_t keys, destination_.target().count(keyspace));
    copied += keys;
  }
  if (!master_.slots.empty() && 2 * survey.key_count() < copied) {
    FLUX_TRY(copied, count_in_slots(common_, destination_, master_));
  }
  if (2 * survey.key_count() >= copied) return {};
  return {ErrorCode::kPrecondition,
          fmt::format(
              "the source has come back with {}, and its copy has {}, so the copy is kept; 'fluxctl import --finish' "
              "opens it as it is",
              counted(survey.key_count(), "key"), copied)};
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
    FLUX_RETURN_IF_ERROR(
        persist("the cluster", stop_, [&] { return destination_.write(keyspace, commands, session).status(); }));
  }
  return {};
}

// --- The stream ------------------------------------------------------------------------------------------------------

Status Follower::apply_stream() {
  update([&](State& state) {
    state.phase = State::Phase::kFollows;
    state.has_skipped = journal_.has_skipped;
    ++state.function_changes;
  });
  while (true) {
    FLUX_RETURN_IF_ERROR(check_link());
    FLUX_RETURN_IF_ERROR(refresh_routes());
    FLUX_TRY(const Step step, read_step());
    if (step.end > journal_.applied) FLUX_RETURN_IF_ERROR(apply(step));
    spool_->release(journal_.applied);
    update([&](State& state) { state.applied = journal_.applied, state.has_skipped = journal_.has_skipped; });
  }
}

Status Follower::refresh_routes() {
  const MonoTime now = destination_.target().connection().now();
  const bool is_under_way = journal_.step_end > journal_.applied;
  if (is_under_way && routes_.keyspaces.empty()) {
    FLUX_TRY(const std::string bytes, env::read_file(fs_, dir_ + "/routes", api::kPeerFrameBytesMax));
    FLUX_TRY(const ctrl::State state, ctrl::decode_state(bytes));
    routes_ = state.config();
  }
  if (is_under_way || now < routes_due_) return {};
  FLUX_TRY(const ctrl::State state, destination_.target().state());
  if (state.config().num != routes_.num) {
    FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, dir_, "routes", ctrl::encode_state(state)));
    routes_ = state.config();
  }
  routes_due_ = now + kRoutesKeptFor;
  return {};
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
  FLUX_RETURN_IF_ERROR(sort_into_lanes(step.writes, routes_, destination_.databases()));
  return step;
}

Result<bool> Follower::add_to(Step& step, server::resp::Arguments words) {
  using enum Translated::Kind;
  const bool has_wide_write = !step.writes.empty() && step.writes.back().kind == kWideWrite;
  if (step.writes.size() >= kStepWritesMax || step.flush != kNothing || has_wide_write) return false;
  // Only a command of one part can be for the next step.
  for (const Words& part : rewrite(words, skips_unsupported_)) {
    FLUX_TRY(const bool is_added, add_part_to(step, part));
    if (!is_added) return false;
  }
  return true;
}

Result<bool> Follower::add_part_to(Step& step, server::resp::Arguments words) {
  using enum Translated::Kind;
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
  if (command->kind == kWrite || command->kind == kWideWrite) step.writes.push_back(*std::move(command));
  return true;
}

Status Follower::apply(const Step& step) {
  if (step.flush == Translated::Kind::kFlush) FLUX_RETURN_IF_ERROR(clear(step.database));
  if (step.flush == Translated::Kind::kFlushAll) FLUX_RETURN_IF_ERROR(clear(std::nullopt));
  for (size_t writes_max = kRequestWritesMax; journal_.done < step.writes.size();) {
    const std::span<const Translated> rest = std::span(step.writes).subspan(journal_.done);
    if (journal_.sending == 0) {
      FLUX_TRY(journal_.session, next_in_session());
      journal_.sending = std::min(writes_max, first_lane_of(rest));
      journal_.step_end = step.end;
      FLUX_RETURN_IF_ERROR(save_journal());
    }
    if (journal_.sending > rest.size()) return begin_anew("the journal does not fit the stream");
    const Result<size_t> sent = send(rest.first(journal_.sending));
    const bool is_too_large = sent.status().code() == ErrorCode::kTooLarge && journal_.sending > 1;
    if (!sent.ok() && !is_too_large) return sent.status();
    if (is_too_large) writes_max = journal_.sending / 2;
    if (sent.ok()) journal_.done += *sent;
    journal_.sending = 0;
  }
  journal_.applied = step.end;
  journal_.database = step.database;
  journal_.done = 0;
  return save_journal();
}

Result<size_t> Follower::send(std::span<const Translated> writes) {
  std::vector<api::Command> commands;
  std::vector<size_t> ends;  // of the writes, among the commands
  for (const Translated& write : writes) {
    FLUX_RETURN_IF_ERROR(api::decode_commands(write.request, commands));
    ends.push_back(commands.size());
  }
  FLUX_TRY(const api::KeyspaceRef keyspace, destination_.keyspace_of(writes.front().database));
  FLUX_TRY(const uint64_t left, destination_.write(keyspace, std::move(commands), journal_.session));
  // A write of several commands only sets and deletes, so the request never stops within one.
  return static_cast<size_t>(std::ranges::upper_bound(ends, ends.back() - std::min<size_t>(left, ends.back())) -
                             ends.begin());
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
