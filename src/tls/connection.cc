#include "tls/connection.h"

#include <fmt/core.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstring>
#include <utility>

namespace flux::tls {
namespace {

// The most plain text in one record.
constexpr size_t kRecordBytes = SSL3_RT_MAX_PLAIN_LENGTH;
// A turn of the loop gives a stream this much input at once, and then all of it is decrypted into one piece.
constexpr size_t kScratchBytes = 64_KiB + kRecordBytes;
// Output that is encrypted in one go. It should fit into a cache of the processor.
constexpr size_t kEncryptBytes = 128_KiB;
// After this much output, other streams get their turn: encrypting it takes almost a millisecond.
constexpr size_t kTurnBytesMax = 1_MiB;
// The stream below keeps input only while the handler pauses.
constexpr size_t kInnerUnconsumedMax = 1_MiB;
// The stream below has at most kEncryptBytes of other output.
constexpr size_t kAnswersBytesMax = 1_MiB;
// How long a client that was refused may take to go.
constexpr Micros kRefusalTime = Millis(1'000);
// A buffer with more capacity than this is freed once it is empty.
constexpr size_t kKeptCapacity = 4_KiB;
// Less than this is not worth moving the rest of a buffer for.
constexpr size_t kErasedBytesMin = 256_KiB;

// Where each thread decrypts. Its contents matter only during one call, so idle connections need no memory for it.
char* scratch() {
  thread_local const std::unique_ptr<char[]> bytes(new char[kScratchBytes]);
  return bytes.get();
}

}  // namespace

// The functions that OpenSSL calls.
struct Callbacks {
  // Input and output go directly from and to the buffers of the stream below.
  static int read(BIO* bio, char* out, int size) {
    std::string_view& input = static_cast<Connection*>(BIO_get_data(bio))->input_;
    BIO_clear_retry_flags(bio);
    if (input.empty()) {
      BIO_set_retry_read(bio);
      return -1;
    }
    const size_t taken = std::min(input.size(), static_cast<size_t>(size));
    std::memcpy(out, input.data(), taken);
    input.remove_prefix(taken);
    return static_cast<int>(taken);
  }
  static int write(BIO* bio, const char* data, int size) {
    Connection& connection = *static_cast<Connection*>(BIO_get_data(bio));
    connection.inner_->outbox().append(data, static_cast<size_t>(size));
    connection.has_answered_ = true;
    return size;
  }
  static long control(BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1 : 0; }
  static BIO* make_bio(Connection& connection) {
    static BIO_METHOD* const kMethod = [] {
      BIO_METHOD* const method = BIO_meth_new(BIO_TYPE_SOURCE_SINK | BIO_get_new_index(), "env::Stream");
      BIO_meth_set_read(method, read);
      BIO_meth_set_write(method, write);
      BIO_meth_set_ctrl(method, control);
      return method;
    }();
    BIO* const bio = BIO_new(kMethod);
    BIO_set_data(bio, &connection);
    BIO_set_init(bio, 1);
    return bio;
  }

  // The chain of certificates was checked. The options may want more of the other side.
  static int verify(int is_valid, X509_STORE_CTX* check) {
    const void* const ssl = X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx());
    is_valid = judge_revocation(is_valid, check);
    if (is_valid != 1 || X509_STORE_CTX_get_error_depth(check) != 0) return is_valid;
    auto* const owner = static_cast<SslOwner*>(SSL_get_ex_data(static_cast<const SSL*>(ssl), 0));
    if (static_cast<Connection*>(owner)->is_welcome(X509_STORE_CTX_get0_cert(check))) return 1;
    X509_STORE_CTX_set_error(check, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
  }
};

// The stream that the handler owns. Destroying it closes the connection.
class Connection::Stream final : public env::Stream {
 public:
  explicit Stream(std::shared_ptr<Connection> connection) : it_(std::move(connection)) { it_->owner_ = this; }
  ~Stream() override { it_->detach(); }

  void set_handler(env::StreamHandler* handler) override { it_->set_handler(handler); }
  std::string& outbox() override { return it_->outbox(); }
  void wrote() override { it_->wrote(); }
  size_t unsent_bytes() const override { return it_->unsent_bytes(); }
  size_t input_capacity() const override { return it_->input_capacity(); }
  void pause_reading() override { it_->pause_reading(); }
  void resume_reading() override { it_->resume_reading(); }
  void close_after_flush() override { it_->close_after_flush(); }
  std::string peer_address() const override { return it_->inner().peer_address(); }
  std::string local_address() const override { return it_->inner().local_address(); }
  std::string_view peer_name() const override { return it_->peer_name(); }

