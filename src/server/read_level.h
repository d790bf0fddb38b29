// How fresh the answer to a read must be, as clients write it: linearizable, lease, stale, bounded=MILLISECONDS, or
// session=GROUP:INDEX[:CONFIG:TIMELINE],... with positions that earlier answers had.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "api/kv_service.h"

namespace flux::server {

struct ReadLevel {
  api::Consistency consistency = api::Consistency::kDefault;
  std::vector<api::Position> after;  // for kSession
  Millis age_max{0};                 // for kBounded

  // kInvalidArgument says what is allowed.
  static Result<ReadLevel> parse(std::string_view text);
  // This level, or `usual` if the client has named none. `usual` may be null. A request without a connection has no
  // session, so that level is not taken over.
  const ReadLevel& or_else(const ReadLevel* usual) const {
    return consistency == api::Consistency::kDefault && usual != nullptr &&
                   usual->consistency != api::Consistency::kSession
               ? *usual
               : *this;
  }
  // `request` then points into this object.
  void set_in(api::ReadRequest& request) const {
    request.consistency = consistency;
    request.after = after;
    request.age_max = age_max;
  }
};

// GROUP:INDEX
std::string to_text(const api::Position& position);
// GROUP:INDEX:CONFIG:TIMELINE for each position, with commas between them; the short form for one that has no more.
std::string to_long_text(std::span<const api::Position> positions);
// The level that an answer has, and how old it may be: "linearizable", "stale; age=120".
std::string served_text(api::Consistency served, std::optional<Millis> age);
inline std::string served_text(const api::ReadReply& reply) { return served_text(reply.served, reply.age); }

}  // namespace flux::server
