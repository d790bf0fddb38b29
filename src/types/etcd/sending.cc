#include "types/etcd/sending.h"

#include "types/table.h"

namespace flux::types::etcd {

api::Operation Encoded::operation() const {
  static constexpr std::string_view kKeyList = "\5store";
  static_assert(kKeyList.substr(1) == kStoreKey);
  return {number, find_row(number)->traits(arguments), kKeyList, arguments};
}

void send(api::KvService& kv, const Encoded& command, const Route& route, Answered done) {
  if (!command.writes()) {
    const std::string query = query_of(command.operation());
    return kv.read({.what = api::GetRequest{.keys = {&kStoreKey, 1}, .query = {api::Aspect::kOperation, query}},
                    .keyspace = route.keyspace,
                    .consistency = route.consistency,
                    .after = route.after,
                    .deadline = route.deadline},
                   [done = std::move(done)](const api::ReadReply& reply) mutable {
                     if (!reply.status.ok()) return done(reply.status, {});
                     done(reply.items.empty() ? std::string_view() : reply.items.front().value, reply.position);
                   });
  }
  const api::Command operation = command.operation();
  kv.write({.commands = {&operation, 1}, .keyspace = route.keyspace, .deadline = route.deadline},
           [done = std::move(done)](const api::WriteReply& reply) mutable {
             if (!reply.status.ok()) return done(reply.status, {});
             if (reply.results.empty()) return done(Status(ErrorCode::kNotFound, "the group of the store is gone"), {});
             const api::CommandResult& result = reply.results.front();
             if (result.code != ErrorCode::kOk) return done(Status(result.code, result.value), {});
             done(std::string_view(result.value), reply.position);
           });
}

bool is_read_of_store(const api::ReadRequest& request) {
  const auto* const get = std::get_if<api::GetRequest>(&request.what);
  if (get == nullptr || !get->run.empty() || get->wanted().aspect != api::Aspect::kOperation) return false;
  const Result<api::Operation> operation = operation_of(get->query.arguments, {});
  return operation.ok() && is_of_store(operation->number);
}

Result<Reply> read_reply(std::string_view answer) {
  Decoder decoder(answer);
  const AnswerToken token = read_token(decoder);
  return read_fields<Reply>(token.kind == AnswerKind::kString ? token.text : "", "the answer of an etcd store");
}

}  // namespace flux::types::etcd