 private:
  const std::shared_ptr<Connection> it_;
};

// --- Beginning -------------------------------------------------------------------------------------------------------

env::StreamOptions Connection::inner_options(const env::StreamOptions& options) {
  return {.unconsumed_bytes_max = kInnerUnconsumedMax, .high_water_bytes = options.high_water_bytes};
}

std::unique_ptr<env::Stream> Connection::accept(std::shared_ptr<Purpose> purpose, env::Loop& loop,
                                                std::unique_ptr<env::Stream> inner, const env::StreamOptions& options,
                                                Micros timeout) {
  const std::shared_ptr<Connection> connection(
      new Connection(std::move(purpose), loop, std::move(inner), options, Role::kServer));
  auto stream = std::make_unique<Stream>(connection);
  connection->start(timeout);
  return stream;
}

void Connection::connect(std::shared_ptr<Purpose> purpose, env::Loop& loop, std::unique_ptr<env::Stream> inner,
                         const env::StreamOptions& options, Micros timeout, const env::Address& address,
                         env::ConnectFn done) {
  const std::shared_ptr<Connection> connection(
      new Connection(std::move(purpose), loop, std::move(inner), options, Role::kClient));
  connection->connected_ = std::move(done);
  connection->expect_host(address);
  connection->start(timeout);
  connection->shake_hands();
  connection->inner_->wrote();
}

Connection::Connection(std::shared_ptr<Purpose> purpose, env::Loop& loop, std::unique_ptr<env::Stream> inner,
                       const env::StreamOptions& options, Role role)
    : purpose_(std::move(purpose)),
      loaded_(purpose_->context->loaded()),
      loop_(loop),
      inner_(std::move(inner)),
      options_(options),
      role_(role),
      ssl_(SSL_new(loaded_->ssl.get())),
      may_give_ticket_(!purpose_->context->options().between_nodes()) {
  FLUX_CHECK(ssl_ != nullptr, "{}", take_error());
  SSL* const ssl = ssl_.get();
  SSL_set_ex_data(ssl, 0, static_cast<SslOwner*>(this));
  BIO* const bio = Callbacks::make_bio(*this);
  SSL_set_bio(ssl, bio, bio);
  const ContextOptions& context = purpose_->context->options();
  const bool between_nodes = context.between_nodes();
  int mode = SSL_VERIFY_PEER;
  if (role == Role::kServer) {
    SSL_set_accept_state(ssl);
    const auto of_clients = between_nodes ? ClientCertificates::kRequired : context.of_clients;
    if (of_clients == ClientCertificates::kIgnored) mode = SSL_VERIFY_NONE;
    if (of_clients == ClientCertificates::kRequired) mode |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
  } else {
    SSL_set_connect_state(ssl);
    std::string offered;
    for (const std::string& each : protocols()) offered += static_cast<char>(each.size()) + each;
    SSL_set_alpn_protos(ssl, reinterpret_cast<const unsigned char*>(offered.data()),
                        static_cast<unsigned int>(offered.size()));
  }
  const bool wants_more = between_nodes || !context.allowed_names.empty() || !context.allowed_hosts.empty();
  SSL_set_verify(ssl, mode, wants_more ? Callbacks::verify : nullptr);
}

void Connection::start(Micros timeout) {
  inner_->set_handler(this);
  // The timer keeps the connection of a client until it is open.
  timer_ = loop_.call_after(timeout, [self = shared_from_this()] {
    self->finish(Status(ErrorCode::kTimeout, "the TLS handshake did not end in time"));
  });
}

void Connection::expect_host(const env::Address& address) {
  address_ = address.to_string();
  host_ = address.host;
  if (!loaded_->self.node.empty()) return;  // the name of the node matters, not its address
  SSL* const ssl = ssl_.get();
  if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host_.c_str()) != 1) {
    ERR_clear_error();
    SSL_set1_host(ssl, host_.c_str());
    SSL_ctrl(ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, host_.data());
  }
  if (const SessionPtr session = purpose_->find_session(address_)) SSL_set_session(ssl, session.get());
}

void Connection::shake_hands() {
  const int result = SSL_do_handshake(ssl_.get());
  if (result == 1) return opened();
  if (waits_for_input(result)) return;
  Status why = take_failure();
  const bool speaks_tls = SSL_get_current_cipher(ssl_.get()) != nullptr;
  if (role_ == Role::kServer && speaks_tls) return refuse(std::move(why));
  finish(std::move(why));
}

