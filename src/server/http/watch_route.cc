#include "server/http/watch_route.h"

#include <fmt/compile.h>

#include <boost/json.hpp>
#include <utility>

#include "api/key_text.h"
#include "base/text.h"
#include "server/change_json.h"
#include "server/open_feed.h"
#include "server/prefix_filter.h"

namespace flux::server::http {
namespace {

namespace json = boost::json;

// Without changes, the client learns at this interval from where it could go on.
constexpr Micros kTellResolved = Millis(5'000);

// Makes the events, at the pace of the client.
class Events : public std::enable_shared_from_this<Events> {
 public:
  struct What {
    api::KeyspaceRef keyspace;
    std::string name;  // of the keyspace
    std::string prefix;
    std::optional<Version> until;  // the last change to send
    bool is_one_key = false;       // the prefix is the whole key
    size_t value_bytes_max = SIZE_MAX;
  };
  Events(env::Loop& loop, std::unique_ptr<api::FeedStream> stream, What what)
      : loop_(loop), stream_(std::move(stream)), what_(std::move(what)) {}
  ~Events() { loop_.cancel(silence_); }

  // Passes the next events to `take`; an empty text after the last one. REQUIRES: no other call waits.
  void next(TakePiece take) {
    if (!text_.empty() || is_over_) return take(std::exchange(text_, {}));
    take_ = std::move(take);
    silence_ = loop_.call_after(kFeedSilenceMax, [this] { end(feed_is_silent()); });
    read_on();
  }

 private:
  void read_on() {
    if (std::exchange(is_reading_, true)) return;
    stream_->next([weak = weak_from_this()](const api::FeedBatch& batch) {
      if (const std::shared_ptr<Events> self = weak.lock()) self->add(batch);
    });
  }

  void add(const api::FeedBatch& batch) {
    is_reading_ = false;
    if (batch.has_gap) append("gap", {{"resolved", fmt::format("{}", batch.resolved.value())}});
    for (const api::Change& each : batch.changes) {
      const std::optional<api::Change> change = what_.is_one_key ? part_for_key(each) : filter_.narrow(each);
      if (!change || (what_.until && change->version > *what_.until)) continue;
      append_change(*change);
    }
    const MonoTime now = loop_.now();
    if (!batch.status.ok()) return end(batch.status);
    if (batch.keys_read) tell_keys_read(*batch.keys_read);
    if (batch.resolved > told_ && (!text_.empty() || now >= tell_resolved_at_)) {
      // A client that comes back with the id misses nothing.
      const std::string id = fmt::format("{}", batch.resolved.value());
      append_place("resolved", id, batch.timeline, {{"resolved", id}, {"time", time_text(wall_of(batch.resolved))}});
      tell_resolved_at_ = now + kTellResolved;
      told_ = batch.resolved;
    }
    if (what_.until && batch.resolved >= *what_.until) {
      is_over_ = true;
      append("end", json::object());
    }
    text_.empty() ? read_on() : give(std::exchange(text_, {}));
  }

  // The bounds of a cleared range can be the names of other keys.
  std::optional<api::Change> part_for_key(api::Change change) const {
    if (change.kind != api::ChangeKind::kClear) return change.key == key_ ? std::optional(change) : std::nullopt;
    if (key_ < change.key || (!change.value.empty() && key_ >= change.value)) return std::nullopt;
    if (what_.keyspace.kind == api::KeyspaceKind::kRange) change.key = key_, change.value = after_key_;
    return change;
  }

  void append_change(api::Change change) {
    const size_t most = what_.value_bytes_max;
    std::string sizes;
    if (change.kind != api::ChangeKind::kClear && change.value.size() > most) {
      sizes += fmt::format(",\"value_bytes\":{}", change.value.size());
      change.value = change.value.substr(0, most);
    }
    if (change.old_value && change.old_value->size() > most) {
      sizes += fmt::format(",\"old_bytes\":{}", change.old_value->size());
      change.old_value = change.old_value->substr(0, most);
    }
    std::string text = change_json(change, what_.keyspace, what_.name);
    text.insert(text.size() - 1, sizes);
    append_text(op_of(change), text);
  }

  void tell_keys_read(const api::KeysRead& place) {
    const std::string start = fmt::format("{}", place.start.value());
    if (place.is_complete) {
      return append("complete", {{"op", "complete"},
                                 {"keyspace", what_.name},
                                 {"version", start},
                                 {"time", time_text(wall_of(place.start))}});
    }
    append_place("progress", keys_read_text(place), place.timeline, {{"start", start}});
  }

  void append_place(std::string_view event, std::string_view id, std::optional<uint64_t> timeline, json::object data) {
    if (timeline) data["timeline"] = *timeline;
    text_ += fmt::format("id: {}\n", id);
    append(event, data);
  }

  void end(const Status& why) {
    is_over_ = true;
    give(std::exchange(text_, {}) + "event: error\ndata: " + error_line(why) + "\n");
  }

  void append(std::string_view event, const json::object& data) { append_text(event, json::serialize(data)); }
  void append_text(std::string_view event, std::string_view data) {
    fmt::format_to(std::back_inserter(text_), FMT_COMPILE("event: {}\ndata: {}\n\n"), event, data);
  }

  void give(std::string text) {
    loop_.cancel(silence_);
    if (take_ == nullptr) {
      text_ = std::move(text);
      return;
    }
    std::exchange(take_, nullptr)(std::move(text));
  }

  env::Loop& loop_;
  const std::unique_ptr<api::FeedStream> stream_;
  const What what_;
  const PrefixFilter filter_{what_.keyspace, what_.prefix};
  const std::string key_ = api::encoded_key(what_.keyspace, what_.prefix);
  const std::string after_key_ = key_ + '\0';
  TakePiece take_;    // null: the client has not taken the last events yet
  std::string text_;  // events that nobody has taken
  env::TimerId silence_;
  MonoTime tell_resolved_at_;
  Version told_;  // the id of the last event that had one
  bool is_reading_ = false;
  bool is_over_ = false;
};

// Sets where the client wants to begin. Without such a wish it gets the changes from now on.
Status set_begin(const Request& request, FeedPlace& place) {
  FLUX_TRY(const std::optional<std::string> last, request.header("Last-Event-ID"));
  const auto from = request.query.find("from");
  if (!last && from == request.query.end()) return {};
  FLUX_TRY(const std::optional<std::string> timeline, request.header("Flux-Timeline"));
  if (timeline) {
    const std::optional<int64_t> number = parse_integer(*timeline);
    if (!number || *number < 0) return invalid_argument("Flux-Timeline is not the timeline of an event, such as 0");
    place.timeline = static_cast<uint64_t>(*number);
  }
  const std::string& text = last ? *last : from->second;
  place.keys_read = parse_keys_read(text);
  if (place.keys_read) return {};
  FLUX_TRY(place.after, parse_place(text, Edge::kBefore));
  return {};
}

void send_events(const LoopServices& services, const FeedPlace& place, Events::What what, Respond respond) {
  what.until = place.until;
  open_feed(services, place,
            [&services, what = std::move(what),
             respond = std::move(respond)](Result<std::unique_ptr<api::FeedStream>> stream) mutable {
              if (!stream.ok()) return respond(error_response(stream.status()));
              const auto events = std::make_shared<Events>(*services.loop, std::move(stream).value(), std::move(what));
              // The answer begins when the place in the feed is known. So the client may change keys and wait for these
              // changes.
              events->next([events, respond = std::move(respond)](std::string first) mutable {
                respond({.content_type = "text/event-stream",
                         .body = std::move(first),
                         .more = [events](TakePiece take) { events->next(std::move(take)); }});
              });
            });
}

}  // namespace

void watch(const Request& request, const LoopServices& services, Respond respond) {
  const Status status =
      request.check_parameters({"keyspace", "prefix", "key", "from", "until", "snapshot", "begin", "value_bytes_max"});
  if (!status.ok()) return respond(error_response(status));
  const auto parameter = [&](const char* name, std::string_view otherwise) {
    const auto found = request.query.find(name);
    return found == request.query.end() ? std::string(otherwise) : found->second;
  };
  const auto refuse = [&](std::string why) { respond(error_response(invalid_argument(std::move(why)))); };
  FeedPlace place;
  if (const Status begin = set_begin(request, place); !begin.ok()) return respond(error_response(begin));
  const std::string snapshot = parameter("snapshot", "no"), may_begin = parameter("begin", "yes");
  if (snapshot != "yes" && snapshot != "no") return refuse("snapshot must be yes or no");
  if (may_begin != "yes" && may_begin != "no") return refuse("begin must be yes or no");
  const Result<uint64_t> value_bytes_max = request.number("value_bytes_max", SIZE_MAX);
  if (!value_bytes_max.ok()) return respond(error_response(value_bytes_max.status()));
  const bool is_one_key = request.query.contains("key");
  if (is_one_key && (request.query.contains("prefix") || snapshot == "yes")) {
    return refuse("key excludes prefix and snapshot");
  }
  place.keyspace = parameter("keyspace", api::kDefaultKeyspaceName);
  place.with_snapshot = snapshot == "yes";
  place.prefix = parameter(is_one_key ? "key" : "prefix", {});
  place.may_begin = may_begin == "yes";
  place.by = request.client();
  const Events::What what{.keyspace = services.admin->keyspace(place.keyspace).value_or(api::KeyspaceRef()),
                          .name = place.keyspace,
                          .prefix = place.prefix,
                          .until = {},
                          .is_one_key = is_one_key,
                          .value_bytes_max = *value_bytes_max};
  if (!request.query.contains("until")) return send_events(services, place, what, std::move(respond));
  auto send_until = [&services, place, what, respond = std::move(respond)](const Result<Version>& until) mutable {
    if (!until.ok()) return respond(error_response(until.status()));
    place.until = *until;
    send_events(services, place, what, std::move(respond));
  };
  const std::string until = parameter("until", {});
  if (until != "now") return send_until(parse_place(until, Edge::kAfter));
  newest_version(services, what.keyspace, std::move(send_until));
}

}  // namespace flux::server::http
