// The service KV. A put and a deletion are transactions of one step.
#include "server/etcd/keeper.h"
#include "server/etcd/methods.h"
#include "server/etcd/response.h"
#include "server/etcd/space.h"
#include "server/etcd/txn_form.h"
#include "server/etcd/wire.h"

namespace flux::server::etcd {
namespace {

Response range_response(std::string_view header, const std::shared_ptr<Listing>& listing) {
  Response response;
  response.add(header);
  response.add_items(2, listing);
  std::string rest;
  wire::add_number(rest, 3, listing->has_more() ? 1 : 0);
  wire::add_number(rest, 4, listing->count());
  response.add(rest);
  return response;
}

using RangePtr = std::shared_ptr<etcdpb::RangeRequest>;

void answer_range(const CallPtr& call, etcdpb::RangeRequest request, store::KeyPage page) {
  const auto listing = std::make_shared<Listing>(call, std::move(request), page.before);
  listing->run(std::move(page), [call, listing] { range_response(call->header(), listing).send(call); });
}

void read_range(const CallPtr& call, const RangePtr& request) {
  const store::Get first = Listing::first_page_of(*request);
  call->ask(
      store::ReadKeys{.range = first.range, .revision = first.revision, .limit = first.limit, .values = first.values},
      [call, request](store::KeyPage& page) { answer_range(call, std::move(*request), std::move(page)); });
}

void handle_range(const CallPtr& call) {
  const auto request = std::make_shared<etcdpb::RangeRequest>();
  if (!call->parse(*request)) return;
  if (rpc::CallStatus status = check_form(*request); !is_ok(status)) return call->fail(std::move(status));
  call->set_serializable(request->serializable());
  const Rights* const rights = call->log_in();
  if (rights == nullptr || !call->check_right(rights->allows(Use::kRead, range_of(*request)))) return;
  const store::Get get = Listing::first_page_of(*request);
  if (!Joiner<store::Get>::takes(get)) return read_range(call, request);
  call->try_ask(call->context().gets, get, [call, request](const Outcome& outcome, store::StepResult& result) {
    if (!outcome.ok()) return call->fail(outcome.status);
    result.page ? answer_range(call, std::move(*request), *std::move(result.page)) : read_range(call, request);
  });
}

// The put, if the transaction is nothing else.
const store::Put* only_put_of(const store::Txn& txn) {
  const store::Block& block = txn.blocks.front();
  return block.comparisons.empty() && block.success.size() == 1 ? std::get_if<store::Put>(block.success.data())
                                                                : nullptr;
}

constexpr std::string_view kAllKeys = "all keys";

// The deletion of a range can empty a store, as FLUSHDB does. Returns what the audit stream calls the widest; empty if
// none.
std::string_view deleted_range(const store::Txn& txn) {
  bool has_range = false, has_all = false;
  txn.for_each_step([&](const store::Step& step) {
    const auto* const deletion = std::get_if<store::Delete>(&step);
    if (deletion == nullptr || deletion->range.is_single()) return;
    has_range = true;
    has_all = has_all || (deletion->range.is_open() && deletion->range.key == store::Range::all().key);
  });
  return has_all ? kAllKeys : has_range ? "a range of keys" : "";
}

// Runs a transaction, completes the lists that its steps return, and then answers.
class TxnCall final : public std::enable_shared_from_this<TxnCall> {
 public:
  // `is_plain`: the client has sent only the one operation, and gets only its response.
  TxnCall(CallPtr call, bool is_plain) : call_(std::move(call)), is_plain_(is_plain) {}
  etcdpb::TxnRequest& request() { return request_; }

  void start() {
    rpc::CallStatus status = check_form(request_, call_->context().options.tuning.txn_operations_max);
    if (!is_ok(status)) return call_->fail(std::move(status));
    store::Txn txn = txn_of(request_);
    const Rights* const rights = call_->log_in();
    if (rights == nullptr || !call_->check_right(rights->is_root() || is_allowed(txn, *rights))) return;
    if (rights->is_root()) return send(txn);
    // A client that shares a lease could otherwise keep its owner from revoking it.
    std::vector<int64_t> leases = leases_of(txn);
    call_->check_leases(std::move(leases), [self = shared_from_this(), txn = std::move(txn)] { self->send(txn); });
  }

