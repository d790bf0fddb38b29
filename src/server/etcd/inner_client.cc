#include "server/etcd/inner_client.h"

#include "server/etcd/methods.h"

namespace flux::server::etcd {
namespace {

// Ends with the first message for which `take` returns true, or with an error.
class InnerExchange final : public Exchange {
 public:
  using Take = std::function<bool(const std::string& message)>;
  // It is closed with `outer`, unless that is null.
  InnerExchange(Context& context, Caller caller, ExchangePtr outer, Take take, InnerClient::Failed failed)
      : Exchange(std::move(caller)),
        context_(context),
        outer_(std::move(outer)),
        take_(std::move(take)),
        failed_(std::move(failed)) {}

  bool is_open() const override { return take_ != nullptr && (outer_ == nullptr || outer_->is_open()); }
  void begin(size_t size) override { size_ = size, message_.clear(); }
  void append(std::string_view bytes) override {
    message_ += bytes;
    if (take_ != nullptr && !bytes.empty() && message_.size() == size_ && take_(message_))
      take_ = nullptr, failed_ = nullptr;
  }
  void flush() override {}
  void end(rpc::CallStatus status) override {
    if (std::exchange(take_, nullptr) != nullptr)
      later([failed = std::exchange(failed_, nullptr), status] { failed(status); });
  }
  bool is_writable() const override { return true; }
  void when_writable(env::Task task) override { later(std::move(task)); }

 private:
  void later(env::Task task) { context_.loop.post(context_.lifetime.guard(std::move(task))); }

  Context& context_;
  const ExchangePtr outer_;
  Take take_;
  InnerClient::Failed failed_;
  size_t size_ = 0;
  std::string message_;
};

}  // namespace

template <typename Response>
void InnerClient::call(std::string_view path, const google::protobuf::MessageLite& request,
                       const std::function<void(const Response&)>& done) const {
  Caller caller = outer_->caller();
  caller.deadline = MonoTime::infinite();
  const auto take = [&context = context_, done](const std::string& message) {
    Response response;
    response.ParseFromString(message);
    return context.loop.post(context.lifetime.guard([done, response] { done(response); })), true;
  };
  Call::start(context_, std::make_shared<InnerExchange>(context_, caller, nullptr, take, failed_),
              request.SerializeAsString(), method_at(path));
}

void InnerClient::txn(const etcdpb::TxnRequest& request,
                      const std::function<void(const etcdpb::TxnResponse&)>& done) const {
  call("/etcdserverpb.KV/Txn", request, done);
}

void InnerClient::grant(int64_t seconds, const std::function<void(int64_t id)>& done) const {
  etcdpb::LeaseGrantRequest request;
  request.set_ttl(seconds);
  call<etcdpb::LeaseResponse>("/etcdserverpb.Lease/LeaseGrant", request,
                              [done](const auto& response) { done(response.id()); });
}

void InnerClient::await_event(const etcdpb::WatchCreateRequest& watch, const std::function<void(int64_t)>& done) const {
  const auto take = [&context = context_, done, failed = failed_](const std::string& message) {
    etcdpb::WatchResponse response;
    response.ParseFromString(message);
    if (response.events().empty() && !response.canceled()) return false;
    const bool is_denied = !response.cancel_reason().empty();
    const int64_t revision = response.events().empty() ? 0 : response.events(0).kv().mod_revision();
    context.loop.post(context.lifetime.guard([=] { is_denied ? failed(errors::kDenied) : done(revision); }));
    return true;
  };
  etcdpb::WatchRequest request;
  *request.mutable_create_request() = watch;
  const auto receiver =
      method_at("/etcdserverpb.Watch/Watch")
          .receive(context_, std::make_shared<InnerExchange>(context_, outer_->caller(), outer_, take, failed_));
  if (receiver != nullptr) receiver->on_message(request.SerializeAsString());
}

}  // namespace flux::server::etcd
