// fluxkv.v1.KV (proto/fluxkv/v1/kv.proto).
#include <fmt/core.h>

#include <charconv>

#include "acl/commands.h"
#include "api/command_scope.h"
#include "api/limits.h"
#include "base/entropy.h"
#include "server/access/judge.h"
#include "server/door_call.h"
#include "server/grpc/convert.h"
#include "server/grpc/services.h"
#include "server/listing.h"

namespace flux::server::grpc {
namespace {

using rpc::CallPtr;

// Calls `done(result, reply)` with the result of the only command, unless the write or the command has failed.
template <typename Done>
api::WriteDone with_result(const CallPtr& call, Done done) {
  return [call, done = std::move(done)](const api::WriteReply& reply) mutable {
    context_of(*call).timer.set_stages(reply.stages);
    if (!reply.status.ok()) return fail(*call, reply.status);
    const api::CommandResult& result = reply.results[0];
    if (result.code != ErrorCode::kOk) return fail(*call, Status(result.code, result.value));
    done(result, reply);
  };
}

// Makes the write of a request: all that write have a keyspace, and perhaps a session and a durability.
template <typename Request>
Result<api::WriteRequest> write_request(const Request& request, const LoopServices& services) {
  api::WriteRequest write;
  FLUX_TRY(write.keyspace, keyspace_of(request.keyspace(), *services.admin));
  FLUX_TRY(write.session, session_of(request.session()));
  FLUX_TRY(write.durability, durability_of(request.durability()));
  return write;
}

// Answers with the version and the position of a write.
template <typename Response>
void set_written(Response& response, const api::WriteReply& reply) {
  response.set_version(reply.position.version.value());
  if (reply.position.index != Index()) set_position(*response.mutable_position(), reply.position, reply.parts);
}

// A read that has a place in the log like a write: it "changes" the expiry to what it is.
api::Command read_in_log(const std::string& key) {
  return api::SetExpiry{.key = key, .expiry = {.kind = api::Expiry::Kind::kKeep}, .return_value = true};
}

// `delta` 0 is a field that the client has not set.
api::Command increment_of(const std::string& key, int64_t delta) {
  return api::Increment{.key = key, .delta = delta == 0 ? 1 : delta};
}

void put(const proto::PutRequest& request, const LoopServices& services, const CallPtr& call) {
  Result<api::WriteRequest> write = write_request(request, services);
  if (!write.ok()) return fail(*call, write.status());
  const Result<api::Expiry> expiry = expiry_of(request.ttl_ms(), request.keep_ttl());
  if (!expiry.ok()) return fail(*call, expiry.status());
  const Wanted wanted = wanted_of(request.condition());
  const api::Command command = api::Put{.key = request.key(),
                                        .value = request.value(),
                                        .expiry = *expiry,
                                        .condition = wanted.condition,
                                        .if_version = wanted.version};
  write->commands = {&command, 1};
  if (!prepare(*call, *write, request.keyspace())) return;
  services.kv->write(*write, with_result(call, [call](const api::CommandResult& result, const api::WriteReply& reply) {
    const Reused<proto::PutResponse> reused;
    proto::PutResponse& response = reused.message();
    response.Clear();
    response.set_applied(result.applied);
    set_written(response, reply);
    answer(*call, response);
  }));
}

// Fails the call otherwise.
bool may_get(rpc::Call& call, std::string_view keyspace, std::span<const std::string_view> keys,
             bool is_batch = false) {
  const Status status = access::check_get(*context_of(call).principal, keyspace, keys, is_batch);
  if (!status.ok()) fail(call, status);
  return status.ok();
}

void get(const proto::GetRequest& request, const LoopServices& services, const CallPtr& call) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request.keyspace(), *services.admin);
  if (!keyspace.ok()) return fail(*call, keyspace.status());
  const Result<ReadLevel> level = level_of(request.consistency(), services.default_level);
  if (!level.ok()) return fail(*call, level.status());
  const std::string_view key = request.key();
  api::ReadRequest read{.what = api::GetRequest{.keys = {&key, 1}}, .keyspace = *keyspace};
  level->set_in(read);
  if (!may_get(*call, request.keyspace(), {&key, 1}) || !prepare(*call, read, request.keyspace())) return;
  services.kv->read(read, [call](const api::ReadReply& reply) {
    context_of(*call).timer.set_stages(reply.stages);
    if (!reply.status.ok()) return fail(*call, reply.status);
    const api::Item& item = reply.items[0];
    Reused<proto::GetResponse> reused;
    reused.expect(item.value.size());
    proto::GetResponse& response = reused.message();
    response.Clear();
    response.set_found(item.found);
    if (item.found) set_item(response, item, reply.clock);
    set_served(*response.mutable_served(), reply);
    answer(*call, response);
  });
}

