// Functions for the handlers of all gRPC services: they decode requests, and answer with messages and errors.
#pragma once

#include <google/protobuf/message_lite.h>

#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "api/admin_service.h"
#include "api/kv_service.h"
#include "rpc/call.h"
#include "server/gate.h"
#include "server/request_timer.h"

namespace flux::server::grpc {

// Adds one message to the answer, or sends the only one.
void send(rpc::Call& call, const google::protobuf::MessageLite& message);
void answer(rpc::Call& call, const google::protobuf::MessageLite& message);

// Ends a call with an error. Its details are a google.rpc.ErrorInfo: the reason is the error code in capitals, the
// domain is "fluxkv", and the metadata `outcome` is "not_done" or "unknown".
void fail(rpc::Call& call, const Status& status);
rpc::CallStatus call_status(const Status& status);

// Whether a message has so many fields at its top that parsing it would need far more memory than it has bytes.
bool has_too_many_parts(std::string_view bytes);

// A message that is used again for each call, so that its strings keep their memory. Large ones are freed.
template <typename Message>
class Reused {
 public:
  ~Reused() {
    if (is_large_) message() = Message();
  }
  Message& message() const {
    thread_local Message kept;
    return kept;
  }
  // Call this before the message gets so many bytes.
  void expect(size_t bytes) { is_large_ = bytes > 64_KiB; }
  bool parse(std::string_view bytes) {
    expect(bytes.size());
    return message().ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  }

 private:
  bool is_large_ = false;
};

// The user, the policy and the time of a call.
struct CallContext {
  std::shared_ptr<access::Principal> principal;
  const LoopServices* services = nullptr;
  const Policy* policy = nullptr;
  access::AuditLine line;  // ends with the call
  RequestTimer timer;
  ErrorCode outcome = ErrorCode::kOk;
  bool is_stream = false;  // it lasts as long as its client wants
};
inline CallContext& context_of(const rpc::Call& call) { return *static_cast<CallContext*>(call.context.get()); }

// Adds to a request what the call says about it. Returns false, and ends the call, if its user may not do this.
// `keyspace`: its name in the call.
bool prepare(rpc::Call& call, api::WriteRequest& request, std::string_view keyspace);
bool prepare(rpc::Call& call, api::ReadRequest& request, std::string_view keyspace);
// The same for a command of acl/commands.h.
bool may(rpc::Call& call, const acl::Use& use);

// Makes the method of a handler that takes a decoded request, which is valid during the function.
template <typename Request>
rpc::Method method(const LoopServices& services,
                   void (*handler)(const Request& request, const LoopServices& services, const rpc::CallPtr& call)) {
  return {.take =
              [&services, handler](const rpc::CallPtr& call, std::string_view bytes) {
                if (has_too_many_parts(bytes)) {
                  return fail(*call,
                              Status(ErrorCode::kTooLarge, "the request has more than 131,072 words or other parts"));
                }
                Reused<Request> request;
                if (request.parse(bytes)) return handler(request.message(), services, call);
                fail(*call, Status(ErrorCode::kInvalidArgument, "the request is not a message of this method"));
              },
          .receive = nullptr};
}

// The keyspace of a request; an empty name is the default one.
Result<api::KeyspaceRef> keyspace_of(const std::string& name, const api::AdminService& admin);

}  // namespace flux::server::grpc
