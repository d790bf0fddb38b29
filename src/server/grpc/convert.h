// Conversions between the messages of fluxkv.v1 and the types of api.
#pragma once

#include <fluxkv/v1/common.pb.h>
#include <fluxkv/v1/kv.pb.h>

#include <algorithm>

#include "api/kv_service.h"
#include "server/grpc/answer.h"
#include "server/read_level.h"

namespace flux::server::grpc {

namespace proto = ::fluxkv::v1;

// `usual` is the level of a message that names none; it may be null.
Result<ReadLevel> level_of(const proto::Consistency& message, const ReadLevel* usual);
Result<ReplicationMode> durability_of(proto::Durability durability);

struct Wanted {
  api::Condition condition = api::Condition::kAlways;
  Version version;
};
Wanted wanted_of(const proto::Condition& message);

Result<api::SessionRef> session_of(const proto::Session& message);

// `keep` excludes a time.
Result<api::Expiry> expiry_of(uint64_t ttl_ms, bool keep);

void set_position(proto::Position& message, const api::Position& position, std::span<const api::Position> parts);
void set_served(proto::Served& message, const api::ReadReply& reply);

// Copies the fields that all messages for a found key have.
template <typename Message>
void set_item(Message& message, const api::Item& item, WallMillis clock) {
  message.set_value(item.value.data(), item.value.size());
  message.set_version(item.version.value());
  // At least 1, because 0 means "never" where keys are written.
  if (item.deadline) message.set_ttl_ms(std::max(item.deadline->value(), clock.value() + 1) - clock.value());
}

}  // namespace flux::server::grpc
