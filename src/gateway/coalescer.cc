#include "gateway/coalescer.h"

#include <utility>

namespace flux::gateway {

void Coalescer::read(const api::ReadRequest& request, api::ReadDone done) {
  const auto* get = std::get_if<api::GetRequest>(&request.what);
  std::string encoded;
  if (get == nullptr || get->keys.size() != 1 || !api::OwnedRead::encode(request, encoded).ok()) {
    return next_.read(request, std::move(done));
  }
  Table::value_type& entry = *reads_.try_emplace(std::move(encoded)).first;
  Reads& reads = entry.second;
  reads.gathered.push_back(std::move(done));
  if (reads.under_way == 0) return send(entry, request);
  if (request.trace != nullptr && !reads.trace) reads.trace = *request.trace;
  if (reads.gathered.size() == 1) {
    reads.request.emplace(request);
    reads.timer = loop_.call_after(kGatherTime, [this, &entry] { send_gathered(entry); });
  } else {
    ++stats_.coalesced;
  }
}

void Coalescer::send_gathered(Table::value_type& entry) {
  Reads& reads = entry.second;
  loop_.cancel(reads.timer);
  const std::optional<TraceContext> trace = std::exchange(reads.trace, std::nullopt);
  std::vector<std::string_view> keys;
  api::ReadRequest request = reads.request->view(keys);
  request.trace = trace ? &*trace : nullptr;
  send(entry, request);
}

void Coalescer::send(Table::value_type& entry, const api::ReadRequest& request) {
  ++entry.second.under_way;
  next_.read(request,
             [this, &entry, waiters = std::exchange(entry.second.gathered, {})](const api::ReadReply& reply) mutable {
               for (api::ReadDone& done : waiters) done(reply);
               if (--entry.second.under_way > 0) return;
               if (!entry.second.gathered.empty()) return send_gathered(entry);
               reads_.erase(reads_.find(entry.first));
             });
}

}  // namespace flux::gateway