// Refuses a client that speaks TLS, and tells it why. The client may already have sent a request. If the connection
// were closed with this request unread, the system would throw away the answer (RST). So the client gets time to go
// itself.
void Connection::refuse(Status why) {
  purpose_->refuse(inner_->peer_address(), why, loop_.now());
  state_ = State::kRefused;
  refused_ = std::move(why);
  loop_.cancel(timer_);
  timer_ = loop_.call_after(kRefusalTime, [self = shared_from_this()] { self->finish(self->refused_); });
}

// Returns whether a call of OpenSSL with this result only needs more input.
bool Connection::waits_for_input(int result) const {
  // SSL_get_error() searches the thread's queue of errors, which costs more than the rest. So it is asked only in a
  // handshake and after a failure.
  if (SSL_in_init(ssl_.get()) == 0) return SSL_want(ssl_.get()) == SSL_READING;
  return SSL_get_error(ssl_.get(), result) == SSL_ERROR_WANT_READ;
}

void Connection::opened() {
  state_ = State::kOpen;
  loop_.cancel(timer_);
  if (purpose_->context->options().names_clients) {
    const X509* const certificate = SSL_get0_peer_certificate(ssl_.get());
    if (certificate != nullptr) peer_name_ = name_part(certificate, NID_commonName);
  }
  if (role_ == Role::kServer) {
    ++purpose_->accepted;
  } else {
    std::exchange(connected_, nullptr)(std::unique_ptr<env::Stream>(std::make_unique<Stream>(shared_from_this())));
  }
  if (state_ == State::kOpen && (!outbox_.empty() || closing_)) wrote();
}

bool Connection::is_welcome(X509* certificate) {
  const ContextOptions& options = purpose_->context->options();
  const std::string name = name_part(certificate, NID_commonName);
  const auto is_for = [&](const std::string& host) {
    return X509_check_ip_asc(certificate, host.c_str(), 0) == 1 ||
           X509_check_host(certificate, host.data(), host.size(), X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, nullptr) == 1;
  };
  const bool is_listed = (options.allowed_names.empty() || std::ranges::contains(options.allowed_names, name)) &&
                         (options.allowed_hosts.empty() || std::ranges::any_of(options.allowed_hosts, is_for));
  if (role_ == Role::kServer && !is_listed)
    return refusal_ = fmt::format("the certificate of '{}' has none of the allowed names", name), false;
  if (!options.between_nodes()) return true;
  if (!loaded_->self.node.empty()) return is_node_of_cluster(certificate);
  // One authority often signs for members and for their clients, which must not pass as members.
  if (X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 0) == 1) return true;
  return refusal_ = fmt::format("'{}' has the certificate of a client", name), false;
}

bool Connection::is_node_of_cluster(const X509* certificate) {
  const std::optional<NodeName> name = NodeName::of(certificate);
  if (!name) {
    refusal_ = fmt::format("'{}' has no certificate of a node", name_part(certificate, NID_commonName));
  } else if (name->cluster != loaded_->self.cluster) {
    refusal_ = fmt::format("node '{}' has a certificate for cluster '{}', not '{}'", name->node, name->cluster,
                           loaded_->self.cluster);
  } else {
    peer_name_ = name->node;
    return true;
  }
  return false;
}

// --- Input -----------------------------------------------------------------------------------------------------------

size_t Connection::on_data(env::Stream&, std::string_view data) {
  if (state_ == State::kRefused) return data.size();
  const std::shared_ptr<Connection> self = shared_from_this();  // the handler may destroy its stream
  input_ = data;
  has_answered_ = false;
  if (state_ == State::kHandshake) shake_hands();
  if (state_ == State::kOpen) read();
  const size_t left = std::exchange(input_, {}).size();
  if (state_ == State::kClosed) return data.size();
  if (has_answered_) inner_->wrote();
  if (state_ == State::kRefused) return data.size();
  if (left > 0) hold();
  // OpenSSL answers some messages of the protocol. The other side must not fill our memory with these answers.
  if (has_answered_ && inner_->unsent_bytes() > kAnswersBytesMax) {
    finish(Status(ErrorCode::kTooLarge, "the other side does not read the answers to its TLS messages"));
  }
  return data.size() - left;
}

