// A request while its handler works on it. If the handler has judged the client's rights by old rules, it runs again.
#pragma once

#include <google/protobuf/message.h>

#include "server/etcd/context.h"
#include "server/gate.h"

namespace flux::server::etcd {

class Call;
using CallPtr = std::shared_ptr<Call>;

// The receiver gets the messages of the client's stream. It must not keep the exchange alive. Null: it has ended.
using Receive = std::unique_ptr<rpc::Receiver> (*)(Context& context, const ExchangePtr& exchange);

struct Method {
  std::string_view path;   // for gRPC
  std::string_view route;  // for JSON, after "/v3/"; empty: none
  Policy policy;
  const google::protobuf::Message* request;
  const google::protobuf::Message* response;
  // One of these two is set. A receiver passes each of its requests through the gate itself.
  void (*handle)(const CallPtr& call) = nullptr;
  Receive receive = nullptr;
  bool answers_stream = false;
  Freshness freshness = Freshness::kLinearizable;  // of its reads
};

class Call final : public std::enable_shared_from_this<Call> {
 public:
  using Handler = std::function<void(const CallPtr&)>;
  // The handler runs if the method's policy is met. Null: that of the method.
  static void start(Context& context, ExchangePtr exchange, std::string_view request, const Method& method,
                    Handler handler = nullptr);
  Call(Context& context, ExchangePtr exchange, std::string_view request, const Method& method, Handler handler)
      : context_(context),
        exchange_(std::move(exchange)),
        request_(request),
        method_(method),
        handler_(std::move(handler)),
        freshness_(method.freshness) {}

  Context& context() const { return context_; }
  const ExchangePtr& exchange() const { return exchange_; }

  // After false or null, these have ended the call or will run the handler again.
  bool parse(google::protobuf::MessageLite& request);
  const Rights* log_in();
  bool log_in_as_root();
  bool check_right(bool has_it);
  // For a request that adds data.
  bool check_room();

  // Begins a line of the audit stream, with the fields of the request unless it has `details`. REQUIRES: log_in() has
  // succeeded.
  void audit(const AuditRule& rule, std::string_view details = {});

  // Ends the call with an error that follows from the rules, unless there are newer ones.
  void deny(rpc::CallStatus why);
  // Runs `then` if the client may write all keys of these leases. REQUIRES: log_in() has succeeded.
  void check_leases(std::vector<int64_t> ids, env::Task then);

  // Sends a command whose rights the handler has judged, and calls done(const Outcome&, Answer&).
  template <typename Request>
  void try_ask(const Request& request, auto done) {
    try_ask(context_.link, request, std::move(done));
  }
  // `way`: the link, or a joiner.
  void try_ask(auto& way, const auto& request, auto done) {
    way.ask(request, terms(),
            [self = shared_from_this(), done = std::move(done)](const Outcome& outcome, auto& answer) mutable {
              if (self->note(outcome)) done(outcome, answer);
            });
  }
  // The same, but an error ends the call, and a success calls done(Answer&).
  template <typename Request>
  void ask(const Request& request, auto done) {
    try_ask(request, [this, done = std::move(done)](const Outcome& outcome, auto& answer) mutable {
      outcome.ok() ? done(answer) : fail(outcome.status);
    });
  }
  // As ask(), for the reads that complete an answer. The handler does not run again, and the header stays.
  template <typename Request>
  void ask_more(const Request& request, auto done) {
    if (pin_) pin_->use(context_.loop.now());
    context_.link.ask(
        request, {.freshness = freshness_, .deadline = deadline()},
        [self = shared_from_this(), done = std::move(done)](const Outcome& outcome, auto& answer) mutable {
          if (!outcome.ok()) return self->fail(outcome.status);
          if (outcome.keyspace != self->newest_.keyspace) return self->fail(errors::kDropped);
          if (self->exchange_->is_open()) done(answer);
        });
  }
  // Keeps a compaction from freeing what ask_more() reads before this moment.
  void pin(store::Moment before);
  // A replica that has started without a quorum may have rules that are long replaced, so it shows no key by them.
  void set_serializable(bool is) {
    freshness_ = is && context().facts.terms_seen > 0 ? Freshness::kShown : Freshness::kLinearizable;
  }
  // Notes a change of the memory that the answer takes. Returns false if it has ended the call, for lack of room.
  bool hold(size_t bytes, size_t instead_of);
  size_t held_bytes() const { return held_bytes_; }

  // The outcome of the last ask(), and the field `header` that follows from it.
  const Outcome& newest() const { return newest_; }
  std::string header() const { return context_.header(newest_.head.revision, newest_.position.term); }
  // Ends the call with a response, which gets the header.
  void answer(const google::protobuf::MessageLite& response) { answer(response.SerializeAsString()); }
  void answer(std::string_view fields = {});
  void fail(rpc::CallStatus why);

 private:
  MonoTime deadline() const { return exchange_->caller().deadline; }
  Terms terms() const { return {.rules = rules_, .freshness = freshness_, .deadline = deadline()}; }
  void run();
  void run_with_new_rules();
  // Returns false if the handler runs again.
  bool note(const Outcome& outcome);
  struct LeaseCheck;
  void check_next_lease(const std::shared_ptr<LeaseCheck>& check);
  void check_lease_keys(const std::shared_ptr<LeaseCheck>& check, int64_t id, const std::string& from);

  Context& context_;
  const ExchangePtr exchange_;
  const std::string request_;
  const Method& method_;
  const Handler handler_;
  uint64_t rules_ = 0;  // the revision by which the handler runs
  size_t held_bytes_ = 0;
  ByteShare share_{context_.options.waiting_bytes};
  uint32_t refreshes_ = 0;
  Freshness freshness_;
  std::optional<Pins::Pin> pin_;
  Outcome newest_;
};

}  // namespace flux::server::etcd