void erase(const proto::DeleteRequest& request, const LoopServices& services, const CallPtr& call) {
  Result<api::WriteRequest> write = write_request(request, services);
  if (!write.ok()) return fail(*call, write.status());
  const Wanted wanted = wanted_of(request.condition());
  if (wanted.condition == api::Condition::kIfAbsent) {
    return fail(*call, invalid_argument("a key that does not exist cannot be deleted"));
  }
  const api::Command command = api::Delete{
      .key = request.key(),
      .condition = wanted.condition == api::Condition::kIfPresent ? api::Condition::kAlways : wanted.condition,
      .if_version = wanted.version};
  write->commands = {&command, 1};
  if (!prepare(*call, *write, request.keyspace())) return;
  services.kv->write(*write, with_result(call, [call](const api::CommandResult& result, const api::WriteReply& reply) {
    proto::DeleteResponse response;
    response.set_applied(result.applied);
    set_written(response, reply);
    answer(*call, response);
  }));
}

void batch_get(const proto::BatchGetRequest& request, const LoopServices& services, const CallPtr& call) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request.keyspace(), *services.admin);
  if (!keyspace.ok()) return fail(*call, keyspace.status());
  const Result<ReadLevel> level = level_of(request.consistency(), services.default_level);
  if (!level.ok()) return fail(*call, level.status());
  const std::vector<std::string_view> keys(request.keys().begin(), request.keys().end());
  if (keys.empty()) return fail(*call, invalid_argument("there are no keys in the request"));
  api::ReadRequest read{.what = api::GetRequest{.keys = keys}, .keyspace = *keyspace};
  level->set_in(read);
  if (!may_get(*call, request.keyspace(), keys, true) || !prepare(*call, read, request.keyspace())) return;
  services.kv->read(read, [call](const api::ReadReply& reply) {
    context_of(*call).timer.set_stages(reply.stages);
    if (!reply.status.ok()) return fail(*call, reply.status);
    proto::BatchGetResponse response;
    for (const api::Item& item : reply.items) {
      proto::BatchGetResponse::Item& each = *response.add_items();
      each.set_found(item.found);
      if (item.found) set_item(each, item, reply.clock);
    }
    set_served(*response.mutable_served(), reply);
    answer(*call, response);
  });
}

void batch_put(const proto::BatchPutRequest& request, const LoopServices& services, const CallPtr& call) {
  Result<api::WriteRequest> write = write_request(request, services);
  if (!write.ok()) return fail(*call, write.status());
  std::vector<api::Command> commands;
  for (const proto::BatchPutRequest::Item& item : request.items()) {
    const Result<api::Expiry> expiry = expiry_of(item.ttl_ms(), false);
    if (!expiry.ok()) return fail(*call, expiry.status());
    commands.push_back(api::Put{.key = item.key(), .value = item.value(), .expiry = *expiry});
  }
  if (commands.empty()) return fail(*call, invalid_argument("there are no items in the request"));
  write->commands = commands;
  if (!prepare(*call, *write, request.keyspace())) return;
  services.kv->write(*write, [call](const api::WriteReply& reply) {
    context_of(*call).timer.set_stages(reply.stages);
    if (!reply.status.ok()) return fail(*call, reply.status);
    proto::BatchPutResponse response;
    set_written(response, reply);
    answer(*call, response);
  });
}

