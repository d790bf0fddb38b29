#include "server/read_as_of.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "api/errors.h"
#include "server/change_json.h"
#include "server/open_feed.h"

namespace flux::server {
namespace {

constexpr const char* kNoFeed =
    "the keyspace keeps no changes; begin with 'fluxctl keyspace feed NAME on --old-values'";

// Requests under way keep it alive.
class PastRead : public std::enable_shared_from_this<PastRead> {
 public:
  PastRead(const LoopServices& services, api::KeyspaceRef keyspace, std::string_view key, Version at, PastDone done)
      : kv_(*services.kv),
        keyspace_(keyspace),
        has_feed_(services.admin->has_feed(keyspace)),
        is_at_gateway_(services.proxy != nullptr),
        encoded_key_(api::encoded_key(keyspace, key)),
        at_(at),
        done_(std::move(done)) {}

  void start() {
    const std::string_view keys[] = {api::decoded_key(encoded_key_)};
    kv_.read({.what = api::GetRequest{.keys = keys, .query = {api::Aspect::kIfString}},
              .keyspace = keyspace_,
              .consistency = api::Consistency::kLinearizable},
             [self = shared_from_this()](const api::ReadReply& reply) { self->take_present(reply); });
  }

 private:
  enum class Wanted : uint8_t {
    kNext,  // the key's first change after at_
    kLast,  // its last change up to at_
  };
  // A group that has owned the key, and the version up to which its feed is searched.
  struct Owner {
    GroupId group;
    Version through;
  };

  void take_present(const api::ReadReply& reply) {
    if (!reply.status.ok()) return done_(reply.status);
    // After a repair of the clock, versions are ahead of it.
    if (wall_of(at_) > std::max(reply.clock, wall_of(reply.position.version))) {
      return done_(Status(ErrorCode::kInvalidArgument,
                          fmt::format("that time is in the future; the cluster's time is {}", time_text(reply.clock))));
    }
    const api::Item& item = reply.items[0];
    if (item.type != api::ValueType::kString && item.version <= at_) return done_(api::wrong_type());
    if (item.found && item.version <= at_)
      return done_(std::optional(PastValue{.value = std::string(item.value), .version = item.version}));
    if (reply.position.version <= at_) return done_(std::optional<PastValue>());
    if (!has_feed_) return refuse(kNoFeed);
    stayed_absent_ = !item.found;
    search(Wanted::kNext, {.group = reply.position.group, .through = reply.position.version});
  }

  void search(Wanted wanted, Owner owner) {
    wanted_ = wanted;
    owner_ = owner;
    former_.reset();
    has_gap_ = false;
    after_ = wanted == Wanted::kNext ? at_ : before(replaced_);
    read_on();
  }

  void read_on() {
    if (after_ >= owner_.through) return end_search();
    kv_.read({.what = api::FeedRequest{.group = owner_.group,
                                       .after = after_,
                                       .until = owner_.through,
                                       .prefix = api::decoded_key(encoded_key_)},
              .keyspace = keyspace_,
              .consistency = api::Consistency::kStale},
             [self = shared_from_this()](const api::ReadReply& reply) {
               const Status status = self->take_page(reply);
               status.ok() ? self->read_on() : self->done_(status);
             });
  }

  Status take_page(const api::ReadReply& reply) {
    if (reply.status.code() == ErrorCode::kNotFound) {
      if (wanted_ == Wanted::kNext)
        return {ErrorCode::kPrecondition, "the changes of that time were removed with their group"};
      skip_gap(owner_.through);
      return {};
    }
    if (is_at_gateway_ && api::is_feed_not_begun(reply.status)) return {ErrorCode::kPrecondition, kNoFeed};
    FLUX_RETURN_IF_ERROR(reply.status);
    if (reply.items.size() != 1) return {ErrorCode::kCorruption, "the answer of a feed has no page"};
    FLUX_TRY(const api::FeedPage page, read_fields<api::FeedPage>(reply.items[0].value, "a page of a feed"));
    FLUX_TRY(const std::vector<api::Change> changes, api::read_changes(page.changes));
    if (page.through <= after_) return {ErrorCode::kUnavailable, "a replica of the key's group is behind; try again"};
    if (page.begin > after_ && wanted_ == Wanted::kNext) {
      return {ErrorCode::kPrecondition,
              fmt::format("the changes that are kept do not reach back to that time, only to {}",
                          time_text(wall_of(page.begin)))};
    }
    if (page.begin > after_) skip_gap(page.begin);
    for (const api::Change& change : changes) {
      if (change.version <= after_ || change.version > owner_.through || !concerns_key(change)) continue;
      if (change.kind == api::ChangeKind::kTake) {
        former_ = {.group = change.source, .through = std::min(change.previous, before(change.version))};
      } else {
        wanted_ == Wanted::kNext ? take_next(change) : take_last(change);
      }
    }
    after_ = page.through;
    return {};
  }