void Connection::read() {
  while (reads() && !input_.empty() && !input_ended_) {
    size_t filled = 0;
    int got = 1;
    while (got > 0 && !input_.empty() && kScratchBytes - filled >= kRecordBytes) {
      got = SSL_read(ssl_.get(), scratch() + filled, static_cast<int>(kScratchBytes - filled));
      if (got > 0) filled += static_cast<size_t>(got);
    }
    const bool has_failed = got <= 0 && !waits_for_input(got);
    // OpenSSL also says that the input has ended after an alert, but then it is in its state for errors.
    if (has_failed && SSL_in_init(ssl_.get()) == 0) input_ended_ = true;
    const Status failure = has_failed && !input_ended_ ? take_failure() : Status();
    if (filled > 0) deliver({scratch(), filled});
    if (state_ == State::kOpen && !failure.ok()) return finish(failure);
  }
  if (input_ended_) input_ = {};
  tell_end();
}

void Connection::deliver(std::string_view data) {
  if (unconsumed_.empty()) {
    const size_t consumed = hand_over(data);
    if (consumed < data.size() && state_ == State::kOpen) unconsumed_.assign(data.substr(consumed));
  } else {
    unconsumed_.append(data);
    deliver_unconsumed();
  }
  if (unconsumed_.size() > options_.unconsumed_bytes_max) {
    finish(Status(ErrorCode::kTooLarge, "input grew over the limit before it was complete"));
  }
}

size_t Connection::hand_over(std::string_view data) {
  const size_t consumed = handler_->on_data(*owner_, data);
  FLUX_CHECK(consumed <= data.size());
  return consumed;
}

void Connection::deliver_unconsumed() {
  const size_t consumed = hand_over(unconsumed_);
  if (consumed == unconsumed_.size()) {
    unconsumed_.clear();
    if (unconsumed_.capacity() > kKeptCapacity) unconsumed_.shrink_to_fit();
  } else {
    unconsumed_.erase(0, consumed);
  }
}

void Connection::tell_end() {
  if (!input_ended_ || !reads() || std::exchange(told_end_, true)) return;
  if (!closing_ && !handler_->on_input_end(*owner_)) finish({});
}

// The other side has closed the connection, or its sending side.
bool Connection::on_input_end(env::Stream&) { return (told_end_ || closing_) && state_ == State::kOpen; }

void Connection::on_closed(env::Stream&, const Status& reason) {
  if (state_ == State::kClosed) return;
  const std::shared_ptr<Connection> self = shared_from_this();
  const State before = std::exchange(state_, State::kClosed);
  loop_.cancel(timer_);
  if (before == State::kRefused) return tell_closed(refused_);
  if (before == State::kOpen || role_ == Role::kServer) return tell_closed(reason);
  tell_closed(reason.ok() ? Status(ErrorCode::kUnavailable, "the connection was closed during the TLS handshake")
                          : reason);
}

void Connection::set_handler(env::StreamHandler* handler) {
  handler_ = handler;
  if (held_) go_on_later();
}

void Connection::pause_reading() {
  paused_ = true;
  if (state_ == State::kOpen) hold();  // the handshake needs input
}

void Connection::resume_reading() {
  if (std::exchange(paused_, false)) go_on_later();
}

void Connection::hold() {
  if (!std::exchange(held_, true)) inner_->pause_reading();
}

void Connection::go_on_later() {
  loop_.post([self = shared_from_this()] { self->go_on(); });
}

void Connection::go_on() {
  if (reads() && !unconsumed_.empty()) deliver_unconsumed();
  tell_end();
  if (reads() && std::exchange(held_, false)) inner_->resume_reading();
}

// --- Output ----------------------------------------------------------------------------------------------------------

void Connection::wrote() {
  if (state_ != State::kOpen) return;  // opened() sends it
  above_ = above_ || unsent_bytes() > options_.high_water_bytes;
  inner_->wrote();
}

size_t Connection::unsent_bytes() const { return outbox_.size() - encrypted_ + inner_->unsent_bytes(); }

void Connection::refill(env::Stream&) {
  if (state_ != State::kOpen) return;
  if (encrypted_ < outbox_.size()) return encrypt_some();
  if (closing_) {
    if (std::exchange(said_farewell_, true)) return;
    SSL_shutdown(ssl_.get());
    return inner_->close_after_flush();
  }
  if (!std::exchange(above_, false)) return;
  loop_.post([self = shared_from_this()] {
    if (self->state_ == State::kOpen && self->handler_ != nullptr) self->handler_->on_drained(*self->owner_);
  });
}