void increment(const proto::IncrementRequest& request, const LoopServices& services, const CallPtr& call) {
  Result<api::WriteRequest> write = write_request(request, services);
  if (!write.ok()) return fail(*call, write.status());
  const api::Command command = increment_of(request.key(), request.delta());
  write->commands = {&command, 1};
  if (!prepare(*call, *write, request.keyspace())) return;
  services.kv->write(*write, with_result(call, [call](const api::CommandResult& result, const api::WriteReply& reply) {
    proto::IncrementResponse response;
    response.set_value(result.integer);
    set_written(response, reply);
    answer(*call, response);
  }));
}

// --- Transactions ----------------------------------------------------------------------------------------------------

Result<api::Command> command_of(const proto::Operation& operation) {
  switch (operation.what_case()) {
    case proto::Operation::kPut: {
      const proto::Operation::Put& put = operation.put();
      FLUX_TRY(const api::Expiry expiry, expiry_of(put.ttl_ms(), put.keep_ttl()));
      return api::Command(api::Put{.key = put.key(), .value = put.value(), .expiry = expiry});
    }
    case proto::Operation::kGet:
      return read_in_log(operation.get().key());
    case proto::Operation::kDelete:
      return api::Command(api::Delete{.key = operation.delete_().key()});
    case proto::Operation::kIncrement:
      return increment_of(operation.increment().key(), operation.increment().delta());
    case proto::Operation::kAppend:
      return api::Command(api::Append{.key = operation.append().key(), .value = operation.append().value()});
    case proto::Operation::WHAT_NOT_SET:
      break;
  }
  return invalid_argument("an operation of the transaction is empty");
}

std::string_view key_of(const proto::Operation& operation) {
  const Result<api::Command> command = command_of(operation);
  if (!command.ok()) return {};  // it is refused later
  const api::CommandScope scope = api::scope_of(*command);
  return scope.keys().front().key;
}

void set_result(proto::OperationResult& message, const api::CommandResult& result) {
  if (result.code != ErrorCode::kOk) {
    message.set_error(std::string(to_string(result.code)));
    return;
  }
  message.set_applied(result.applied || result.had_value);
  message.set_integer(result.integer);
  if (result.had_value) message.set_value(result.value);
}

void transact(const proto::TxnRequest& request, const LoopServices& services, const CallPtr& call) {
  Result<api::WriteRequest> write = write_request(request, services);
  if (!write.ok()) return fail(*call, write.status());
  std::vector<api::Command> commands;
  for (const proto::Compare& compare : request.compare()) {
    const Wanted wanted = wanted_of(compare.condition());
    if (wanted.condition == api::Condition::kAlways)
      return fail(*call, invalid_argument("a comparison has no condition"));
    commands.push_back(api::Compare{.key = compare.key(), .condition = wanted.condition, .if_version = wanted.version});
  }
  if (commands.empty() && request.then_size() > 0) {
    commands.push_back(api::declared(key_of(request.then(0))));
  }
  const auto compares = static_cast<uint32_t>(commands.size());
  const auto otherwise = static_cast<uint32_t>(request.otherwise_size());
  if (compares == 0) return fail(*call, invalid_argument("the transaction has no comparison and no operation to run"));
  for (const auto* operations : {&request.then(), &request.otherwise()}) {
    for (const proto::Operation& operation : *operations) {
      Result<api::Command> command = command_of(operation);
      if (!command.ok()) return fail(*call, command.status());
      const std::string_view key = key_of(operation);
      if (operation.has_get() && !may_get(*call, request.keyspace(), {&key, 1})) return;
      commands.push_back(std::move(command).value());
    }
  }
  write->commands = commands;
  write->branches = {.compares = compares, .otherwise = otherwise};
  if (!prepare(*call, *write, request.keyspace())) return;
  services.kv->write(*write, [call, compares, otherwise](const api::WriteReply& reply) {
    context_of(*call).timer.set_stages(reply.stages);
    if (!reply.status.ok()) return fail(*call, reply.status);
    const std::span<const api::CommandResult> results = reply.results;
    const auto is_held = [](const api::CommandResult& result) { return result.applied; };
    const bool held = std::all_of(results.begin(), results.begin() + compares, is_held);
    proto::TxnResponse response;
    response.set_held(held);
    const size_t then = results.size() - compares - otherwise;
    for (const api::CommandResult& result :
         held ? results.subspan(compares, then) : results.subspan(compares + then, otherwise)) {
      set_result(*response.add_results(), result);
    }
    set_written(response, reply);
    answer(*call, response);
  });
}