 private:
  void send(const store::Txn& txn) {
    const uint16_t number = txn.number();
    if (number == store::Txn::kPutting && !call_->check_room()) return;
    if (const std::string_view range = number != store::Txn::kReading ? deleted_range(txn) : ""; !range.empty()) {
      call_->audit(range == kAllKeys ? line_for_each("etcd del") : counted_line("etcd del"),
                   std::string(range) + (is_plain_ ? "" : ", if a transaction took that branch,"));
    }
    call_->set_serializable(is_serializable(request_));
    const store::Put* const put = only_put_of(txn);
    if (put == nullptr || !Joiner<store::Put>::takes(*put))
      return call_->try_ask(txn, std::bind_front(&TxnCall::take, shared_from_this(), number));
    call_->try_ask(call_->context().puts, *put,
                   [self = shared_from_this()](const Outcome& outcome, const store::StepResult& result) {
                     store::Txn::Answer results = {{.has_succeeded = true}, result};
                     self->take(store::Txn::kPutting, outcome, results);
                   });
  }

  void take(uint16_t number, const Outcome& outcome, store::Txn::Answer& results) {
    Facts& facts = call_->context().facts;
    if (number == store::Txn::kPutting) note_put(call_->context(), outcome);
    if (!outcome.ok()) return call_->fail(outcome.status);
    if (number != store::Txn::kReading) call_->exchange()->note_written(), facts.bytes = outcome.head.bytes;
    results_ = std::move(results);
    note_steps(request_);
    listings_.resize(results_.size());
    complete_lists();
  }

  void note_steps(const etcdpb::TxnRequest& block) {
    const bool has_succeeded = results_[steps_.size()].has_succeeded;
    steps_.push_back(nullptr);
    for (const etcdpb::RequestOp& operation : has_succeeded ? block.success() : block.failure())
      operation.has_request_txn() ? note_steps(operation.request_txn()) : steps_.push_back(&operation);
  }

  // The keys that a step returns, if any.
  static std::optional<etcdpb::RangeRequest> list_of(const etcdpb::RequestOp* operation) {
    if (operation == nullptr) return std::nullopt;
    if (operation->has_request_range()) return operation->request_range();
    const etcdpb::DeleteRangeRequest& erase = operation->request_delete_range();
    if (!operation->request_put().prev_kv() && !erase.prev_kv()) return std::nullopt;
    etcdpb::RangeRequest previous;
    previous.set_key(erase.prev_kv() ? erase.key() : operation->request_put().key());
    previous.set_range_end(erase.range_end());
    return previous;
  }

  void complete_lists() {
    for (; next_ < steps_.size(); ++next_) {
      std::optional<etcdpb::RangeRequest> list = list_of(steps_[next_]);
      if (!list || listings_[next_] != nullptr) continue;
      const auto listing = listings_[next_] =
          std::make_shared<Listing>(call_, *std::move(list), results_[next_].before);
      // Most lists are complete at once, and must not deepen the stack.
      is_in_loop_ = true;
      listing->run(std::exchange(results_[next_].page, std::nullopt), [self = shared_from_this()] {
        if (!std::exchange(self->is_in_loop_, false)) self->complete_lists();
      });
      if (std::exchange(is_in_loop_, false)) return;
    }
    size_t place = is_plain_ ? 1 : 0;
    (is_plain_ ? step_response(call_->header(), place) : block_response(call_->header(), request_, place)).send(call_);
  }

  Response step_response(std::string_view header, size_t place) const {
    if (steps_[place]->has_request_range()) return range_response(header, listings_[place]);
    std::string fields(header);
    wire::add_number(fields, 2, results_[place].deleted);
    Response response;
    response.add(fields);
    response.add_items(steps_[place]->has_request_put() ? 2 : 3, listings_[place]);
    return response;
  }

