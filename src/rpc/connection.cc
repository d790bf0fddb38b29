#include "rpc/connection.h"

#include <absl/strings/escaping.h>
#include <fmt/core.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "rpc/header_fields.h"

namespace flux::rpc {
namespace {

// A client that resets its calls at once can open new ones, while handlers still work on the old ones. With so many
// calls alive for each stream that it may have, new ones are refused (CVE-2023-44487).
constexpr size_t kCallsAlivePerStream = 2;
// Deadlines of many honest calls may pass together, for example while a group has no leader.
constexpr uint64_t kResetsBurst = 10'000;
constexpr uint64_t kResetsPerSecond = 1'000;
constexpr size_t kHeaderBytesMax = 16_KiB;

constexpr int32_t kStreamWindow = 1 << 20;
constexpr int32_t kConnectionWindow = 4 << 20;

// Output that the operating system has not taken. Above this, the rest waits in the calls.
constexpr size_t kUnsentBytesMax = 1_MiB;
// The size of an answer that always finds room: the most calls that a connection can have do not need much for it.
constexpr size_t kSmallAnswerBytes = 1_KiB;
// Frames that wait to be sent, such as answers to pings. A client that does not read them is not served any more.
constexpr size_t kQueuedFramesMax = 10'000;
// Answers that the client has not read. Above this, calls end with an error instead of an answer.
constexpr size_t kAnswerBytesMax = 64_MiB;
// A call with fewer unsent bytes is writable.
constexpr size_t kWritableBytes = 64_KiB;

// In each such time, a request that is not complete must go on by this much.
constexpr Micros kProgressTime = Millis(10'000);
constexpr size_t kProgressBytes = 64_KiB;

constexpr size_t kEarlyPingsMax = 2;

// The texts of the fields that say how a call has ended. Fields point into it.
struct StatusTexts {
  explicit StatusTexts(const CallStatus& status)
      : code(fmt::format("{}", static_cast<int>(status.code))), message(escape_message(status.message)) {
    absl::Base64Escape({status.details.data(), status.details.size()}, &details);
    while (details.ends_with('=')) details.pop_back();
  }
  void add_to(Fields& fields) const {
    fields.push_back(field("grpc-status", code));
    if (!message.empty()) fields.push_back(field("grpc-message", message));
    if (!details.empty()) fields.push_back(field("grpc-status-details-bin", details));
  }
  std::string code;
  std::string message;
  std::string details;
};

// Fields of HTTP/2 and gRPC that no handler needs.
bool is_for_transport(std::string_view name) {
  return name == "te" || name == "user-agent" || name == "accept-encoding" || name == "grpc-accept-encoding" ||
         name == "content-length";
}

}  // namespace

// --- Callbacks of libnghttp2 -----------------------------------------------------------------------------------------

struct Connection::Http2 {
  static Connection& of(void* self) { return *static_cast<Connection*>(self); }
  static Call* call(nghttp2_session* session, int32_t stream) {
    return static_cast<Call*>(nghttp2_session_get_stream_user_data(session, stream));
  }