// --- Commands of Redis -----------------------------------------------------------------------------------------------

void set_answer(proto::Answer& message, const types::AnswerTree& tree) {
  using enum types::AnswerKind;
  if (tree.kind == kInteger) {
    message.set_integer(tree.integer);
  } else if (tree.kind == kDouble) {
    double score = 0;
    std::from_chars(tree.text.data(), tree.text.data() + tree.text.size(), score);
    message.set_score(score);
  } else if (tree.kind == kArray) {
    proto::Answer::List& list = *message.mutable_list();
    for (const types::AnswerTree& each : tree.elements) set_answer(*list.add_elements(), each);
  } else if (tree.kind != kNull && tree.kind != kNullArray) {
    message.set_text(tree.text.data(), tree.text.size());
  }
}

template <typename Reply>
void answer_execute(rpc::Call& call, const Reply& reply, const commands::TreeFormat& format) {
  context_of(call).timer.set_stages(reply.stages);
  const Result<types::AnswerTree> tree = format(reply);
  if (!tree.ok()) return fail(call, tree.status());
  proto::ExecuteResponse response;
  set_answer(*response.mutable_answer(), *tree);
  if constexpr (std::is_same_v<Reply, api::WriteReply>) {
    set_written(response, reply);
  } else {
    set_served(*response.mutable_served(), reply);
  }
  answer(call, response);
}

class ExecuteCall final : public DoorCall {
 public:
  // `options`: the keyspace, the session and the durability of the request.
  ExecuteCall(const proto::ExecuteRequest& request, const LoopServices& services, CallPtr call,
              const api::WriteRequest& options)
      : DoorCall(services, *context_of(*call).principal, options.keyspace, request.keyspace()),
        request_(request),
        call_(std::move(call)),
        options_(options) {}

 private:
  Status send(api::WriteRequest write, commands::TreeFormat format) override {
    write.session = options_.session;
    write.durability = options_.durability;
    if (!prepare(*call_, write, request_.keyspace())) return {};
    services_.kv->write(
        write, audited([call = call_, format](const api::WriteReply& reply) { answer_execute(*call, reply, format); }));
    return {};
  }

  Status send(api::ReadRequest read, commands::TreeFormat format) override {
    FLUX_TRY(const ReadLevel level, level_of(request_.consistency(), services_.default_level));
    level.set_in(read);
    if (!prepare(*call_, read, request_.keyspace())) return {};
    services_.kv->read(
        read, audited([call = call_, format](const api::ReadReply& reply) { answer_execute(*call, reply, format); }));
    return {};
  }

  const proto::ExecuteRequest& request_;
  const CallPtr call_;
  const api::WriteRequest& options_;
};

void execute(const proto::ExecuteRequest& request, const LoopServices& services, const CallPtr& call) {
  const Result<api::WriteRequest> options = write_request(request, services);
  if (!options.ok()) return fail(*call, options.status());
  const std::vector<std::string_view> words(request.words().begin(), request.words().end());
  const Result<std::optional<types::AnswerTree>> tree = ExecuteCall(request, services, call, *options).run(words);
  if (!tree.ok()) return fail(*call, tree.status());
  if (!tree->has_value()) return;
  proto::ExecuteResponse response;
  set_answer(*response.mutable_answer(), **tree);
  answer(*call, response);
}

