#include "server/etcd/txn_form.h"

#include <set>

#include "base/overloaded.h"
#include "server/etcd/listing.h"

namespace flux::server::etcd {
namespace {

using Operation = etcdpb::RequestOp;
using Operations = google::protobuf::RepeatedPtrField<Operation>;

rpc::CallStatus check_put(const etcdpb::PutRequest& put) {
  if (put.key().empty()) return errors::kEmptyKey;
  if (put.ignore_value() && !put.value().empty()) return errors::kValueProvided;
  if (put.ignore_lease() && put.lease() != 0) return errors::kLeaseProvided;
  return put.key().size() > store::kKeyBytesMax ? errors::kLongKey : rpc::CallStatus();
}

// A nested transaction may have as many operations as its parent has left.
rpc::CallStatus check_operations(const etcdpb::TxnRequest& txn, uint64_t operations_max) {
  const auto count = static_cast<uint64_t>(std::max({txn.compare_size(), txn.success_size(), txn.failure_size()}));
  if (count > operations_max) return errors::kTooManyOperations;
  for (const etcdpb::Compare& compare : txn.compare()) {
    if (compare.key().empty()) return errors::kEmptyKey;
    if (!etcdpb::Compare::CompareTarget_IsValid(compare.target()) ||
        !etcdpb::Compare::CompareResult_IsValid(compare.result()))
      return errors::kMalformed;
  }
  const auto check = [&](const Operation& operation) -> rpc::CallStatus {
    if (operation.has_request_range()) return check_form(operation.request_range());
    if (operation.has_request_put()) return check_put(operation.request_put());
    if (operation.has_request_txn()) return check_operations(operation.request_txn(), operations_max - count);
    if (!operation.has_request_delete_range()) return errors::kKeyNotFound;
    return operation.request_delete_range().key().empty() ? errors::kEmptyKey : rpc::CallStatus();
  };
  for (const Operations* const branch : {&txn.success(), &txn.failure()}) {
    for (const Operation& operation : *branch) {
      if (rpc::CallStatus status = check(operation); !is_ok(status)) return status;
    }
  }
  return {};
}

struct Writes {
  std::set<std::string_view> puts;
  std::vector<store::Range> deletions;