  static int on_begin_headers(nghttp2_session*, const nghttp2_frame* frame, void* self) {
    return frame->headers.cat == NGHTTP2_HCAT_REQUEST ? of(self).begin_headers(frame->hd.stream_id) : 0;
  }
  static int on_header(nghttp2_session*, const nghttp2_frame*, const uint8_t* name, size_t name_size,
                       const uint8_t* value, size_t value_size, uint8_t, void* self) {
    Connection& connection = of(self);
    if (connection.incoming_ != nullptr) {
      connection.take_header(*connection.incoming_, text_of(name, name_size), text_of(value, value_size));
    }
    return 0;
  }
  static int on_frame(nghttp2_session* session, const nghttp2_frame* frame, void* self) {
    Connection& connection = of(self);
    connection.greeted_ = true;
    if (frame->hd.type == NGHTTP2_PING) {
      connection.take_ping((frame->hd.flags & NGHTTP2_FLAG_ACK) != 0);
      return 0;
    }
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
    Call* const call = Http2::call(session, frame->hd.stream_id);
    if (call == nullptr) return 0;
    const CallPtr kept(call);
    if (connection.incoming_ == call) {
      connection.incoming_ = nullptr;
      connection.begin(*call);
    }
    if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) connection.end_input(*call);
    return 0;
  }
  static int on_data(nghttp2_session*, uint8_t, int32_t stream, const uint8_t* data, size_t size, void* self) {
    of(self).take_data(stream, text_of(data, size));
    return 0;
  }
  static int on_sent(nghttp2_session* session, const nghttp2_frame* frame, void* self) {
    if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA) return 0;
    of(self).early_pings_ = 0;
    // The answer is complete, but the client still sends: without this it would go on (RFC 9113, section 8.1).
    const int32_t stream = frame->hd.stream_id;
    if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
        nghttp2_session_get_stream_remote_close(session, stream) == 0) {
      nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream, NGHTTP2_NO_ERROR);
    }
    return 0;
  }
  static int on_stream_close(nghttp2_session*, int32_t stream, uint32_t, void* self) {
    of(self).end_stream(stream);
    return 0;
  }
  static ssize_t give_data(nghttp2_session*, int32_t, uint8_t* to, size_t size, uint32_t* flags,
                           nghttp2_data_source* source, void* self) {
    return of(self).give_data(*static_cast<Call*>(source->ptr), to, size, flags);
  }

  static const nghttp2_session_callbacks* callbacks() {
    static const nghttp2_session_callbacks* const all = [] {
      nghttp2_session_callbacks* made = nullptr;
      FLUX_CHECK(nghttp2_session_callbacks_new(&made) == 0);
      nghttp2_session_callbacks_set_on_begin_headers_callback(made, on_begin_headers);
      nghttp2_session_callbacks_set_on_header_callback(made, on_header);
      nghttp2_session_callbacks_set_on_frame_recv_callback(made, on_frame);
      nghttp2_session_callbacks_set_on_data_chunk_recv_callback(made, on_data);
      nghttp2_session_callbacks_set_on_frame_send_callback(made, on_sent);
      nghttp2_session_callbacks_set_on_stream_close_callback(made, on_stream_close);
      return made;
    }();
    return all;
  }
  static const nghttp2_option* options(bool checks_headers) {
    const auto make = [](bool checks) {
      nghttp2_option* made = nullptr;
      FLUX_CHECK(nghttp2_option_new(&made) == 0);
      nghttp2_option_set_no_auto_window_update(made, 1);
      nghttp2_option_set_stream_reset_rate_limit(made, kResetsBurst, kResetsPerSecond);
      // Closed streams would only serve the priorities of RFC 7540.
      nghttp2_option_set_no_closed_streams(made, 1);
      nghttp2_option_set_no_http_messaging(made, checks ? 0 : 1);
      return made;
    };
    static const nghttp2_option* const kStrict = make(true);
    static const nghttp2_option* const kLenient = make(false);
    return checks_headers ? kStrict : kLenient;
  }
};

// --- The connection --------------------------------------------------------------------------------------------------

Connection::Connection(env::Loop& loop, const Methods& methods, const ServerOptions& options, LoopStats& stats,
                       std::unique_ptr<env::Stream> stream, std::unique_ptr<Guard> guard,
                       std::function<void()> on_closed)
    : loop_(loop),
      methods_(methods),
      options_(options),
      stats_(stats),
      stream_(std::move(stream)),
      guard_(std::move(guard)),
      on_closed_(std::move(on_closed)),
      waiting_bytes_(options.waiting_bytes) {}

Connection::~Connection() { nghttp2_session_del(session_); }

env::StreamOptions Connection::stream_options() {
  // libnghttp2 consumes all input at once.
  return {.unconsumed_bytes_max = 1_MiB, .high_water_bytes = kUnsentBytesMax / 2};
}

void Connection::start() {
  FLUX_CHECK(
      nghttp2_session_server_new2(&session_, Http2::callbacks(), this, Http2::options(options_.checks_headers)) == 0);
  const nghttp2_settings_entry settings[] = {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, options_.streams_max},
                                             {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, kHeaderBytesMax}};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings, std::size(settings));
  stream_->set_handler(this);
  watch_progress();
  pump();
}