  bool concerns_key(const api::Change& change) const {
    if (change.kind != api::ChangeKind::kClear && change.kind != api::ChangeKind::kTake)
      return change.key == encoded_key_;
    return change.key <= encoded_key_ && (change.value.empty() || encoded_key_ < change.value);
  }

  // The missing changes may have replaced those that were found before.
  void skip_gap(Version end) {
    after_ = end;
    has_gap_ = true;
    is_known_ = false;
    former_.reset();
  }

  void take_next(const api::Change& change) {
    owner_.through = before(change.version);
    stayed_absent_ = false;
    replaced_ = change.previous;
    // A cleared range names no keys, and an expiry does not say when the deadline was.
    needs_old_value_ = change.kind == api::ChangeKind::kSet || change.kind == api::ChangeKind::kDelete;
    is_known_ = needs_old_value_ && (replaced_ == Version() || change.old_value);
    past_.reset();
    if (is_known_ && change.old_value) past_ = {.value = std::string(*change.old_value), .version = replaced_};
  }

  void take_last(const api::Change& change) {
    if (change.version == replaced_) owner_.through = replaced_;
    former_.reset();
    is_known_ = true;
    past_.reset();
    const bool is_live = change.kind == api::ChangeKind::kSet && (!change.deadline || *change.deadline > wall_of(at_));
    was_collection_ = is_live && change.type != api::ValueType::kString;
    was_omitted_ = is_live && change.omitted_bytes != 0;
    if (is_live) past_ = {.value = std::string(change.value), .version = change.version};
  }

  void end_search() {
    // The former owner may have a change that is nearer to at_.
    if (former_) return search(wanted_, *former_);
    if (is_known_ && was_collection_) return done_(api::wrong_type());
    if (is_known_ && was_omitted_) return refuse("the value of that time was too large for a change");
    if (is_known_) return done_(std::move(past_));
    // Also for a key that is absent and has no later change: its deadline may just have passed.
    if (wanted_ == Wanted::kNext)
      return search(Wanted::kLast, {.group = owner_.group, .through = std::min(owner_.through, at_)});
    if (stayed_absent_ || (!has_gap_ && replaced_ == Version())) return done_(std::optional<PastValue>());
    refuse(needs_old_value_ ? "the value of that time is older than the changes that are kept; a feed with "
                              "--old-values keeps such values"
                            : "the key has expired or was flushed since, and the changes that are kept do not reach "
                              "back to its last write");
  }

  void refuse(const char* why) { done_(Status(ErrorCode::kPrecondition, why)); }
  static Version before(Version version) { return Version(std::max<uint64_t>(version.value(), 1) - 1); }

  api::KvService& kv_;
  const api::KeyspaceRef keyspace_;
  const bool has_feed_;
  const bool is_at_gateway_;  // it takes every keyspace for one with a feed
  const std::string encoded_key_;
  const Version at_;
  PastDone done_;

  // The search in the feed of one group.
  Wanted wanted_ = Wanted::kNext;
  Owner owner_;
  Version after_;                // the next page begins here
  std::optional<Owner> former_;  // the group from which owner_ has last taken the key
  bool has_gap_ = false;

  // The findings.
  bool stayed_absent_ = false;    // the key is absent now, and has no change after at_
  bool needs_old_value_ = false;  // the old value of the next change is the answer
  Version replaced_;              // by the next change; 0: none, or not known
  bool is_known_ = false;         // past_ is the answer
  bool was_collection_ = false;   // the key held no string then
  bool was_omitted_ = false;
  std::optional<PastValue> past_;
};

}  // namespace

void read_as_of(const LoopServices& services, api::KeyspaceRef keyspace, std::string_view key, const std::string& at,
                PastDone done) {
  if (services.feeds == nullptr) return done(Status(ErrorCode::kUnsupported, "this node has no change feeds"));
  const Result<Version> version = parse_place(at, Edge::kAfter);
  if (!version.ok()) return done(version.status());
  std::make_shared<PastRead>(services, keyspace, key, *version, std::move(done))->start();
}

}  // namespace flux::server
