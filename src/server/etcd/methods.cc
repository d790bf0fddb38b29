#include "server/etcd/methods.h"

namespace flux::server::etcd {

std::span<const Method> all_methods() {
  static const Methods kAll = [] {
    Methods all;
    for (const auto some :
         {kv_methods, watch_methods, lease_methods, member_methods, maintenance_methods, auth_methods, lock_methods})
      std::ranges::copy(some(), std::back_inserter(all));
    return all;
  }();
  return kAll;
}

const Method& method_at(std::string_view path) { return *std::ranges::find(all_methods(), path, &Method::path); }

void count_call(const Context& context, Exchange& exchange, const Method& method) {
  CallCounts& counts = (*context.calls)[static_cast<size_t>(&method - all_methods().data())];
  exchange.count_in({context.calls, &counts}, context.loop);
}

}  // namespace flux::server::etcd
