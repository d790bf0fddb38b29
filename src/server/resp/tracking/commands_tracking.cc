// CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
#include <fmt/core.h>

#include "base/text.h"
#include "server/resp/session.h"
#include "server/resp/tracking/tracking.h"

namespace flux::server::resp {
namespace {

using AskedMode = TrackingOptions::Mode;

// The limit holds for each connection.
constexpr size_t kPrefixesMax = 1'024;
constexpr size_t kPrefixBytesMax = 64_KiB;

// The words of CLIENT TRACKING after ON or OFF.
struct TrackingWords {
  bool is_broadcast = false;
  bool is_opt_in = false;
  bool is_opt_out = false;
  bool is_no_loop = false;
  std::optional<int64_t> redirect;
  std::vector<std::string_view> prefixes;
};

Result<TrackingWords> read_tracking_words(Arguments words) {
  TrackingWords read;
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string word = lower(shown(words[i]));
    bool* const flag = word == "bcast"    ? &read.is_broadcast
                       : word == "optin"  ? &read.is_opt_in
                       : word == "optout" ? &read.is_opt_out
                       : word == "noloop" ? &read.is_no_loop
                                          : nullptr;
    if (flag != nullptr) {
      *flag = true;
    } else if (word == "prefix" && i + 1 < words.size()) {
      read.prefixes.push_back(words[++i]);
    } else if (word == "redirect" && i + 1 < words.size()) {
      if (read.redirect) return invalid_argument("REDIRECT may be given only once");
      read.redirect = parse_integer(words[++i]);
      if (!read.redirect) return invalid_argument("value is not an integer or out of range");
    } else {
      return invalid_argument("syntax error");
    }
  }
  return read;
}

Status add_prefix(std::string_view prefix, Prefixes& prefixes) {
  size_t bytes = prefix.size();
  for (const std::string& other : prefixes) {
    if (other.starts_with(prefix) || prefix.starts_with(other)) {
      return invalid_argument(
          fmt::format("Prefix '{}' overlaps with '{}': no prefix of a connection may begin with another", shown(prefix),
                      shown(other)));
    }
    bytes += other.size();
  }
  if (prefixes.size() == kPrefixesMax || bytes > kPrefixBytesMax) {
    return invalid_argument(
        fmt::format("a connection may have {} prefixes, of {} bytes together", kPrefixesMax, kPrefixBytesMax));
  }
  prefixes.emplace(prefix);
  return {};
}

// Without the redirection. `present`: null if tracking is off.
Result<TrackingOptions> tracking_options_of(const TrackingWords& words, const Tracking* present) {
  if (!words.is_broadcast && !words.prefixes.empty()) return invalid_argument("PREFIX needs BCAST");
  if (int{words.is_broadcast} + int{words.is_opt_in} + int{words.is_opt_out} > 1) {
    return invalid_argument("BCAST, OPTIN and OPTOUT exclude each other");
  }
  TrackingOptions options{.skips_own_writes = words.is_no_loop};
  options.mode = words.is_broadcast ? AskedMode::kBroadcast
                 : words.is_opt_in  ? AskedMode::kOptIn
                 : words.is_opt_out ? AskedMode::kOptOut
                                    : AskedMode::kReads;
  if (present != nullptr) {
    const AskedMode old = present->options().mode;
    const bool is_plain = options.mode == AskedMode::kReads || old == AskedMode::kReads;
    const bool has_broadcast = options.mode == AskedMode::kBroadcast || old == AskedMode::kBroadcast;
    if (options.mode != old && (has_broadcast || !is_plain)) {
      return invalid_argument("turn tracking off before you change its mode");
    }
    options.prefixes = present->options().prefixes;
  }
  for (const std::string_view prefix : words.prefixes) FLUX_RETURN_IF_ERROR(add_prefix(prefix, options.prefixes));
  if (words.is_broadcast && words.prefixes.empty()) options.prefixes = {""};
  return options;
}

// Answers the request in `slot`. REQUIRES: requests are paused.
void start_tracking(PendingReply pending, TrackingOptions options, bool is_in_exec) {
  Session& session = *pending;
  if (session.closed()) return pending.finish(Status());
  const bool is_new = session.tracking() == nullptr;
  session.begin_tracking().start(std::move(options),
                                 [pending = std::move(pending), is_new, is_in_exec](const Status& status) mutable {
                                   if (!status.ok() && is_new) pending->end_tracking();
                                   // The reads of the same transaction have run before this command.
                                   if (is_new && is_in_exec && pending->tracking() != nullptr)
                                     pending->tracking()->invalidate_all(pending.slot());
                                   pending.finish(status);
                                 });
}

// Later requests wait, because they must not read before the feed has begun.
void turn_tracking_on(Session& session, TrackingOptions options, std::optional<int64_t> redirect) {
  PendingReply pending = session.defer(Wait::kFeed);
  const bool is_in_exec = session.is_in_exec();
  if (!redirect) return start_tracking(std::move(pending), std::move(options), is_in_exec);
  find_target(session, static_cast<uint64_t>(*redirect),
              [pending = std::move(pending), is_in_exec,
               options = std::move(options)](const std::optional<TrackingOptions::Redirect>& target) mutable {
                options.redirect = target;
                if (target) return start_tracking(std::move(pending), std::move(options), is_in_exec);
                pending.finish([](Reply& reply) { reply.error("ERR no connection has the ID of REDIRECT"); });
              });
}

int64_t redirect_of(const Tracking* tracking) { return tracking != nullptr ? tracking->redirect_id() : -1; }

}  // namespace

