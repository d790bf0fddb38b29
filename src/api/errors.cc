#include "api/errors.h"

namespace flux::api {
namespace {

constexpr std::string_view kLoading = "FluxKV is loading a backup; see 'fluxctl backup status'";
constexpr std::string_view kNoReplicas = "too few standbys answer; ";
constexpr std::string_view kFeedNotBegun = "this group has not begun the feed of the keyspace yet";
constexpr std::string_view kReplyNotKept = "the request was applied, but its reply was too large to keep";
constexpr std::string_view kOutOfTurn = "the request does not follow the link before it; nothing was done";

}  // namespace

ErrorSpelling spelling_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::kOk:
      return {"OK", 0, 200};
    case ErrorCode::kInvalidArgument:
      return {"ERR", 3, 400};
    case ErrorCode::kNotFound:
      return {"ERR", 5, 404};
    case ErrorCode::kAlreadyExists:
      return {"ERR", 6, 409};
    case ErrorCode::kPrecondition:
      return {"ERR", 9, 412};
    case ErrorCode::kOverloaded:
      return {"BUSY", 8, 429};
    case ErrorCode::kOutOfMemory:
      return {"OOM", 8, 507};
    case ErrorCode::kNotLeader:
      return {"TRYAGAIN", 14, 503};
    case ErrorCode::kUnavailable:
      return {"CLUSTERDOWN", 14, 503};
    case ErrorCode::kTimeout:
      return {"TRYAGAIN", 14, 504};
    case ErrorCode::kOutcomeUnknown:
      return {"UNKNOWN", 4, 504};
    case ErrorCode::kCorruption:
      return {"ERR", 15, 500};
    case ErrorCode::kIo:
      return {"ERR", 13, 500};
    case ErrorCode::kNoSpace:
      return {"OOM", 8, 507};
    case ErrorCode::kUnsupported:
      return {"ERR", 12, 501};
    case ErrorCode::kSessionExpired:
      return {"SESSIONEXPIRED", 9, 410};
    case ErrorCode::kStaleRequest:
      return {"STALEREQUEST", 9, 409};
    case ErrorCode::kCancelled:
      return {"TRYAGAIN", 1, 503};
    case ErrorCode::kNotInteger:
      return {"ERR", 9, 400};
    case ErrorCode::kNotFloat:
      return {"ERR", 9, 400};
    case ErrorCode::kTooLarge:
      return {"ERR", 3, 413};
    case ErrorCode::kWrongShard:
      return {"TRYAGAIN", 14, 503};
    case ErrorCode::kDataLoss:
      return {"ERR", 15, 500};
    case ErrorCode::kCrossShard:
      return {"CROSSSLOT", 9, 400};
    case ErrorCode::kUnauthenticated:
      return {"NOAUTH", 16, 401};
    case ErrorCode::kPermissionDenied:
      return {"NOPERM", 7, 403};
    case ErrorCode::kWrongType:
      return {"WRONGTYPE", 9, 409};
    case ErrorCode::kLost:
      return {"LOST", 15, 410};
  }
  return {"ERR", 2, 500};
}

Status loading() { return {ErrorCode::kUnavailable, std::string(kLoading)}; }

bool is_loading(const Status& status) {
  return status.code() == ErrorCode::kUnavailable && status.message() == kLoading;
}

Status no_replicas(std::string_view advice) {
  return {ErrorCode::kUnavailable, std::string(kNoReplicas) + std::string(advice)};
}

bool is_no_replicas(const Status& status) {
  return status.code() == ErrorCode::kUnavailable && status.message().starts_with(kNoReplicas);
}

Status feed_not_begun() { return {ErrorCode::kUnavailable, std::string(kFeedNotBegun)}; }

bool is_feed_not_begun(const Status& status) {
  return status.code() == ErrorCode::kUnavailable && status.message() == kFeedNotBegun;
}

Status reply_not_kept() { return {ErrorCode::kOutcomeUnknown, std::string(kReplyNotKept)}; }

bool is_reply_not_kept(const Status& status) {
  return status.code() == ErrorCode::kOutcomeUnknown && status.message() == kReplyNotKept;
}

Status out_of_turn() { return {ErrorCode::kCancelled, std::string(kOutOfTurn)}; }

bool is_out_of_turn(const Status& status) {
  return status.code() == ErrorCode::kCancelled && status.message() == kOutOfTurn;
}

std::string resp_error(const Status& status) {
  std::string text(is_loading(status)       ? "LOADING"
                   : is_no_replicas(status) ? "NOREPLICAS"
                                            : spelling_of(status.code()).resp_prefix);
  text += ' ';
  for (const char c : status.message()) text += (c == '\r' || c == '\n') ? ' ' : c;
  return text;
}

}  // namespace flux::api
