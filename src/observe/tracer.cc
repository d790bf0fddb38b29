#include "observe/tracer.h"

#include <fmt/format.h>

#include <boost/json.hpp>

#include "base/entropy.h"
#include "base/log.h"

namespace flux::observe {
namespace {

namespace json = boost::json;

constexpr size_t kWaitingMax = 2'048;
constexpr size_t kBatchMax = 512;
constexpr Micros kBatchTime = Millis(5'000);
constexpr Micros kAnswerTime = Millis(10'000);
constexpr int kAttemptsMax = 5;
constexpr size_t kAnswerBytesMax = 64_KiB;

json::object text_attribute(std::string_view key, std::string_view value) {
  return {{"key", key}, {"value", {{"stringValue", value}}}};
}

// OpenTelemetry's numbers.
constexpr int kServerSpan = 2;
constexpr int kInternalSpan = 1;
constexpr int kErrorStatus = 2;

}  // namespace

Result<TracerOptions> parse_collector(std::string_view url) {
  constexpr std::string_view kScheme = "http://";
  const Status bad(ErrorCode::kInvalidArgument,
                   fmt::format("the collector '{}' is not like http://127.0.0.1:4318", url));
  if (!url.starts_with(kScheme)) return bad;
  url.remove_prefix(kScheme.size());
  const std::string_view host = url.substr(0, url.find('/'));
  std::string_view path = url.substr(host.size());
  while (path.ends_with('/')) path.remove_suffix(1);
  const bool has_port = host.rfind(':') != std::string_view::npos && !host.ends_with(']');
  const Result<env::Address> address = env::Address::parse(has_port ? std::string(host) : std::string(host) + ":4318");
  if (!address.ok() || url.find_first_of(" \r\n") != std::string_view::npos) return bad;
  return TracerOptions{.collector = *address, .path = std::string(path) + "/v1/traces", .node = {}};
}

// One request to the collector, on a connection of its own.
class Tracer::Sending final : public env::StreamHandler {
 public:
  Sending(Tracer& tracer, std::unique_ptr<env::Stream> stream, const std::string& body)
      : loop_(tracer.loop_), tracer_(tracer), stream_(std::move(stream)) {
    stream_->set_handler(this);
    stream_->send(
        fmt::format("POST {} HTTP/1.1\r\nHost: {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n"
                    "Connection: close\r\n\r\n",
                    tracer.options_.path, tracer.options_.collector.to_string(), body.size()));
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
    tracer_.finish(status.substr(0, 10).ends_with(" 2"), passes);
  }

  env::Loop& loop_;  // may outlive the tracer, as this object may
  Tracer& tracer_;
  std::unique_ptr<env::Stream> stream_;
  std::string answer_;
  env::TimerId timer_;
};

Tracer::Tracer(env::Loop& loop, env::Network& network, TracerOptions options)
    : loop_(loop), network_(network), options_(std::move(options)) {}

Tracer::~Tracer() { *alive_ = false; }

void Tracer::add(const api::FinishedRequest& request) {
  // The wall clock has milliseconds, so all times of a request are counted from its end.
  const auto nanos = [&](MonoTime time) {
    const int64_t before = std::chrono::nanoseconds(request.ended - time).count();
    return fmt::format("{}", static_cast<int64_t>(request.at.value()) * 1'000'000 - before);
  };
  const std::string trace = trace_text(*request.parent);
  std::vector<std::string> spans;
  const auto add_span = [&](std::string_view name, uint64_t id, uint64_t parent, int kind, MonoTime from, MonoTime to,
                            json::array attributes) {
    json::object span{{"traceId", trace},
                      {"spanId", span_text(id)},
                      {"name", name},
                      {"kind", kind},
                      {"startTimeUnixNano", nanos(from)},
                      {"endTimeUnixNano", nanos(to)},
                      {"attributes", std::move(attributes)}};
    if (parent != 0) span["parentSpanId"] = span_text(parent);
    if (kind == kServerSpan && request.outcome != ErrorCode::kOk) {
      span["status"] = {{"code", kErrorStatus}, {"message", to_string(request.outcome)}};
    }
    spans.push_back(json::serialize(span));
  };
  add_span(request.command, request.span, request.parent->span, kServerSpan, request.began, request.ended,
           {text_attribute("db.system", "fluxkv"), text_attribute("network.protocol.name", request.door),
            text_attribute("client.address", request.client)});
  const auto add_stage = [&](std::string_view name, MonoTime from, MonoTime to) {
    if (from == MonoTime() || to < from) return;
    add_span(name, random_id(), request.span, kInternalSpan, from, to, {});
  };
  const api::Stages& stages = request.stages;
  if (stages.asked != MonoTime()) add_stage("queue", request.began, stages.asked);
  add_stage("sync", stages.asked, stages.synced);
  add_stage("replicate", stages.asked, stages.decided);
  add_stage("apply and answer", stages.decided, request.ended);

  const std::lock_guard lock(mutex_);
  const size_t before = waiting_.size();
  if (before + spans.size() > kWaitingMax) {
    dropped_.fetch_add(spans.size(), std::memory_order_relaxed);
    return;
  }
  for (std::string& span : spans) waiting_.push_back(std::move(span));
  if (before > 0 && (before >= kBatchMax || waiting_.size() < kBatchMax)) return;  // a timer runs already
  loop_.post([this, alive = alive_, is_first = before == 0] {
    if (*alive) is_first ? send_later() : send();
  });
}

void Tracer::flush(env::Task done) {
  flushed_ = std::move(done);
  send();
}

void Tracer::send_later() {
  loop_.call_after(kBatchTime, [this, alive = alive_] {
    if (*alive) send();
  });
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
  const json::array about = {text_attribute("service.name", options_.service),
                             text_attribute("service.instance.id", options_.node)};
  std::string body = fmt::format(R"({{"resourceSpans":[{{"resource":{{"attributes":{}}},)"
                                 R"("scopeSpans":[{{"scope":{{"name":"fluxkv"}},"spans":[{}]}}]}}]}})",
                                 json::serialize(about), fmt::join(batch_, ","));
  network_.connect(loop_, options_.collector, {}, kAnswerTime,
                   [this, alive = alive_, body = std::move(body)](Result<std::unique_ptr<env::Stream>> stream) {
                     if (!*alive) return;
                     if (!stream.ok()) return finish(false, true);
                     sending_ = std::make_unique<Sending>(*this, std::move(stream).value(), body);
                   });
}

void Tracer::finish(bool sent, bool again) {
  // The caller may be a member of `sending_`.
  loop_.post([alive = alive_, former = std::shared_ptr<Sending>(std::move(sending_))] {});
  const bool gives_up = !sent && (!again || flushed_ || ++attempts_ == kAttemptsMax);
  if (gives_up) {
    dropped_.fetch_add(batch_.size(), std::memory_order_relaxed);
    log::warn("the collector {} did not take {} spans -> dropped", options_.collector.to_string(), batch_.size());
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
