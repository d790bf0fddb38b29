// The way of a command to an etcd store, and of its answer back.
#pragma once

#include "api/kv_service.h"
#include "types/etcd/requests.h"

namespace flux::types::etcd {

// A command that owns its bytes.
struct Encoded {
  uint16_t number = 0;
  std::string arguments;

  template <typename Request>
  static Encoded of(const Stamp& stamp, const Request& request) {
    Encoded encoded;
    if constexpr (requires { request.number(); }) {
      encoded.number = request.number();
    } else {
      encoded.number = Request::kNumber;
    }
    FieldWriter(encoded.arguments)(stamp, request);
    return encoded;
  }
  bool writes() const { return number >= Txn::kDeleting; }
  // Points into this object. REQUIRES: is_of_store(number).
  api::Operation operation() const;
};

struct Route {
  api::KeyspaceRef keyspace;
  api::Consistency consistency = api::Consistency::kLinearizable;
  std::span<const api::Position> after = {};  // for kSession
  MonoTime deadline = MonoTime::infinite();
};

// The answer is valid during the callback. REQUIRES: is_of_store(command.number).
using Answered = absl::AnyInvocable<void(const Result<std::string_view>& answer, const api::Position& position)>;
void send(api::KvService& kv, const Encoded& command, const Route& route, Answered done);

// Whether send() has made the request.
bool is_read_of_store(const api::ReadRequest& request);

// Decodes an answer. The result points into it.
Result<Reply> read_reply(std::string_view answer);

}  // namespace flux::types::etcd
