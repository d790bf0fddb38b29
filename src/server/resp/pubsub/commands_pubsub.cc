// Publishing and subscribing. The answers are those of Redis 7.0.
#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "server/resp/nodes/one_server.h"
#include "server/resp/pubsub/key_events.h"
#include "server/resp/pubsub/publishing.h"
#include "server/resp/pubsub/pubsub_counts.h"
#include "server/resp/pubsub/subscriptions.h"
#include "server/resp/scripts/running_script.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// Tells the client of a subscription that has begun or ended. Null: there was none to end.
void confirm(Reply& reply, std::string_view word, const std::string_view* name, size_t count) {
  reply.push(3);
  reply.bulk(word);
  name != nullptr ? reply.bulk(*name) : reply.null();
  reply.integer(static_cast<int64_t>(count));
}

// Sends confirmations, even under CLIENT REPLY OFF, once a PUBLISH at any node counts as they say.
void confirm_when_known(PendingReply pending, std::string confirmations) {
  Session& session = *pending;
  session.replies().at(pending.slot()).is_muted = false;
  when_known_everywhere(session, [pending = std::move(pending), confirmations = std::move(confirmations)]() mutable {
    pending.finish([&](Reply& reply) { reply.encoded(confirmations); });
  });
}

template <SubscriptionKind kind>
void subscribe(Session& session, Arguments arguments) {
  const Arguments names = arguments.subspan(1);
  Subscriptions& own = session.subscriptions();
  std::string confirmations;
  Reply confirmed(confirmations, session.settings().protocol);
  std::vector<std::string> added;
  bool has_events = false;
  for (const std::string_view name : names) {
    const size_t before = own.count(kind);
    if (const Status status = own.add(kind, name); !status.ok()) {
      for (const std::string& each : added) own.remove(kind, each);
      return session.reply([&](Reply& reply) { reply.error(status); });
    }
    if (own.count(kind) != before) added.emplace_back(name);
    confirm(confirmed, session.command().name, &name, own.reported_count(kind));
    has_events = has_events || session.context().key_events.concerns(kind, name);
  }
  const bool is_relayed = relay_of(session) != nullptr;
  // The client may change a key or publish next, and expects the message.
  PendingReply pending = session.defer(has_events ? Wait::kFeed : is_relayed ? Wait::kOtherNodes : Wait::kNone);
  own.follow(pending.slot());
  if (!has_events && !is_relayed) return confirm_when_known(std::move(pending), std::move(confirmations));
  auto done = [pending = std::move(pending), added = std::move(added),
               confirmations = std::move(confirmations)](const Status& status) mutable {
    for (const std::string& each : added) {
      if (!status.ok()) pending->subscriptions().remove(kind, each);
    }
    if (!status.ok() || pending->closed()) return pending.finish(status);
    pending.end_pause();
    confirm_when_known(std::move(pending), std::move(confirmations));
  };
  if (!is_relayed) return session.context().key_events.when_ready(session.context().loop, std::move(done));
  own.relay(session.context().relayed, session.principal().caller(), kind, names, std::move(done));
}

template <SubscriptionKind kind>
void unsubscribe(Session& session, Arguments arguments) {
  const Arguments names = arguments.subspan(1);
  Subscriptions& own = session.subscriptions();
  const std::vector<std::string> all = names.empty()
                                           ? std::vector<std::string>(own.names(kind).begin(), own.names(kind).end())
                                           : std::vector<std::string>(names.begin(), names.end());
  const std::string_view word = session.command().name;
  std::string confirmations;
  Reply confirmed(confirmations, session.settings().protocol);
  own.release_all();
  if (all.empty()) confirm(confirmed, word, nullptr, own.reported_count(kind));
  for (const std::string_view name : all) {
    own.remove(kind, name);
    confirm(confirmed, word, &name, own.reported_count(kind));
  }
  confirm_when_known(session.defer(), std::move(confirmations));
}

// The message tells of the earlier requests, so it waits for them. Later requests go on.
void publish(Session& session, Arguments arguments) {
  Result<Message> message = message_of(session.command(), arguments);
  if (!message.ok()) return session.reply_error("ERR " + message.status().message());
  auto send = [message = *std::move(message)](PendingReply pending) mutable {
    publish_message(std::move(pending), std::move(message));
  };
  session.in_turn(Wait::kNone, std::move(send),
                  session.is_in_exec() ? ReplyQueue::AtClose::kRuns : ReplyQueue::AtClose::kIsDropped);
}

template <bool is_sharded>
void publish_in_script(Call& call, Arguments arguments) {
  script_of(call).publish_later(arguments, is_sharded);
}