  Response block_response(std::string_view header, const etcdpb::TxnRequest& block, size_t& place) const {
    const bool has_succeeded = results_[place++].has_succeeded;
    std::string fields(header);
    wire::add_number(fields, 2, has_succeeded ? 1 : 0);
    Response response;
    response.add(fields);
    for (const etcdpb::RequestOp& operation : has_succeeded ? block.success() : block.failure()) {
      std::string revision, inner_header;
      if (!operation.has_request_txn()) wire::add_number(revision, 3, results_[place].revision);
      wire::add_bytes(inner_header, 1, revision);
      Response wrapped;  // a ResponseOp has the field numbers of a RequestOp
      wrapped.add_message(static_cast<unsigned>(operation.request_case()),
                          operation.has_request_txn() ? block_response(inner_header, operation.request_txn(), place)
                                                      : step_response(inner_header, place++));
      response.add_message(3, std::move(wrapped));
    }
    return response;
  }

  const CallPtr call_;
  const bool is_plain_;
  etcdpb::TxnRequest request_;
  store::Txn::Answer results_;
  // These have an element for each result.
  std::vector<const etcdpb::RequestOp*> steps_;  // null for a block
  std::vector<std::shared_ptr<Listing>> listings_;
  size_t next_ = 0;
  bool is_in_loop_ = false;
};

void handle_txn(const CallPtr& call) {
  const auto txn = std::make_shared<TxnCall>(call, false);
  if (call->parse(txn->request())) txn->start();
}

void handle_put(const CallPtr& call) {
  const auto txn = std::make_shared<TxnCall>(call, true);
  if (call->parse(*txn->request().add_success()->mutable_request_put())) txn->start();
}

void handle_delete_range(const CallPtr& call) {
  const auto txn = std::make_shared<TxnCall>(call, true);
  if (call->parse(*txn->request().add_success()->mutable_request_delete_range())) txn->start();
}

void answer_when_freed(const CallPtr& call, const store::Head& head) {
  call->context().facts.bytes = head.bytes;
  if (!head.has_history_to_free() || !call->exchange()->is_open()) return call->answer();
  call->context().link.ask(store::Tick(), {}, [call](const Outcome& outcome, store::Nothing&) {
    outcome.ok() ? answer_when_freed(call, outcome.head) : call->fail(errors::kTimedOut);
  });
}

void free_after_readers(const CallPtr& call, int64_t revision) {
  Context& context = call->context();
  context.loop.call_after(Keeper::kTimeToHold, context.lifetime.guard([call, revision] {
    call->context().link.ask(store::Free{revision}, {}, [call](const Outcome& outcome, store::Nothing&) {
      outcome.ok() ? answer_when_freed(call, outcome.head) : call->fail(errors::kTimedOut);
    });
  }));
}

void handle_compact(const CallPtr& call) {
  etcdpb::CompactionRequest request;
  if (!call->parse(request)) return;
  // The operator of a full store compacts it to get space, and should not wait a minute for that.
  const bool frees = request.physical() || call->context().is_full();
  const bool has_holds = call->context().services.admin->cluster_version() >= kVersion4;
  call->ask(store::Compact{request.revision(), frees && !has_holds},
            [=, revision = request.revision()](store::Nothing&) {
              if (!frees) return call->answer();
              has_holds ? free_after_readers(call, revision) : answer_when_freed(call, call->newest().head);
            });
}

}  // namespace

Methods kv_methods() {
  using namespace etcdpb;  // NOLINT(google-build-using-namespace)
  return {
      method<RangeRequest, RangeResponse>("/etcdserverpb.KV/Range", "kv/range",
                                          {kRightsOfRequest, kNoLine, kAddsNothing}, handle_range),
      method<PutRequest, PutResponse>("/etcdserverpb.KV/Put", "kv/put", {kRightsOfRequest, kNoLine, kAddsData},
                                      handle_put),
      method<DeleteRangeRequest, DeleteRangeResponse>("/etcdserverpb.KV/DeleteRange", "kv/deleterange",
                                                      {kRightsOfRequest, line_of_request(), kAddsNothing},
                                                      handle_delete_range),
      method<TxnRequest, TxnResponse>("/etcdserverpb.KV/Txn", "kv/txn",
                                      {kRightsOfRequest, line_of_request(), kAddsData}, handle_txn),
      method<CompactionRequest, HeaderResponse>("/etcdserverpb.KV/Compact", "kv/compaction",
                                                {kEtcdRoot, counted_line("etcd compaction"), kAddsNothing},
                                                handle_compact),
  };
}

}  // namespace flux::server::etcd
