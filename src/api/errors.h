// The table from error codes to their names in each protocol.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::api {

struct ErrorSpelling {
  std::string_view resp_prefix;  // the first word of a RESP error
  int grpc_code;                 // google.rpc.Code
  int http_status;
};

ErrorSpelling spelling_of(ErrorCode code);

// The text of a RESP error reply, without '-' and line end: "TRYAGAIN no leader ...".
std::string resp_error(const Status& status);

// Whether a request has failed because its group did not answer, and not because of what it asked for.
constexpr bool is_outage(ErrorCode code) {
  return code == ErrorCode::kUnavailable || code == ErrorCode::kNotLeader || code == ErrorCode::kTimeout ||
         code == ErrorCode::kOutcomeUnknown;
}

// The refusal during a whole restore. Its code is kUnavailable, because released clients know no further codes.
Status loading();
bool is_loading(const Status& status);

// The refusal of a group whose mode needs standbys that it lacks. Its code is kUnavailable, too. `advice` says what
// helps.
Status no_replicas(std::string_view advice);
bool is_no_replicas(const Status& status);

// The answer to a read of a feed that its group lacks. Its code is kUnavailable, because the feed may be on its way.
Status feed_not_begun();
bool is_feed_not_begun(const Status& status);

// The answer to a repeated request whose first reply its session has dropped. Its code is kOutcomeUnknown, but the
// group is well, and no repetition can learn more. Snapshots hold its text.
Status reply_not_kept();
bool is_reply_not_kept(const Status& status);

// The refusal of an api::ChainLink that its leader does not expect. Its code is kCancelled, which nobody retries.
Status out_of_turn();
bool is_out_of_turn(const Status& status);

}  // namespace flux::api
