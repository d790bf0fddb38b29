#include "cdc/consumer.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/json.hpp>
#include <utility>

#include "base/entropy.h"
#include "base/log.h"

namespace flux::cdc {
namespace {

namespace json = boost::json;
using Clock = std::chrono::steady_clock;

// The others wait for so long before they take over.
constexpr Micros kOwnershipMax = Millis(10'000);
constexpr Micros kRenewEvery = Millis(3'000);
constexpr Micros kTick = Millis(1'000);
// For the sinks, when the consumer is stopped.
constexpr std::chrono::seconds kStopMax(10);

std::string host_name() {
  std::array<char, 256> name{};
  return ::gethostname(name.data(), name.size() - 1) == 0 ? name.data() : "unknown";
}

}  // namespace

Consumer::Consumer(env::Fs& fs, Cluster cluster, ConsumerOptions options)
    : fs_(fs),
      cluster_(cluster),
      options_(std::move(options)),
      identity_(fmt::format("{}:{}:{:016x}", host_name(), ::getpid(), random_id())),
      store_(std::move(cluster)) {}

Result<std::unique_ptr<Consumer>> Consumer::make(env::Fs& fs, Cluster cluster, ConsumerOptions options) {
  FLUX_RETURN_IF_ERROR(check_sinks(fs, options.sinks));
  return std::unique_ptr<Consumer>(new Consumer(fs, std::move(cluster), std::move(options)));
}

void Consumer::stop() {
  const std::lock_guard lock(mutex_);
  stopping_ = true;
  changed_.notify_all();
}

void Consumer::lose(const Status& why) {
  const std::lock_guard lock(mutex_);
  if (lost_.ok()) lost_ = why;
  changed_.notify_all();
}

bool Consumer::is_owner() {
  const std::lock_guard lock(mutex_);
  return lost_.code() != ErrorCode::kPrecondition;
}

bool Consumer::wait(Micros time) {
  std::unique_lock lock(mutex_);
  return !changed_.wait_for(lock, time, [this] { return stopping_ || !lost_.ok(); });
}

Status Consumer::run() {
  // The journal is locked all the time, so that nobody else uses the folder meanwhile.
  FLUX_RETURN_IF_ERROR(open_journal());
  while (true) {
    FLUX_TRY(const bool is_owner, acquire());
    if (!is_owner) return {};
    const Status status = deliver();
    if (status.ok()) return {};
    if (status.code() != ErrorCode::kPrecondition) return status;
    log::warn("{} -> this consumer waits", status.message());
    FLUX_RETURN_IF_ERROR(open_journal());
  }
}

Status Consumer::open_journal() {
  journal_.reset();
  FLUX_TRY(journal_, Journal::open(fs_, options_.journal));
  return {};
}

Result<bool> Consumer::acquire() {
  {
    const std::lock_guard lock(mutex_);
    lost_ = {};
  }
  std::string problem;
  do {
    Status status = store_.create_keyspace();
    if (status.ok()) status = read_state();
    if (status.ok() && !known_keyspace_.empty() && known_keyspace_ != options_.keyspace) {
      return Status(
          ErrorCode::kInvalidArgument,
          fmt::format("the stream '{}' has the changes of the keyspace '{}'; give this one another name with --stream",
                      options_.stream, known_keyspace_));
    }
    const Result<Version> taken =
        status.ok() ? store_.put(key("owner"), fmt::format("{} {}", identity_, ++renewals_), {}, kOwnershipMax)
                    : status;
    if (taken.ok()) {
      epoch_ = ownership_ = *taken;
      renewed_ = Clock::now();
      log::info("this consumer delivers the stream '{}'", options_.stream);
      // The last owner may have told more meanwhile.
      while (!(status = read_state()).ok()) {
        if (std::exchange(problem, status.message()) != status.message()) log::warn("{} -> this one waits", problem);
        if (!wait(kTick)) return false;
      }
      return true;
    }
    const bool is_taken = taken.status().code() == ErrorCode::kPrecondition;
    const std::string next = is_taken ? "another consumer delivers the stream" : taken.status().message();
    if (std::exchange(problem, next) == next) continue;
    log::write(is_taken ? log::Level::kInfo : log::Level::kWarn, next + " -> this one waits");
  } while (wait(kTick));
  return false;
}

Status Consumer::read_state() {
  places_.clear();
  known_keyspace_.clear();
  timeline_.reset();
  state_version_ = {};
  told_.clear();
  FLUX_TRY(const std::optional<StreamStore::Entry> entry, store_.get(key("state")));
  if (!entry) return {};
  state_version_ = entry->version;
  boost::system::error_code error;
  const json::value state = json::parse(entry->value, error);
  const auto text = [&error](const json::value& object, const char* name) {
    const json::value* const found = object.find_pointer(name, error);
    return found != nullptr && found->is_string() ? std::string(found->get_string()) : std::string();
  };
  const json::value* const sinks = state.find_pointer("/sinks", error);
  const auto has_place = [&error](const json::value& sink) {
    const json::value* const place = sink.find_pointer("/place", error);
    return place != nullptr && place->is_string();
  };
  if (sinks == nullptr || !sinks->is_array() || !std::ranges::all_of(sinks->get_array(), has_place)) {
    return {ErrorCode::kCorruption, fmt::format("the state of stream '{}' cannot be decoded", options_.stream)};
  }
  known_keyspace_ = text(state, "/keyspace");
  if (const json::value* const number = state.find_pointer("/timeline", error); number != nullptr) {
    timeline_ = {.number = number->to_number<uint64_t>(error), .since = version_of(text(state, "/timeline_since"))};
  }
  for (const json::value& sink : sinks->get_array()) places_[text(sink, "/name")] = text(sink, "/place");
  return {};
}

Status Consumer::start() {
  std::vector<std::unique_ptr<Sink>> sinks;
  std::optional<Place> least;
  for (const std::string& target : options_.sinks) {
    FLUX_TRY(std::unique_ptr<Sink> sink,
             make_sink(fs_, {.target = target, .stream = options_.stream, .epoch = epoch_}));
    Place& place = places_[sink_name(target)];
    if (place.empty()) {
      // The last owner may have died before it could tell, but the sink may remember.
      const Result<std::optional<Place>> own = sink->open();
      if (own.ok() && *own) place = **own;
    }
    if (!place.empty() && (!least || version_of(place) < version_of(*least))) least = place;
    sinks.push_back(std::move(sink));
  }
  // The journal may be older than what the sinks got from another owner.
  if (least && version_of(*least) > version_of(journal_->end())) {
    FLUX_RETURN_IF_ERROR(journal_->restart(is_among_keys(*least) ? with_all_keys(*least) : *least));
  }
  source_ = std::make_unique<Source>(cluster_, options_.keyspace, *journal_, timeline_,
                                     [this](const Status& why) { lose(why); });
  // None of them may let the journal forget what another has yet to read.
  std::vector<std::unique_ptr<Journal::Reader>> readers;
  for (size_t i = 0; i < sinks.size(); ++i) readers.push_back(journal_->read());
  for (size_t i = 0; i < sinks.size(); ++i) {
    const std::string name = sink_name(options_.sinks[i]);
    const SinkWorker::Options worker{.name = name,
                                     .known = places_[name],
                                     .too_large = fmt::format("{}/too-large-{}.json", options_.journal.dir, i + 1),
                                     .is_file = is_file_sink(options_.sinks[i])};
    workers_.push_back(
        std::make_unique<SinkWorker>(fs_, std::move(readers[i]), std::move(sinks[i]), worker,
                                     SinkWorker::Events{.needs_all_keys = [this] { source_->read_all_keys(); },
                                                        .lost = [this](const Status& why) { lose(why); }}));
  }
  paused_ = false;
  obey();
  return {};
}

Status Consumer::deliver() {
  Status status = start();
  if (status.ok()) {
    while (wait(kTick)) keep_up();
  }
  end_delivery();
  const std::lock_guard lock(mutex_);
  if (status.ok()) status = lost_;
  return status;
}

void Consumer::end_delivery() {
  journal_->interrupt();
  if (source_ != nullptr) source_->stop();
  const Clock::time_point deadline = Clock::now() + kStopMax;
  for (const std::unique_ptr<SinkWorker>& worker : workers_) worker->stop(deadline);
  if (is_owner()) tell_state();
  workers_.clear();
  source_.reset();
  const Status status = store_.erase(key("owner"), ownership_);
  if (!status.ok()) log::debug("the ownership ends by itself: {}", status.message());
}

void Consumer::keep_up() {
  for (const std::unique_ptr<SinkWorker>& worker : workers_) worker->look_for_silence();
  if (Clock::now() - renewed_ >= kRenewEvery) {
    renew();
    if (!is_owner()) return;
    obey();
  }
  tell_state();
}

Status Consumer::write(std::string_view name, const std::string& value, Version& version, Micros time_to_live) {
  Result<Version> written = store_.put(key(name), value, version, time_to_live);
  if (written.status().code() == ErrorCode::kPrecondition) {
    // Perhaps an earlier write has taken effect, and nobody could say so.
    const Result<std::optional<StreamStore::Entry>> found = store_.get(key(name));
    const bool is_own = found.ok() && *found && (*found)->value.find(identity_) != std::string::npos;
    if (is_own) written = store_.put(key(name), value, (*found)->version, time_to_live);
  }
  if (written.ok()) version = *written;
  return written.status();
}

void Consumer::renew() {
  const Status renewed = write("owner", fmt::format("{} {}", identity_, ++renewals_), ownership_, kOwnershipMax);
  if (renewed.ok()) {
    renewed_ = Clock::now();
  } else if (renewed.code() == ErrorCode::kPrecondition) {
    lose(Status(ErrorCode::kPrecondition, "another consumer has taken over the stream"));
  } else if (renewed.code() == ErrorCode::kNotFound) {
    lose(Status(ErrorCode::kPrecondition, fmt::format("the keyspace '{}' was dropped", kStreamsKeyspace)));
  } else {
    log::debug("the ownership is not renewed: {}", renewed.message());
  }
}

void Consumer::obey() {
  const Result<std::optional<StreamStore::Entry>> order = store_.get(key("order"));
  if (!order.ok()) return;
  const std::string what = *order ? (*order)->value : "";
  const bool is_paused = what.starts_with("pause");
  if (std::exchange(paused_, is_paused) != is_paused) log::info("{}", is_paused ? "paused by an operator" : "goes on");
  source_->pause(is_paused);
  for (const std::unique_ptr<SinkWorker>& worker : workers_) worker->pause(is_paused);
  const Result<std::optional<StreamStore::Entry>> wish = store_.get(key("snapshot"));
  if (!wish.ok() || !*wish || !store_.erase(key("snapshot"), (*wish)->version).ok()) return;
  log::info("an operator wants all keys again");
  source_->read_all_keys();
}

std::string Consumer::state() const {
  json::array sinks;
  for (const std::unique_ptr<SinkWorker>& worker : workers_) {
    const SinkWorker::Report report = worker->report();
    json::object sink{{"name", worker->name()}, {"place", report.place}};
    if (report.too_large != 0) sink["too_large"] = report.too_large;
    if (!report.problem.empty()) sink["problem"] = report.problem;
    sinks.push_back(std::move(sink));
  }
  json::object state{{"owner", identity_},      {"keyspace", options_.keyspace},
                     {"read", journal_->end()}, {"journal_bytes", journal_->bytes()},
                     {"paused", paused_},       {"sinks", std::move(sinks)}};
  if (const std::optional<StreamTimeline> timeline = source_ != nullptr ? source_->timeline() : timeline_) {
    state["timeline"] = timeline->number;
    state["timeline_since"] = fmt::format("{}", timeline->since.value());
  }
  if (source_ != nullptr) {
    state["gaps"] = source_->gaps();
    if (const std::string problem = source_->problem(); !problem.empty()) state["problem"] = problem;
  }
  return json::serialize(state);
}

void Consumer::tell_state() {
  std::string state = this->state();
  if (state == told_) return;
  const Status status = write("state", state, state_version_);
  if (status.ok()) told_ = std::move(state);
  if (status.code() != ErrorCode::kPrecondition) return;
  // A former owner has told its state late, or there is a new one. The key `owner` decides.
  renew();
  const Result<std::optional<StreamStore::Entry>> other = store_.get(key("state"));
  if (other.ok() && *other) state_version_ = (*other)->version;
}

}  // namespace flux::cdc
