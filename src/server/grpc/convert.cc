#include "server/grpc/convert.h"

#include "api/limits.h"

namespace flux::server::grpc {
namespace {

proto::Level proto_level_of(api::Consistency consistency) {
  switch (consistency) {
    case api::Consistency::kDefault:
      return proto::LEVEL_UNSPECIFIED;
    case api::Consistency::kLinearizable:
      return proto::LEVEL_LINEARIZABLE;
    case api::Consistency::kLease:
      return proto::LEVEL_LEASE;
    case api::Consistency::kStale:
      return proto::LEVEL_STALE;
    case api::Consistency::kSession:
      return proto::LEVEL_SESSION;
    case api::Consistency::kBounded:
      return proto::LEVEL_BOUNDED;
  }
  return proto::LEVEL_UNSPECIFIED;
}

api::Position position_of(const proto::Position& message) {
  return {.group = GroupId(message.group()),
          .index = Index(message.index()),
          .version = {},
          .config = ConfigNum(message.config()),
          .timeline = message.timeline(),
          .term = Term(message.term())};
}

Result<api::Consistency> consistency_of(proto::Level level) {
  switch (level) {
    case proto::LEVEL_UNSPECIFIED:
      return api::Consistency::kDefault;
    case proto::LEVEL_LINEARIZABLE:
      return api::Consistency::kLinearizable;
    case proto::LEVEL_LEASE:
      return api::Consistency::kLease;
    case proto::LEVEL_SESSION:
      return api::Consistency::kSession;
    case proto::LEVEL_BOUNDED:
      return api::Consistency::kBounded;
    case proto::LEVEL_STALE:
      return api::Consistency::kStale;
    default:
      return invalid_argument("consistency.level is not known to this version");
  }
}

}  // namespace

Result<ReplicationMode> durability_of(proto::Durability durability) {
  switch (durability) {
    case proto::DURABILITY_UNSPECIFIED:
      return ReplicationMode::kAsync;
    case proto::DURABILITY_SEMI:
      return ReplicationMode::kSemi;
    case proto::DURABILITY_FULL:
      return ReplicationMode::kFull;
    default:
      return invalid_argument("the durability is not known to this version");
  }
}

Result<ReadLevel> level_of(const proto::Consistency& message, const ReadLevel* usual) {
  ReadLevel out;
  FLUX_TRY(out.consistency, consistency_of(message.level()));
  if (message.after_size() > 0 && out.consistency != api::Consistency::kSession) {
    return invalid_argument("consistency.after needs LEVEL_SESSION");
  }
  if ((message.max_age_ms() > 0) != (out.consistency == api::Consistency::kBounded)) {
    return invalid_argument("LEVEL_BOUNDED and consistency.max_age_ms need each other");
  }
  for (const proto::Position& position : message.after()) {
    if (out.after.size() + static_cast<size_t>(std::max(position.parts_size(), 1)) > api::kPositionsMax)
      return invalid_argument("consistency.after has too many positions");
    if (position.parts().empty()) out.after.push_back(position_of(position));
    for (const proto::Position& part : position.parts()) out.after.push_back(position_of(part));
  }
  out.age_max = Millis(message.max_age_ms());
  return out.or_else(usual);
}

Wanted wanted_of(const proto::Condition& message) {
  switch (message.is_case()) {
    case proto::Condition::kAbsent:
      return {.condition = message.absent() ? api::Condition::kIfAbsent : api::Condition::kIfPresent, .version = {}};
    case proto::Condition::kVersion:
      return {.condition = api::Condition::kIfVersion, .version = Version(message.version())};
    case proto::Condition::IS_NOT_SET:
      break;
  }
  return {};
}

Result<api::SessionRef> session_of(const proto::Session& message) {
  if ((message.id() == 0) != (message.sequence() == 0))
    return invalid_argument("session has an id or a sequence, but not both");
  return api::SessionRef{.client = message.id(), .sequence = message.sequence()};
}

Result<api::Expiry> expiry_of(uint64_t ttl_ms, bool keep) {
  if (ttl_ms > INT64_MAX || (keep && ttl_ms != 0)) {
    return invalid_argument(keep ? "keep_ttl and ttl_ms exclude each other" : "ttl_ms is too large");
  }
  if (keep) return api::Expiry{.kind = api::Expiry::Kind::kKeep};
  if (ttl_ms == 0) return api::Expiry();
  return api::Expiry{.kind = api::Expiry::Kind::kIn, .millis = static_cast<int64_t>(ttl_ms)};
}

void set_position(proto::Position& message, const api::Position& position, std::span<const api::Position> parts) {
  for (const api::Position& part : parts) set_position(*message.add_parts(), part, {});
  message.set_group(position.group.value());
  message.set_index(position.index.value());
  message.set_config(position.config.value());
  message.set_timeline(position.timeline);
  message.set_term(position.term.value());
}

void set_served(proto::Served& message, const api::ReadReply& reply) {
  message.set_level(proto_level_of(reply.served));
  if (reply.age) message.set_age_ms(static_cast<uint64_t>(reply.age->count()));
  if (reply.position.index != Index()) set_position(*message.mutable_position(), reply.position, reply.parts);
}

}  // namespace flux::server::grpc