size_t Connection::on_data(env::Stream&, std::string_view data) {
  if (closing_) return data.size();
  received_ += data.size();
  busy_ = true;
  const ssize_t taken = nghttp2_session_mem_recv(session_, reinterpret_cast<const uint8_t*>(data.data()), data.size());
  busy_ = false;
  if (nghttp2_session_get_outbound_queue_size(session_) > kQueuedFramesMax) {
    shut_down(NGHTTP2_ENHANCE_YOUR_CALM, "too many frames wait to be read");
  }
  if (taken < 0) shut_down(NGHTTP2_PROTOCOL_ERROR, nghttp2_strerror(static_cast<int>(taken)));
  pump();
  return data.size();
}

void Connection::on_drained(env::Stream&) { pump(); }

void Connection::abandon() {
  on_closed_ = [] {};
  on_closed(*stream_, Status());
}

void Connection::on_closed(env::Stream&, const Status&) {
  const boost::intrusive_ptr<Connection> self(this);
  closing_ = true;
  loop_.cancel(progress_timer_);
  stream_.reset();
  const auto calls = std::exchange(calls_, {});
  for (const auto& [stream, call] : calls) drop(*call);
  waiting_bytes_.set(0);
  guard_.reset();  // it may have calls that wait for it
  on_closed_();
}

void Connection::drain() {
  if (closing_ || std::exchange(draining_, true)) return;
  // The client may have begun more calls before it learns of this. A ping shows when it knows.
  nghttp2_submit_shutdown_notice(session_);
  nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
  pump();
}

void Connection::take_ping(bool is_answer) {
  if (is_answer) {  // only drain() sends a ping
    if (!draining_ || std::exchange(refuses_, true)) return;
    const int32_t last = nghttp2_session_get_last_proc_stream_id(session_);
    nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, last, NGHTTP2_NO_ERROR, nullptr, 0);
    return;
  }
  const MonoTime now = loop_.now();
  const bool is_early = last_ping_ && now - *last_ping_ < options_.ping_interval;
  last_ping_ = now;
  // Clients know this text, and then send fewer pings.
  if (is_early && ++early_pings_ > kEarlyPingsMax) shut_down(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
}

void Connection::shut_down(uint32_t error, std::string_view why) {
  const int32_t last = nghttp2_session_get_last_proc_stream_id(session_);
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, last, error, reinterpret_cast<const uint8_t*>(why.data()),
                        why.size());
  closing_ = refuses_ = true;
}

void Connection::pump() {
  if (busy_ || ended_ || stream_ == nullptr) return;
  busy_ = true;
  bool wrote = false;
  ssize_t size = 1;
  while (size > 0 && stream_->unsent_bytes() < kUnsentBytesMax) {
    const uint8_t* data = nullptr;
    size = nghttp2_session_mem_send(session_, &data);
    if (size <= 0) continue;
    stream_->outbox().append(text_of(data, static_cast<size_t>(size)));
    wrote = true;
  }
  busy_ = false;
  if (wrote) stream_->wrote();
  count_waiting();
  const bool done = nghttp2_session_want_read(session_) == 0 && nghttp2_session_want_write(session_) == 0;
  if (size >= 0 && !done && !closing_) return;
  closing_ = ended_ = true;
  stream_->close_after_flush();
  loop_.cancel(progress_timer_);  // the client has the whole time to read the last bytes
  watching_ = false;
  watch_progress();
}

void Connection::count_waiting() { waiting_bytes_.set(stream_->unsent_bytes() + input_bytes_ + answer_bytes_); }

void Connection::watch_progress() {
  if (watching_) return;
  watching_ = true;
  received_ = 0;
  progress_timer_ = loop_.call_after(kProgressTime, [this] { check_progress(); });
}

