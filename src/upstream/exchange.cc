#include "upstream/exchange.h"

#include "upstream/http_mapping.h"

namespace flux::upstream {
namespace {

// The call pauses while this much waits for the HTTP client.
constexpr size_t kLineBytesMax = 32_KiB;
constexpr Micros kFirstMessageWait = Millis(1'000);
// A silent stream sends a space this often, which JSON ignores. Only a write shows that the HTTP client is gone.
constexpr Micros kSpaceInterval = Millis(10'000);

rpc::CallEnd malformed(const Status& why) {
  return {.kind = rpc::CallEnd::Kind::kBroken, .status = {.code = rpc::Code::kInternal, .message = why.message()}};
}

rpc::CallEnd refused(std::string why) {
  return {.kind = rpc::CallEnd::Kind::kNeverBegan,
          .status = {.code = rpc::Code::kUnavailable, .message = std::move(why)}};
}

}  // namespace

Exchange::Exchange(env::Loop& loop, std::shared_ptr<Upstream> upstream, const Method& method,
                   rpc::ClientRequest request)
    : upstream_(std::move(upstream)),
      schema_(upstream_->catalog().schema),
      method_(method),
      request_(std::move(request)),
      timer_(loop) {}

void Exchange::start(server::http::Respond respond) {
  admission_ = upstream_->admit();
  if (admission_ == Upstream::Admission::kRefused) {
    return respond(failure_response(upstream_->name(), refused("most calls fail, so its circuit breaker is open")));
  }
  instance_ = upstream_->pick();
  if (instance_ == nullptr) return respond(failure_response(upstream_->name(), refused("there are no instances")));
  respond_ = std::move(respond);
  attempt();
}

void Exchange::attempt() {
  if (method_.server_streams) {
    timer_.start(kFirstMessageWait, [this] {
      if (call_->is_sent()) return flush();
      on_end({.kind = rpc::CallEnd::Kind::kNeverBegan,
              .status = {.code = rpc::Code::kResourceExhausted, .message = "it takes no more streams now"}});
    });
    call_ = instance_->stream_channel.stream(
        request_, [this](std::string_view message) { on_message(message); },
        [this](const rpc::CallEnd& end) { on_end(end); });
  } else {
    call_ = instance_->channel.call(
        request_, [this](const rpc::CallEnd& end, std::string_view message) { on_answer(end, message); });
  }
}

void Exchange::on_answer(const rpc::CallEnd& end, std::string_view message) {
  if (!end.ok()) return on_end(end);
  Result<std::string> json = schema_->response_to_json(method_, message);
  if (!json.ok()) return on_end(malformed(json.status()));
  record(false);
  std::exchange(respond_, nullptr)({.body = std::move(json).value() + "\n"});
}

void Exchange::on_message(std::string_view message) {
  const Result<std::string> json = schema_->response_to_json(method_, message);
  if (!json.ok()) return on_end(malformed(json.status()));
  record(false);
  lines_.append("{\"result\":").append(*json).append("}\n");
  if (lines_.size() > kLineBytesMax) call_->pause();
  flush();
}

void Exchange::on_end(const rpc::CallEnd& end) {
  const bool is_repeatable =
      end.kind == rpc::CallEnd::Kind::kNeverBegan && end.status.code != rpc::Code::kDeadlineExceeded;
  if (is_repeatable && std::exchange(may_retry_, false)) {
    if (auto other = upstream_->pick(instance_.get())) {
      upstream_->record(*std::exchange(instance_, std::move(other)), is_failure(end));
      return attempt();
    }
  }
  record(is_failure(end));
  call_.reset();
  timer_.cancel();
  if (!end.ok() && respond_) return std::exchange(respond_, nullptr)(failure_response(upstream_->name(), end));
  if (!end.ok()) lines_ += failure_line(upstream_->name(), end);
  flush();
}

void Exchange::record(bool failed) {
  if (!admission_) return;
  upstream_->record(*instance_, failed);
  upstream_->record(*std::exchange(admission_, std::nullopt), failed);
}

void Exchange::flush() {
  if (respond_) {
    auto more = [self = shared_from_this()](server::http::TakePiece take) { self->next_piece(std::move(take)); };
    std::exchange(respond_, nullptr)({.content_type = "application/x-ndjson", .more = std::move(more)});
  } else if (take_ && (!lines_.empty() || call_ == nullptr)) {
    timer_.cancel();
    if (call_ != nullptr) call_->resume();
    std::exchange(take_, nullptr)(std::exchange(lines_, {}));
  }
}

void Exchange::next_piece(server::http::TakePiece take) {
  take_ = std::move(take);
  timer_.start(kSpaceInterval, [this] { std::exchange(take_, nullptr)(" "); });
  flush();
}

}  // namespace flux::upstream
