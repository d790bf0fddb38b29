#include "observe/tracer.h"

#include <fmt/format.h>

#include "base/log.h"
#include "base/text.h"
#include "observe/spans.h"

namespace flux::observe {
namespace {

constexpr size_t kWaitingMax = 2'048;
constexpr size_t kBatchMax = 512;
constexpr Micros kBatchTime = Millis(5'000);
constexpr Micros kAnswerTime = Millis(10'000);
constexpr int kAttemptsMax = 5;
constexpr size_t kAnswerBytesMax = 64_KiB;

}  // namespace

// One request to the collector, on a connection of its own.
class Tracer::Sending final : public env::StreamHandler {
 public:
  Sending(Tracer& tracer, std::unique_ptr<env::Stream> stream, const std::string& body)
      : loop_(tracer.loop_), tracer_(tracer), stream_(std::move(stream)) {
    stream_->set_handler(this);
    std::string head =
        fmt::format("POST {} HTTP/1.1\r\nHost: {}\r\n", tracer.options_.path, tracer.options_.collector.to_string());
    for (const auto& [name, value] : tracer.options_.headers) head += fmt::format("{}: {}\r\n", name, value);
    stream_->send(
        head +
        fmt::format("Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.size()));
    stream_->send(body);
    timer_ = loop_.call_after(kAnswerTime, [this] { end(); });
  }
  ~Sending() override { loop_.cancel(timer_); }

  size_t on_data(env::Stream&, std::string_view data) override {
    if (answer_.size() < kAnswerBytesMax) answer_ += data;
    return data.size();
  }
  void on_closed(env::Stream&, const Status&) override { end(); }

 private:
  void end() {
    const std::string_view status = std::string_view(answer_).substr(0, 12);  // "HTTP/1.1 200"
    const bool passes = status.empty() || status.ends_with(" 429") || status.ends_with(" 502") ||
                        status.ends_with(" 503") || status.ends_with(" 504");
    if (status.substr(0, 10).ends_with(" 2")) return tracer_.finish({});
    const std::optional<int64_t> code = parse_integer(status.substr(std::min<size_t>(status.size(), 9)));
    tracer_.finish({passes ? ErrorCode::kUnavailable : ErrorCode::kPrecondition,
                    code ? fmt::format("HTTP {}", *code) : "no answer in HTTP/1"});
  }

  env::Loop& loop_;  // may outlive the tracer, as this object may
  Tracer& tracer_;
  std::unique_ptr<env::Stream> stream_;
  std::string answer_;
  env::TimerId timer_;
};

Tracer::Tracer(env::Loop& loop, std::shared_ptr<env::Network> network, TracerOptions options)
    : loop_(loop), network_(std::move(network)), options_(std::move(options)) {}

Tracer::~Tracer() { lifetime_.end(); }

void Tracer::add(const api::FinishedRequest& request) {
  std::vector<std::string> spans = encode_spans(request, options_);
  const std::lock_guard lock(mutex_);
  const size_t before = waiting_.size();
  if (before + spans.size() > kWaitingMax) {
    dropped_.fetch_add(spans.size(), std::memory_order_relaxed);
    return;
  }
  for (std::string& span : spans) waiting_.push_back(std::move(span));
  if (before > 0 && (before >= kBatchMax || waiting_.size() < kBatchMax)) return;  // a timer runs already
  loop_.post(lifetime_.guard([this, is_first = before == 0] { is_first ? send_later() : send(); }));
}

void Tracer::flush(env::Task done) {
  flushed_ = std::move(done);
  send();
}

void Tracer::send_later() {
  loop_.call_after(kBatchTime, lifetime_.guard([this] { send(); }));
}

void Tracer::send() {
  if (!batch_.empty()) return;  // finish() goes on
  {
    const std::lock_guard lock(mutex_);
    while (!waiting_.empty() && batch_.size() < kBatchMax) {
      batch_.push_back(std::move(waiting_.front()));
      waiting_.pop_front();
    }
  }
  if (batch_.empty()) {
    if (flushed_) std::exchange(flushed_, nullptr)();
    return;
  }
  std::string body = encode_batch(batch_, options_);
  network_->connect(loop_, options_.collector, {}, kAnswerTime,
                    lifetime_.guard([this, body = std::move(body)](Result<std::unique_ptr<env::Stream>> stream) {
                      if (!stream.ok()) return finish({ErrorCode::kUnavailable, stream.status().message()});
                      sending_ = std::make_unique<Sending>(*this, std::move(stream).value(), body);
                    }));
}

void Tracer::finish(const Status& outcome) {
  const bool sent = outcome.ok();
  const bool again = outcome.code() == ErrorCode::kUnavailable;
  // The caller may be a member of `sending_`.
  loop_.post([former = std::shared_ptr<Sending>(std::move(sending_))] {});
  const bool gives_up = !sent && (!again || flushed_ || ++attempts_ == kAttemptsMax);
  if (gives_up) {
    dropped_.fetch_add(batch_.size(), std::memory_order_relaxed);
    log::warn("the collector {} did not take {} spans ({}) -> dropped", options_.collector.to_string(), batch_.size(),
              outcome.message());
  }
  if (sent || gives_up) {
    batch_.clear();
    attempts_ = 0;
    return send();
  }
  {
    const std::lock_guard lock(mutex_);
    while (!batch_.empty()) {
      waiting_.push_front(std::move(batch_.back()));
      batch_.pop_back();
    }
  }
  send_later();
}

}  // namespace flux::observe
