#include "cdc/queue_consumer.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>
#include <utility>

#include "base/entropy.h"
#include "base/log.h"
#include "base/text.h"
#include "cdc/event.h"

namespace flux::cdc {
namespace {

constexpr Micros kQueueTick = Millis(1'000);
// For the sinks, when the consumer is stopped.
constexpr std::chrono::seconds kQueueStopMax(10);
constexpr const char* kPlacesFile = "places.json";

// With several readers of a queue nothing is complete up to a version. So this mark has the version 0, and only names
// a place in this journal.
std::string queue_mark() { return mark_line("resolved", fmt::format("0.0.{:016x}", random_id()), "", "") + "\n"; }

Status journal_is_full() { return {ErrorCode::kOverloaded, "the journal has reached its limit"}; }

// A stream of the cluster, and the readers of other queues, may have the same directory.
std::string journal_name(const Target& source) {
  const std::string queue =
      fmt::format("{}:{}/{}?{}", source.host, source.port, source.path, source.parameter("queue", "fluxkv"));
  return fmt::format("queue-{:016x}", fnv1a(queue));
}

}  // namespace

QueueConsumer::QueueConsumer(env::Fs& fs, Target source, ConsumerOptions options)
    : fs_(fs),
      options_(std::move(options)),
      journal_dir_(options_.journal.dir + "/" + journal_name(source)),
      subscription_(std::move(source)),
      foreign_(fs, options_.journal.dir + "/too-large.json") {}

Result<std::unique_ptr<QueueConsumer>> QueueConsumer::make(env::Fs& fs, const std::string& source,
                                                           ConsumerOptions options) {
  if (!source.starts_with("amqp://") && !source.starts_with("amqps://")) {
    return Status(
        ErrorCode::kInvalidArgument,
        "--from: give a queue, such as amqp://guest@localhost/?queue=fluxkv, or a file, such as file:changes.json");
  }
  Result<Target> target = parse_target(fs, source, {"ca", "queue"});
  Status status = target.ok() ? AmqpConnection::check(*target) : target.status();
  if (!status.ok()) return std::move(status).with("--from");
  for (const std::string& sink : options.sinks) FLUX_RETURN_IF_ERROR(check_sinks(fs, {sink}));
  return std::unique_ptr<QueueConsumer>(new QueueConsumer(fs, std::move(target).value(), std::move(options)));
}

void QueueConsumer::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    if (sinks_ != nullptr) sinks_->interrupt();
  }
  changed_.notify_all();
  subscription_.interrupt();
}

Status QueueConsumer::run() {
  if (Status status = open_journal(); !status.ok()) {
    if (status.code() == ErrorCode::kCorruption) return status;
    log::warn("{} -> reading without a journal, so all sinks wait for the slowest; name another with --journal",
              status.message());
    FLUX_RETURN_IF_ERROR(run_without_journal());
  }
  return journal_ == nullptr ? Status() : run_with_journal();
}

Status QueueConsumer::open_journal() {
  tried_journal_ = std::chrono::steady_clock::now();
  Journal::Options options = options_.journal;
  options.dir = journal_dir_;
  Result<std::unique_ptr<Journal>> opened = Journal::open(fs_, std::move(options));
  if (opened.status().code() == ErrorCode::kPrecondition) {
    return {ErrorCode::kPrecondition, fmt::format("another reader uses {}", journal_dir_)};
  }
  FLUX_TRY(std::unique_ptr<Journal> journal, std::move(opened));
  FLUX_RETURN_IF_ERROR(read_places());
  FLUX_RETURN_IF_ERROR(write_places());
  if (!journal->is_full()) FLUX_RETURN_IF_ERROR(journal->append(queue_mark()));
  journal_ = std::move(journal);
  return {};
}

// --- Without a journal -----------------------------------------------------------------------------------------------

Status QueueConsumer::run_without_journal() {
  // A stream of the cluster may have the same name, and its own place in a database.
  FLUX_TRY(std::unique_ptr<SinkSet> sinks, SinkSet::make(fs_, options_.sinks, options_.stream + "/queue", foreign_));
  std::unique_lock lock(mutex_);
  sinks_ = std::move(sinks);
  lock.unlock();
  for (Micros pause(0); wait_without_journal(pause); pause = kQueueTick) {
    const Status ended = relay();
    if (wait(Micros(0))) report(ended);
  }
  lock.lock();
  sinks_.reset();  // gives up the locks of files
  return {};
}