void Connection::check_progress() {
  watching_ = false;
  const MonoTime now = loop_.now();
  const bool header_is_late = incoming_ != nullptr && now - incoming_->begun_ >= kProgressTime;
  // `closing_`: the client does not read the last bytes.
  const bool is_stranger = !wide_ && guard_ != nullptr && !guard_->may_stay(stream_->peer_name());
  if (closing_ || !greeted_ || header_is_late || is_stranger) return on_closed(*stream_, Status());
  std::vector<CallPtr> late;
  bool incomplete = false;
  for (const auto& [stream, call] : calls_) {
    if (call->input_ended_ || call->receiver_ != nullptr) continue;
    incomplete = true;
    if (now - call->begun_ >= kProgressTime && received_ < kProgressBytes) late.push_back(call);
  }
  for (const CallPtr& call : late) refuse(*call, Status(ErrorCode::kTimeout, "the request did not arrive in time"));
  if (incomplete) watch_progress();
}

// --- Requests --------------------------------------------------------------------------------------------------------

int Connection::begin_headers(int32_t stream) {
  incoming_ = nullptr;
  if (refuses_ || calls_alive_ >= kCallsAlivePerStream * options_.streams_max) {
    return nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream, NGHTTP2_REFUSED_STREAM);
  }
  const CallPtr call(new Call(*this, stream));
  nghttp2_session_set_stream_user_data(session_, stream, call.get());
  calls_.emplace(stream, call);
  call->begun_ = loop_.now();
  incoming_ = call.get();
  watch_progress();
  return 0;
}

void Connection::take_header(Call& call, std::string_view name, std::string_view value) {
  constexpr size_t kFieldBytes = 32;  // RFC 9113, section 6.5.2
  call.header_bytes_ += name.size() + value.size() + kFieldBytes;
  if (call.header_bytes_ > kHeaderBytesMax) {
    call.refusal_ = Status(ErrorCode::kOverloaded, fmt::format("the metadata has more than {} bytes", kHeaderBytesMax));
    return;
  }
  if (name == ":path") {
    const auto found = methods_.find(value);
    if (found != methods_.end()) {
      call.method_ = &*found;
    } else if (call.refusal_.ok()) {
      call.refusal_ = Status(ErrorCode::kUnsupported, fmt::format("there is no method {}", value));
    }
  } else if (name == ":method") {
    call.is_post_ = value == "POST";
  } else if (name == "content-type") {
    constexpr std::string_view kType = "application/grpc";
    call.is_grpc_ = value.starts_with(kType) &&
                    (value.size() == kType.size() || value[kType.size()] == '+' || value[kType.size()] == ';');
  } else if (name == "grpc-timeout") {
    if (const std::optional<Micros> timeout = parse_timeout(value)) {
      call.deadline_ = loop_.now() + *timeout;
    } else {
      call.refusal_ = Status(ErrorCode::kInvalidArgument, "grpc-timeout is malformed");
    }
  } else if (name == "grpc-encoding") {
    if (value == "identity" || value == "gzip" || value == "deflate") return;
    call.refusal_ = Status(ErrorCode::kUnsupported, fmt::format("messages cannot be compressed with {}", value));
    call.add_header("grpc-accept-encoding", "identity,gzip,deflate");
  } else if (!name.starts_with(':') && !is_for_transport(name)) {
    call.metadata_.emplace_back(name, value);
  }
}

void Connection::begin(Call& call) {
  ++stats_.calls;
  if (!call.is_post_ || !call.is_grpc_) {
    call.http_refusal_ = call.is_post_ ? 415 : 405;
    return call.finish({.code = Code::kInvalidArgument, .message = "this port takes gRPC calls only"});
  }
  input_bytes_ += call.counted_header_bytes_ = call.header_bytes_;
  if (!call.refusal_.ok()) return refuse(call, call.refusal_);
  if (call.method_ == nullptr) return refuse(call, Status(ErrorCode::kUnsupported, "the call names no method"));
  if (call.deadline_ != MonoTime::infinite()) {
    call.deadline_timer_ = loop_.call_at(call.deadline_, [kept = CallPtr(&call)] {
      env::Task cancelled = std::exchange(kept->cancelled_, nullptr);
      kept->finish({.code = Code::kDeadlineExceeded, .message = "the deadline of the call has passed"});
      if (cancelled) cancelled();
    });
  }
  if (guard_ == nullptr) return admit(call, {});
  guard_->admit(CallPtr(&call),
                [kept = CallPtr(&call)](CallStatus decision) { kept->connection_->admit(*kept, std::move(decision)); });
}

