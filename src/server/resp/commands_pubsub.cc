// Publishing and subscribing. The answers are those of Redis 7.0.
#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/glob.h"
#include "base/text.h"
#include "server/resp/key_events.h"
#include "server/resp/session.h"
#include "server/resp/subscriptions.h"

namespace flux::server::resp {
namespace {

// A gateway relays larger messages of a client one at a time, so that its pipeline takes little memory.
constexpr size_t kPipelinedPayloadBytesMax = 16_KiB;

constexpr std::string_view kPubsubHelp[] = {
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    Return the currently active channels matching a <pattern> (default: '*').",
    "NUMPAT",
    "    Return number of subscriptions to patterns.",
    "NUMSUB [<channel> ...]",
    "    Return the number of subscribers for the specified channels, excluding",
    "    pattern subscriptions(default: no channels).",
    "SHARDCHANNELS [<pattern>]",
    "    Return the currently active shard level channels matching a <pattern> (default: '*').",
    "SHARDNUMSUB [<shardchannel> ...]",
    "    Return the number of subscribers for the specified shard level channel(s)",
    "HELP",
    "    Prints this help.",
};

// Tells the client of a subscription that has begun or ended. Null: there was none to end.
void confirm(Reply& reply, std::string_view word, const std::string_view* name, size_t count) {
  reply.push(3);
  reply.bulk(word);
  name != nullptr ? reply.bulk(*name) : reply.null();
  reply.integer(static_cast<int64_t>(count));
}

void subscribe(Session& session, Arguments names, SubscriptionKind kind) {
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
  const uint64_t slot = session.open_slot();
  own.follow(slot);
  const bool is_relayed = relay_of(session) != nullptr;
  if (!has_events && !is_relayed) return session.complete(slot, [&](Reply& reply) { reply.encoded(confirmations); });
  // The client may change a key or publish next, and expects the message.
  session.pause_requests();
  auto done = [self = SessionPtr(&session), slot, kind, added = std::move(added),
               confirmations = std::move(confirmations)](const Status& status) {
    for (const std::string& each : added) {
      if (!status.ok()) self->subscriptions().remove(kind, each);
    }
    self->resume_requests();
    self->complete(slot, [&](Reply& reply) { status.ok() ? reply.encoded(confirmations) : reply.error(status); });
  };
  if (!is_relayed) return session.context().key_events.when_ready(session.context().loop, std::move(done));
  own.relay(session.context().relayed, session.principal().caller(), kind, names, std::move(done));
}

void unsubscribe(Session& session, Arguments names, SubscriptionKind kind) {
  Subscriptions& own = session.subscriptions();
  const std::vector<std::string> all = names.empty()
                                           ? std::vector<std::string>(own.names(kind).begin(), own.names(kind).end())
                                           : std::vector<std::string>(names.begin(), names.end());
  const std::string_view word = session.command().name;
  session.reply([&](Reply& reply) {
    if (all.empty()) confirm(reply, word, nullptr, own.reported_count(kind));
    for (const std::string_view name : all) {
      own.remove(kind, name);
      confirm(reply, word, &name, own.reported_count(kind));
    }
  });
}

RelayRequest to_relay(std::string_view channel, std::string_view payload, bool is_sharded) {
  return {.subscriber = 0, .words = {is_sharded ? "spublish" : "publish", channel, payload}};
}

// Like a node, a gateway counts its own subscribers.
void relay_message(Session& session, Arguments arguments, bool is_sharded) {
  const auto count = static_cast<int64_t>(session.context().pubsub.count_receivers(arguments[1], is_sharded));
  // A subscriber must get its own message before its next request ends the subscription.
  const bool pauses = arguments[2].size() > kPipelinedPayloadBytesMax || session.is_subscriber();
  if (pauses) session.pause_requests();
  relay_of(session)->send(
      to_relay(arguments[1], arguments[2], is_sharded),
      [self = SessionPtr(&session), slot = session.open_slot(), count, pauses](const Result<std::string_view>& answer) {
        if (pauses) self->resume_requests();
        self->complete(slot, [&](Reply& reply) { answer.ok() ? reply.integer(count) : reply.error(answer.status()); });
      });
}

void publish(Session& session, Arguments arguments, bool is_sharded) {
  SessionContext& context = session.context();
  if (arguments[1].size() > kChannelBytesMax) {
    return session.reply_error(fmt::format("ERR a channel has more than {} bytes", kChannelBytesMax));
  }
  if (relay_of(session) != nullptr) return relay_message(session, arguments, is_sharded);
  const size_t count = publish_everywhere(
      context, {.is_sharded = is_sharded, .channel = std::string(arguments[1]), .payload = std::string(arguments[2])});
  session.reply([&](Reply& reply) { reply.integer(static_cast<int64_t>(count)); });
}

void reply_names(Session& session, Arguments arguments, SubscriptionKind kind) {
  const std::string_view pattern = arguments.size() > 2 ? arguments[2] : "*";
  if (pattern.size() > kPatternBytesMax) {
    return session.reply_error(fmt::format("ERR the pattern is longer than {} bytes", kPatternBytesMax));
  }
  const std::vector<std::string> names = session.context().pubsub.names(kind, pattern);
  session.reply([&](Reply& reply) {
    reply.array(names.size());
    for (const std::string& name : names) reply.bulk(name);
  });
}

void reply_counts(Session& session, Arguments names, SubscriptionKind kind) {
  session.reply([&](Reply& reply) {
    reply.array(names.size() * 2);
    for (const std::string_view name : names) {
      reply.bulk(name);
      reply.integer(static_cast<int64_t>(session.context().pubsub.count(kind, name)));
    }
  });
}

}  // namespace

size_t publish_everywhere(SessionContext& context, Message message) {
  if (context.broadcast) context.broadcast(write_fields(message));
  return context.pubsub.publish(context.loop_number, std::make_shared<const Message>(std::move(message)));
}

void publish_for(Session& session, Message message) {
  if (relay_of(session) == nullptr) return void(publish_everywhere(session.context(), std::move(message)));
  relay_of(session)->send(to_relay(message.channel, message.payload, message.is_sharded), [](const auto&) {});
}

void cmd_subscribe(Session& session, Arguments arguments) {
  subscribe(session, arguments.subspan(1), SubscriptionKind::kChannel);
}
void cmd_psubscribe(Session& session, Arguments arguments) {
  subscribe(session, arguments.subspan(1), SubscriptionKind::kPattern);
}
void cmd_ssubscribe(Session& session, Arguments arguments) {
  subscribe(session, arguments.subspan(1), SubscriptionKind::kShardChannel);
}
void cmd_unsubscribe(Session& session, Arguments arguments) {
  unsubscribe(session, arguments.subspan(1), SubscriptionKind::kChannel);
}
void cmd_punsubscribe(Session& session, Arguments arguments) {
  unsubscribe(session, arguments.subspan(1), SubscriptionKind::kPattern);
}
void cmd_sunsubscribe(Session& session, Arguments arguments) {
  unsubscribe(session, arguments.subspan(1), SubscriptionKind::kShardChannel);
}
void cmd_publish(Session& session, Arguments arguments) { publish(session, arguments, false); }
void cmd_spublish(Session& session, Arguments arguments) { publish(session, arguments, true); }

void cmd_pubsub(Session& session, Arguments arguments) {
  const std::string sub = lower(arguments[1].substr(0, kShownBytesMax));
  const bool lists = sub == "channels" || sub == "shardchannels";
  if (lists && arguments.size() <= 3) {
    return reply_names(session, arguments,
                       sub == "channels" ? SubscriptionKind::kChannel : SubscriptionKind::kShardChannel);
  }
  if (sub == "numsub" || sub == "shardnumsub") {
    return reply_counts(session, arguments.subspan(2),
                        sub == "numsub" ? SubscriptionKind::kChannel : SubscriptionKind::kShardChannel);
  }
  if (sub == "numpat" || sub == "help") {
    if (arguments.size() != 2) {
      return session.reply_error(fmt::format("ERR wrong number of arguments for 'pubsub|{}' command", sub));
    }
    const uint64_t patterns = session.context().pubsub.stats().patterns;
    if (sub == "numpat") return session.reply([&](Reply& reply) { reply.integer(static_cast<int64_t>(patterns)); });
    return session.reply([](Reply& reply) {
      reply.array(std::size(kPubsubHelp));
      for (const std::string_view line : kPubsubHelp) reply.simple(line);
    });
  }
  session.reply_error(fmt::format("ERR unknown subcommand{} '{}'. Try PUBSUB HELP.",
                                  lists ? " or wrong number of arguments for" : "", shown(arguments[1])));
}

}  // namespace flux::server::resp