Status QueueConsumer::relay() {
  FLUX_RETURN_IF_ERROR(sinks_->open());
  FLUX_RETURN_IF_ERROR(subscription_.open());
  while (!subscription_.has_ended() && wait_without_journal(Micros(0))) {
    FLUX_TRY(std::vector<std::string> messages, subscription_.take());
    // A new subscription would be another delivery, so the messages wait here while a sink is down.
    for (Status status; !(status = write_to_sinks(messages)).ok();) {
      if (wait(Micros(0))) report(status);
      if (!wait_without_journal(kQueueTick)) return {};
    }
    FLUX_RETURN_IF_ERROR(subscription_.acknowledge());
    problem_.clear();
  }
  return {};
}

Status QueueConsumer::write_to_sinks(std::vector<std::string>& messages) {
  FLUX_TRY(std::vector<std::string_view> lines, changes_in(messages));
  if (lines.empty()) return {};
  // A file forgets what is behind its last mark. Without a journal, the mark names no place.
  const std::string mark = mark_line("resolved", "", "", "");
  lines.emplace_back(mark);
  return sinks_->write(lines);
}

bool QueueConsumer::wait_without_journal(Micros time) {
  if (journal_ != nullptr || !wait(time)) return false;
  if (std::chrono::steady_clock::now() - tried_journal_ < kQueueTick || !open_journal().ok()) return true;
  log::info("{} is free -> reading with this journal", journal_dir_);
  return false;
}

// --- With a journal --------------------------------------------------------------------------------------------------

Status QueueConsumer::run_with_journal() {
  Status status = start_workers();
  for (Micros pause(0); status.ok() && wait(pause); pause = kQueueTick) {
    const Status ended = journal_->is_full() ? journal_is_full() : follow();
    const bool is_final = ended.code() == ErrorCode::kIo;
    if (is_final) status = ended;
    if (!is_final && wait(Micros(0))) report(ended);
  }
  journal_->interrupt();
  const auto deadline = std::chrono::steady_clock::now() + kQueueStopMax;
  for (const std::unique_ptr<SinkWorker>& worker : workers_) worker->stop(deadline);
  FLUX_RETURN_IF_ERROR(status);
  FLUX_RETURN_IF_ERROR(write_places());
  const Place end = journal_->end();
  const bool is_delivered =
      std::ranges::all_of(workers_, [&](const auto& each) { return each->report().place == end; });
  workers_.clear();
  // The next reader may have other sinks, which would get the whole journal.
  return is_delivered ? journal_->restart(end) : Status();
}

Status QueueConsumer::start_workers() {
  // None of them may let the journal forget what another has yet to read.
  std::vector<std::unique_ptr<Journal::Reader>> readers;
  for (size_t i = 0; i < options_.sinks.size(); ++i) readers.push_back(journal_->read());
  for (size_t i = 0; i < options_.sinks.size(); ++i) {
    // Other readers of the queue have other journals, so each has its own place in a database.
    const std::string stream = fmt::format("{}/queue/{}", options_.stream, id_);
    FLUX_TRY(std::unique_ptr<Sink> sink, make_sink(fs_, {.target = options_.sinks[i], .stream = stream, .epoch = {}}));
    std::string name = sink_name(options_.sinks[i]);
    // Two sinks may differ only in their parameters, such as two queues of one broker.
    if (std::ranges::any_of(workers_, [&](const auto& each) { return each->name() == name; })) {
      name += fmt::format(" ({})", i + 1);
    }
    const SinkWorker::Options worker{.name = name,
                                     .known = places_[name],
                                     .too_large = fmt::format("{}/too-large-{}.json", journal_dir_, i + 1),
                                     .is_file = is_file_sink(options_.sinks[i])};
    const auto lost = [](const Status& why) { log::error("{} -> this sink gets no more changes", why.message()); };
    workers_.push_back(std::make_unique<SinkWorker>(fs_, std::move(readers[i]), std::move(sink), worker,
                                                    SinkWorker::Events{.needs_all_keys = nullptr, .lost = lost}));
  }
  return {};
}

