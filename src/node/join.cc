#include "node/join.h"

#include <fmt/core.h>

#include <memory>

#include "net/frame.h"
#include "net/peer_link.h"
#include "node/peer_messages.h"

namespace flux::node {
namespace {

constexpr size_t kAnswerBytesMax = 1_MiB;
constexpr Micros kTimeout = Millis(10'000);
constexpr Micros kAttemptTimeout = Millis(2000);
// A founder tries only once, and must not take a slow name server for a node that is down.
constexpr Micros kOnlyAttemptTimeout = Millis(5000);
constexpr Micros kAnswerTimeout = Millis(3000);
constexpr Micros kPause = Millis(200);

class Joining final : public env::StreamHandler, public std::enable_shared_from_this<Joining> {
 public:
  using Done = absl::AnyInvocable<void(Result<JoinTicket>)>;
  enum class Attempts : uint8_t { kOne, kUntilTimeout };
  Joining(env::Loop& loop, env::Network& network, std::vector<env::Address> nodes, std::string name, Attempts attempts,
          Done done, std::optional<api::AddNode> addition = {})
      : loop_(loop),
        network_(network),
        nodes_(std::move(nodes)),
        name_(std::move(name)),
        addition_(std::move(addition)),
        tries_once_(attempts == Attempts::kOne),
        done_(std::move(done)),
        deadline_(loop.now() + kTimeout) {}

  void attempt() {
    waiting_ = false;
    if (loop_.now() >= deadline_) return finish(last_error_);
    const env::Address& node = nodes_[next_++ % nodes_.size()];
    network_.connect(loop_, node, {.unconsumed_bytes_max = kAnswerBytesMax},
                     tries_once_ ? kOnlyAttemptTimeout : kAttemptTimeout,
                     [self = shared_from_this()](Result<std::unique_ptr<env::Stream>> stream) {
                       // A refused connection has the code kNotFound, which here means that the name is unknown.
                       if (!stream.ok()) return self->retry({ErrorCode::kUnavailable, stream.status().message()});
                       self->ask(std::move(stream).value());
                     });
  }

  // The cluster of the last node that has answered the greeting.
  std::optional<net::ClusterId> cluster() const { return cluster_; }

  size_t on_data(env::Stream&, std::string_view data) override {
    size_t consumed = 0;
    while (done_) {
      std::string_view messages;
      const Result<size_t> taken = net::take_frame(data.substr(consumed), kAnswerBytesMax, messages);
      if (!taken.ok()) return retry(taken.status()), data.size();
      if (*taken == 0) return consumed;
      consumed += *taken;
      while (!messages.empty() && done_) {
        net::FrameMessage message;
        if (Status status = net::take_message(messages, message); !status.ok()) return retry(status), data.size();
        on_message(message);
      }
    }
    return data.size();
  }

  void on_closed(env::Stream&, const Status& reason) override {
    retry({ErrorCode::kUnavailable, reason.ok() ? "the node closed the connection" : reason.message()});
  }

 private:
  void ask(std::unique_ptr<env::Stream> stream) {
    stream_ = std::move(stream);
    stream_->set_handler(this);
    net::FrameWriter frame(stream_->outbox());
    frame.message(net::kHelloType, 0,
                  net::encode_hello({.cluster = {}, .node = kNobody, .name = name_, .peer_address = {}}));
    frame.message(static_cast<uint8_t>(addition_ ? PeerMessage::kEnroll : PeerMessage::kJoin), 1,
                  addition_ ? write_fields(EnrollCall{*addition_}) : write_fields(JoinCall{.name = name_}));
    frame.finish();
    stream_->wrote();
    // The node may lose its power before it can answer.
    loop_.call_after(kAnswerTimeout, [self = shared_from_this(), asked = next_] {
      if (self->next_ == asked) self->retry(Status(ErrorCode::kUnavailable, "the node did not answer in time"));
    });
  }

  void on_message(const net::FrameMessage& message) {
    if (message.type == net::kHelloAcceptedType) {
      const Result<net::Hello> theirs = net::decode_hello(message.body);
      if (!theirs.ok()) return retry(theirs.status());
      recovery_ = api::TimelineId(theirs->recovery);
      cluster_ = theirs->cluster;
      return;
    }
    if (message.type != net::kReplyType) return retry(Status(ErrorCode::kPrecondition, std::string(message.body)));
    std::string_view body = message.body;
    if (Status status = take_status(body); !status.ok()) return retry(status);
    const Result<JoinReply> reply = read_fields<JoinReply>(body, "a join reply");
    if (!reply.ok()) return retry(reply.status().with("if the cluster has version 0, upgrade it first"));
    JoinTicket ticket{
        .cluster = reply->cluster, .node = reply->node, .nodes = {}, .met = reply->met, .recovery = recovery_};
    for (const api::NodeRecord& record : reply->nodes) {
      ticket.nodes.push_back(
          {.id = record.id, .name = record.name, .address = std::string(record.address(api::protocol::kPeer))});
    }
    // A node that was removed a moment ago may still be known by this name.
    if (Status unused = check_is_unused(ticket, name_); addition_ && !unused.ok()) return retry(std::move(unused));
    finish(std::move(ticket));
  }

  void retry(Status why) {
    if (!done_ || std::exchange(waiting_, true)) return;
    if (tries_once_) return finish(std::move(why));
    last_error_ = std::move(why);
    loop_.post([self = shared_from_this()] { self->stream_.reset(); });
    loop_.call_after(kPause, [self = shared_from_this()] { self->attempt(); });
  }

  void finish(Result<JoinTicket> result) {
    if (!done_) return;
    // The stream must not be destroyed from inside its own callback.
    loop_.post([self = shared_from_this()] { self->stream_.reset(); });
    std::exchange(done_, nullptr)(std::move(result));
  }

  env::Loop& loop_;
  env::Network& network_;
  const std::vector<env::Address> nodes_;
  const std::string name_;
  const std::optional<api::AddNode> addition_;
  const bool tries_once_;
  Done done_;
  const MonoTime deadline_;
  size_t next_ = 0;
  bool waiting_ = false;  // for the next attempt
  std::unique_ptr<env::Stream> stream_;
  api::TimelineId recovery_;  // from the greeting of the node that is asked
  std::optional<net::ClusterId> cluster_;
  Status last_error_{ErrorCode::kUnavailable, "no node answered"};
};

}  // namespace

std::shared_ptr<void> ask_to_join(env::Loop& loop, env::Network& network, const std::vector<env::Address>& nodes,
                                  const std::string& name, absl::AnyInvocable<void(Result<JoinTicket>)> done,
                                  std::optional<api::AddNode> addition) {
  auto joining = std::make_shared<Joining>(loop, network, nodes, name, Joining::Attempts::kUntilTimeout,
                                           std::move(done), std::move(addition));
  joining->attempt();
  return joining;
}

std::shared_ptr<void> ask_for_cluster(env::Loop& loop, env::Network& network, const env::Address& node,
                                      const std::string& name,
                                      absl::AnyInvocable<void(std::optional<net::ClusterId>)> done) {
  const auto held = std::make_shared<std::shared_ptr<Joining>>();
  auto answered = [weak = std::weak_ptr(held), done = std::move(done)](const Result<JoinTicket>&) mutable {
    if (const auto joining = weak.lock()) done((*joining)->cluster());
  };
  *held =
      std::make_shared<Joining>(loop, network, std::vector{node}, name, Joining::Attempts::kOne, std::move(answered));
  (*held)->attempt();
  return held;
}

Status check_is_unused(const JoinTicket& ticket, const std::string& name) {
  if (!ticket.met.contains(ticket.node)) return {};
  return {ErrorCode::kDataLoss,
          fmt::format("the data directory is empty, but the cluster knows node {} ('{}') with another data directory. "
                      "Give the node that directory. If it is lost, run 'fluxctl node replace {} --yes', and start "
                      "this node again",
                      ticket.node, name, name)};
}

Result<std::optional<JoinTicket>> judge_founding(const std::vector<Result<JoinTicket>>& answers, size_t founders,
                                                 const std::string& name) {
  // A node that has the name anew has a higher id, which a peer that lags does not know yet.
  const JoinTicket* newest = nullptr;
  for (const Result<JoinTicket>& answer : answers) {
    if (answer.ok() && (newest == nullptr || answer->node > newest->node)) newest = &*answer;
  }
  for (const Result<JoinTicket>& answer : answers) {
    if (answer.ok() && answer->node == newest->node) FLUX_RETURN_IF_ERROR(check_is_unused(*answer, name));
  }
  if (newest != nullptr && newest->node.value() > founders) return std::optional(*newest);
  for (const Result<JoinTicket>& answer : answers) {
    if (answer.status().code() != ErrorCode::kNotFound) continue;
    return answer.status().with("a node of --initial-cluster has a cluster already");
  }
  return std::optional<JoinTicket>();
}

std::shared_ptr<void> ask_before_founding(env::Loop& loop, env::Network& network, const std::vector<Founder>& founders,
                                          const std::string& name, FoundingDone done) {
  struct Poll {
    std::vector<std::shared_ptr<Joining>> asked;
    std::vector<Result<JoinTicket>> answers;
    FoundingDone done;
  };
  const auto poll = std::make_shared<Poll>(Poll{.asked = {}, .answers = {}, .done = std::move(done)});
  const auto finish_if_all_answered = [weak = std::weak_ptr(poll), count = founders.size(), name] {
    const std::shared_ptr<Poll> self = weak.lock();
    if (self == nullptr || self->answers.size() < self->asked.size() || !self->done) return;
    std::exchange(self->done, nullptr)(judge_founding(self->answers, count, name));
  };
  for (const Founder& founder : founders) {
    if (founder.name == name) continue;
    auto answered = [weak = std::weak_ptr(poll), finish_if_all_answered](Result<JoinTicket> answer) {
      if (const std::shared_ptr<Poll> self = weak.lock()) self->answers.push_back(std::move(answer));
      finish_if_all_answered();
    };
    poll->asked.push_back(std::make_shared<Joining>(loop, network, std::vector{founder.address}, name,
                                                    Joining::Attempts::kOne, std::move(answered)));
  }
  for (const std::shared_ptr<Joining>& each : poll->asked) each->attempt();
  loop.post(finish_if_all_answered);  // there may be nobody to ask
  return poll;
}

}  // namespace flux::node
