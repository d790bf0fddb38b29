// fluxkv.v1.Cluster (proto/fluxkv/v1/cluster.proto). Its messages have the fields of the JSON at the HTTP door, so they
// are converted from and to that, and the rules for requests are in one place: admin/changes.h.
#include <fluxkv/v1/cluster.pb.h>
#include <fmt/core.h>
#include <google/protobuf/util/json_util.h>

#include <algorithm>
#include <boost/json.hpp>

#include "admin/changes.h"
#include "admin/views.h"
#include "server/audited_requests.h"
#include "server/grpc/answer.h"
#include "server/grpc/services.h"
#include "server/operations.h"

namespace flux::server::grpc {
namespace {

namespace proto = ::fluxkv::v1;
namespace util = google::protobuf::util;
using google::protobuf::FieldDescriptor;
using google::protobuf::Message;
using rpc::CallPtr;

void answer_json(const CallPtr& call, const boost::json::value& value, Message& response) {
  util::JsonParseOptions options;
  options.ignore_unknown_fields = true;  // such as "ok"
  const auto status = util::JsonStringToMessage(boost::json::serialize(value), &response, options);
  if (!status.ok()) return fail(*call, Status(ErrorCode::kCorruption, std::string(status.message())));
  answer(*call, response);
}

template <typename Response>
void answer_json(const CallPtr& call, const boost::json::value& value) {
  Response response;
  answer_json(call, value, response);
}

Result<std::string> json_of(const Message& message) {
  std::string text;
  util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  const auto printed = util::MessageToJsonString(message, &text, options);
  if (!printed.ok()) return invalid_argument(std::string(printed.message()));
  return text;
}

rpc::Method method_of(const OperatorRow& row, const LoopServices& services) {
  const auto* const described =
      proto::ChangeRequest::descriptor()->file()->service(0)->FindMethodByName(std::string(row.grpc_method));
  FLUX_CHECK(described != nullptr, "cluster.proto lacks {}", row.grpc_method);
  const auto make = [](const google::protobuf::Descriptor* type) {
    return std::unique_ptr<Message>(google::protobuf::MessageFactory::generated_factory()->GetPrototype(type)->New());
  };
  const auto take = [&row, &services, described, make](const CallPtr& call, std::string_view bytes) {
    if (bytes.size() > 64_KiB) return fail(*call, {ErrorCode::kTooLarge, "the request has more than 64 KiB"});
    const std::unique_ptr<Message> request = make(described->input_type());
    const Result<std::string> text = request->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))
                                         ? json_of(*request)
                                         : invalid_argument("the request is not a message of this method");
    if (!text.ok()) return fail(*call, text.status());
    row.run({services, context_of(*call).principal->client()}, *text,
            [call, described, make](const Result<boost::json::object>& result) {
              result.ok() ? answer_json(call, *result, *make(described->output_type())) : fail(*call, result.status());
            });
  };
  return {.take = take, .receive = nullptr};
}

void get_configuration(ConfigNum num, const LoopServices& services, const CallPtr& call) {
  services.admin->cluster(num, [call](const Result<api::ClusterView>& view) {
    if (!view.ok()) return fail(*call, view.status());
    answer_json<proto::ClusterStatus>(call, admin::to_json(*view));
  });
}

void get_cluster_status(const proto::GetClusterStatusRequest&, const LoopServices& services, const CallPtr& call) {
  get_configuration(ConfigNum(0), services, call);
}

void query(const proto::QueryRequest& request, const LoopServices& services, const CallPtr& call) {
  get_configuration(ConfigNum(request.num()), services, call);
}

void get_node_info(const proto::GetNodeInfoRequest&, const LoopServices& services, const CallPtr& call) {
  services.admin->status(
      [call](const api::NodeStatus& status) { answer_json<proto::NodeInfo>(call, admin::to_json(status)); });
}

// Returns the message as the JSON of the HTTP door. Protobuf leaves out empty lists, and quotes numbers of 64 bits.
Result<std::string> body_of(const Message& message, const admin::Change& row) {
  FLUX_TRY(const std::string text, json_of(message));
  boost::json::object body = boost::json::parse(text).as_object();
  for (const auto& field : admin::body_of({.request = row.request, .expected = {}})) {
    if (field.value().is_array()) body.insert(field);  // a list that is required
  }
  for (auto& field : body) {
    const FieldDescriptor* const number = message.GetDescriptor()->FindFieldByName(field.key());
    if (number->cpp_type() != FieldDescriptor::CPPTYPE_UINT64 || number->is_repeated()) continue;
    field.value() = message.GetReflection()->GetUInt64(message, number);
  }
  return boost::json::serialize(body);
}

