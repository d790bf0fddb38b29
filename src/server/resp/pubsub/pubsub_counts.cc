#include "server/resp/pubsub/pubsub_counts.h"

#include <fmt/core.h>

#include <algorithm>
#include <iterator>

#include "base/glob.h"

namespace flux::server::resp {
namespace {

std::vector<std::string> subscribed_names(PubSub& pubsub, SubscriptionKind kind, std::string_view pattern,
                                          bool counts_all) {
  std::vector<std::string> names = pubsub.names(kind, pattern);
  if (!counts_all) return names;
  std::ranges::move(pubsub.distant().names(kind, pattern), std::back_inserter(names));
  std::ranges::sort(names);
  names.erase(std::ranges::unique(names).begin(), names.end());
  return names;
}

}  // namespace

void write_pubsub_counts(Reply& reply, PubSub& pubsub, std::string_view subcommand, Arguments words, bool counts_all) {
  if (subcommand == "numpat")
    return reply.integer(std::ssize(subscribed_names(pubsub, SubscriptionKind::kPattern, "*", counts_all)));
  const auto kind = subcommand.starts_with("shard") ? SubscriptionKind::kShardChannel : SubscriptionKind::kChannel;
  if (subcommand.ends_with("numsub")) {
    reply.array(words.size() * 2);
    for (const std::string_view name : words) {
      reply.bulk(name);
      const uint64_t distant = counts_all ? pubsub.distant().count(kind, name) : 0;
      reply.integer(static_cast<int64_t>(pubsub.count(kind, name) + distant));
    }
    return;
  }
  const std::string_view pattern = words.empty() ? "*" : words[0];
  if (pattern.size() > kPatternBytesMax)
    return reply.error(fmt::format("ERR the pattern is longer than {} bytes", kPatternBytesMax));
  const std::vector<std::string> names = subscribed_names(pubsub, kind, pattern, counts_all);
  reply.array(names.size());
  for (const std::string& name : names) reply.bulk(name);
}

}  // namespace flux::server::resp
