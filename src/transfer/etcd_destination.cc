#include "transfer/etcd_destination.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "server/etcd/options.h"

namespace flux::transfer {

namespace store = types::etcd;

Result<EtcdDestination> EtcdDestination::open(const backup::Target& target, const std::string& keyspace) {
  FLUX_TRY(const ctrl::State state, target.state());
  FLUX_RETURN_IF_ERROR(check_version_reached(kVersion3, state.version));
  FLUX_TRY(const ctrl::Keyspace made, target.find_or_make(keyspace, {.kind = api::KeyspaceKind::kRange}, 0));
  EtcdDestination destination(target, made.id, state.upkeep.recoveries);
  FLUX_RETURN_IF_ERROR(destination.refresh());
  return destination;
}

Result<std::string> EtcdDestination::ask(const auto& request) {
  const store::Encoded command = store::Encoded::of({.timeline = timeline_, .import = import_}, request);
  FLUX_TRY(const std::string answer, target_->ask_store({keyspace_, command.number, command.arguments}));
  FLUX_TRY(const store::Reply reply, store::read_reply(answer));
  head_ = reply.head, refusal_ = reply.refusal;
  return std::string(reply.body);
}

Status EtcdDestination::check(const Result<std::string>& answer) const {
  FLUX_RETURN_IF_ERROR(answer.status());
  switch (refusal_) {
    case store::Refusal::kNone:
      return {};
    case store::Refusal::kImporting:
      return {ErrorCode::kStaleRequest,
              head_.import ? "another import has replaced this one" : "another program has ended the import"};
    case store::Refusal::kNotEmpty:
      return {ErrorCode::kPrecondition,
              "the store has keys, leases or users, perhaps from an import that has ended; see 'fluxctl etcd status', "
              "or name another store with --store"};
    default:
      return {ErrorCode::kPrecondition,
              fmt::format("the store refuses a step of the import ({})", static_cast<int>(refusal_))};
  }
}

Status EtcdDestination::refresh() { return ask(store::ReadHead()).status(); }

// A call that is repeated meets its own effect, here and in cancel(), drop_empty_lease() and end().
Status EtcdDestination::begin(uint64_t source, int64_t revision) {
  const store::Import import{.id = target_->connection().entropy() | 1, .source = source};
  import_ = head_.import ? head_.import->id : 0;
  const Result<std::string> answer = ask(store::BeginImport{import, revision});
  import_ = import.id, keys_ = 0, events_.clear();
  return head_.import && head_.import->id == import.id ? Status() : check(answer);
}

Status EtcdDestination::cancel() {
  if (!head_.import) return {ErrorCode::kNotFound, "the store has no open import"};
  resume();
  const Result<std::string> answer = ask(store::BeginImport());
  return answer.ok() && !head_.import && head_.events == 0 ? Status() : check(answer);
}

Status EtcdDestination::add_key(std::string_view key, const store::State& state, std::string_view value) {
  return add_event(
      {.at = {state.at.revision, keys_++},
       .event = {
           .key = key, .created = state.created, .version = state.version, .lease = state.lease, .value = value}});
}

Status EtcdDestination::add_event(const store::DatedEvent& event) {
  constexpr size_t kBatchBytes = 256_KiB;
  if (event.event.key.size() > store::kKeyBytesMax)
    return {ErrorCode::kTooLarge,
            fmt::format("the key {}... has more than 31 KiB", api::key_text(event.event.key.substr(0, 64)))};
  append_fields(events_, event);
  return events_.size() >= kBatchBytes ? flush(std::nullopt) : Status();
}

Status EtcdDestination::flush(std::optional<int64_t> through) {
  return check(ask(store::ImportEvents{std::exchange(events_, {}), through}));
}

Status EtcdDestination::add_lease(int64_t id, int64_t seconds) {
  return check(ask(store::Grant{id, std::max(seconds, server::etcd::kLeaseSecondsMin)}));
}

Status EtcdDestination::drop_empty_lease(int64_t id) {
  const Result<std::string> answer = ask(store::Revoke{.id = id, .writable = std::vector<store::Range>()});
  const bool is_expected = refusal_ == store::Refusal::kLeaseNotFound || refusal_ == store::Refusal::kForeignKey;
  return answer.ok() && is_expected ? Status() : check(answer);
}

Result<std::map<int64_t, int64_t>> EtcdDestination::leases() {
  std::map<int64_t, int64_t> seconds;
  for (store::ReadLeases read;;) {
    const Result<std::string> answer = ask(read);
    FLUX_RETURN_IF_ERROR(check(answer));
    FLUX_TRY(const auto page, read_fields<store::ReadLeases::Answer>(*answer, "a page of leases"));
    if (page.empty()) return seconds;
    for (const store::LeaseInfo& lease : page) seconds[lease.id] = lease.seconds;
    read.after = page.back().id;
  }
}

Status EtcdDestination::set_rules(std::string_view rules) { return check(ask(store::SetRules{rules})); }

Result<store::KeyPage> EtcdDestination::keys_from(std::string_view key) {
  const Result<std::string> answer = ask(store::ReadKeys{.range = {key, store::Range::kNoEnd}, .counts = false});
  FLUX_RETURN_IF_ERROR(check(answer));
  return read_fields<store::KeyPage>(*answer, "a page of keys");
}

Status EtcdDestination::end(const store::EndImport& end) {
  const Result<std::string> answer = ask(end);
  return answer.ok() && !head_.import && head_.revision >= end.revision && head_.compacted >= end.compacted
             ? Status()
             : check(answer);
}

}  // namespace flux::transfer