// A gateway asks its node.
void show_counts(Session& session, Arguments words) {
  const std::string_view subcommand = subcommand_of(session.command());
  const bool counts_all = covers_cluster(session);
  if (!counts_all || relay_of(session) == nullptr) {
    return session.reply(
        [&](Reply& reply) { write_pubsub_counts(reply, session.context().pubsub, subcommand, words, counts_all); });
  }
  RelayRequest request{.subscriber = 0, .words = {"pubsub", subcommand}};
  request.words.insert(request.words.end(), words.begin(), words.end());
  relay_of(session)->send(request, [pending = session.defer()](const Result<std::string_view>& answer) mutable {
    pending.finish(answer.status(), [&](Reply& reply) { reply.encoded(*answer); });
  });
}

void show_counts_in_script(Call& call, Arguments arguments) {
  if (!refuse_surplus(call, arguments)) script_of(call).show_counts(arguments.subspan(2));
}

}  // namespace

Result<Message> message_of(const Command& command, Arguments arguments) {
  if (arguments[1].size() > kChannelBytesMax)
    return invalid_argument(fmt::format("a channel has more than {} bytes", kChannelBytesMax));
  return Message{
      .is_sharded = command.first_key != 0, .channel = std::string(arguments[1]), .payload = std::string(arguments[2])};
}

void tell_events_to_older_nodes(SessionContext& context) {
  if (context.broadcast && context.admin.cluster_version() == kVersion2)
    context.broadcast(std::string(kEventsChanged) + event_letters(context.key_events.classes()));
}

void add_pubsub_commands(Rows& rows) {
  using enum SubscriptionKind;
  constexpr Rules kSubscribes = kOfConnection.with(ForSubscriber::kRuns);
  constexpr Rules kPublishes = kAfterWrites.with(InScript::kRuns).with(InPause::kWaitsAsWrite);
  constexpr Rules kShows = kOfConnection.with(InScript::kRuns);
  constexpr commands::Particulars kAlsoInScript{.run_in_script = show_counts_in_script};
  rows.group = "pubsub";
  add_command<subscribe<kChannel>>(rows, "subscribe", "channel ...", -2, kNoKeys, kSubscribes,
                                   "Subscribes to channels.", {.channels = Channels::kSubscribes});
  add_command<subscribe<kPattern>>(rows, "psubscribe", "pattern ...", -2, kNoKeys, kSubscribes,
                                   "Subscribes to the channels that match patterns.",
                                   {.channels = Channels::kSubscribesToPatterns});
  add_command<subscribe<kShardChannel>>(rows, "ssubscribe", "channel ...", -2, kAllKeys, kSubscribes,
                                        "Subscribes to shard channels.", {.channels = Channels::kSubscribes});
  add_command<unsubscribe<kChannel>>(rows, "unsubscribe", "[channel ...]", -1, kNoKeys, kSubscribes,
                                     "Ends subscriptions to channels.", {.channels = Channels::kUnsubscribes});
  add_command<unsubscribe<kPattern>>(rows, "punsubscribe", "[pattern ...]", -1, kNoKeys, kSubscribes,
                                     "Ends subscriptions to patterns.", {.channels = Channels::kUnsubscribes});
  add_command<unsubscribe<kShardChannel>>(rows, "sunsubscribe", "[channel ...]", -1, kAllKeys, kSubscribes,
                                          "Ends subscriptions to shard channels.",
                                          {.channels = Channels::kUnsubscribes});
  add_command<publish>(rows, "publish", "channel message", 3, kNoKeys, kPublishes,
                       "Sends a message to the subscribers of a channel.",
                       {.run_in_script = publish_in_script<false>, .channels = Channels::kPublishes});
  add_command<publish>(rows, "spublish", "channel message", 3, kOneKey, kPublishes,
                       "Sends a message to the subscribers of a shard channel.",
                       {.run_in_script = publish_in_script<true>, .channels = Channels::kPublishes});
  rows.add_container("pubsub", kNoKeys, kOfConnection.with(InScript::kUnsupported),
                     "Shows the channels and patterns with subscribers.");
  add_subcommand<show_counts>(rows, "pubsub|channels", "[pattern]", 0, 1, kShows,
                              "Returns the channels with subscribers.", kAlsoInScript);
  add_subcommand<show_counts>(rows, "pubsub|numpat", "", 0, 0, kShows, "Counts the patterns with subscribers.",
                              kAlsoInScript);
  add_subcommand<show_counts>(rows, "pubsub|numsub", "[channel ...]", 0, kMany, kShows,
                              "Counts the subscribers of channels.", kAlsoInScript);
  add_subcommand<show_counts>(rows, "pubsub|shardchannels", "[pattern]", 0, 1, kShows,
                              "Returns the shard channels with subscribers.", kAlsoInScript);
  add_subcommand<show_counts>(rows, "pubsub|shardnumsub", "[channel ...]", 0, kMany, kShows,
                              "Counts the subscribers of shard channels.", kAlsoInScript);
}

}  // namespace flux::server::resp
