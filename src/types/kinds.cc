// The only place that lists the types.
#include "types/await.h"
#include "types/bloom.h"
#include "types/byte_string.h"
#include "types/etcd/etcd_store.h"
#include "types/hash.h"
#include "types/keys.h"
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
    case api::ValueType::kBloom:
      return std::make_unique<Bloom>(context, encoded_key, record);
  }
  auto string = std::make_unique<String>(context, encoded_key, record);
  string->detach();
  return string;
}

std::optional<std::string> Keys::look_up(std::string_view name, std::optional<std::string_view> field) {
  if ((traits_ & api::Operation::kReadsAnyKey) == 0) fail("the operation may only read its own keys");
  if (!ok() || name.size() > api::kKeyBytesMax) return std::nullopt;
  context_.fail(observer_.admit(name));
  Slot slot{.name = name, .encoded = api::encoded_key(keyspace_, name)};
  const std::optional<Record> record = look(slot);
  if (!record || record->type != (field ? Hash::kType : String::kType)) return std::nullopt;
  if (!field) return std::string(String(context_, slot.encoded, &*record).whole());
  const Hash hash(context_, slot.encoded, &*record);
  return std::optional<std::string>(take(hash.get(*field)));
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