// --- Sessions --------------------------------------------------------------------------------------------------------

void open_session(const proto::OpenSessionRequest&, const LoopServices& services, const CallPtr& call) {
  const uint64_t id = random_id();
  const Result<uint64_t> bound = bind_session(*context_of(*call).principal, services, id);
  if (!bound.ok()) return fail(*call, bound.status());
  const api::Command command = api::OpenSession{.client = *bound, .opened = {}, .key = {}};
  api::WriteRequest write{.commands = {&command, 1}};
  if (!prepare(*call, write, {})) return;
  services.kv->write(write, with_result(call, [call, id](const api::CommandResult&, const api::WriteReply&) {
                       proto::OpenSessionResponse response;
                       response.set_id(id);
                       answer(*call, response);
                     }));
}

void close_session(const proto::CloseSessionRequest& request, const LoopServices& services, const CallPtr& call) {
  if (request.id() == 0) return fail(*call, invalid_argument("the session has no id"));
  const Result<uint64_t> bound = bind_session(*context_of(*call).principal, services, request.id());
  if (!bound.ok()) return fail(*call, bound.status());
  const api::Command command = api::CloseSession{.client = *bound};
  api::WriteRequest write{.commands = {&command, 1}};
  if (!prepare(*call, write, {})) return;
  services.kv->write(write, with_result(call, [call](const api::CommandResult&, const api::WriteReply&) {
                       answer(*call, proto::CloseSessionResponse());
                     }));
}

Result<api::Command> command_of(const proto::CommandRequest& request) {
  switch (request.kind()) {
    case proto::CommandRequest::KIND_PUT:
      return api::Command(api::Put{.key = request.key(), .value = request.value()});
    case proto::CommandRequest::KIND_APPEND:
      return api::Command(api::Append{.key = request.key(), .value = request.value()});
    case proto::CommandRequest::KIND_DELETE:
      return api::Command(api::Delete{.key = request.key()});
    case proto::CommandRequest::KIND_GET:
      return read_in_log(request.key());
    default:
      return invalid_argument("the kind of the command is none of those in kv.proto");
  }
}

void run_command(const proto::CommandRequest& request, const LoopServices& services, const CallPtr& call) {
  if (request.client_id() == 0 || request.command_id() == 0) {
    return fail(*call, invalid_argument("a command needs a client_id, from OpenSession, and a command_id from 1"));
  }
  const Result<api::Command> command = command_of(request);
  if (!command.ok()) return fail(*call, command.status());
  api::WriteRequest write{.commands = {&*command, 1},
                          .session = {.client = request.client_id(), .sequence = request.command_id()}};
  if (!prepare(*call, write, {})) return;
  services.kv->write(write, with_result(call, [call](const api::CommandResult& result, const api::WriteReply&) {
                       proto::CommandResponse response;
                       response.set_found(result.applied || result.had_value);
                       if (result.had_value) response.set_value(result.value);
                       answer(*call, response);
                     }));
}

// --- Scan ------------------------------------------------------------------------------------------------------------

// Reads a page, sends it, and reads the next one when the client has taken most of it.
struct Scan {
  CallPtr call;
  api::KvService& kv;
  ListRequest list;
  std::string keyspace;  // its name
  std::string common;    // all keys begin with this
  uint64_t left;         // keys that may still be sent
  proto::ScanResponse page = {};
};

// Pages begin anywhere, so the right to read all keys of the scan is checked, before each page.
bool may_read(const Scan& scan) {
  static const acl::CommandId kScan = acl::find_command("flux.scan");
  static const acl::CommandId kSelect = acl::find_command("select");
  const std::string_view common = scan.common;
  const std::string_view database = scan.list.keyspace.is_default() ? api::kDefaultKeyspaceName : scan.keyspace;
  return (scan.list.keyspace.is_default() || may(*scan.call, {.command = kSelect, .first_argument = scan.keyspace})) &&
         may(*scan.call, {.command = kScan,
                          .database = database,
                          .keys = {&common, 1},
                          .access = acl::kReads,
                          .are_prefixes = true});
}