Status QueueConsumer::follow() {
  FLUX_RETURN_IF_ERROR(subscription_.open());
  while (!subscription_.has_ended() && wait(Micros(0))) {
    FLUX_TRY(std::vector<std::string> messages, subscription_.take());
    Status status;
    // A new subscription would be another delivery, so the messages wait here while the disk is full.
    while ((status = store(messages)).code() == ErrorCode::kNoSpace && wait(kQueueTick)) report(status);
    if (status.code() == ErrorCode::kNoSpace) return {};  // the consumer is stopping
    if (!status.ok()) return {ErrorCode::kIo, status.message()};
    // Without acknowledgements the broker soon sends no more. The journal takes all that it has sent, so it does not
    // matter what becomes of those messages at the broker.
    if (journal_->is_full()) {
      report(journal_is_full());
    } else {
      FLUX_RETURN_IF_ERROR(subscription_.acknowledge());
      problem_.clear();
    }
  }
  return {};
}

Status QueueConsumer::store(std::vector<std::string>& messages) {
  FLUX_TRY(const std::vector<std::string_view> changes, changes_in(messages));
  std::string lines;
  for (const std::string_view change : changes) lines.append(change).append("\n");
  return lines.empty() ? Status() : journal_->append(lines + queue_mark());
}

// --- Both ------------------------------------------------------------------------------------------------------------

Result<std::vector<std::string_view>> QueueConsumer::changes_in(std::vector<std::string>& messages) {
  std::vector<std::string_view> changes;
  for (std::string& message : messages) {
    if (message.empty()) continue;
    // In JSON, a line end is white space.
    std::ranges::replace_if(message, [](char c) { return c == '\n' || c == '\r'; }, ' ');
    const Result<Event> event = parse_event(message);
    if (event.ok() && (event->op == "resolved" || event->op == "progress")) continue;
    if (event.ok() &&
        (!event->key_hash.empty() || event->op == "clear" || event->op == "complete" || event->op == "gap")) {
      changes.emplace_back(message);
      continue;
    }
    const Status why = event.ok() ? Status(ErrorCode::kCorruption, "a message has an unknown 'op'") : event.status();
    FLUX_RETURN_IF_ERROR(foreign_.keep(message, why));
    message.clear();  // so that another attempt does not keep it again
  }
  return changes;
}

void QueueConsumer::report(const Status& problem) {
  if (problem.ok() || std::exchange(problem_, problem.message()) == problem.message()) return;
  log::error("{} -> the messages stay in the queue", problem.message());
}

bool QueueConsumer::wait(Micros time) {
  if (const auto now = std::chrono::steady_clock::now(); now - kept_up_ >= kQueueTick) {
    kept_up_ = now;
    for (const std::unique_ptr<SinkWorker>& worker : workers_) worker->look_for_silence();
    // With older places a sink only gets some changes again.
    if (const Status status = write_places(); !status.ok()) log::debug("{}", status.message());
  }
  std::unique_lock lock(mutex_);
  return !changed_.wait_for(lock, time, [this] { return stopping_; });
}

Status QueueConsumer::read_places() {
  const std::string path = journal_dir_ + "/" + kPlacesFile;
  FLUX_TRY(const bool exists, fs_.exists(path));
  id_ = fmt::format("{:016x}", random_id());
  written_places_.clear();
  if (!exists) return {};
  FLUX_TRY(const std::string text, env::read_file(fs_, path, 1_MiB));
  boost::system::error_code error;
  const boost::json::value state = boost::json::parse(text, error);
  const boost::json::value* const id = state.find_pointer("/id", error);
  const boost::json::value* const places = state.find_pointer("/places", error);
  if (id == nullptr || !id->is_string() || places == nullptr || !places->is_object()) {
    return {ErrorCode::kCorruption,
            fmt::format("{} cannot be decoded; without it the sinks get the whole journal", path)};
  }
  id_ = std::string_view(id->get_string());
  for (const auto& sink : places->get_object()) {
    if (sink.value().is_string()) places_[std::string(sink.key())] = std::string_view(sink.value().get_string());
  }
  return {};
}

Status QueueConsumer::write_places() {
  for (const std::unique_ptr<SinkWorker>& worker : workers_) places_[worker->name()] = worker->report().place;
  boost::json::object places;
  for (const auto& [name, place] : places_) places[name] = place;
  std::string text = boost::json::serialize(boost::json::object{{"id", id_}, {"places", std::move(places)}});
  if (text == written_places_) return {};
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(fs_, journal_dir_, kPlacesFile, text));
  written_places_ = std::move(text);
  return {};
}

}  // namespace flux::cdc
