// The errors of etcd. Clients compare their codes and texts.
#pragma once

#include "rpc/call.h"
#include "types/etcd/requests.h"

namespace flux::server::etcd {

struct Error {
  rpc::Code code;
  std::string_view text;
  // NOLINTNEXTLINE(google-explicit-constructor)
  operator rpc::CallStatus() const { return {code, "etcdserver: " + std::string(text)}; }
};

namespace errors {
using enum rpc::Code;
inline constexpr Error kEmptyKey{kInvalidArgument, "key is not provided"};
inline constexpr Error kLongKey{kInvalidArgument, "key is too long; it may have 31 KiB"};
inline constexpr Error kValueProvided{kInvalidArgument, "value is provided"};
inline constexpr Error kLeaseProvided{kInvalidArgument, "lease is provided"};
inline constexpr Error kTooManyOperations{kInvalidArgument, "too many operations in txn request"};
inline constexpr Error kDuplicateKey{kInvalidArgument, "duplicate key given in txn request"};
inline constexpr Error kInvalidSort{kInvalidArgument, "invalid sort option"};
inline constexpr Error kKeyNotFound{kInvalidArgument, "key not found"};
inline constexpr Error kRequestTooLarge{kInvalidArgument, "request is too large"};
inline constexpr Error kMalformed{kInvalidArgument, "request is malformed"};
inline constexpr Error kLargeLease{kInvalidArgument, "lease has over 1048576 keys; delete some, or let it expire"};
inline constexpr Error kCompacted{kOutOfRange, "mvcc: required revision has been compacted"};
inline constexpr Error kLongLease{kOutOfRange, "too large lease TTL"};
inline constexpr Error kNoSpace{kResourceExhausted, "mvcc: database space exceeded"};
inline constexpr Error kTooManyRequests{kResourceExhausted, "too many requests"};
inline constexpr Error kNoLeader{kUnavailable, "no leader"};
inline constexpr Error kTimedOut{kUnavailable, "request timed out"};
inline constexpr Error kStopped{kUnavailable, "server stopped"};
inline constexpr Error kDropped{kUnavailable, "the store was dropped meanwhile"};
inline constexpr Error kTooManyAnswers{kUnavailable, "too many answers wait to be read"};
inline constexpr Error kNotLeader{kFailedPrecondition, "not leader"};
inline constexpr Error kBadMemberUrls{kInvalidArgument, "given member URLs are invalid"};
inline constexpr Error kPeerUrlExists{kFailedPrecondition, "Peer URLs already exists"};
inline constexpr Error kMemberNotFound{kNotFound, "member not found"};
inline constexpr Error kNotLearner{kFailedPrecondition, "can only promote a learner member"};
inline constexpr Error kLearnerNotReady{kFailedPrecondition,
                                        "can only promote a learner member which is in sync with leader"};
inline constexpr Error kTooFewMembers{kFailedPrecondition, "re-configuration failed due to not enough started members"};
inline constexpr Error kBadTransferee{kFailedPrecondition, "bad leader transferee"};

inline constexpr Error kNoUserName{kInvalidArgument, "user name is empty"};
inline constexpr Error kNoRoleName{kInvalidArgument, "role name is empty"};
inline constexpr Error kLoginFailed{kInvalidArgument, "authentication failed, invalid user ID or password"};
inline constexpr Error kInvalidAuthChange{kInvalidArgument, "invalid auth management"};
inline constexpr Error kNoPermissionGiven{kInvalidArgument, "permission not given"};
inline constexpr Error kInvalidToken{kUnauthenticated, "invalid auth token"};
inline constexpr Error kDenied{kPermissionDenied, "permission denied"};
inline constexpr Error kAuthDisabled{kFailedPrecondition, "authentication is not enabled"};
inline constexpr Error kNoRootUser{kFailedPrecondition, "root user does not exist"};
inline constexpr Error kNoRootRole{kFailedPrecondition, "root user does not have root role"};
inline constexpr Error kUserExists{kFailedPrecondition, "user name already exists"};
inline constexpr Error kUserNotFound{kFailedPrecondition, "user name not found"};
inline constexpr Error kRoleExists{kFailedPrecondition, "role name already exists"};
inline constexpr Error kRoleNotFound{kFailedPrecondition, "role name not found"};
inline constexpr Error kRoleNotGranted{kFailedPrecondition, "role is not granted to the user"};
inline constexpr Error kPermissionNotGranted{kFailedPrecondition, "permission is not granted to the role"};
}  // namespace errors

inline bool is_ok(const rpc::CallStatus& status) { return status.code == rpc::Code::kOk; }
// For the audit stream.
std::string outcome_of(const rpc::CallStatus& status);
rpc::CallStatus status_of(const Status& status);
rpc::CallStatus status_of(types::etcd::Refusal refusal);

}  // namespace flux::server::etcd
