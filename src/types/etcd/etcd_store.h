// An etcd store: the keys, history, leases and users of one etcd cluster, as one value (docs/design/0041-etcd.md).
//
// Its contents are pairs of strings: an empty name with its head, and then all parts by their names. Only a restore
// takes them. The result counts as loaded, so its revision jumps before anybody sees it.
#pragma once

#include "types/await.h"
#include "types/etcd/history.h"
#include "types/etcd/leases.h"
#include "types/value.h"

namespace flux::types::etcd {

class EtcdStore final : public Value {
 public:
  static constexpr api::ValueType kType = api::ValueType::kEtcd;
  EtcdStore(Context& context, std::string_view encoded_key, const Record* record);

  Head& head() { return head_; }
  History& history() { return history_; }
  Leases& leases() { return leases_; }
  Parts& parts() { return parts_; }

  // Waiters want a revision above Wanted::after, which has its fields.
  Supply supply(const Wanted& wanted) const;

  std::string_view encoding() const override { return "etcd"; }
  std::string export_piece(std::string_view cursor, size_t bytes, std::string& contents) override;
  void import_piece(std::string_view contents) override;
  std::optional<Record> finish() override;

 private:
  void load(const Record& record);

  Head head_;
  Pages pages_;
  Parts parts_;
  History history_{head_, pages_, parts_};
  Leases leases_{head_, parts_, history_};
  std::string record_;
};

}  // namespace flux::types::etcd
