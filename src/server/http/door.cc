// HTTP connections. Beast parses one request at a time.
#include "server/http/door.h"

#include <fmt/core.h>

#include <atomic>
#include <boost/beast/http.hpp>
#include <map>
#include <optional>

#include "api/key_text.h"
#include "api/limits.h"
#include "api/request_memory.h"
#include "base/entropy.h"
#include "server/http/browser_guard.h"
#include "server/http/chunked_body.h"
#include "server/http/long_request.h"
#include "server/http/routes.h"
#include "server/request_timer.h"

namespace flux::server::http {
namespace {

namespace beast = boost::beast::http;

constexpr uint32_t kHeaderBytesMax = 8 * 1024;
// Input that waits while a request is answered, or until a header is complete.
constexpr size_t kUnconsumedBytesMax = 72 * 1024;
// A request must be complete within this time after its connection was opened or the previous request was answered. A
// large body or answer has more time, as long as it moves: in each such time, this much of the body must arrive, or
// some of the answer must leave.
constexpr Micros kRequestTimeout = Millis(10'000);
constexpr size_t kBodyStepBytes = 64 * 1024;
constexpr Micros kClaimPause = Millis(10);
// A client that is refused in the middle of a request may still send. If the connection closed at once, the refusal
// could be lost with it (RFC 9112, section 9.6).
constexpr Micros kLingerTime = Millis(2'000);

// While the door finishes, a request may already be on its way on a connection that seems idle.
constexpr Micros kLastRequestTime = Millis(1'000);

// A client that has not read this much of its answers gets no more. While all clients of the node have too much
// together, the limit is ByteShare::kSmallBytes.
constexpr size_t kUnsentBytesMax = 1024 * 1024;

bool is_request_id(std::string_view text) {
  constexpr size_t kBytesMax = 128;
  return !text.empty() && text.size() <= kBytesMax &&
         std::all_of(text.begin(), text.end(), [](char c) { return c > ' ' && c <= '~'; });
}

// The fields of draft-ietf-httpapi-ratelimit-headers-11.
void append_quota(std::string& out, const Quota& quota) {
  const auto seconds = [](Micros time) { return std::chrono::ceil<std::chrono::seconds>(time).count(); };
  fmt::format_to(std::back_inserter(out), "RateLimit-Policy: \"user\";q={};w={}\r\nRateLimit: \"user\";r={};t={}\r\n",
                 quota.burst, seconds(quota.window), quota.remaining, seconds(quota.wait));
}

constexpr const char* kTooMuchUnderWay = "the clients of this node have too many bytes under way";

class Connection final : public env::StreamHandler, public std::enable_shared_from_this<Connection> {
 public:
  Connection(const LoopServices& services, const DoorOptions& options, std::unique_ptr<env::Stream> stream,
             std::function<void()> on_closed)
      : loop_(*services.loop),
        services_(services),
        options_(options),
        stream_(std::move(stream)),
        on_closed_(std::move(on_closed)),
        waiting_bytes_(options.waiting_bytes),
        principal_(loop_, services.access, stream_->peer_address(), "http", services.proxy) {}

  void start(bool is_spare) {
    is_spare_ = is_spare;
    if (is_spare) wind_down();
    begin_request(kRequestTimeout);
    stream_->set_handler(this);
  }

  // See Door::finish().
  void wind_down() {
    is_winding_down_ = true;
    if (next_piece_ && is_watch()) return abort_body();
    loop_.call_after(kLastRequestTime, [self = shared_from_this()] {
      if (!self->has_header_) self->close();
    });
  }

  size_t on_data(env::Stream&, std::string_view data) override {
    size_t consumed = 0;
    // A request that is answered at once is followed by the next one.
    for (size_t taken = 1; taken > 0 && consumed < data.size() && !answering_ && !logging_in_ && !closing_;
         consumed += taken) {
      taken = take(data.substr(consumed));
    }
    return closing_ ? data.size() : consumed;
  }

  // The answers that have begun are sent: the client may have closed its sending side only.
  bool on_input_end(env::Stream&) override {
    closing_ ? finish() : close();
    return true;
  }

  void on_drained(env::Stream&) override {
    count_waiting_bytes();
    if (next_piece_) return ask_for_piece();
    if (!closing_ && std::exchange(must_drain_, false)) go_on();
  }

  void on_closed(env::Stream&, const Status&) override {
    closing_ = true;
    loop_.cancel(timeout_);
    const auto self = shared_from_this();
    next_piece_ = nullptr;
    stream_.reset();
    on_closed_();
  }

 private:
  bool is_watch() const { return operation_ != nullptr && operation_->answer_type == "text/event-stream"; }
  // Whether the present request counts for the limits and traces of a gateway.
  bool is_proxied() const { return services_.proxy != nullptr && (operation_ == nullptr || !operation_->is_probe); }

  bool is_complete() const { return chunks_ ? chunks_->is_done() : parser_->is_done(); }

  // Returns how much of the input belongs to the present request.
  size_t take(std::string_view data) {
    size_t consumed = 0;
    while (consumed < data.size() && !is_complete()) {
      const std::string_view rest = data.substr(consumed);
      if (chunks_) {
        const Result<size_t> n = chunks_->take(rest, parser_->get().body());
        if (!n.ok())
          return reject(n.status().code() == ErrorCode::kTooLarge ? 413 : 400, n.status().message()), data.size();
        consumed += *n;
        break;
      }
      boost::system::error_code error;
      const size_t n = parser_->put(boost::asio::buffer(rest.data(), rest.size()), error);
      consumed += n;
      if (error == beast::error::need_more) {
        // Beast needs each header line as a whole. The bytes that it left are passed again with the next ones.
        if (data.size() - consumed > kHeaderBytesMax) return reject(431, "the header is too large"), data.size();
        return consumed;
      }
      if (error == beast::error::header_limit) return reject(431, "the header is too large"), data.size();
      if (error == beast::error::body_limit) return reject(413, "the body is too large"), data.size();
      if (error) return reject(400, "not a valid HTTP request: " + error.message()), data.size();
      if (parser_->is_header_done() && !std::exchange(has_header_, true)) {
        if (!take_header()) return data.size();
        if (logging_in_) return consumed;
      }
      if (n == 0) return consumed;
    }
    count_waiting_bytes();
    if (body_bytes() > ByteShare::kSmallBytes && waiting_bytes_.is_budget_exceeded()) {
      return reject(503, kTooMuchUnderWay, ErrorCode::kUnavailable), data.size();
    }
    if (is_complete()) answer();
    return consumed;
  }

  void note_end(const Response& response) {
    if (!has_header_ || (operation_ != nullptr && operation_->is_untimed)) return;
    timer_.set_stages(response.stages);
    timer_.end(services_, [&] { return describe(response); });
    if (services_.proxy == nullptr) return;
    const std::string_view route = operation_ != nullptr ? std::string_view(operation_->path) : "other";
    services_.proxy->answered(route, response.status, loop_.precise_now() - timer_.began());
  }

  // For the log of slow requests. Views are valid until the next request begins.
  api::FinishedRequest describe(const Response& response) {
    description_ = fmt::format("{} {}", request_.method, api::key_text(request_.path));
    return {.door = "http",
            .command = description_,
            .key = request_.key ? std::string_view(*request_.key) : std::string_view(),
            .client = principal_.address(),
            .outcome = response.error ? response.error->code() : ErrorCode::kOk,
            .http_status = response.status};
  }

  void begin_request(Micros timeout) {
    operation_ = nullptr;
    quota_ = {};
    request_id_.clear();
    head_ = false;
    has_header_ = false;
    chunks_.reset();
    sender_ = Sender::kProgram;
    is_scripted_ = false;
    parser_.emplace();
    parser_->eager(false);  // stop after the header
    parser_->header_limit(kHeaderBytesMax);
    parser_->body_limit(api::kLargeRequestBytesMax);  // each operation has its own, lower one
    watch_progress(timeout);
  }

  size_t body_bytes() const { return parser_ ? parser_->get().body().size() : 0; }
  void count_waiting_bytes() { waiting_bytes_.set(stream_->unsent_bytes() + body_bytes()); }

  // Ends the connection if neither a body nor an answer moves.
  void watch_progress(Micros timeout = kRequestTimeout) {
    loop_.cancel(timeout_);
    timeout_ = loop_.call_after(timeout, [this, unsent = stream_->unsent_bytes(), body = body_bytes()] {
      const bool answer_moves = unsent > ByteShare::kSmallBytes && stream_->unsent_bytes() < unsent;
      const bool moves = answer_moves || body_bytes() >= body + kBodyStepBytes;
      moves ? watch_progress() : closing_ ? on_closed(*stream_, Status()) : close();
    });
  }

  // Decides whether the body may come. Returns false if the request was refused.
  bool take_header() {
    const auto& header = parser_->get();
    const std::string_view method(header.method_string().data(), header.method_string().size());
    request_ = {};
    request_.method = method;
    const auto header_text = [&header](const char* name) {
      const auto value = header[name];
      return std::string_view(value.data(), value.size());
    };
    timer_.begin(services_, header_text("traceparent"));
    if (const std::string_view id = header_text("X-Request-Id"); is_request_id(id)) request_id_ = id;
    const size_t codings = header.count(beast::field::transfer_encoding);
    const bool is_chunked = codings == 1 && boost::beast::iequals(header[beast::field::transfer_encoding], "chunked");
    if (codings > 0 && (!is_chunked || header.version() < 11 || header.count(beast::field::content_length) > 0)) {
      return reject(400, "the only Transfer-Encoding is chunked; it excludes a Content-Length, and version 1.0"), false;
    }
    // The part would be stored as the whole value (RFC 9110, section 14.5).
    if ((method == "PUT" || method == "POST") && header.count(beast::field::content_range) > 0) {
      return reject(400, "a body with a Content-Range is not supported; send the whole value"), false;
    }
    refusal_ = parse_target({header.target().data(), header.target().size()}, request_);
    operation_ = find_operation(*options_.operations, request_);
    if (options_.guards_browsers) {
      const Result<Sender> sender = check_sender(method, header.base(), operation_, options_.host_names);
      sender_ = sender.ok() ? *sender : Sender::kBrowser;
      if (!sender.ok()) return reject(error_response(sender.status())), false;
      is_scripted_ = sender_ == Sender::kOwnPage && header.count("X-Requested-With") > 0;
      request_.is_from_own_page = sender_ == Sender::kOwnPage;
    }
    const size_t most = operation_ != nullptr ? operation_->body_bytes_max : kBodyBytesMax;
    if (parser_->content_length().value_or(0) > most) {
      return reject(413, fmt::format("the body is larger than {} bytes", most)), false;
    }
    if (is_chunked) chunks_.emplace(most);
    if (is_spare_ && is_proxied()) {
      return reject(503, "there are too many connections; see --max-clients", ErrorCode::kUnavailable), false;
    }
    if (is_proxied() && services_.proxy->begins_trace() && !is_traceparent(header_text("traceparent"))) {
      timer_.begin_trace();
    }
    request_.trace = timer_.context();
    if (is_proxied() && !services_.proxy->admit().is_granted) return judge(too_many_requests()), !closing_;
    if (header.count(beast::field::authorization) > 1) return reject(400, "there are several authorizations"), false;
    const auto authorization = header[beast::field::authorization];
    is_judged_ = false;
    principal_.set_certified_name(stream_->peer_name());
    principal_.log_in({authorization.data(), authorization.size()},
                      [self = shared_from_this()](const Status& status) { self->judge(status); });
    if (!is_judged_) {
      logging_in_ = true;
      stream_->pause_reading();
    }
    return !closing_;
  }

  // Decides whether the user may send this request. A body that he may not send is not read.
  void judge(const Status& login) {
    is_judged_ = true;
    const bool waited = std::exchange(logging_in_, false);
    if (closing_) return;
    if (refusal_.ok()) refusal_ = login;
    if (refusal_.ok() && is_proxied()) quota_ = principal_.caller()->admit();
    if (refusal_.ok()) {
      refusal_ = quota_.is_granted ? check_rights(operation_, request_, principal_) : too_many_requests();
    }
    if (!refusal_.ok() && !is_complete()) {
      if (waited) stream_->resume_reading();
      return reject(error_response(refusal_));
    }
    begin_body(waited);
  }

  // Reads the body once the memory has room for it. `waited`: reading is paused.
  void begin_body(bool waited) {
    const uint64_t bytes = is_complete() ? 0 : parser_->content_length().value_or(0);
    if (options_.room != nullptr && bytes > api::kUnclaimedBytesMax) {
      if (claim_ == nullptr) claim_ = std::make_unique<MemoryRoom::Claim>(options_.room);
      const uint64_t needed = api::memory_for_request(bytes);
      const MemoryRoom::Claim::Answer answer = claim_->ask(needed, needed, loop_.now());
      if (answer == MemoryRoom::Claim::Answer::kWait) return await_memory();
      if (answer == MemoryRoom::Claim::Answer::kRefused) {
        if (waited) stream_->resume_reading();
        return reject(error_response(MemoryRoom::refusal(needed)));
      }
    }
    // Clients wait for this before they send a large body (RFC 9110, section 10.1.1).
    const auto& header = parser_->get();
    const bool waits = beast::token_list(header[beast::field::expect]).exists("100-continue");
    if (waits && header.version() > 10 && !is_complete()) {
      stream_->send("HTTP/1.1 100 Continue\r\n\r\n");
    }
    if (!waited) return;
    is_complete() ? answer() : stream_->resume_reading();
  }

  void await_memory() {
    logging_in_ = true;
    stream_->pause_reading();
    watch_progress();
    loop_.call_after(kClaimPause, [self = shared_from_this()] {
      self->logging_in_ = false;
      self->closing_ ? self->claim_.reset() : self->begin_body(true);
    });
  }

  void answer() {
    auto message = parser_->release();
    parser_.reset();
    loop_.cancel(timeout_);
    is_http_1_0_ = message.version() < 11;
    Request& request = request_;
    request.principal = &principal_;
    request.body = std::move(message.body());
    keep_alive_ = message.keep_alive();
    head_ = message.method() == beast::verb::head;
    request.headers = std::move(static_cast<beast::fields&>(message.base()));
    // Later requests on this connection wait until send() resumes reading.
    answering_ = true;
    stream_->pause_reading();
    if (refusal_.ok() && operation_ != nullptr && operation_->path == kLongPath) {
      const Result<const Operation*> inner = unwrap_long_request(*options_.operations, request);
      refusal_ = inner.status();
      if (inner.ok()) operation_ = *inner;
    }
    if (operation_ != nullptr) request.policy = &operation_->policy;
    // The user may have lost his rights while the body came.
    if (refusal_.ok() && (!request.body.empty() || request.is_long))
      refusal_ = check_rights(operation_, request_, principal_);
    const Caller* const caller = principal_.caller().get();
    if (refusal_.ok()) {
      route(*options_.operations, request, caller != nullptr ? caller->services() : services_, options_.extra_metrics,
            [self = shared_from_this()](Response response) { self->send(std::move(response)); });
    } else {
      send(error_response(refusal_));
    }
    std::string().swap(request_.body);  // an assignment would keep the memory
  }

  // Refuses a request before it is complete.
  void reject(int status, const std::string& why, ErrorCode code = ErrorCode::kInvalidArgument) {
    Response response = error_response(Status(code, why));
    response.status = status;
    reject(std::move(response));
  }
  void reject(Response response) {
    keep_alive_ = false;
    lingers_ = true;
    send(std::move(response));
  }

  void send(Response response) {
    claim_.reset();
    if (closing_) return note_end(response);
    if (response.body.size() > ByteShare::kSmallBytes && waiting_bytes_.is_budget_exceeded()) {
      response = error_response(Status(ErrorCode::kUnavailable, kTooMuchUnderWay));
    }
    if (response.error) {
      if (request_id_.empty()) request_id_ = fmt::format("{:016x}", random_id());
      response.body = error_body(*response.error, request_id_);
    }
    note_end(response);
    if (is_winding_down_) keep_alive_ = false;
    const auto reason = beast::obsolete_reason(static_cast<beast::status>(response.status));
    std::string& out = stream_->outbox();
    fmt::format_to(std::back_inserter(out), "HTTP/1.1 {} {}\r\nServer: fluxkv\r\n", response.status,
                   std::string_view(reason.data(), reason.size()));
    if (sender_ != Sender::kProgram) out += kBrowserHeaders;
    for (const auto& [name, value] : response.headers) {
      // The console has its own form for logins. After a challenge for Basic, the browser would open another one.
      if (is_scripted_ && name == "WWW-Authenticate") {
        out += "WWW-Authenticate: Bearer\r\n";
        continue;
      }
      fmt::format_to(std::back_inserter(out), "{}: {}\r\n", name, value);
    }
    if (quota_.burst != 0) append_quota(out, quota_);
    // These two never have a body (RFC 9110, section 6.4.1).
    if (response.more) {
      fmt::format_to(std::back_inserter(out), "Content-Type: {}\r\n", response.content_type);
      // Clients of HTTP/1.0 know no chunks: for them the body ends with the connection.
      keep_alive_ = keep_alive_ && !is_http_1_0_;
      if (!is_http_1_0_) out += "Transfer-Encoding: chunked\r\n";
    } else if (response.status != 204 && response.status != 304) {
      fmt::format_to(std::back_inserter(out), "Content-Type: {}\r\nContent-Length: {}\r\n", response.content_type,
                     response.body.size());
    }
    if (!request_id_.empty()) fmt::format_to(std::back_inserter(out), "X-Request-Id: {}\r\n", request_id_);
    out += "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n";
    if (!keep_alive_) out += "Connection: close\r\n";
    if (keep_alive_ && is_http_1_0_) out += "Connection: keep-alive\r\n";
    out += "\r\n";
    if (response.more && !head_) {
      next_piece_ = std::move(response.more);
      stream_->wrote();
      return response.body.empty() ? ask_for_piece() : take_piece(response.body);
    }
    if (!head_) out += response.body;
    stream_->wrote();
    end_answer();
  }

  // Sends a piece of a body that comes in several. REQUIRES: it is not empty.
  void take_piece(std::string_view piece) {
    // A body may last for days. The user may have lost his rights meanwhile.
    if (!check_rights(operation_, request_, principal_).ok()) return abort_body();
    if (is_winding_down_ && is_watch()) return abort_body();
    // The client can ask again from where it was.
    if (piece.size() > ByteShare::kSmallBytes && waiting_bytes_.is_budget_exceeded()) return abort_body();
    std::string& out = stream_->outbox();
    is_http_1_0_ ? out += piece : out += fmt::format("{:x}\r\n{}\r\n", piece.size(), piece);
    stream_->wrote();
    count_waiting_bytes();
    // A client that reads nothing must not keep the connection.
    if (stream_->unsent_bytes() > ByteShare::kSmallBytes) return watch_progress();
    loop_.post([self = shared_from_this()] { self->ask_for_piece(); });
  }

  // Ends the connection before the body is complete.
  void abort_body() {
    forget_source();
    keep_alive_ = false;
    close();
  }

  // It may be running, so it is destroyed in another turn. It may use the services of its caller until then.
  void forget_source() {
    loop_.post([caller = principal_, ended = std::exchange(next_piece_, nullptr)]() mutable { ended = nullptr; });
  }

  void ask_for_piece() {
    // on_drained() may come late, for an earlier answer.
    if (closing_ || !next_piece_ || std::exchange(awaits_piece_, true)) return;
    loop_.cancel(timeout_);
    next_piece_([self = shared_from_this()](std::string piece) {
      self->awaits_piece_ = false;
      if (self->closing_) return;
      if (!piece.empty()) return self->take_piece(piece);
      self->forget_source();
      if (!self->is_http_1_0_) self->stream_->send("0\r\n\r\n");
      self->end_answer();
    });
  }

  void end_answer() {
    if (!keep_alive_ || is_winding_down_) return close();
    begin_request(stream_->unsent_bytes() > ByteShare::kSmallBytes ? kRequestTimeout : options_.idle_timeout);
    count_waiting_bytes();
    must_drain_ =
        stream_->unsent_bytes() > (waiting_bytes_.is_budget_tight() ? ByteShare::kSmallBytes : kUnsentBytesMax);
    if (!must_drain_) go_on();
  }

  void go_on() {
    if (std::exchange(answering_, false)) stream_->resume_reading();
  }

  void close() {
    if (closing_) return;
    closing_ = true;
    if (!std::exchange(lingers_, false)) return finish();
    loop_.cancel(timeout_);
    timeout_ = loop_.call_after(kLingerTime, [this] { finish(); });
  }

  // A client that does not read its last answer must not keep the connection.
  void finish() {
    stream_->close_after_flush();
    watch_progress();
  }

  env::Loop& loop_;
  const LoopServices& services_;
  const DoorOptions& options_;
  std::unique_ptr<env::Stream> stream_;
  std::function<void()> on_closed_;
  ByteShare waiting_bytes_;
  std::unique_ptr<MemoryRoom::Claim> claim_;  // of a large body, until its answer
  std::optional<beast::request_parser<beast::string_body>> parser_;
  std::optional<ChunkedBody> chunks_;  // if set, it reads the body instead of parser_
  env::TimerId timeout_;
  access::Principal principal_;
  bool has_header_ = false;               // take_header() was called
  Request request_;                       // the present one
  const Operation* operation_ = nullptr;  // of request_; null: there is none
  Quota quota_;                           // of its user
  RequestTimer timer_;
  std::string request_id_;   // from the client, or made for an error
  std::string description_;  // see describe()
  NextPiece next_piece_;     // of the answer that is being sent; null: it is complete
  Status refusal_;           // why it is not carried out
  Sender sender_ = Sender::kProgram;
  bool is_scripted_ = false;  // a script of the console has made the request
  bool is_judged_ = false;
  bool logging_in_ = false;  // its body waits until its user is known, and has room
  bool answering_ = false;
  bool must_drain_ = false;  // the next request waits until all answers are sent
  bool keep_alive_ = true;
  bool head_ = false;
  bool is_http_1_0_ = false;  // then connections end unless both sides say otherwise
  bool lingers_ = false;      // close() waits until the client has stopped sending
  bool awaits_piece_ = false;
  bool is_spare_ = false;  // see DoorOptions::spare_connections
  bool is_winding_down_ = false;
  bool closing_ = false;
};

class DoorImpl final : public Door {
 public:
  explicit DoorImpl(DoorOptions options) : options_(std::move(options)) {}

  Status open(env::Network& network, const std::vector<LoopServices>& services) {
    std::vector<env::Loop*> loops;
    for (const LoopServices& each : services) {
      loops.push_back(each.loop);
      per_loop_[each.loop].services = each;
    }
    FLUX_TRY(listener_,
             network.listen(loops, options_.listen,
                            {.unconsumed_bytes_max = kUnconsumedBytesMax, .high_water_bytes = ByteShare::kSmallBytes},
                            [this](env::Loop& loop, std::unique_ptr<env::Stream> stream) {
                              accept(per_loop_.at(&loop), std::move(stream));
                            }));
    local_ = listener_->local();
    return {};
  }
  env::Address local() const override { return local_; }
  size_t connections() const override { return connections_; }

  void finish(env::Task done) override {
    listener_.reset();
    connections_ += per_loop_.size();  // so that none is the last one before all loops have been told
    on_last_closed_ = std::move(done);
    finishing_ = true;
    for (auto& each : per_loop_) {
      each.first->post([this, &here = each.second] {
        for (const auto& [id, connection] : here.connections) connection->wind_down();
        connection_closed();
      });
    }
  }

 private:
  struct PerLoop {
    LoopServices services;
    std::map<uint64_t, std::shared_ptr<Connection>> connections;
    uint64_t next_id = 1;
  };

  void accept(PerLoop& here, std::unique_ptr<env::Stream> stream) {
    // Dropping the stream closes it.
    if (connections_ >= options_.connections_max + options_.spare_connections) return;
    const bool is_spare = ++connections_ > options_.connections_max;
    const uint64_t id = here.next_id++;
    auto connection = std::make_shared<Connection>(here.services, options_, std::move(stream), [this, &here, id] {
      here.connections.erase(id);
      connection_closed();
    });
    here.connections.emplace(id, connection);
    connection->start(is_spare);
    if (finishing_) connection->wind_down();  // it was on its way to this loop
  }

  void connection_closed() {
    if (--connections_ == 0 && finishing_.exchange(false)) on_last_closed_();
  }

  const DoorOptions options_;
  env::Address local_;
  env::Task on_last_closed_;  // read once, after finishing_ was set
  std::atomic<bool> finishing_ = false;
  std::map<env::Loop*, PerLoop> per_loop_;  // does not change after open()
  std::atomic<size_t> connections_ = 0;
  std::unique_ptr<env::Listener> listener_;
};

}  // namespace

Result<std::unique_ptr<Door>> Door::open(env::Network& network, const std::vector<LoopServices>& services,
                                         DoorOptions options) {
  auto door = std::make_unique<DoorImpl>(std::move(options));
  FLUX_RETURN_IF_ERROR(door->open(network, services));
  return std::unique_ptr<Door>(std::move(door));
}

}  // namespace flux::server::http
