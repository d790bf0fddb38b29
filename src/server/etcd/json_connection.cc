#include "server/etcd/json_connection.h"

#include <fmt/core.h>

#include <boost/beast/http.hpp>
#include <deque>

#include "base/text.h"
#include "server/etcd/json.h"
#include "server/etcd/methods.h"
#include "server/etcd/pages.h"
#include "server/http/chunked_body.h"

namespace flux::server::etcd {
namespace {

namespace beast = boost::beast::http;

constexpr uint32_t kJsonHeaderBytesMax = 16_KiB;
// A response is turned into JSON as a whole.
constexpr size_t kJsonMessageBytesMax = 256_MiB;
// With its text, it takes about so many times its size.
constexpr size_t kJsonGrowth = 3;
// A stream calls on_drained() only after it has had about so many unsent bytes (rpc::Connection::stream_options()).
constexpr size_t kJsonUnsentBytesMax = 512_KiB;
constexpr Micros kJsonRequestTime = Millis(30'000);
constexpr Micros kJsonIdleTime = Millis(600'000);

// Calls done(work()), which converts so many bytes. A large conversion would hold the loop, so it ends in a later turn.
void convert(Context& context, size_t bytes, auto work, auto done) {
  constexpr size_t kOnLoopBytesMax = 128_KiB;
  if (bytes <= kOnLoopBytesMax || context.options.converting == nullptr) return done(work());
  const auto result = std::make_shared<std::optional<decltype(work())>>();
  context.options.converting->submit(
      context.loop, [result, work = std::move(work)] { result->emplace(work()); }, [] {},
      context.lifetime.guard([result, done = std::move(done)]() mutable { done(std::move(**result)); }));
}

const Method* find_route(std::string_view path) {
  for (const std::string_view prefix : {"/v3/", "/v3beta/", "/v3alpha/"}) {
    if (!path.starts_with(prefix)) continue;
    path.remove_prefix(prefix.size());
    if (path.starts_with("kv/lease/")) path.remove_prefix(3);
    const auto found = std::ranges::find(all_methods(), path, &Method::route);
    return found != all_methods().end() && !path.empty() ? &*found : nullptr;
  }
  return nullptr;
}

// Returns the value of a header Host without its port.
std::string host_in(std::string_view header) {
  const bool is_ipv6 = header.starts_with('[');
  return lower(is_ipv6 ? header.substr(1, header.find(']') - 1) : header.substr(0, header.find(':')));
}

class HttpConnection final : public JsonConnection,
                             public env::StreamHandler,
                             public std::enable_shared_from_this<HttpConnection> {
 public:
  HttpConnection(Context& context, std::unique_ptr<env::Stream> stream, JsonPort port, std::function<void()> on_closed)
      : context_(context), stream_(std::move(stream)), port_(port), on_closed_(std::move(on_closed)) {}

  void start() {
    await_request(kJsonRequestTime);
    stream_->set_handler(this);
  }
  void abandon() override {
    on_closed_ = [] {}, on_closed(*stream_, {});
  }

  size_t on_data(env::Stream&, std::string_view data) override {
    size_t consumed = 0;
    for (size_t taken = 1; taken > 0 && consumed < data.size() && parser_; consumed += taken)
      taken = take(data.substr(consumed));
    // Reading goes on during an answer, because only that shows when the client leaves. But a long pipeline must wait.
    if (!parser_ && !is_closing_ && data.size() - consumed > kJsonHeaderBytesMax) stream_->pause_reading();
    return is_closing_ ? data.size() : consumed;
  }
  void on_drained(env::Stream&) override {
    count_bytes();
    if (writable_) std::exchange(writable_, nullptr)();
  }
  void on_closed(env::Stream&, const Status&) override {
    const auto self = shared_from_this();
    ++answers_, is_closing_ = true;
    timer_.cancel();
    share_.set(0);
    writable_ = nullptr, after_message_ = nullptr;
    stream_.reset();
    on_closed_();
  }

 private:
  class JsonExchange;

  // --- Requests

  size_t body_bytes_max() const { return 2 * context_.options.tuning.request_bytes_max + 1_MiB; }

  void await_request(Micros time) {
    parser_.emplace();
    parser_->eager(false);
    parser_->header_limit(kJsonHeaderBytesMax);
    parser_->body_limit(body_bytes_max());
    chunks_.reset();
    has_header_ = false;
    close_after(time);
  }
  void close_after(Micros time) {
    timer_.start(time, [this] { on_closed(*stream_, {}); });
  }
  void count_bytes() { share_.set(stream_->unsent_bytes() + (parser_ ? parser_->get().body().size() : 0)); }

  size_t take(std::string_view data) {
    size_t taken = 0;
    if (chunks_) {
      const Result<size_t> used = chunks_->take(data, parser_->get().body());
      if (!used.ok())
        return reject(used.status().code() == ErrorCode::kTooLarge ? errors::kRequestTooLarge : errors::kMalformed);
      taken = *used;
    } else {
      boost::system::error_code error;
      taken = parser_->put(boost::asio::buffer(data.data(), data.size()), error);
      if (error == beast::error::need_more && data.size() - taken <= kJsonHeaderBytesMax) return taken;
      if (error) return reject(error == beast::error::body_limit ? errors::kRequestTooLarge : errors::kMalformed);
      if (parser_->is_header_done() && !std::exchange(has_header_, true)) take_header();
    }
    count_bytes();
    if (parser_->get().body().size() > ByteShare::kSmallBytes && share_.is_budget_exceeded())
      return reject(errors::kTooManyRequests);
    if (chunks_ ? chunks_->is_done() : parser_->is_done()) dispatch();
    return taken;
  }

  void take_header() {
    close_after(kJsonRequestTime);
    if (parser_->chunked()) chunks_.emplace(body_bytes_max());
    if (!parser_->is_done() && beast::token_list(parser_->get()[beast::field::expect]).exists("100-continue"))
      stream_->send("HTTP/1.1 100 Continue\r\n\r\n");
  }

  size_t reject(const rpc::CallStatus& why) {
    parser_.reset();
    keeps_alive_ = false;
    send_error(why);
    return 0;
  }

  void dispatch() {
    beast::request<beast::string_body> request = parser_->release();
    parser_.reset();
    timer_.cancel();
    has_chunks_ = request.version() >= 11;
    keeps_alive_ = request.keep_alive() && has_chunks_;
    const std::string_view target(request.target().data(), request.target().size());
    const std::string_view path = target.substr(0, target.find('?'));
    const std::string host = host_in(std::string(request[beast::field::host]));
    if (port_.checks_hosts && !std::ranges::contains(context_.options.tuning.hosts, host))
      return send({421, "text/plain", "The host of this request is not among those of --etcd-door-hosts.\n"});
    const Method* const method = port_.has_api ? find_route(path) : nullptr;
    if (request.method() != (method != nullptr ? beast::verb::post : beast::verb::get) &&
        (method != nullptr || !path.starts_with("/v3")))
      return keeps_alive_ = false,
             send({405, "text/plain", request.method() == beast::verb::head ? "" : "Method Not Allowed\n"});
    if (method == nullptr) {
      return get_page(context_, path, target.substr(path.size()), [self = shared_from_this()](const Page& page) {
        if (self->stream_ != nullptr) self->send(page);
      });
    }
    // A web page could otherwise write to a store on the machine of its reader.
    if (request.count(beast::field::origin) > 0)
      return send_error(Error{rpc::Code::kPermissionDenied, "web pages may not call this API"});
    call(*method, std::move(request));
  }

  void call(const Method& method, beast::request<beast::string_body> request);

  // --- Answers

  void send_head(int status, std::string_view type, std::string_view framing) {
    const auto reason = beast::obsolete_reason(static_cast<beast::status>(status));
    stream_->send(fmt::format("HTTP/1.1 {} {}\r\nContent-Type: {}\r\n{}{}\r\n", status,
                              std::string_view(reason.data(), reason.size()), type, framing,
                              keeps_alive_ ? "" : "Connection: close\r\n"));
  }
  void begin_body(int status, std::string_view type, size_t size) {
    send_head(status, type, fmt::format("Content-Length: {}\r\n", size));
  }
  void send(const Page& page) {
    begin_body(page.status, page.type, page.body.size());
    stream_->send(page.body);
    end_answer();
  }
  void send_error(const rpc::CallStatus& why) { send({.status = http_status_of(why.code), .body = error_json(why)}); }

  // Clients take each chunk for one line.
  void begin_line(int status, size_t size) {
    if (!std::exchange(is_streaming_, true))
      send_head(status, "application/json", has_chunks_ ? "Transfer-Encoding: chunked\r\n" : "");
    if (has_chunks_) stream_->send(fmt::format("{:x}\r\n", size + 1));
  }
  void send_piece(std::string_view bytes) { stream_->send(bytes), count_bytes(); }
  void end_line() { send_piece(has_chunks_ ? "\n\r\n" : "\n"); }

  void end_answer() {
    ++answers_;
    const env::Task unused = std::exchange(after_message_, nullptr);
    if (std::exchange(is_streaming_, false) && has_chunks_) stream_->send("0\r\n\r\n");
    count_bytes();
    close_after(kJsonIdleTime);
    if (!keeps_alive_) return is_closing_ = true, writable_ = nullptr, stream_->close_after_flush();
    when_writable([this] {
      await_request(kJsonIdleTime);
      // The stream passes on a request that has come meanwhile.
      stream_->pause_reading(), stream_->resume_reading();
    });
  }

  bool is_writable() const { return stream_->unsent_bytes() <= kJsonUnsentBytesMax; }
  void when_writable(env::Task task) {
    writable_ = std::move(task);
    if (!is_writable()) return;
    context_.loop.post([self = shared_from_this()] {
      if (self->writable_ && self->is_writable()) std::exchange(self->writable_, nullptr)();
    });
  }

  Context& context_;
  std::unique_ptr<env::Stream> stream_;  // null once it is closed
  const JsonPort port_;
  std::function<void()> on_closed_;
  ByteShare share_{context_.options.waiting_bytes};
  env::ScopedTimer timer_{context_.loop};
  std::optional<beast::request_parser<beast::string_body>> parser_;  // none during an answer
  std::optional<http::ChunkedBody> chunks_;                          // if set, it reads the body instead of parser_
  env::Task writable_;
  env::Task after_message_;  // of JsonExchange::when_writable(); it owns the exchange, which therefore cannot keep it
  uint64_t answers_ = 0;     // that have ended
  bool has_header_ = false;
  bool has_chunks_ = true;  // the client knows them
  bool keeps_alive_ = true;
  bool is_streaming_ = false;
  bool is_closing_ = false;
};

// Converts and sends one message at a time. It is not writable meanwhile, so few others wait.
class HttpConnection::JsonExchange final : public Exchange, public std::enable_shared_from_this<JsonExchange> {
 public:
  JsonExchange(Caller caller, const std::shared_ptr<HttpConnection>& connection, const Method& method)
      : Exchange(std::move(caller)),
        context_(connection->context_),
        connection_(connection),
        number_(connection->answers_),
        method_(method) {}

  void start(std::string body) {
    const size_t bytes = body.size();
    share_.set(bytes);
    convert(
        context_, bytes, [body = std::move(body), &type = *method_.request] { return read_json(body, type); },
        std::bind_front(&JsonExchange::take_requests, shared_from_this()));
  }

  bool is_open() const override { return !end_ && open_connection() != nullptr; }
  void begin(size_t size) override {
    if (size > kJsonMessageBytesMax)
      return fail(Error{rpc::Code::kResourceExhausted, "the response has over 256 MiB; use a limit, or gRPC"});
    if (size > ByteShare::kSmallBytes && share_.is_budget_exceeded()) return fail(errors::kTooManyAnswers);
    size_ = size;
    message_.reserve(size);
    share_.set(held_bytes_ += kJsonGrowth * size);
  }
  void append(std::string_view bytes) override {
    if (!is_open() || bytes.empty()) return;
    message_ += bytes;
    if (!method_.answers_stream || message_.size() < size_) return;
    waiting_.push_back(std::exchange(message_, {}));
    go_on();
  }
  void flush() override {}
  void end(rpc::CallStatus status) override {
    if (!is_open()) return;
    if (!method_.answers_stream && is_ok(status)) waiting_.push_back(std::exchange(message_, {}));
    end_ = std::move(status);
    go_on();
  }
  bool is_writable() const override { return is_open() && !sending_bytes_ && open_connection()->is_writable(); }
  void when_writable(env::Task task) override {
    if (!is_open()) return;
    open_connection()->after_message_ = std::move(task);
    go_on();
  }

 private:
  std::shared_ptr<HttpConnection> open_connection() const {
    auto connection = connection_.lock();
    return connection != nullptr && connection->answers_ == number_ ? connection : nullptr;
  }

  void take_requests(const Result<std::vector<std::string>>& requests) {
    share_.set(0);
    if (!is_open()) return;
    if (!requests.ok())
      return open_connection()->send_error({rpc::Code::kInvalidArgument, requests.status().message()});
    if (method_.handle != nullptr) return Call::start(context_, shared_from_this(), requests->front(), method_);
    const std::unique_ptr<rpc::Receiver> receiver = method_.receive(context_, shared_from_this());
    if (receiver == nullptr) return;
    for (const std::string& request : *requests) receiver->on_message(request);
    receiver->on_end();
  }

  void go_on() {
    const auto connection = open_connection();
    if (connection == nullptr || sending_bytes_) return;
    if (!waiting_.empty()) return convert_next();
    if (end_) return end(*connection, *end_);
    if (!connection->after_message_) return;
    connection->when_writable([self = shared_from_this(), &task = connection->after_message_] {
      if (task && !self->sending_bytes_) std::exchange(task, nullptr)();
    });
  }

  void convert_next() {
    sending_bytes_ = waiting_.front().size();
    auto work = [message = std::move(waiting_.front()), &method = method_] {
      std::string json = write_json(message, *method.response);
      return method.answers_stream ? R"({"result":)" + std::move(json) + "}" : std::move(json);
    };
    waiting_.pop_front();
    convert(context_, *sending_bytes_, std::move(work), [self = shared_from_this()](std::string json) {
      self->json_ = std::move(json);
      self->share_.set(self->held_bytes_ += self->json_.capacity() - kJsonGrowth * *self->sending_bytes_);
      self->send_from(0);
    });
  }

  void send_from(size_t offset) {
    const auto connection = open_connection();
    if (connection == nullptr) return;
    if (offset == 0 && method_.answers_stream) connection->begin_line(200, json_.size());
    if (offset == 0 && !method_.answers_stream) connection->begin_body(200, "application/json", json_.size());
    connection->send_piece(std::string_view(json_).substr(offset, kJsonUnsentBytesMax));
    if (const size_t next = offset + kJsonUnsentBytesMax; next < json_.size()) {
      connection->close_after(kJsonIdleTime);
      return connection->when_writable([self = shared_from_this(), next] { self->send_from(next); });
    }
    connection->timer_.cancel();
    if (method_.answers_stream) connection->end_line();
    share_.set(held_bytes_ -= json_.capacity());
    std::string().swap(json_);
    sending_bytes_.reset();
    waiting_.empty() ? go_on() : connection->when_writable([self = shared_from_this()] { self->go_on(); });
  }

  void end(HttpConnection& connection, const rpc::CallStatus& status) const {
    if (is_ok(status)) return connection.end_answer();
    if (!method_.answers_stream) return connection.send_error(status);
    const std::string line = stream_error_json(status);
    connection.begin_line(http_status_of(status.code), line.size());
    connection.send_piece(line);
    connection.end_line();
    connection.end_answer();
  }

  Context& context_;
  const std::weak_ptr<HttpConnection> connection_;
  const uint64_t number_;
  const Method& method_;
  size_t size_ = 0;  // that message_ will have
  std::string message_;
  std::deque<std::string> waiting_;
  std::optional<size_t> sending_bytes_;  // of the message that is being converted, or sent from json_
  std::string json_;
  std::optional<rpc::CallStatus> end_;  // it follows the messages
  size_t held_bytes_ = 0;               // of all these messages
  ByteShare share_{context_.options.waiting_bytes};
};

void HttpConnection::call(const Method& method, beast::request<beast::string_body> request) {
  Caller caller{.certified_name = std::string(stream_->peer_name()),
                .wants_leader = request["Grpc-Metadata-Hasleader"] == "true"};
  caller.set_token(std::string(request.count("Grpc-Metadata-Token") > 0 ? request["Grpc-Metadata-Token"]
                                                                        : request[beast::field::authorization]));
  caller.set_address(stream_->peer_address());
  count_bytes();
  const auto exchange = std::make_shared<JsonExchange>(std::move(caller), shared_from_this(), method);
  count_call(context_, *exchange, method);
  exchange->start(std::move(request.body()));
}

}  // namespace

std::shared_ptr<JsonConnection> JsonConnection::start(Context& context, std::unique_ptr<env::Stream> stream,
                                                      JsonPort port, std::function<void()> on_closed) {
  const auto connection = std::make_shared<HttpConnection>(context, std::move(stream), port, std::move(on_closed));
  connection->start();
  return connection;
}

}  // namespace flux::server::etcd
