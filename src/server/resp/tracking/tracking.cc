#include "server/resp/tracking/tracking.h"

#include <algorithm>
#include <utility>

#include "api/limits.h"
#include "base/probe.h"
#include "server/resp/transactions/transaction.h"

namespace flux::server::resp {
namespace {

using TrackingMode = TrackingOptions::Mode;

// If more waits for a slow reply, the client is told to drop all keys instead.
constexpr size_t kWaitingInvalidationsBytesMax = 1_MiB;

size_t bytes_of(const Invalidation& message) {
  size_t bytes = 2 * sizeof(Invalidation);
  for (const std::string& key : message.keys) bytes += sizeof(key) + key.size();
  return bytes;
}

}  // namespace

Tracking::~Tracking() {
  for (const auto& [id, membership] : memberships_) membership.keyspace->leave(membership.id);
}

void Tracking::start(TrackingOptions options, Started started) {
  end_start();
  options_ = std::move(options);
  is_redirect_broken_ = false;
  started_ = std::move(started);
  const Membership& membership = membership_of(connection_.keyspace());
  membership.keyspace->await_start(membership.id);
}

void Tracking::on_started(const Status& status) {
  if (started_ == nullptr) return;
  loop_.post([started = std::exchange(started_, nullptr), status]() mutable { started(status); });
}

const Tracking::Membership& Tracking::membership_of(api::KeyspaceRef keyspace) {
  Membership& membership = memberships_[keyspace.id];
  if (membership.keyspace != nullptr) return membership;
  membership.keyspace = connection_.open_tracked(keyspace);
  membership.id = membership.keyspace->join(*this);
  return membership;
}

void Tracking::on_selected() {
  if (options_.mode == TrackingMode::kBroadcast) membership_of(connection_.keyspace());
}

// --- The requests of the connection ----------------------------------------------------------------------------------

void Tracking::on_request(uint64_t slot, const Command& command, Arguments arguments) {
  note_command(slot, connection_.keyspace(), command, arguments);
}

void Tracking::on_exec(uint64_t slot, Transaction& transaction) {
  api::KeyspaceRef keyspace = connection_.keyspace();
  for (const Transaction::Queued& queued : transaction.queue()) {
    const Arguments arguments = transaction.arguments_of(queued);
    if (queued.command->selects) keyspace = connection_.keyspace_of_database(arguments[1]).value_or(keyspace);
    if (queued.command->sets_caching) {
      const std::string_view exception = options_.mode == TrackingMode::kOptIn ? "yes" : "no";
      has_exception_ = has_exception_ || equals_ignoring_case(arguments[2], exception);
    }
    note_command(slot, keyspace, *queued.command, arguments);
  }
}

void Tracking::on_unblocked(uint64_t slot, const Command& command, Arguments arguments) {
  if (command.effect != Effect::kWrite || options_.skips_own_writes) return;
  const acl::Use use = use_of(command, arguments);
  for (size_t i = 0; i < use.keys.size(); i += use.key_step) note_write(slot, connection_.keyspace(), use.keys[i]);
}

bool Tracking::wants_reads() const {
  if (options_.mode == TrackingMode::kOptIn) return has_exception_;
  return options_.mode != TrackingMode::kOptOut || !has_exception_;
}

void Tracking::on_undeclared_read(uint64_t slot, MonoTime began, api::KeyspaceRef keyspace, std::string_view key) {
  last_read_ = std::max(last_read_, slot);
  const Membership& membership = membership_of(keyspace);
  if (membership.keyspace->may_have_changed(key, began)) return add(last_read_, {{std::string(key)}});
  membership.keyspace->note_read(membership.id, key);
}

// Only the leader knows what a script does, so it counts as a write and then a read of all keys that it declares.
void Tracking::note_command(uint64_t slot, api::KeyspaceRef keyspace, const Command& command, Arguments arguments) {
  if (command.effect == Effect::kNone || command.names_channels() || command.watches) return;
  if (command.flushes) return invalidate_all(slot);
  const bool writes = command.effect == Effect::kWrite && !command.is_read_only;
  const bool reads = wants_reads() && (is_read(command.effect) || command.runs_script());
  const acl::Use use = use_of(command, arguments);
  for (size_t i = 0; writes && i < use.keys.size(); i += use.key_step) {
    if (!command.runs_script()) own_writes_.add(slot, keyspace.id, use.keys[i]);
    if (command.runs_script() || !options_.skips_own_writes) note_write(slot, keyspace, use.keys[i]);
  }
  if (const auto database = writes ? database_named_by(command, arguments) : std::nullopt) {
    const std::optional<api::KeyspaceRef> other = connection_.keyspace_of_database(*database);
    if (other && *other != keyspace && !options_.skips_own_writes) note_write(slot, *other, use.keys.back());
  }
  if (!reads || use.keys.empty()) return;
  last_read_ = slot;
  const Membership& membership = membership_of(keyspace);
  for (size_t i = 0; i < use.keys.size(); i += use.key_step) {
    if (use.keys[i].size() <= api::kKeyBytesMax) membership.keyspace->note_read(membership.id, use.keys[i]);
  }
}

// The feed would tell a moment after the reply, when the client may have used its cache already.
void Tracking::note_write(uint64_t slot, api::KeyspaceRef keyspace, std::string_view key) {
  const auto found = memberships_.find(keyspace.id);
  const bool was_read = found != memberships_.end() && found->second.keyspace->forget(found->second.id, key);
  if (was_read || (has_prefix_of(key) && connection_.may_read(key))) add(slot, {{std::string(key)}});
}

bool Tracking::has_prefix_of(std::string_view key) const {
  const auto after = options_.prefixes.upper_bound(key);
  return after != options_.prefixes.begin() && key.starts_with(*std::prev(after));
}

// --- Messages --------------------------------------------------------------------------------------------------------

bool Tracking::on_changes(KeyspaceId keyspace, std::span<const Change> changes) {
  Invalidation message;
  for (const Change& change : changes) {
    const bool is_told = !message.keys.empty() && message.keys.back() == change.key;
    if (is_told || (options_.mode == TrackingMode::kBroadcast && !connection_.may_read(change.key))) continue;
    if (own_writes_.is_foreign(keyspace, change.key, change.version)) message.keys.emplace_back(change.key);
  }
  if (message.keys.empty()) return false;
  add(last_read_, std::move(message));
  return true;
}

void Tracking::add(uint64_t slot, Invalidation message) {
  if (connection_.has_replied(slot)) return connection_.send_invalidation(std::move(message));
  waiting_bytes_ += bytes_of(message);
  // Like Redis, a broadcast has one message for all keys of a command that begin with the same prefix.
  const auto newest = waiting_.rbegin();
  if (options_.mode == TrackingMode::kBroadcast && newest != waiting_.rend() && newest->first == slot &&
      !newest->second.keys.empty() && !message.keys.empty() &&
      options_.prefixes.upper_bound(newest->second.keys.back()) ==
          options_.prefixes.upper_bound(message.keys.front())) {
    waiting_bytes_ -= bytes_of({});
    std::ranges::move(message.keys, std::back_inserter(newest->second.keys));
  } else {
    waiting_.emplace(slot, std::move(message));
  }
  if (waiting_bytes_ <= kWaitingInvalidationsBytesMax) return;
  // The first message keeps the earliest promise, and the last one covers all reads.
  const uint64_t first = waiting_.begin()->first, last = waiting_.rbegin()->first;
  waiting_ = {{first, {}}};
  if (last != first) waiting_.emplace(last, Invalidation());
  waiting_bytes_ = waiting_.size() * bytes_of({});
}

void Tracking::send_due(uint64_t first_open_slot) {
  for (std::string& key : own_writes_.end_before(first_open_slot)) add(last_read_, {{std::move(key)}});
  while (!waiting_.empty() && connection_.has_replied(waiting_.begin()->first)) {
    Invalidation message = std::move(waiting_.extract(waiting_.begin()).mapped());
    waiting_bytes_ -= bytes_of(message);
    connection_.send_invalidation(std::move(message));
  }
  if (deciding_write_ && *deciding_write_ < first_open_slot) return deciding_write_.reset(), follow_waiting();
  if (!messages_follow_ || !connection_.has_replied(*messages_follow_)) return;
  messages_follow_.reset();
  connection_.release_messages();
}

void Tracking::await_invalidations() {
  deciding_write_.reset(), messages_follow_.reset();
  for (const auto& [id, membership] : memberships_)
    catching_up_ += membership.keyspace->catch_up(membership.id) ? 1U : 0U;
  ++catching_up_;
  loop_.post(lifetime_.guard([this] { on_caught_up(); }));
}

void Tracking::on_caught_up() {
  if (--catching_up_ != 0) return;
  deciding_write_ = own_writes_.last_deciding();
  if (!deciding_write_) return follow_waiting();
  FLUX_PROBE("a message waits for the end of its client's own write");
}

void Tracking::follow_waiting() {
  if (waiting_.empty()) return connection_.release_messages();
  messages_follow_ = waiting_.rbegin()->first;
}

}  // namespace flux::server::resp
