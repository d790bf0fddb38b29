#include "server/etcd/errors.h"

#include "api/errors.h"

namespace flux::server::etcd {

std::string outcome_of(const rpc::CallStatus& status) {
  if (is_ok(status)) return "ok";
  if (status.code == rpc::Code::kPermissionDenied) return "denied";
  return (status.message == rpc::CallStatus(errors::kTimedOut).message ? "unknown: " : "failed: ") + status.message;
}

rpc::CallStatus status_of(const Status& status) {
  switch (status.code()) {
    case ErrorCode::kOk:
      return {};
    case ErrorCode::kOutcomeUnknown:
    case ErrorCode::kTimeout:
      return errors::kTimedOut;
    case ErrorCode::kUnavailable:
    case ErrorCode::kNotLeader:
      if (api::is_loading(status) || api::is_no_replicas(status))
        return Error{rpc::Code::kUnavailable, status.message()};
      return errors::kNoLeader;
    case ErrorCode::kOverloaded:
      return errors::kTooManyRequests;
    case ErrorCode::kOutOfMemory:
    case ErrorCode::kNoSpace:
      return errors::kNoSpace;
    case ErrorCode::kTooLarge:
      return errors::kRequestTooLarge;
    case ErrorCode::kCancelled:
      return errors::kStopped;
    default:
      return Error{rpc::Code::kUnavailable, status.message()};
  }
}

rpc::CallStatus status_of(types::etcd::Refusal refusal) {
  using enum rpc::Code;
  using types::etcd::Refusal;
  switch (refusal) {
    case Refusal::kNone:
      return {};
    case Refusal::kOldRules:
      return Error{kInvalidArgument, "revision of auth store is old"};
    case Refusal::kImporting:
      return Error{kUnavailable, "the store is being imported; see 'fluxctl etcd status'"};
    case Refusal::kCompacted:
      return errors::kCompacted;
    case Refusal::kFutureRevision:
      return Error{kOutOfRange, "mvcc: required revision is a future revision"};
    case Refusal::kKeyNotFound:
      return errors::kKeyNotFound;
    case Refusal::kLeaseNotFound:
      return Error{kNotFound, "requested lease not found"};
    case Refusal::kLeaseExists:
      return Error{kFailedPrecondition, "lease already exists"};
    case Refusal::kForeignKey:
      return errors::kDenied;
    case Refusal::kTooManyKeys:
      return Error{kInvalidArgument, "a request may delete or compare 1048576 keys; use smaller ranges"};
    case Refusal::kNotEmpty:
    case Refusal::kMalformed:
      break;
  }
  return errors::kMalformed;
}

}  // namespace flux::server::etcd
