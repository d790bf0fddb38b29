#include "rpc/channel.h"

#include <absl/container/flat_hash_map.h>
#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <algorithm>
#include <map>

#include "base/text.h"
#include "env/scoped_timer.h"
#include "rpc/framing.h"
#include "rpc/header_fields.h"

namespace flux::rpc {

// One HTTP/2 connection. The callbacks of libnghttp2 and the functions for callers only change its state. work(), a
// task of the loop, then runs the callers' callbacks and sends. So neither side is ever entered twice.
class ClientConnection final : public env::StreamHandler, public std::enable_shared_from_this<ClientConnection> {
 public:
  ClientConnection(env::Loop& loop, Transport transport, const env::Address& address)
      : loop_(loop), scheme_(transport.is_tls ? "https" : "http"), authority_(address.to_string()), keepalive_(loop) {
    open_session();
  }
  ~ClientConnection() override { nghttp2_session_del(session_); }

  void connect(env::Network& network, const env::Address& address) {
    keepalive_.start(kConnectTimeout, [this] { close("no answer in time"); });
    network.connect(loop_, address, {.unconsumed_bytes_max = 1_MiB, .high_water_bytes = kOutputBytesMax / 2},
                    kConnectTimeout, [weak = weak_from_this()](Result<std::unique_ptr<env::Stream>> stream) {
                      if (const auto self = weak.lock()) self->on_connected(std::move(stream));
                    });
  }

  // False after an error, after GOAWAY, and when the ids of streams are used up.
  bool takes_calls() const { return !closed_ && nghttp2_session_check_request_allowed(session_) != 0; }

  std::unique_ptr<ClientCall> start(ClientRequest request, Channel::OnMessage on_message, Channel::OnEnd on_end) {
    const auto call = std::make_shared<State>(loop_);
    call->number = ++last_number_;
    call->on_message = std::move(on_message);
    call->on_end = std::move(on_end);
    append_prefix(call->out, request.message.size());
    call->out += std::exchange(request.message, {});
    call->request = std::move(request);
    request_bytes_ += call->out.size();
    waiting_.emplace(call->number, call);
    if (waiting_.size() + running_.size() > kCallsMax || request_bytes_ > kRequestBytesMax) {
      fail(call, Code::kResourceExhausted, "too many calls are under way");
    } else if (call->request.deadline != MonoTime::infinite()) {
      call->deadline.start(call->request.deadline - loop_.now(), [this, weak = std::weak_ptr(call)] {
        fail(weak.lock(), Code::kDeadlineExceeded, "no answer in time");
      });
    }
    schedule();
    return std::make_unique<Handle>(shared_from_this(), call);
  }

  size_t on_data(env::Stream&, std::string_view data) override {
    if (closed_) return data.size();
    silent_intervals_ = 0;
    const ssize_t taken =
        nghttp2_session_mem_recv(session_, reinterpret_cast<const uint8_t*>(data.data()), data.size());
    if (taken < 0) close(nghttp2_strerror(static_cast<int>(taken)));
    schedule();
    return data.size();
  }
  void on_closed(env::Stream&, const Status& reason) override {
    close(reason.ok() ? "the server has closed the connection" : reason.message());
  }
  void on_drained(env::Stream&) override { schedule(); }

