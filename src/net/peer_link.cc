#include "net/peer_link.h"

#include <fmt/core.h>

#include <algorithm>

namespace flux::net {
namespace {

constexpr size_t kRoundTripsKept = 4;
constexpr size_t kPingsUnansweredMax = 64;
constexpr size_t kFrameBytesKept = 8_MiB;

// Nodes that start together, or restart, miss each other for a moment.
constexpr Micros kUnreachableAfter = Millis(2'000);

}  // namespace

PeerLink::PeerLink(env::Loop& loop, env::Network& network, env::Address address, NodeId expected, Hello hello,
                   PeerLinkOptions options, Rng rng, PeerLinkEvents events)
    : loop_(loop),
      network_(network),
      address_(std::move(address)),
      expected_(expected),
      hello_(std::move(hello)),
      options_(options),
      rng_(rng),
      events_(std::move(events)),
      pause_(options.pause_min),
      down_since_(loop.now()),
      alive_(std::make_shared<bool>(true)) {
  connect();
}

PeerLink::~PeerLink() {
  *alive_ = false;
  loop_.cancel(retry_timer_);
  loop_.cancel(watch_timer_);
  for (auto& [id, done] : calls_) done(Status(ErrorCode::kOutcomeUnknown, "the link was closed before the answer"));
}

void PeerLink::set_address(env::Address address) {
  if (address == address_) return;
  address_ = std::move(address);
  pause_ = options_.pause_min;
}

bool PeerLink::congested() const { return stream_ == nullptr || stream_->unsent_bytes() > options_.unsent_bytes_max; }

void PeerLink::connect() {
  network_.connect(loop_, dialled(), {.unconsumed_bytes_max = options_.frame_bytes_max + kFrameHeaderBytes},
                   options_.connect_timeout, [this, alive = alive_](Result<std::unique_ptr<env::Stream>> stream) {
                     if (!*alive) return;
                     if (stream.ok()) return connected(std::move(stream).value());
                     if (stream.status().code() == ErrorCode::kPrecondition) {
                       refuse(stream.status());
                     } else if (events_.unreachable && loop_.now() - down_since_ >= kUnreachableAfter) {
                       events_.unreachable(stream.status());
                     }
                     // A closed port at the other address says nothing about the peer.
                     events_.down(stream.status().code() == ErrorCode::kNotFound && !uses_other_address_);
                     retry();
                   });
}

void PeerLink::connected(std::unique_ptr<env::Stream> stream) {
  stream_ = std::move(stream);
  refused_ = false;
  failing_ = false;
  stream_->set_handler(this);
  FrameWriter hello(stream_->outbox());
  hello.message(kHelloType, 0, encode_hello(hello_));
  hello.finish();
  stream_->wrote();
  heard_ = loop_.now();
  asked_at_ = {heard_};
  unsent_before_ = 0;
  added_bytes_ = 0;
  watch_timer_ = loop_.call_after(options_.ping_interval, [this] { watch(); });
}

void PeerLink::watch() {
  const size_t unsent = stream_->unsent_bytes();
  // The peer takes our data, but may have more to read before it answers. This shows only while the system's buffer is
  // full: it takes data for a peer that is gone, too.
  const size_t added = std::exchange(added_bytes_, 0);
  if (unsent_before_ > 0 && unsent < unsent_before_ + added) heard_ = loop_.now();
  unsent_before_ = unsent;
  if (loop_.now() - heard_ >= (up_ ? options_.silence_max : options_.greeting_timeout)) return lost(false);
  if (up_ && unsent == 0) {
    writer_.message(kPingType, 0, {});
    if (asked_at_.size() < kPingsUnansweredMax) asked_at_.push_back(loop_.now());
    flush();
  }
  watch_timer_ = loop_.call_after(options_.ping_interval, [this, due = loop_.now() + options_.ping_interval] {
    // While our own loop was held up, nobody pinged or listened. That is no silence of the peer.
    heard_ = std::min(loop_.now(), heard_ + (loop_.now() - due));
    watch();
  });
}

void PeerLink::on_echo() {
  if (asked_at_.empty()) return;
  if (round_trips_.size() == kRoundTripsKept) round_trips_.pop_front();
  round_trips_.push_back(loop_.now() - asked_at_.front());
  asked_at_.pop_front();
}

void PeerLink::send(uint8_t type, std::string_view body, Limit limit) {
  if (up_ && (limit == Limit::kOfCaller || !congested())) add(type, 0, {.middle = body});
}

void PeerLink::add(uint8_t type, uint64_t request_id, const Body& body) {
  const size_t bytes_max =
      options_.sent_frame_bytes_max != 0 ? options_.sent_frame_bytes_max : options_.frame_bytes_max;
  if (writer_.bytes() + body.size() + kMessageHeaderBytesMax > bytes_max) flush();
  writer_.message_of_pieces(type, request_id, body);
  if (writer_.bytes() > bytes_max / 2) flush();
}

void PeerLink::call_with_pieces(uint8_t type, const Body& body, CallDone done, Limit limit) {
  if (!up_ || (limit == Limit::kOfLink && congested())) {
    return done(Status(ErrorCode::kUnavailable, up_ ? "the link to the peer is full" : "the peer cannot be reached"));
  }
  const uint64_t id = next_request_++;
  calls_.emplace(id, std::move(done));
  add(type, id, body);
}

void PeerLink::flush() {
  if (!writer_.open()) return;
  writer_.finish();
  flushed_bytes_ += frame_.size();
  if (stream_ != nullptr) {
    std::string& outbox = stream_->outbox();
    added_bytes_ += frame_.size();
    outbox.empty() ? outbox.swap(frame_) : void(outbox.append(frame_));
    stream_->wrote();
  }
  frame_.clear();
  if (frame_.capacity() > kFrameBytesKept) frame_.shrink_to_fit();
}

size_t PeerLink::on_data(env::Stream& stream, std::string_view data) {
  if (failing_) return data.size();
  heard_ = loop_.now();
  size_t consumed = 0;
  Status status;
  while (status.ok()) {
    std::string_view messages;
    const Result<size_t> taken = take_frame(data.substr(consumed), options_.frame_bytes_max, messages);
    if (!taken.ok()) {
      status = taken.status();
      break;
    }
    if (*taken == 0) return consumed;
    consumed += *taken;
    while (status.ok() && !messages.empty()) {
      FrameMessage message;
      status = take_message(messages, message);
      if (status.ok()) status = on_message(message);
    }
  }
  failing_ = true;
  refuse(status.with(fmt::format("link to {}", dialled().to_string())));
  stream.close_after_flush();
  return data.size();
}

void PeerLink::refuse(const Status& why) {
  std::exchange(is_rejected_, false) && events_.rejected ? events_.rejected(why) : events_.refused(why);
  refused_ = true;
}

Status PeerLink::on_message(const FrameMessage& message) {
  if (!up_) return on_greeting(message);
  if (message.type == kPongType) return on_echo(), Status();
  if (message.type != kReplyType) {
    return Status(ErrorCode::kCorruption, fmt::format("unexpected message type {}", message.type));
  }
  const auto it = calls_.find(message.request_id);
  if (it == calls_.end()) return Status(ErrorCode::kCorruption, "a reply without a call");
  CallDone done = std::move(it->second);
  calls_.erase(it);
  done(message.body);
  return {};
}

Status PeerLink::on_greeting(const FrameMessage& message) {
  if (message.type == kHelloRefusedType) return Status(ErrorCode::kPrecondition, std::string(message.body));
  if (message.type != kHelloAcceptedType) return Status(ErrorCode::kCorruption, "the port is not one of FluxKV");
  FLUX_TRY(const Hello theirs, decode_hello(message.body));
  if (Status status = check_peer(theirs); !status.ok()) {
    is_rejected_ = true;
    return status;
  }
  on_echo();
  peer_versions_ = theirs.versions;
  peer_node_ = theirs.node;
  up_ = true;
  pause_ = options_.pause_min;
  events_.up();
  return {};
}

Status PeerLink::check_peer(const Hello& theirs) const {
  if (options_.checks_certified_names) FLUX_RETURN_IF_ERROR(check_certified_name(theirs, stream_->peer_name()));
  const bool same_cluster = hello_.cluster == ClusterId() || theirs.cluster == hello_.cluster;
  if (!same_cluster || (expected_ != kNobody && theirs.node != expected_)) {
    return Status(ErrorCode::kPrecondition,
                  fmt::format("expected node {:x} there, found node {:x} ('{}'){}", expected_.value(),
                              theirs.node.value(), theirs.name, same_cluster ? "" : " of another cluster"));
  }
  return events_.admit ? events_.admit(theirs) : Status();
}

void PeerLink::on_closed(env::Stream&, const Status& reason) {
  // The peer does not accept our certificate.
  if (reason.code() == ErrorCode::kPrecondition) refuse(reason.with(fmt::format("link to {}", dialled().to_string())));
  lost(reason.ok() && !refused_);
}

void PeerLink::lost(bool gone) {
  loop_.cancel(watch_timer_);
  const bool was_up = std::exchange(up_, false);
  writer_.finish();
  frame_.clear();
  stream_.reset();
  std::unordered_map<uint64_t, CallDone> calls;
  calls.swap(calls_);
  for (auto& [id, done] : calls) done(Status(ErrorCode::kOutcomeUnknown, "the link was lost before the answer"));
  if (was_up) down_since_ = loop_.now();
  if (was_up) events_.down(gone);
  retry();
}

void PeerLink::retry() {
  uses_other_address_ = !uses_other_address_ && other_address_ && *other_address_ != address_;
  if (refused_) pause_ = options_.pause_max;
  const auto jitter = Micros(static_cast<int64_t>(rng_.below(static_cast<uint64_t>(pause_.count()) + 1)));
  retry_timer_ = loop_.call_after(pause_ / 2 + jitter / 2, [this] { connect(); });
  pause_ = std::min(pause_ * 2, options_.pause_max);
}

}  // namespace flux::net