void read_page(const std::shared_ptr<Scan>& scan) {
  if (!may_read(*scan)) return;
  scan->page.Clear();
  scan->list.keys_max = std::min<uint64_t>(scan->left, api::kScanKeysMax);
  list_page(
      scan->kv, scan->list,
      [scan](const api::Item& item, WallMillis clock) {
        proto::KeyValue& each = *scan->page.add_items();
        each.set_key(item.key.data(), item.key.size());
        set_item(each, item, clock);
        if (item.type != api::ValueType::kString) each.set_type(std::string(api::name_of(item.type)));
        each.set_omitted_bytes(item.omitted_bytes);
        return item.key.size() + item.value.size();
      },
      [scan](const Result<std::string>& cursor) {
        if (!cursor.ok()) return fail(*scan->call, cursor.status());
        scan->left -= static_cast<uint64_t>(scan->page.items_size());
        scan->list.cursor = *cursor;
        scan->page.set_cursor(*cursor);
        send(*scan->call, scan->page);
        if (cursor->empty() || scan->left == 0) return scan->call->finish();
        scan->call->when_writable([scan] { read_page(scan); });
      });
}

void scan_keys(const proto::ScanRequest& request, const LoopServices& services, const CallPtr& call) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request.keyspace(), *services.admin);
  if (!keyspace.ok()) return fail(*call, keyspace.status());
  Result<api::KeyRange> range = list_range(*keyspace, request.start(), request.end());
  if (!range.ok()) return fail(*call, range.status());
  Result<ReadLevel> level = level_of(request.consistency(), services.default_level);
  if (!level.ok()) return fail(*call, level.status());
  std::string_view common = acl::prefix_of_range(request.start(), request.end());
  if (request.prefix().size() > common.size()) common = request.prefix();
  const uint64_t most = request.limit() == 0 ? UINT64_MAX : request.limit();
  read_page(std::make_shared<Scan>(Scan{.call = call,
                                        .kv = *services.kv,
                                        .list = {.keyspace = *keyspace,
                                                 .level = std::move(level).value(),
                                                 .prefix = request.prefix(),
                                                 .range = std::move(range).value(),
                                                 .cursor = request.cursor(),
                                                 .values = !request.keys_only()},
                                        .keyspace = request.keyspace(),
                                        .common = std::string(common),
                                        .left = most}));
}

}  // namespace

void add_kv_methods(Methods& methods, const LoopServices& services) {
  const auto add = [&](const char* name, const Policy& policy, auto handler) {
    methods.add(fmt::format("/fluxkv.v1.KV/{}", name), policy, method(services, handler));
  };
  add("Put", {kRightsOfRequest, kNoLine, kAddsData}, put);
  add("Get", {kRightsOfRequest, kNoLine, kAddsNothing}, get);
  add("Delete", {kRightsOfRequest, kNoLine, kAddsNothing}, erase);
  add("Scan", {kRightsOfRequest, kNoLine, kAddsNothing}, scan_keys);
  add("BatchGet", {kRightsOfRequest, kNoLine, kAddsNothing}, batch_get);
  add("BatchPut", {kRightsOfRequest, kNoLine, kAddsData}, batch_put);
  add("Increment", {kRightsOfRequest, kNoLine, kAddsData}, increment);
  add("Txn", {kRightsOfRequest, kNoLine, kAddsData}, transact);
  add("OpenSession", {kAnyWriter, kNoLine, kAddsNothing}, open_session);
  add("CloseSession", {kAnyWriter, kNoLine, kAddsNothing}, close_session);
  add("Command", {kRightsOfRequest, kNoLine, kAddsData}, run_command);
  add("Execute", {kRightsOfRequest, line_of_request(), kAddsData}, execute);
}

}  // namespace flux::server::grpc
