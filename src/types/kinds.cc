// The only place that lists the types.
#include "types/await.h"
#include "types/byte_string.h"
#include "types/etcd/etcd_store.h"
#include "types/hash.h"
#include "types/list.h"
#include "types/set.h"
#include "types/sorted_set.h"
#include "types/stream.h"

namespace flux::types {

std::unique_ptr<Value> Value::open(api::ValueType type, Context& context, std::string_view encoded_key,
                                   const Record* record) {
  switch (type) {
    case api::ValueType::kString:
      break;
    case api::ValueType::kHash:
      return std::make_unique<Hash>(context, encoded_key, record);
    case api::ValueType::kList:
      return std::make_unique<List>(context, encoded_key, record);
    case api::ValueType::kSet:
      return std::make_unique<Set>(context, encoded_key, record);
    case api::ValueType::kSortedSet:
      return std::make_unique<SortedSet>(context, encoded_key, record);
    case api::ValueType::kStream:
      return std::make_unique<Stream>(context, encoded_key, record);
    case api::ValueType::kEtcd:
      return std::make_unique<etcd::EtcdStore>(context, encoded_key, record);
  }
  auto string = std::make_unique<String>(context, encoded_key, record);
  string->detach();
  return string;
}

Supply supply_of(Context& context, std::string_view encoded_key, const Record* record, const Wanted& wanted) {
  const bool has_other_type = record != nullptr && record->type != wanted.type;
  if (has_other_type) record = nullptr;
  Supply supply;
  if (wanted.type == api::ValueType::kStream) {
    supply = Stream(context, encoded_key, record).supply(wanted);
  } else if (wanted.type == api::ValueType::kEtcd) {
    supply = etcd::EtcdStore(context, encoded_key, record).supply(wanted);
  } else if (record != nullptr && !record->is_string()) {
    supply.waiters = context.take(read_head(*record)).count;
  }
  supply.has_other_type = has_other_type;
  return supply;
}

}  // namespace flux::types