 private:
  static constexpr Micros kConnectTimeout = Millis(2'000);  // until the server's first frame
  static constexpr Micros kKeepaliveInterval = Millis(5'000);
  static constexpr size_t kCallsMax = 4096;
  static constexpr size_t kRequestBytesMax = 64_MiB;
  static constexpr size_t kOutputBytesMax = 1_MiB;     // above this, requests wait in their calls
  static constexpr size_t kFramesMax = 4 * kCallsMax;  // that wait to be sent
  static constexpr size_t kFieldBytesMax = 8_KiB;
  static constexpr uint32_t kCallWindow = 256 << 10;
  static constexpr int32_t kSharedWindow = 4 << 20;

  struct State {
    explicit State(env::Loop& loop) : deadline(loop) {}
    uint64_t number = 0;
    int32_t stream = 0;  // 0: not submitted
    ClientRequest request;
    Channel::OnMessage on_message;
    Channel::OnEnd on_end;
    env::ScopedTimer deadline;
    std::string out;
    size_t out_sent = 0;
    std::string in;   // not delivered yet
    size_t held = 0;  // bytes of the window that the server has not got back
    std::string http_status;
    bool is_grpc = false;     // by the content type
    bool has_status = false;  // grpc-status has arrived
    CallStatus status;
    std::optional<CallEnd> end;
    bool paused = false;
    bool is_ready = false;  // it is in `ready_`
    bool is_over = false;   // no callback may run any more
  };
  using StatePtr = std::shared_ptr<State>;

  class Handle final : public ClientCall {
   public:
    Handle(std::shared_ptr<ClientConnection> connection, StatePtr call)
        : connection_(std::move(connection)), call_(std::move(call)) {}
    ~Handle() override {
      if (!std::exchange(call_->is_over, true)) connection_->end(call_, {});
    }
    bool is_sent() const override { return call_->stream != 0; }
    void send(std::string_view message) override { connection_->add_message(call_, message); }
    void pause() override { call_->paused = true; }
    void resume() override {
      if (std::exchange(call_->paused, false)) connection_->mark_ready(call_);
    }

   private:
    const std::shared_ptr<ClientConnection> connection_;
    const StatePtr call_;
  };

  // --- The connection

  void open_session() {
    nghttp2_session_callbacks* callbacks = nullptr;
    nghttp2_option* options = nullptr;
    FLUX_CHECK(nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_chunk);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_option_set_no_auto_window_update(options, 1);
    nghttp2_option_set_max_reserved_remote_streams(options, 0);
    FLUX_CHECK(nghttp2_session_client_new2(&session_, callbacks, this, options) == 0);
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
                                               {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kCallWindow}};
    nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings));
    nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kSharedWindow);
  }

  void on_connected(Result<std::unique_ptr<env::Stream>> stream) {
    if (!stream.ok()) return close(stream.status().message());
    stream_ = std::move(stream).value();
    stream_->set_handler(this);
    schedule();
  }

  // Probes a silent server with an empty SETTINGS frame, which it must acknowledge (RFC 9113, section 6.5.3). PING
  // would not do: most gRPC servers allow one in five minutes, and answer more with GOAWAY too_many_pings.
  void keep_alive() {
    keepalive_.start(kKeepaliveInterval, [this] {
      if (++silent_intervals_ > 2) return close("the server is silent");
      if (silent_intervals_ == 2) nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, nullptr, 0);
      schedule();
      keep_alive();
    });
  }

  void close(std::string_view why) {
    closed_ = true;
    keepalive_.cancel();
    for (const auto& [stream, call] : std::exchange(running_, {})) fail(call, Code::kUnavailable, why);
    fail_waiting(why);
    schedule();
  }

  void schedule() {
    if (std::exchange(scheduled_, true)) return;
    loop_.post([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->work();
    });
  }

  void work() {
    scheduled_ = false;
    for (const StatePtr& call : std::exchange(ready_, {})) deliver(call);
    // Calls wait for the server's first frame. So they have surely not begun if the address is not served.
    const size_t most = nghttp2_session_get_remote_settings(session_, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
    while (greeted_ && !waiting_.empty() && running_.size() < most && takes_calls()) {
      submit(waiting_.extract(waiting_.begin()).mapped());
    }
    if (closed_) stream_.reset();
    if (stream_ != nullptr) send();
    if (!takes_calls()) fail_waiting("the server takes no more calls");
  }

  void send() {
    ssize_t size = 1;
    while (size > 0 && stream_->unsent_bytes() < kOutputBytesMax) {
      const uint8_t* data = nullptr;
      size = nghttp2_session_mem_send(session_, &data);
      if (size > 0) stream_->send(text_of(data, static_cast<size_t>(size)));
    }
    if (size < 0 || nghttp2_session_want_read(session_) == 0) return close("the HTTP/2 connection has ended");
    if (nghttp2_session_get_outbound_queue_size(session_) > kFramesMax) close("the server does not read");
  }

  // --- Calls

  void submit(const StatePtr& call) {
    const ClientRequest& request = call->request;
    Fields fields = {field(":method", "POST"),     field(":scheme", scheme_),
                     field(":path", request.path), field(":authority", authority_),
                     field("te", "trailers"),      field("content-type", "application/grpc")};
    std::string timeout;
    if (request.deadline != MonoTime::infinite()) {
      const Millis left = std::chrono::ceil<Millis>(request.deadline - loop_.now());
      timeout = fmt::format("{}m", std::clamp<int64_t>(left.count(), 1, 99'999'999));
      fields.push_back(field("grpc-timeout", timeout));
    }
    for (const auto& [name, value] : request.metadata) fields.push_back(field(name, value));
    const nghttp2_data_provider data{.source = {}, .read_callback = give_data};
    const int32_t stream = nghttp2_submit_request(session_, nullptr, fields.data(), fields.size(), &data, nullptr);
    if (stream < 0) return fail(call, Code::kUnavailable, nghttp2_strerror(stream));
    call->stream = stream;
    running_.emplace(stream, call);
  }

  void add_message(const StatePtr& call, std::string_view message) {
    if (call->end) return;
    if (request_bytes_ > kRequestBytesMax) return fail(call, Code::kResourceExhausted, "the server reads too slowly");
    const bool has_sent_all = call->out_sent == call->out.size();
    if (has_sent_all) request_bytes_ -= std::exchange(call->out_sent, 0), call->out.clear();
    append_prefix(call->out, message.size());
    call->out += message;
    request_bytes_ += kPrefixBytes + message.size();
    const nghttp2_data_provider data{.source = {}, .read_callback = give_data};
    const int error = has_sent_all ? nghttp2_submit_data(session_, NGHTTP2_FLAG_NONE, call->stream, &data) : 0;
    error != 0 ? fail(call, Code::kUnavailable, nghttp2_strerror(error)) : schedule();
  }

  void mark_ready(const StatePtr& call) {
    if (!std::exchange(call->is_ready, true)) ready_.push_back(call);
    schedule();
  }

  void deliver(const StatePtr& call) {
    call->is_ready = false;
    std::string_view rest = call->in;
    while (!call->paused && !call->is_over) {
      const auto message = first_message(rest, kReceivedBytesMax);
      if (!message.ok() || (*message && (*message)->compressed)) {
        rest = {};
        const bool is_large = message.status().code() == ErrorCode::kTooLarge;
        fail(call, is_large ? Code::kResourceExhausted : Code::kInternal,
             message.ok() ? "a message is compressed" : message.status().message());
      } else if (*message) {
        rest.remove_prefix(kPrefixBytes + (*message)->bytes.size());
        call->on_message((*message)->bytes);
      } else if (call->end) {
        if (call->end->ok() && !rest.empty()) fail(call, Code::kInternal, "the last message is incomplete");
        call->is_over = true;
        call->on_end(*call->end);
      } else {
        if (call->held > 0) nghttp2_session_consume_stream(session_, call->stream, std::exchange(call->held, 0));
        break;
      }
    }
    call->in.erase(0, call->in.size() - rest.size());
  }

  // Takes the call off the connection. Its caller still gets the messages that have arrived.
  void end(const StatePtr& call, CallEnd how) {
    call->end = std::move(how);
    call->deadline.cancel();
    request_bytes_ -= std::exchange(call->out, {}).size();
    waiting_.erase(call->number);
    if (running_.erase(call->stream) > 0) {
      nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, call->stream, NGHTTP2_CANCEL);
    }
    mark_ready(call);
  }

  void fail(const StatePtr& call, Code code, std::string_view why) {
    end(call, {.kind = call->stream == 0 ? CallEnd::Kind::kNeverBegan : CallEnd::Kind::kBroken,
               .status = {.code = code, .message = std::string(why)}});
  }

  void fail_waiting(std::string_view why) {
    for (const auto& [number, call] : std::exchange(waiting_, {})) fail(call, Code::kUnavailable, why);
  }

  // --- Callbacks of libnghttp2; `self` is the connection

  static ClientConnection& of(void* self) { return *static_cast<ClientConnection*>(self); }

  // Null if the call has ended.
  StatePtr find(int32_t stream) const {
    const auto found = running_.find(stream);
    return found != running_.end() ? found->second : nullptr;
  }

  static ssize_t give_data(nghttp2_session*, int32_t stream, uint8_t* to, size_t size, uint32_t* flags,
                           nghttp2_data_source*, void* self) {
    const StatePtr call = of(self).find(stream);
    if (call == nullptr) return NGHTTP2_ERR_DEFERRED;
    const size_t count = call->out.copy(reinterpret_cast<char*>(to), size, call->out_sent);
    call->out_sent += count;
    if (call->out_sent == call->out.size()) *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (call->request.stays_open) *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return static_cast<ssize_t>(count);
  }

  static int on_header(nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name_data, size_t name_size,
                       const uint8_t* value_data, size_t value_size, uint8_t, void* self) {
    const StatePtr call = of(self).find(frame->hd.stream_id);
    if (call == nullptr) return 0;
    const std::string_view name = text_of(name_data, name_size);
    const std::string_view value = text_of(value_data, std::min(value_size, kFieldBytesMax));
    if (name == ":status") {
      call->http_status = value;
    } else if (name == "content-type") {
      call->is_grpc = value.starts_with("application/grpc");
    } else if (name == "grpc-status") {
      const int64_t code = parse_integer(value).value_or(-1);
      call->status.code = code >= 0 && code <= static_cast<int>(kLastCode) ? static_cast<Code>(code) : Code::kUnknown;
      call->has_status = true;
    } else if (name == "grpc-message") {
      call->status.message = unescape_message(value);
    } else if (name == "grpc-status-details-bin") {
      absl::Base64Unescape({value.data(), value.size()}, &call->status.details);
    }
    return 0;
  }

  static int on_chunk(nghttp2_session* session, uint8_t, int32_t stream, const uint8_t* data, size_t size, void* self) {
    nghttp2_session_consume_connection(session, size);
    const StatePtr call = of(self).find(stream);
    if (call == nullptr) return 0;
    if (!call->is_grpc) return of(self).refuse_answer(call), 0;
    call->in += text_of(data, size);
    call->held += size;
    of(self).mark_ready(call);
    return 0;
  }

  static int on_frame(nghttp2_session* session, const nghttp2_frame* frame, void* self) {
    ClientConnection& connection = of(self);
    if (!std::exchange(connection.greeted_, true)) connection.keep_alive();
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
    if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0) return 0;
    const StatePtr call = connection.find(frame->hd.stream_id);
    if (call == nullptr) return 0;
    // A stream that both sides have ended needs no reset.
    if (nghttp2_session_get_stream_local_close(session, call->stream) == 1) connection.running_.erase(call->stream);
    call->has_status ? connection.end(call, {.status = std::move(call->status)}) : connection.refuse_answer(call);
    return 0;
  }

  void refuse_answer(const StatePtr& call) {
    fail(call, Code::kInternal, fmt::format("the answer is not gRPC (HTTP status {})", call->http_status));
  }

  static int on_stream_close(nghttp2_session*, int32_t stream, uint32_t error, void* self) {
    const StatePtr call = of(self).find(stream);
    if (call == nullptr) return 0;
    of(self).running_.erase(stream);
    // libnghttp2 also reports the streams beyond a GOAWAY as refused.
    if (error == NGHTTP2_REFUSED_STREAM && call->http_status.empty()) call->stream = 0;
    of(self).fail(call, Code::kUnavailable, fmt::format("the call was reset: {}", nghttp2_http2_strerror(error)));
    return 0;
  }

  env::Loop& loop_;
  const std::string_view scheme_;
  const std::string authority_;
  nghttp2_session* session_ = nullptr;
  std::unique_ptr<env::Stream> stream_;  // null while connecting, and once closed
  env::ScopedTimer keepalive_;
  int silent_intervals_ = 0;                        // that have ended since the last input
  std::map<uint64_t, StatePtr> waiting_;            // by number
  absl::flat_hash_map<int32_t, StatePtr> running_;  // by stream
  std::vector<StatePtr> ready_;                     // calls that may have something to deliver
  uint64_t last_number_ = 0;
  size_t request_bytes_ = 0;
  bool greeted_ = false;    // the server speaks HTTP/2
  bool scheduled_ = false;  // work() will run
  bool closed_ = false;
};

std::unique_ptr<ClientCall> Channel::stream(ClientRequest request, OnMessage on_message, OnEnd on_end) {
  if (connection_ == nullptr || !connection_->takes_calls()) {
    connection_ = std::make_shared<ClientConnection>(loop_, transport_, address_);
    connection_->connect(*transport_.network, address_);
  }
  return connection_->start(std::move(request), std::move(on_message), std::move(on_end));
}

std::unique_ptr<ClientCall> Channel::call(ClientRequest request, OnAnswer on_answer) {
  struct Answer {
    std::string message;
    size_t count = 0;
  };
  const auto answer = std::make_shared<Answer>();
  return stream(
      std::move(request),
      [answer](std::string_view message) {
        if (++answer->count == 1) answer->message = message;
      },
      [answer, done = std::move(on_answer)](const CallEnd& end) mutable {
        if (!end.ok() || answer->count == 1) return done(end, answer->message);
        const std::string why = fmt::format("the answer has {} messages instead of one", answer->count);
        done({.kind = CallEnd::Kind::kBroken, .status = {.code = Code::kInternal, .message = why}}, {});
      });
}

}  // namespace flux::rpc