// The line outlives a call whose client has gone, because the change goes on.
Policy policy_of(const admin::Change& row) { return {kAdministration, line_of_request(row.path), kAddsNothing}; }

void change(const admin::Change& row, const Message& message, ConfigNum expected, const LoopServices& services,
            const CallPtr& call) {
  const Result<std::string> body = body_of(message, row);
  Result<api::ClusterChange> change = body.ok() ? admin::parse_change(row, *body) : body.status();
  if (!change.ok()) return fail(*call, change.status());
  change->expected = expected;
  services.admin->change_cluster(std::move(change).value(),
                                 [call, body = *body, line = context_of(*call).principal->audit(std::string(row.path))](
                                     const api::ClusterReply& reply) mutable {
                                   end_change(line, body, reply.status);
                                   if (!reply.status.ok()) return fail(*call, reply.status);
                                   answer_json<proto::ChangeResponse>(call, admin::to_json(reply));
                                 });
}

void change_any(const proto::ChangeRequest& request, const LoopServices& services, const CallPtr& call) {
  const auto* const choice = proto::ChangeRequest::descriptor()->FindOneofByName("change");
  const auto* const reflection = request.GetReflection();
  const FieldDescriptor* const field = reflection->GetOneofFieldDescriptor(request, choice);
  const auto in_name = [](char c) { return c == '/' || c == '-' ? '_' : c; };
  for (const admin::Change& row : admin::changes()) {
    if (field == nullptr || !std::ranges::equal(row.path, field->name(), {}, in_name)) continue;
    const Status right = check_right(policy_of(row), *context_of(*call).principal);
    if (!right.ok()) return fail(*call, right);
    return change(row, reflection->GetMessage(request, field), ConfigNum(request.expected_config()), services, call);
  }
  fail(*call, Status(ErrorCode::kInvalidArgument, "the request has no change"));
}

void join(const proto::AddGroup& request, const LoopServices& services, const CallPtr& call) {
  change(admin::change_of(api::AddGroup()), request, ConfigNum(), services, call);
}
void leave(const proto::RemoveGroup& request, const LoopServices& services, const CallPtr& call) {
  change(admin::change_of(api::RemoveGroup()), request, ConfigNum(), services, call);
}
void move(const proto::MoveShard& request, const LoopServices& services, const CallPtr& call) {
  change(admin::change_of(api::MoveShard()), request, ConfigNum(), services, call);
}

void transfer_leader(const proto::TransferLeaderRequest& request, const LoopServices& services, const CallPtr& call) {
  const admin::TransferLeader wanted{GroupId(request.group()), NodeId(request.target())};
  access::AuditLine line = context_of(*call).principal->audit("leader/transfer", serialize(admin::to_json(wanted)));
  services.admin->transfer_leader(wanted.group, wanted.target,
                                  [call, line = std::move(line)](const Status& status) mutable {
                                    line.end(status);
                                    if (!status.ok()) return fail(*call, status);
                                    answer(*call, proto::TransferLeaderResponse());
                                  });
}

}  // namespace

void add_cluster_methods(Methods& methods, const LoopServices& services) {
  const auto add = [&](std::string_view name, const Policy& policy, rpc::Method method) {
    methods.add(fmt::format("/fluxkv.v1.Cluster/{}", name), policy, std::move(method));
  };
  for (const OperatorRow& row : operator_rows()) add(row.grpc_method, row.policy, method_of(row, services));
  const Policy description{"info", kNoLine, kAddsNothing};
  add("GetClusterStatus", description, method(services, get_cluster_status));
  add("GetNodeInfo", description, method(services, get_node_info));
  add("Query", description, method(services, query));
  add("Join", policy_of(admin::change_of(api::AddGroup())), method(services, join));
  add("Leave", policy_of(admin::change_of(api::RemoveGroup())), method(services, leave));
  add("Move", policy_of(admin::change_of(api::MoveShard())), method(services, move));
  add("Change", {kRightsOfRequest, line_of_request(), kAddsNothing}, method(services, change_any));
  add("TransferLeader", {kAdministration, line_of_request("leader/transfer"), kAddsNothing},
      method(services, transfer_leader));
}

}  // namespace flux::server::grpc