static void client_tracking(Session& session, Arguments arguments) {
  const Result<TrackingWords> words = read_tracking_words(arguments.subspan(1));
  if (!words.ok()) return session.reply_error("ERR " + words.status().message());
  if (equals_ignoring_case(arguments[0], "off")) return session.end_tracking(), reply_ok(session);
  if (!equals_ignoring_case(arguments[0], "on")) return session.reply_error(kSyntaxError);
  Result<TrackingOptions> options = tracking_options_of(*words, session.tracking());
  if (!options.ok()) return session.reply_error("ERR " + options.status().message());
  Status usable = check_version_reached(kVersion2, session.context().admin.cluster_version());
  if (feeds_of(session) == nullptr) usable = {ErrorCode::kUnsupported, "this node has no change feeds"};
  if (!usable.ok()) return session.reply([&](Reply& reply) { reply.error(usable); });
  turn_tracking_on(session, std::move(options).value(), words->redirect);
}

static void client_caching(Session& session, Arguments arguments) {
  Tracking* const tracking = session.tracking();
  if (tracking == nullptr) return session.reply_error("ERR CLIENT CACHING needs CLIENT TRACKING with OPTIN or OPTOUT");
  const bool is_yes = equals_ignoring_case(arguments[0], "yes");
  if (!is_yes && !equals_ignoring_case(arguments[0], "no")) return session.reply_error(kSyntaxError);
  if (tracking->options().mode != (is_yes ? AskedMode::kOptIn : AskedMode::kOptOut)) {
    return session.reply_error(fmt::format("ERR CLIENT CACHING {} needs CLIENT TRACKING with {}", is_yes ? "YES" : "NO",
                                           is_yes ? "OPTIN" : "OPTOUT"));
  }
  if (!session.is_in_exec()) tracking->make_exception();  // Tracking::on_exec() has seen it
  reply_ok(session);
}

static void client_getredir(Session& session, Arguments) {
  session.reply([&](Reply& reply) { reply.integer(redirect_of(session.tracking())); });
}

static void client_trackinginfo(Session& session, Arguments) {
  const Tracking* const tracking = session.tracking();
  const TrackingOptions options = tracking != nullptr ? tracking->options() : TrackingOptions();
  const bool has_exception = tracking != nullptr && tracking->has_exception();
  std::vector<std::string_view> flags = {tracking != nullptr ? "on" : "off"};
  if (options.mode == AskedMode::kBroadcast) flags.push_back("bcast");
  if (options.mode == AskedMode::kOptIn) flags.push_back("optin");
  if (options.mode == AskedMode::kOptIn && has_exception) flags.push_back("caching-yes");
  if (options.mode == AskedMode::kOptOut) flags.push_back("optout");
  if (options.mode == AskedMode::kOptOut && has_exception) flags.push_back("caching-no");
  if (options.skips_own_writes) flags.push_back("noloop");
  if (tracking != nullptr && tracking->is_redirect_broken()) flags.push_back("broken_redirect");
  session.reply([&](Reply& reply) {
    reply.map(3);
    reply.bulk("flags");
    reply.set(flags.size());
    for (const std::string_view flag : flags) reply.bulk(flag);
    reply.bulk("redirect");
    reply.integer(redirect_of(tracking));
    reply.bulk("prefixes");
    reply.array(options.prefixes.size());
    for (const std::string& prefix : options.prefixes) reply.bulk(prefix);
  });
}

void add_tracking_commands(Rows& rows) {
  rows.group = "connection";
  add_subcommand<client_caching>(rows, "client|caching", "(YES|NO)", 1, 1, kOfClient,
                                 "Decides whether the next command is tracked, under OPTIN or OPTOUT.",
                                 {.sets_caching = true, .keeps_caching = true});
  add_subcommand<client_getredir>(rows, "client|getredir", "", 0, 0, kOfClient,
                                  "Returns the connection that gets the invalidations; 0: this one; -1: none.",
                                  kKeepsCaching);
  add_subcommand<client_tracking>(
      rows, "client|tracking", "(ON|OFF) [REDIRECT id] [BCAST] [PREFIX prefix] ... [OPTIN] [OPTOUT] [NOLOOP]", 1, kMany,
      kOfClient, "Tells this connection which keys to drop from its own cache.", kKeepsCaching);
  add_subcommand<client_trackinginfo>(rows, "client|trackinginfo", "", 0, 0, kOfClient,
                                      "Shows the options of tracking.", kKeepsCaching);
}

}  // namespace flux::server::resp