void Connection::admit(Call& call, CallStatus decision) {
  if (!call.open_) return;
  if (decision.code != Code::kOk) return call.finish(std::move(decision));
  call.admitted_ = true;
  if (call.method_->second.bytes_max == 0) widen_windows();
  if (call.method_->second.receive) call.receiver_ = call.method_->second.receive(call);
  if (!call.open_) return;
  // The rest is for calls that had to wait for this.
  if (call.held_ > 0) nghttp2_session_consume_stream(session_, call.stream_, std::exchange(call.held_, 0));
  if (call.receiver_ != nullptr) {
    if (!call.in_.empty() || call.input_ended_) give_messages(call);
  } else if (call.input_ended_) {
    give_single_message(call);
  }
  pump();
}

void Connection::widen_windows() {
  if (std::exchange(wide_, true)) return;
  const nghttp2_settings_entry window{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kStreamWindow};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &window, 1);
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kConnectionWindow);
}

void Connection::take_data(int32_t stream, std::string_view data) {
  const CallPtr call(Http2::call(session_, stream));
  nghttp2_session_consume_connection(session_, data.size());
  if (call == nullptr || !call->open_) return;
  call->in_ += data;
  input_bytes_ += data.size();
  if (call->paused_ || !call->admitted_) {
    call->held_ += data.size();
  } else {
    nghttp2_session_consume_stream(session_, stream, data.size());
  }
  if (input_bytes_ > ByteShare::kSmallBytes && waiting_bytes_.is_budget_exceeded()) {
    return refuse(*call, Status(ErrorCode::kOverloaded, "the clients of this node have too many bytes under way"));
  }
  if (call->receiver_ != nullptr) return give_messages(*call);
  if (call->admitted_) check_single_message(*call);
}

void Connection::end_input(Call& call) {
  call.input_ended_ = true;
  if (!call.open_ || !call.admitted_) return;
  call.receiver_ != nullptr ? give_messages(call) : give_single_message(call);
}

size_t Connection::bytes_max(const Call& call) const {
  const size_t own = call.method_->second.bytes_max;
  return own == 0 ? options_.message_bytes_max : own;
}

// Refuses what is too large before it has arrived.
void Connection::check_single_message(Call& call) {
  const auto message = first_message(call.in_, bytes_max(call));
  if (!message.ok()) return refuse(call, message.status());
  if (*message && (*message)->bytes.size() + kPrefixBytes < call.in_.size()) {
    refuse(call, Status(ErrorCode::kInvalidArgument, "this method takes one message"));
  }
}

void Connection::give_single_message(Call& call) {
  const std::string in = std::exchange(call.in_, {});
  input_bytes_ -= in.size();
  const auto message = first_message(in, bytes_max(call));
  if (!message.ok()) return refuse(call, message.status());
  if (!*message) return refuse(call, Status(ErrorCode::kInvalidArgument, "the message is missing or incomplete"));
  std::string storage;
  const std::optional<std::string_view> bytes = expand(call, **message, storage);
  if (bytes) call.method_->second.take(CallPtr(&call), *bytes);
}

void Connection::give_messages(Call& call) {
  if (call.giving_) return;  // the loop below goes on
  call.giving_ = true;
  size_t given = 0;
  std::string storage;
  while (call.open_ && !call.paused_) {
    const auto message = first_message(std::string_view(call.in_).substr(given), bytes_max(call));
    if (!message.ok()) {
      refuse(call, message.status());
    } else if (*message) {
      given += kPrefixBytes + (*message)->bytes.size();
      if (const auto bytes = expand(call, **message, storage)) call.receiver_->on_message(*bytes);
    } else if (!call.input_ended_) {
      break;
    } else if (given < call.in_.size()) {
      refuse(call, Status(ErrorCode::kInvalidArgument, "the last message is incomplete"));
    } else {
      if (!std::exchange(call.told_end_, true)) call.receiver_->on_end();
      break;
    }
  }
  if (!call.open_) given = call.in_.size();
  call.in_.erase(0, given);
  input_bytes_ -= given;
  call.giving_ = false;
}

