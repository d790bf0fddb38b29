#include "server/resp/scripts/function_cache.h"

#include <utility>

namespace flux::server::resp {

FunctionSetPtr FunctionCache::leased(env::Loop& loop, const CatalogPtr& catalog) {
  if (catalog == nullptr) return copy_.functions;
  const MonoTime now = loop.precise_now();
  if (now >= leased_until_) return nullptr;
  if (now + kFunctionLease / 2 >= leased_until_ && asking_.empty()) read(loop, catalog, [](const Result<Copy>&) {});
  return copy_.functions;
}

void FunctionCache::read(env::Loop& loop, CatalogPtr catalog, Done done) {
  if (catalog == nullptr) return done(copy_);
  waiting_.push_back({std::move(catalog), std::move(done)});
  begin_round(loop);
}

void FunctionCache::begin_round(env::Loop& loop) {
  if (!asking_.empty() || waiting_.empty()) return;
  asking_.swap(waiting_);
  ask(loop, loop.precise_now(), false);
}

// The value is large and seldom new, so the first read asks only for its version.
void FunctionCache::ask(env::Loop& loop, MonoTime began, bool wants_value) {
  const std::string_view keys[] = {api::kLibrariesKey};
  auto answered = [this, &loop, began, wants_value](const api::ReadReply& reply) {
    // A node of cluster version 1 does not serve this read to a gateway, and its cluster has no libraries.
    if (reply.status.code() == ErrorCode::kUnsupported && copy_.version == Version()) return end_round(loop, {});
    if (!reply.status.ok()) return end_round(loop, reply.status);
    const api::Item& item = reply.items.front();
    const bool is_new = (item.found ? item.version : Version()) != copy_.version;
    if (is_new && !wants_value) return ask(loop, began, true);
    const Status status = is_new ? take(loop, item) : Status();
    if (status.ok()) leased_until_ = began + kFunctionLease;
    end_round(loop, status);
  };
  asking_.front().catalog->read({.what = api::GetRequest{.keys = keys, .values = wants_value},
                                 .keyspace = api::kLibrariesKeyspace,
                                 .consistency = api::Consistency::kLinearizable},
                                std::move(answered));
}

Status FunctionCache::take(env::Loop& loop, const api::Item& item) {
  Copy copy{.settled_at = loop.precise_now() + kFunctionLeaseWait};
  if (item.found) {
    FLUX_TRY(FunctionSet functions, FunctionSet::decode(item.value, *copy_.functions));
    copy.functions = std::make_shared<const FunctionSet>(std::move(functions));
    copy.version = item.version;
    if (item.version == written_.first) copy.settled_at = written_.second;
  }
  copy_ = std::move(copy);
  return {};
}

void FunctionCache::end_round(env::Loop& loop, const Status& status) {
  std::vector<Reader> readers = std::exchange(asking_, {});
  // The refusal of one user of a gateway says nothing about the others.
  const bool is_personal =
      status.code() == ErrorCode::kPermissionDenied || status.code() == ErrorCode::kUnauthenticated;
  const Result<Copy> outcome = status.ok() ? Result<Copy>(copy_) : status;
  for (Reader& reader : readers) {
    const bool asks_again = is_personal && reader.catalog != readers.front().catalog;
    asks_again ? waiting_.push_back(std::move(reader)) : reader.done(outcome);
  }
  begin_round(loop);
  // A gateway's catalog may be the last owner of the objects that called this function.
  loop.post([readers = std::move(readers)] {});
}

}  // namespace flux::server::resp
