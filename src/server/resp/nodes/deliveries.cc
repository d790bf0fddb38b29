#include "server/resp/nodes/deliveries.h"

#include <utility>

#include "base/planted.h"
#include "base/probe.h"
#include "server/resp/session_context.h"

namespace flux::server::resp {

Deliveries::Deliveries(SessionContext& context, OneServer& server, const NodeLinks& links)
    : context_(context),
      server_(server),
      doors_(context.loop, {.others = links.others,
                            .call = [call = links.call_behind_messages, loop = context.loop_number](
                                        NodeId node, std::string_view request,
                                        api::CallDone done) { call(loop, node, request, std::move(done)); }}),
      arrivals_(context.loop, asking(DoorRequest::kArrival)),
      deliveries_(context.loop, asking(DoorRequest::kDelivery)) {}

// kNobody stands for this node.
Confirmations::Ask Deliveries::asking(DoorRequest kind) {
  return [this, kind](NodeId node, env::Task answered) {
    if (node != kNobody) {
      return doors_.confirm(node, kind, [this, kind, node, answered = std::move(answered)](bool has_answered) mutable {
        if (!has_answered && kind == DoorRequest::kDelivery)
          server_.doors.multicast(context_.loop_number, {&node, 1}, kHeldInVain);
        answered();
      });
    }
    server_.loop.post([this, kind, answered = std::move(answered)]() mutable {
      server_.confirm(kind,
                      [this, answered = std::move(answered)]() mutable { context_.loop.post(std::move(answered)); });
    });
  };
}

Deliveries::Sent Deliveries::publish(Message message, Version commit, bool counts_all) {
  PubSub& pubsub = context_.pubsub;
  const ClusterVersion version = context_.admin.cluster_version();
  const size_t distant = pubsub.distant().count_receivers(message.channel, message.is_sharded);
  const bool has_commit = commit != Version() && version >= kVersion4;
  const size_t own = has_commit ? pubsub.count_receivers(message.channel, message.is_sharded) : 0;
  const bool is_held = has_commit && own + distant != 0;
  Sent sent{.receivers = counts_all ? distant : 0, .is_under_way = false};
  const auto expect_at = [&](NodeId node) {
    sent.is_under_way = true;
    arrivals_.add(node);
    if (has_commit) deliveries_.add(node);
  };
  if (context_.broadcast) {
    // Before cluster version 3, a gateway confirms a subscription without waiting for the other nodes.
    const auto known =
        version >= kVersion3 ? server_.audiences.receivers_of(message, context_.loop.precise_now()) : std::nullopt;
    if (!known || !known->empty()) {
      std::string bytes = is_held ? std::string(kCommittedMessage) + write_fields(commit) : std::string();
      append_fields(bytes, message);
      known ? server_.doors.multicast(context_.loop_number, *known, bytes) : context_.broadcast(bytes);
    }
    if (distant != 0 && !is_planted("reply_precedes_message"))
      known ? void(std::ranges::for_each(*known, expect_at)) : void(std::ranges::for_each(doors_.nodes(), expect_at));
    if (sent.is_under_way) sent_bytes_ += message.channel.size() + message.payload.size(), count_arrivals();
  }
  if (own == 0) {
    sent.receivers += pubsub.publish(context_.loop_number, std::move(message));
    return sent;
  }
  server_.commit_order.hold({commit, std::move(message)});
  expect_at(kNobody);
  sent.receivers += own;
  return sent;
}

void Deliveries::await_room(env::Task task) {
  FLUX_PROBE("a message waits until earlier ones have reached the other nodes");
  awaiting_room_.push_back(std::move(task));
}

void Deliveries::count_arrivals() {
  if (sent_bytes_ == arrived_bytes_ || std::exchange(is_counting_, true)) return;
  arrivals_.await([this, bytes = sent_bytes_] {
    arrived_bytes_ = bytes;
    while (!awaiting_room_.empty() && is_below_limit()) {
      env::Task publishes = std::move(awaiting_room_.front());
      awaiting_room_.pop_front();
      publishes();
    }
    is_counting_ = false;
    count_arrivals();
  });
}

void Deliveries::end_program(uint64_t program) {
  with_room([this, program] { arrivals_.await([this, program] { server_.commit_order.end_program(program); }); });
}

}  // namespace flux::server::resp