std::optional<std::string_view> Connection::expand(Call& call, const Framed& message, std::string& storage) {
  call.was_compressed_ = message.compressed;
  if (!message.compressed) return message.bytes;
  Result<std::string> expanded = decompress(message.bytes, bytes_max(call));
  if (!expanded.ok()) {
    refuse(call, expanded.status());
    return std::nullopt;
  }
  storage = std::move(expanded).value();
  return storage;
}

void Connection::refuse(Call& call, const Status& why) {
  const Code code = why.code() == ErrorCode::kUnsupported       ? Code::kUnimplemented
                    : why.code() == ErrorCode::kInvalidArgument ? Code::kInternal  // as all implementations have it
                    : why.code() == ErrorCode::kTimeout         ? Code::kDeadlineExceeded
                                                                : Code::kResourceExhausted;
  call.finish({.code = code, .message = why.message()});
}

// --- Answers ---------------------------------------------------------------------------------------------------------

bool Connection::has_room(size_t bytes) const {
  if (bytes <= kSmallAnswerBytes) return true;
  const size_t most = waiting_bytes_.is_budget_exceeded() ? ByteShare::kSmallBytes : kAnswerBytesMax;
  return answer_bytes_ + stream_->unsent_bytes() <= most;
}

void Connection::submit(Call& call) {
  call.answering_ = true;
  Fields fields;
  if (call.http_refusal_ != 0) {
    const std::string status = fmt::format("{}", call.http_refusal_);
    fields.push_back(field(":status", status));
    nghttp2_submit_response(session_, call.stream_, fields.data(), fields.size(), nullptr);
    return;
  }
  fields.push_back(field(":status", "200"));
  fields.push_back(field("content-type", "application/grpc"));
  for (const auto& [name, value] : call.headers_) fields.push_back(field(name, value));
  if (call.open_ || !call.out_.empty()) {
    const nghttp2_data_provider data{.source = {.ptr = &call}, .read_callback = Http2::give_data};
    nghttp2_submit_response(session_, call.stream_, fields.data(), fields.size(), &data);
    return;
  }
  // A call that ends without a message has one header only: clients would lose the status otherwise.
  const StatusTexts status(call.status_);
  status.add_to(fields);
  for (const auto& [name, value] : call.trailers_) fields.push_back(field(name, value));
  nghttp2_submit_response(session_, call.stream_, fields.data(), fields.size(), nullptr);
}

void Connection::submit_trailers(Call& call) {
  Fields fields;
  const StatusTexts status(call.status_);
  status.add_to(fields);
  for (const auto& [name, value] : call.trailers_) fields.push_back(field(name, value));
  nghttp2_submit_trailer(session_, call.stream_, fields.data(), fields.size());
}