  bool puts_into(const Writes& other) const {
    const auto has_key = [this](store::Range range) {
      const auto first = puts.lower_bound(range.key);
      return first != puts.end() && range.contains(*first);
    };
    return std::ranges::any_of(other.deletions, has_key) ||
           std::ranges::any_of(other.puts, [this](std::string_view key) { return puts.contains(key); });
  }
};

// Adds what a branch may write. Returns false if one of its operations puts a key that another one writes.
bool add_writes(const Operations& branch, Writes& all) {
  std::vector<Writes> each;
  for (const Operation& operation : branch) {
    Writes& own = each.emplace_back();
    if (operation.has_request_put()) own.puts.insert(operation.request_put().key());
    // etcd overlooks deletions without an end, and programs use them to replace all keys.
    const store::Range deleted = range_of(operation.request_delete_range());
    if (operation.has_request_delete_range() && !deleted.is_open()) own.deletions.push_back(deleted);
    const etcdpb::TxnRequest& nested = operation.request_txn();
    if (operation.has_request_txn() && !(add_writes(nested.success(), own) && add_writes(nested.failure(), own)))
      return false;
  }
  Writes earlier, later;
  for (size_t i = 0; i < each.size(); ++i) {
    const Writes &front = each[i], &back = each[each.size() - 1 - i];
    if (earlier.puts_into(front) || later.puts_into(back)) return false;
    earlier.puts.insert(front.puts.begin(), front.puts.end());
    later.puts.insert(back.puts.begin(), back.puts.end());
    all.deletions.insert(all.deletions.end(), front.deletions.begin(), front.deletions.end());
  }
  all.puts.merge(earlier.puts);
  return true;
}

bool has_duplicate(const Operations& branch) {
  if (branch.empty() || (branch.size() == 1 && !branch[0].has_request_txn())) return false;
  Writes writes;
  return !add_writes(branch, writes);
}

store::Comparison comparison_of(const etcdpb::Compare& compare) {
  // Only the operand of the target counts. The others read as 0.
  const int64_t operands[] = {compare.version(), compare.create_revision(), compare.mod_revision(), 0, compare.lease()};
  return {.range = range_of(compare),
          .target = static_cast<store::Comparison::Target>(compare.target()),
          .relation = static_cast<store::Comparison::Relation>(compare.result()),
          .number = operands[compare.target()],
          .value = compare.value()};
}

uint32_t add_block(const etcdpb::TxnRequest& request, store::Txn& txn) {
  const size_t number = txn.blocks.size();
  txn.blocks.emplace_back();
  const auto step_of = [&](const Operation& operation) -> store::Step {
    if (operation.has_request_range()) return Listing::first_page_of(operation.request_range());
    if (operation.has_request_txn()) return store::Nested{add_block(operation.request_txn(), txn)};
    if (operation.has_request_delete_range())
      return store::Delete{range_of(operation.request_delete_range()), operation.request_delete_range().prev_kv()};
    const etcdpb::PutRequest& put = operation.request_put();
    return store::Put{put.key(), put.value(), put.lease(), put.prev_kv(), put.ignore_value(), put.ignore_lease()};
  };
  store::Block block;
  for (const etcdpb::Compare& compare : request.compare()) block.comparisons.push_back(comparison_of(compare));
  for (const Operation& operation : request.success()) block.success.push_back(step_of(operation));
  for (const Operation& operation : request.failure()) block.failure.push_back(step_of(operation));
  txn.blocks[number] = std::move(block);
  return static_cast<uint32_t>(number);
}

}  // namespace

rpc::CallStatus check_form(const etcdpb::RangeRequest& request) {
  if (request.key().empty()) return errors::kEmptyKey;
  const bool is_valid = etcdpb::RangeRequest::SortOrder_IsValid(request.sort_order()) &&
                        etcdpb::RangeRequest::SortTarget_IsValid(request.sort_target());
  return is_valid ? rpc::CallStatus() : errors::kInvalidSort;
}

rpc::CallStatus check_form(const etcdpb::TxnRequest& request, uint64_t operations_max) {
  if (rpc::CallStatus status = check_operations(request, operations_max); !is_ok(status)) return status;
  return has_duplicate(request.success()) || has_duplicate(request.failure()) ? errors::kDuplicateKey
                                                                              : rpc::CallStatus();
}

store::Txn txn_of(const etcdpb::TxnRequest& request) {
  store::Txn txn;
  add_block(request, txn);
  return txn;
}

bool is_allowed(const store::Txn& txn, const Rights& rights) {
  const auto use_of = [](bool returns_previous) { return returns_previous ? Use::kBoth : Use::kWrite; };
  bool is = true;
  for (const store::Block& block : txn.blocks) {
    for (const store::Comparison& comparison : block.comparisons)
      is = is && rights.allows(Use::kRead, comparison.range);
  }
  txn.for_each_step([&](const store::Step& step) {
    is = is &&
         std::visit(
             Overloaded{
                 [&](const store::Get& get) { return rights.allows(Use::kRead, get.range); },
                 [&](const store::Put& put) { return rights.allows(use_of(put.returns_previous), {put.key}); },
                 [&](const store::Delete& erase) { return rights.allows(use_of(erase.returns_previous), erase.range); },
                 [](const store::Nested&) { return true; },
             },
             step);
  });
  return is;
}

std::vector<int64_t> leases_of(const store::Txn& txn) {
  std::set<int64_t> leases;
  txn.for_each_step([&](const store::Step& step) {
    if (const auto* const put = std::get_if<store::Put>(&step); put != nullptr && put->lease != 0)
      leases.insert(put->lease);
  });
  return {leases.begin(), leases.end()};
}

// Unlike etcd, which takes a transaction without operations for serializable, and so may compare with old keys.
bool is_serializable(const etcdpb::TxnRequest& request) {
  const auto is_stale_read = [](const Operation& operation) { return operation.request_range().serializable(); };
  return request.success_size() + request.failure_size() > 0 && std::ranges::all_of(request.success(), is_stale_read) &&
         std::ranges::all_of(request.failure(), is_stale_read);
}

}  // namespace flux::server::etcd