void Connection::encrypt_some() {
  if (turn_bytes_ >= kTurnBytesMax) {
    loop_.post([self = shared_from_this()] {
      self->turn_bytes_ = 0;
      if (self->state_ == State::kOpen) self->inner_->wrote();
    });
    return;
  }
  // The client gets a ticket with the first answer, not right after the handshake: if it closed the connection without
  // reading it, the system would throw away what the client has sent (RST).
  if (may_give_ticket_ && role_ == Role::kServer) SSL_new_session_ticket(ssl_.get());
  may_give_ticket_ = false;
  const size_t size = std::min(outbox_.size() - encrypted_, kEncryptBytes);
  const int written = SSL_write(ssl_.get(), outbox_.data() + encrypted_, static_cast<int>(size));
  if (written <= 0) return finish(take_failure());
  encrypted_ += static_cast<size_t>(written);
  turn_bytes_ += static_cast<size_t>(written);
  if (encrypted_ == outbox_.size()) {
    outbox_.clear();
    encrypted_ = 0;
    if (outbox_.capacity() > kKeptCapacity) outbox_.shrink_to_fit();
  } else if (encrypted_ >= kErasedBytesMin && encrypted_ >= outbox_.size() / 2) {
    // A busy stream may never be empty, so the part that was encrypted has to go now and then.
    outbox_.erase(0, encrypted_);
    encrypted_ = 0;
  }
}

void Connection::close_after_flush() {
  closing_ = true;
  // A client that is refused before its handshake costs no cryptography. It does not learn why.
  if (state_ == State::kHandshake || state_ == State::kRefused) return finish({});
  if (state_ == State::kOpen) inner_->wrote();
}

// --- End -------------------------------------------------------------------------------------------------------------

Status Connection::take_failure() {
  const unsigned long error = ERR_peek_error();
  const int reason = ERR_GET_REASON(error);
  const long verified = SSL_get_verify_result(ssl_.get());
  const std::string text = take_error();
  const auto refused = [](std::string why) { return Status(ErrorCode::kPrecondition, std::move(why)); };
  if (ERR_GET_LIB(error) != ERR_LIB_SSL) return refused("TLS failed: " + text);
  switch (reason) {
    case SSL_R_HTTP_REQUEST:
    case SSL_R_HTTPS_PROXY_REQUEST:
    case SSL_R_WRONG_VERSION_NUMBER:
    case SSL_R_UNKNOWN_PROTOCOL:
    case SSL_R_BAD_RECORD_TYPE:
    case SSL_R_PACKET_LENGTH_TOO_LONG:
      if (state_ == State::kHandshake) return refused("no TLS, but something else came");
      break;
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
      return refused("no certificate came");
    case SSL_R_CERTIFICATE_VERIFY_FAILED:
      if (!refusal_.empty()) return refused(refusal_);
      if (verified == X509_V_ERR_HOSTNAME_MISMATCH || verified == X509_V_ERR_IP_ADDRESS_MISMATCH) {
        return refused(fmt::format("the server's certificate is not for '{}'", host_));
      }
      return refused(fmt::format("the certificate is not valid here: {}", X509_verify_cert_error_string(verified)));
    default:
      break;
  }
  // The other side's own words.
  if (reason > SSL_AD_REASON_OFFSET) {
    return refused("the other side refused the connection: " + text);
  }
  return refused("TLS failed: " + text);
}

// Ends the connection from this side. An alert or a farewell still goes out at the end of this turn.
void Connection::finish(Status reason) {
  if (state_ == State::kClosed) return;
  const std::shared_ptr<Connection> self = shared_from_this();
  const State before = std::exchange(state_, State::kClosed);
  loop_.cancel(timer_);
  if (before == State::kOpen && reason.ok()) SSL_shutdown(ssl_.get());
  if (before == State::kHandshake && !reason.ok() && role_ == Role::kServer) {
    purpose_->refuse(inner_->peer_address(), reason, loop_.now());
  }
  inner_->close_after_flush();
  // The tasks of a turn run before its output is sent, and the handler destroys the stream when it learns of the end.
  loop_.post([self, reason = std::move(reason)]() mutable {
    self->loop_.post([self, reason = std::move(reason)] { self->tell_closed(reason); });
  });
}

void Connection::tell_closed(Status reason) {
  if (connected_ != nullptr) {
    return std::exchange(connected_, nullptr)(std::move(reason).with(address_));
  }
  env::StreamHandler* const handler = std::exchange(handler_, nullptr);
  if (handler != nullptr) handler->on_closed(*owner_, reason);
}

void Connection::detach() {
  handler_ = nullptr;
  owner_ = nullptr;
  state_ = State::kClosed;
  loop_.cancel(timer_);
  inner_.reset();
  // Otherwise OpenSSL would not use the ticket of this connection again.
  SSL_set_shutdown(ssl_.get(), SSL_SENT_SHUTDOWN);
}

}  // namespace flux::tls