ssize_t Connection::give_data(Call& call, uint8_t* to, size_t size, uint32_t* flags) {
  const size_t count = std::min(size, call.unsent_bytes());
  std::memcpy(to, call.out_.data() + call.out_sent_, count);
  call.out_sent_ += count;
  answer_bytes_ -= count;
  if (call.unsent_bytes() < kWritableBytes && call.writable_) {
    // Not from inside libnghttp2: the task may send more.
    loop_.post([kept = CallPtr(&call)] {
      if (kept->open_ && kept->writable_) std::exchange(kept->writable_, nullptr)();
    });
  }
  if (call.unsent_bytes() > 0) return static_cast<ssize_t>(count);
  call.out_ = {};
  call.out_sent_ = 0;
  if (!call.open_) {
    // The trailers follow, and they end the stream.
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    submit_trailers(call);
  } else if (count == 0) {
    call.waits_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  return static_cast<ssize_t>(count);
}

void Connection::go_on(Call& call) {
  if (stream_ == nullptr || !calls_.contains(call.stream_)) return;
  if (!call.answering_) {
    submit(call);
  } else if (std::exchange(call.waits_, false)) {
    nghttp2_session_resume_data(session_, call.stream_);
  }
  pump();
}

void Connection::end_stream(int32_t stream) {
  const auto found = calls_.find(stream);
  if (found == calls_.end()) return;
  const CallPtr call = found->second;
  calls_.erase(found);
  if (incoming_ == call.get()) incoming_ = nullptr;
  drop(*call);
}

void Connection::drop(Call& call) {
  if (call.open_ && call.admitted_ && guard_ != nullptr) guard_->ended(call, Code::kCancelled);
  call.open_ = false;
  input_bytes_ -= std::exchange(call.counted_header_bytes_, 0);
  answer_bytes_ -= call.unsent_bytes();
  call.out_ = {};
  call.out_sent_ = 0;
  if (!call.giving_) {  // otherwise a receiver still reads it
    input_bytes_ -= call.in_.size();
    call.in_ = {};
  }
  loop_.cancel(call.deadline_timer_);
  call.writable_ = nullptr;
  if (call.cancelled_) std::exchange(call.cancelled_, nullptr)();
}

// --- Calls -----------------------------------------------------------------------------------------------------------

Call::Call(Connection& connection, int32_t stream) : connection_(&connection), stream_(stream) {
  ++connection.calls_alive_;
}

Call::~Call() { --connection_->calls_alive_; }

void Call::destroy(Call* call) { delete call; }

std::optional<std::string_view> Call::metadata(std::string_view name) const {
  for (const auto& [known, value] : metadata_) {
    if (known == name) return value;
  }
  return std::nullopt;
}

std::string_view Call::path() const { return method_->first; }

env::Loop& Call::loop() const { return connection_->loop_; }

std::string Call::peer_name() const {
  return std::string(connection_->stream_ != nullptr ? connection_->stream_->peer_name() : std::string_view());
}

std::string Call::peer_address() const {
  return connection_->stream_ != nullptr ? connection_->stream_->peer_address() : std::string();
}

bool Call::add_message(size_t size, Write write) {
  if (!open_) return false;
  if (!connection_->has_room(size)) {
    finish({.code = Code::kResourceExhausted, .message = "too many answers wait to be read; ask for less at once"});
    return false;
  }
  const size_t before = out_.size();
  append_prefix(out_, size);
  out_.resize(out_.size() + size);
  write(out_.data() + before + kPrefixBytes);
  connection_->answer_bytes_ += out_.size() - before;
  return true;
}

void Call::send(size_t size, Write write) {
  if (add_message(size, write)) connection_->go_on(*this);
}

void Call::answer(size_t size, Write write) {
  if (add_message(size, write)) finish();
}

void Call::begin_message(size_t size) {
  std::string prefix;
  append_prefix(prefix, size);
  append(prefix);
}

void Call::append(std::string_view bytes) {
  if (!open_) return;
  // The output of a busy stream may never run empty.
  if (out_sent_ > out_.size() / 2) out_.erase(0, std::exchange(out_sent_, 0));
  out_ += bytes;
  connection_->answer_bytes_ += bytes.size();
}

void Call::flush() {
  if (open_) connection_->go_on(*this);
}

bool Call::is_writable() const { return unsent_bytes() < kWritableBytes; }

void Call::finish(CallStatus status) {
  if (!open_) return;
  open_ = false;
  cancelled_ = nullptr;
  status_ = std::move(status);
  if (status_.code != Code::kOk) ++connection_->stats_.errors;
  if (admitted_ && connection_->guard_ != nullptr) connection_->guard_->ended(*this, status_.code);
  connection_->loop_.cancel(deadline_timer_);
  connection_->go_on(*this);
}

void Call::when_writable(env::Task task) {
  if (!open_) return;
  writable_ = std::move(task);
  if (unsent_bytes() >= kWritableBytes) return;
  loop().post([kept = CallPtr(this)] {
    if (kept->open_ && kept->writable_) std::exchange(kept->writable_, nullptr)();
  });
}

void Call::resume_messages() {
  paused_ = false;
  if (!open_) return;
  nghttp2_session_consume_stream(connection_->session_, stream_, std::exchange(held_, 0));
  connection_->give_messages(*this);
  connection_->pump();
}

}  // namespace flux::rpc
