#include "transfer/scan_follower.h"

#include <fmt/core.h>
#include <algorithm>

#include "base/log.h"
#include "base/text.h"
#include "types/xxh3.h"

namespace flux::transfer {
namespace {

// A key that changes all the time is fetched no more often.
constexpr Micros kRoundEvery = Millis(50);
constexpr Micros kChangesInScanEvery = Millis(2'000);
constexpr Micros kStatisticsEvery = Millis(1'000);
constexpr Micros kProgressEvery = Millis(2'000);
constexpr Micros kFreeingMax = Millis(300'000);
// After a fetch of all streams, the source rests this many times as long.
constexpr int kStreamsRestFactor = 20;

// Joins the numbers of calls that INFO has for these commands.
std::string calls_of(std::map<std::string, std::string>& facts, std::initializer_list<std::string_view> commands) {
  std::string calls;
  for (const std::string_view command : commands) {
    const std::string& line = facts[fmt::format("cmdstat_{}", command)];
    calls += line.substr(0, line.find(',')) + ' ';
  }
  return calls;
}

bool is_stream(const Fetched& value) {
  bool found = false;
  const auto look = [&](const rdb::Piece& piece) { return found = piece.type == api::ValueType::kStream, false; };
  if (value.payload) value.read({.bytes = 1_MiB, .elements = 1, .has_contents = false}, look);
  return found;
}

uint64_t hash_of(const Fetched& value) {
  return types::xxh3(*value.payload) + value.deadline.value_or(WallMillis()).value();
}

}  // namespace

ScanFollower::ScanFollower(FollowerSetting setting)
    : setting_(std::move(setting)), writer_(setting_), thread_([this](const std::stop_token& stop) { run(stop); }) {}

Follower::State ScanFollower::state() const {
  const std::lock_guard lock(mutex_);
  State now = state_;
  if (behind_since_) now.lag = std::chrono::duration_cast<Micros>(Clock::now() - *behind_since_);
  return now;
}

Result<uint64_t> ScanFollower::position(tool::RespClient&, Depth depth) {
  const std::lock_guard lock(mutex_);
  orders_.depth = std::max(orders_.depth, depth);
  has_orders_.notify_one();
  return ++orders_.position;
}

void ScanFollower::doubt(uint64_t database, const std::string& key, bool) {
  const std::lock_guard lock(mutex_);
  orders_.doubted[database].insert(key);
}

void ScanFollower::update(absl::FunctionRef<void(State&)> change) {
  const std::lock_guard lock(mutex_);
  change(state_);
}

void ScanFollower::run(const std::stop_token& stop) {
  stop_ = stop;
  Status ended = persist(setting_.master.address.to_string(), stop, [&] {
    const Status status = follow();
    events_.reset();
    update([](State& state) { state.is_linked = false, ++state.copies; });
    const bool is_forgotten = status.code() == ErrorCode::kStaleRequest || status.code() == ErrorCode::kSessionExpired;
    if (is_forgotten) writer_.forget_session();
    return is_forgotten ? Status(ErrorCode::kUnavailable, status.message()) : status;
  });
  update([&](State& state) { state.failure = failure_of(setting_.master, std::move(ended)); });
}

Status ScanFollower::follow() {
  FLUX_RETURN_IF_ERROR(connect());
  for (Orders orders; !stop_.stop_requested();) {
    FLUX_RETURN_IF_ERROR(carry_out(orders));
    std::unique_lock lock(mutex_);
    state_.applied = std::max(state_.applied, orders.position);
    state_.phase = State::Phase::kFollows;
    behind_since_.reset();
    has_orders_.wait_for(lock, stop_, kRoundEvery, [&] { return orders_.position > state_.applied; });
    orders = std::exchange(orders_, {.position = orders_.position, .doubted = {}});
  }
  return {ErrorCode::kCancelled, "the import has stopped"};
}

// The events begin before the scan, so each change is seen by one of the two.
Status ScanFollower::connect() {
  fetcher_.emplace(setting_.source, setting_.master);
  must_scan_ = true;
  streams_.clear();
  statistics_due_ = {};
  FLUX_TRY(const env::Address address, setting_.source.locate(setting_.master));
  FLUX_TRY(auto listener, setting_.source.connect(address));
  FLUX_TRY(events_, KeyEvents::listen(std::move(listener)));
  FLUX_TRY(const uint64_t keys, count_all_keys());
  FLUX_RETURN_IF_ERROR(check_not_emptied(setting_, keys));
  if (!events_->are_complete()) {
    log::warn(
        "{} refuses CLIENT TRACKING, and does not show that its notify-keyspace-events has E and A -> the copy may "
        "miss writes until the cut-over, which needs --leave-source and fetches all keys again",
        address.to_string());
  }
  update([&](State& state) {
    state.is_linked = state.lacks_expired_keys = true;
    state.may_miss_writes = !events_->are_complete();
    ++state.function_changes;
  });
  return {};
}

Status ScanFollower::carry_out(const Orders& orders) {
  const bool is_due = orders.depth != Depth::kTold || Clock::now() >= statistics_due_;
  if (is_due) {
    statistics_due_ = Clock::now() + kStatisticsEvery;
    // No event tells of slots that move.
    FLUX_RETURN_IF_ERROR(setting_.source.locate(setting_.master).status());
  }
  if (std::exchange(was_written_, false) || is_due) FLUX_RETURN_IF_ERROR(notice_unannounced_commands());
  FLUX_RETURN_IF_ERROR(copy_changes());
  if (orders.depth == Depth::kAll && !events_->are_complete()) must_scan_ = true;
  for (bool must_delete = orders.depth == Depth::kAll; must_scan_ || must_delete; must_delete = false) {
    update([](State& state) { state.phase = State::Phase::kLoads; });
    FLUX_RETURN_IF_ERROR(check_loss_was_ordered());
    if (std::exchange(must_scan_, false)) FLUX_RETURN_IF_ERROR(copy_all());
    FLUX_RETURN_IF_ERROR(delete_extra_keys());
  }
  for (const auto& [database, names] : orders.doubted) {
    FLUX_RETURN_IF_ERROR(copy(database, {names.begin(), names.end()}));
  }
  const bool are_streams_due = is_due && may_groups_differ_ && Clock::now() >= streams_due_;
  return orders.depth != Depth::kTold || are_streams_due ? copy_streams() : Status();
}

Status ScanFollower::copy_streams() {
  const Clock::time_point start = Clock::now();
  may_groups_differ_ = false;
  for (const auto& [database, streams] : streams_) {
    std::vector<std::string> keys;
    for (const auto& [key, hash] : streams) keys.push_back(key);
    FLUX_RETURN_IF_ERROR(copy(database, std::move(keys)));
  }
  streams_due_ = Clock::now() + (Clock::now() - start) * kStreamsRestFactor;
  return {};
}

// No event tells of SWAPDB, of functions or of consumer groups, and no notification tells of a flush.
Status ScanFollower::notice_unannounced_commands() {
  FLUX_TRY(tool::RespClient* const master, fetcher_->server());
  FLUX_TRY(const tool::RespReply answer, master->call({"INFO", "commandstats"}));
  if (answer.type == tool::RespReply::Type::kError) {
    const Status refusal = error_of("INFO", answer.text);
    may_groups_differ_ = true;
    return refusal.code() == ErrorCode::kPrecondition ? Status() : refusal;
  }
  auto facts = parse_info(answer.text);
  if (facts.empty()) may_groups_differ_ = true;
  const std::string groups = calls_of(
      facts, {"xack", "xackdel", "xautoclaim", "xclaim", "xdelex", "xgroup", "xgroup|create", "xgroup|createconsumer",
              "xgroup|delconsumer", "xgroup|destroy", "xgroup|setid", "xnack", "xreadgroup", "xsetid"});
  if (std::exchange(group_calls_, groups) != groups) may_groups_differ_ = true;
  const std::string flushes = calls_of(facts, {"flushall", "flushdb", "swapdb"});
  if (std::exchange(flushes_, flushes) != flushes) must_scan_ = was_flushed_ = true;
  const std::string calls = calls_of(facts, {"function|load", "function|delete", "function|flush", "function|restore"});
  if (std::exchange(function_calls_, calls) != calls) update([](State& state) { ++state.function_changes; });
  return {};
}

// A replica whose master has come back empty loses its keys without a command.
Status ScanFollower::check_loss_was_ordered() {
  FLUX_TRY(const uint64_t keys, count_all_keys());
  FLUX_RETURN_IF_ERROR(notice_unannounced_commands());
  Status kept = was_flushed_ ? Status() : check_not_emptied(setting_, keys);
  if (kept.code() == ErrorCode::kPrecondition) FLUX_RETURN_IF_ERROR(await_count_of_flush());
  if (!std::exchange(was_flushed_, false)) return kept;
  // A scan follows, so the events so far can go. If the flush's event stayed, it would look like a second loss.
  return events_->take().status();
}

// Redis 8 counts a flush only when another thread has freed the keys. No event tells of that, so this polls.
Status ScanFollower::await_count_of_flush() {
  const Clock::time_point latest = Clock::now() + kFreeingMax;
  Clock::time_point until = Clock::now() + kStatisticsEvery;
  while (!was_flushed_ && Clock::now() < std::min(until, latest) && !stop_.stop_requested()) {
    std::this_thread::sleep_for(kRoundEvery);
    FLUX_TRY(tool::RespClient* const master, fetcher_->server());
    Result<std::map<std::string, std::string>> memory = read_info(*master, "memory");
    if (memory.ok() && parse_integer((*memory)["lazyfree_pending_objects"]).value_or(0) > 0)
      until = Clock::now() + kStatisticsEvery;
    FLUX_RETURN_IF_ERROR(notice_unannounced_commands());
  }
  return {};
}

// Between the pages of a scan. A key that changes often is fetched only once for all its changes meanwhile.
Status ScanFollower::copy_changes_if_due() {
  if (stop_.stop_requested()) return {ErrorCode::kCancelled, "the import has stopped"};
  if (Clock::now() < changes_due_) return {};
  FLUX_RETURN_IF_ERROR(copy_changes());
  changes_due_ = Clock::now() + kChangesInScanEvery;
  return {};
}

Status ScanFollower::copy_changes() {
  FLUX_TRY(KeyEvents::Changes changes, events_->take());
  must_scan_ = must_scan_ || changes.are_unknown;
  if (changes.keys.empty()) return {};
  was_written_ = true;
  update([&](State&) { behind_since_ = behind_since_.value_or(Clock::now()); });
  if (const auto anywhere = changes.keys.extract(KeyEvents::kAnyDatabase)) {
    FLUX_TRY(auto databases, count_keys());
    for (const auto& [database, keyspace] : setting_.destination.keyspaces()) databases.try_emplace(database);
    for (const auto& [database, count] : databases) {
      changes.keys[database].insert(anywhere.mapped().begin(), anywhere.mapped().end());
    }
  }
  for (const auto& [database, names] : changes.keys) {
    if (setting_.destination.databases().keyspace_of(database)) {
      FLUX_RETURN_IF_ERROR(copy(database, {names.begin(), names.end()}));
    }
  }
  return {};
}

// The scan has a connection of its own, because the changes in between select other databases.
Status ScanFollower::copy_all() {
  FLUX_TRY(const auto counts, count_keys());
  Fetcher scanner(setting_.source, setting_.master);
  Clock::time_point next_word = Clock::now() + kProgressEvery;
  for (const auto& [database, count] : counts) {
    uint64_t done = 0;
    const auto copy_page = [&, number = database, all = count](std::vector<std::string> keys) {
      done += keys.size();
      FLUX_RETURN_IF_ERROR(copy(number, std::move(keys)));
      if (Clock::now() >= next_word) {
        next_word = Clock::now() + kProgressEvery;
        log::info("copying database {}: {} of {}", number, std::min(done, all), tool::counted(all, "key"));
      }
      return copy_changes_if_due();
    };
    FLUX_TRY(tool::RespClient* const master, scanner.server(database));
    FLUX_RETURN_IF_ERROR(scan_keys(*master, copy_page));
  }
  return {};
}

Status ScanFollower::delete_extra_keys() {
  FLUX_TRY(const auto node, connect_to_node(setting_.common));
  for (const auto& [database, keyspace] : setting_.destination.keyspaces()) {
    FLUX_RETURN_IF_ERROR(ask(*node, {"SELECT", *setting_.destination.databases().keyspace_of(database)}).status());
    const auto check_page = [&, number = database](std::vector<std::string> keys) {
      FLUX_RETURN_IF_ERROR(delete_extra_keys(number, std::move(keys)));
      return copy_changes_if_due();
    };
    FLUX_RETURN_IF_ERROR(scan_keys(*node, check_page));
  }
  return {};
}

Status ScanFollower::delete_extra_keys(uint64_t database, std::vector<std::string> keys) {
  std::erase_if(keys, [&](const std::string& key) { return !setting_.master.has_key(key); });
  if (keys.empty()) return {};
  FLUX_TRY(tool::RespClient* const master, fetcher_->server(database));
  for (const std::string& key : keys) master->send({"EXISTS", key});
  std::vector<std::string> missing;
  for (std::string& key : keys) {
    FLUX_TRY(const tool::RespReply exists, master->receive());
    if (exists.integer != 1) missing.push_back(std::move(key));
  }
  return copy(database, std::move(missing));
}

Status ScanFollower::copy(uint64_t database, std::vector<std::string> keys) {
  return fetcher_->fetch(database, std::move(keys), Fetcher::Place::kAny,
                         [&](std::span<const Fetched> values) { return write(database, values); });
}

// The cut-over fetches all streams while the source is paused, so one that has not changed is not written again.
Status ScanFollower::write(uint64_t database, std::span<const Fetched> values) {
  std::map<std::string, uint64_t>& streams = streams_[database];
  size_t from = 0;
  const auto write_up_to = [&](size_t end) -> Status {
    if (end == from) return {};
    FLUX_TRY(const bool has_skipped, writer_.replace(database, values.subspan(from, end - from), stop_));
    if (has_skipped) update([](State& state) { state.has_skipped = true; });
    return {};
  };
  for (size_t i = 0; i < values.size(); ++i) {
    if (!is_stream(values[i])) {
      streams.erase(values[i].key);
    } else if (const uint64_t hash = hash_of(values[i]); std::exchange(streams[values[i].key], hash) == hash) {
      FLUX_RETURN_IF_ERROR(write_up_to(i));
      from = i + 1;
    }
  }
  return write_up_to(values.size());
}

Result<std::map<uint64_t, uint64_t>> ScanFollower::count_keys() {
  FLUX_TRY(tool::RespClient* const master, fetcher_->server());
  FLUX_TRY(auto counts, read_key_counts(*master));
  std::erase_if(counts, [&](const auto& each) { return !setting_.destination.databases().keyspace_of(each.first); });
  return counts;
}

Result<uint64_t> ScanFollower::count_all_keys() {
  FLUX_TRY(const auto counts, count_keys());
  uint64_t keys = 0;
  for (const auto& [database, count] : counts) keys += count;
  return keys;
}

Result<Survey> survey_by_scan(const Source& source, const Master& master, const DatabaseMap& databases) {
  Survey survey;
  Fetcher fetcher(source, master);
  FLUX_TRY(tool::RespClient* const server, fetcher.server());
  FLUX_TRY(survey.libraries, list_libraries(*server));
  FLUX_TRY(const auto counts, read_key_counts(*server));
  for (const auto& [database, count] : counts) {
    if (!databases.keyspace_of(database)) {
      survey.left_out += count;
      continue;
    }
    const auto look_at_values = [&, number = database](std::span<const Fetched> values) {
      for (const Fetched& value : values) {
        if (!value.payload) continue;
        const rdb::Loss loss = value.read(kCheckLimits, [](const rdb::Piece&) { return true; });
        if (!loss.what.empty()) survey.add_loss(loss.what, value.key);
        if (!loss.is_whole) ++survey.keys[number];
      }
      return Status();
    };
    FLUX_RETURN_IF_ERROR(fetcher.server(database).status());
    FLUX_RETURN_IF_ERROR(scan_keys(*server, [&, number = database](std::vector<std::string> keys) {
      return fetcher.fetch(number, std::move(keys), Fetcher::Place::kAny, look_at_values);
    }));
  }
  return survey;
}

}  // namespace flux::transfer
