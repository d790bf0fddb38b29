#include "server/etcd/json_connection.h"

#include <fmt/core.h>

#include <boost/beast/http.hpp>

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
// A stream calls on_drained() only after it has had about so many unsent bytes (rpc::Connection::stream_options()).
constexpr size_t kJsonUnsentBytesMax = 512_KiB;
constexpr Micros kJsonRequestTime = Millis(30'000);
constexpr Micros kJsonIdleTime = Millis(600'000);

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

class HttpConnection final : public JsonConnection,
                             public env::StreamHandler,
                             public std::enable_shared_from_this<HttpConnection> {
 public:
  HttpConnection(Context& context, std::unique_ptr<env::Stream> stream, bool has_api, std::function<void()> on_closed)
      : context_(context), stream_(std::move(stream)), has_api_(has_api), on_closed_(std::move(on_closed)) {}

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
    // Reading goes on during an answer, because only that shows when the client leaves.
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
    writable_ = nullptr;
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
    const beast::request<beast::string_body> request = parser_->release();
    parser_.reset();
    timer_.cancel();
    has_chunks_ = request.version() >= 11;
    keeps_alive_ = request.keep_alive() && has_chunks_;
    const std::string_view target(request.target().data(), request.target().size());
    const std::string_view path = target.substr(0, target.find('?'));
    const Method* const method = has_api_ ? find_route(path) : nullptr;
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
    call(*method, request);
  }

  void call(const Method& method, const beast::request<beast::string_body>& request);

  // --- Answers

  void send_head(int status, std::string_view type, std::string_view framing) {
    const auto reason = beast::obsolete_reason(static_cast<beast::status>(status));
    stream_->send(fmt::format("HTTP/1.1 {} {}\r\nContent-Type: {}\r\n{}{}\r\n", status,
                              std::string_view(reason.data(), reason.size()), type, framing,
                              keeps_alive_ ? "" : "Connection: close\r\n"));
  }
  void send(const Page& page) {
    send_head(page.status, page.type, fmt::format("Content-Length: {}\r\n", page.body.size()));
    stream_->send(page.body);
    end_answer();
  }
  void send_error(const rpc::CallStatus& why) { send({.status = http_status_of(why.code), .body = error_json(why)}); }

  // Clients take each chunk for one line.
  void send_line(std::string_view line, int status) {
    if (!std::exchange(is_streaming_, true))
      send_head(status, "application/json", has_chunks_ ? "Transfer-Encoding: chunked\r\n" : "");
    stream_->send(has_chunks_ ? fmt::format("{:x}\r\n{}\n\r\n", line.size() + 1, line) : fmt::format("{}\n", line));
    count_bytes();
  }

  void end_answer() {
    ++answers_;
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
  const bool has_api_;
  std::function<void()> on_closed_;
  ByteShare share_{context_.options.waiting_bytes};
  env::ScopedTimer timer_{context_.loop};
  std::optional<beast::request_parser<beast::string_body>> parser_;  // none during an answer
  std::optional<http::ChunkedBody> chunks_;                          // if set, it reads the body instead of parser_
  env::Task writable_;
  uint64_t answers_ = 0;  // that have ended
  bool has_header_ = false;
  bool has_chunks_ = true;  // the client knows them
  bool keeps_alive_ = true;
  bool is_streaming_ = false;
  bool is_closing_ = false;
};

class HttpConnection::JsonExchange final : public Exchange {
 public:
  JsonExchange(Caller caller, const std::shared_ptr<HttpConnection>& connection, const Method& method)
      : Exchange(std::move(caller)), connection_(connection), number_(connection->answers_), method_(method) {}

  bool is_open() const override { return open_connection() != nullptr; }
  void begin_message(size_t size) override {
    size_ = size, message_.clear();
    if (size > kJsonMessageBytesMax)
      fail(Error{rpc::Code::kResourceExhausted, "the response has over 256 MiB; use a limit, or gRPC"});
  }
  void append(std::string_view bytes) override {
    const auto connection = open_connection();
    if (connection == nullptr || bytes.empty()) return;
    message_ += bytes;
    if (!method_.answers_stream || message_.size() < size_) return;
    connection->send_line(R"({"result":)" + write_json(std::exchange(message_, {}), *method_.response) + "}", 200);
  }
  void flush() override {}
  void finish(rpc::CallStatus status) override {
    const auto connection = open_connection();
    if (connection == nullptr) return;
    if (!method_.answers_stream)
      return is_ok(status) ? connection->send({.body = write_json(message_, *method_.response)})
                           : connection->send_error(status);
    if (!is_ok(status)) connection->send_line(stream_error_json(status), http_status_of(status.code));
    connection->end_answer();
  }
  bool is_writable() const override {
    const auto connection = open_connection();
    return connection != nullptr && connection->is_writable();
  }
  void when_writable(env::Task task) override {
    if (const auto connection = open_connection()) connection->when_writable(std::move(task));
  }

 private:
  std::shared_ptr<HttpConnection> open_connection() const {
    auto connection = connection_.lock();
    return connection != nullptr && connection->answers_ == number_ ? connection : nullptr;
  }

  const std::weak_ptr<HttpConnection> connection_;
  const uint64_t number_;
  const Method& method_;
  size_t size_ = 0;
  std::string message_;
};

void HttpConnection::call(const Method& method, const beast::request<beast::string_body>& request) {
  const Result<std::vector<std::string>> messages = read_json(request.body(), *method.request);
  if (!messages.ok()) return send_error({rpc::Code::kInvalidArgument, messages.status().message()});
  Caller caller{.certified_name = std::string(stream_->peer_name()),
                .wants_leader = request["Grpc-Metadata-Hasleader"] == "true"};
  caller.set_token(std::string(request.count("Grpc-Metadata-Token") > 0 ? request["Grpc-Metadata-Token"]
                                                                        : request[beast::field::authorization]));
  caller.set_address(stream_->peer_address());
  const auto exchange = std::make_shared<JsonExchange>(std::move(caller), shared_from_this(), method);
  if (method.handle != nullptr) return Call::start(context_, exchange, messages->front(), method.handle);
  const std::unique_ptr<rpc::Receiver> receiver = method.receive(context_, exchange);
  if (receiver == nullptr) return;
  for (const std::string& message : *messages) receiver->on_message(message);
  receiver->on_end();
}

}  // namespace

std::shared_ptr<JsonConnection> JsonConnection::start(Context& context, std::unique_ptr<env::Stream> stream,
                                                      bool has_api, std::function<void()> on_closed) {
  const auto connection = std::make_shared<HttpConnection>(context, std::move(stream), has_api, std::move(on_closed));
  connection->start();
  return connection;
}

}  // namespace flux::server::etcd
