// fluxkv.v1.Index (proto/fluxkv/v1/index.proto).
#include <fluxkv/v1/index.pb.h>

#include "server/grpc/answer.h"
#include "server/grpc/convert.h"
#include "server/grpc/services.h"
#include "server/index_calls.h"

namespace flux::server::grpc {
namespace {

proto::IndexDefinition definition_message(const api::IndexDefinition& index) {
  proto::IndexDefinition message;
  message.set_name(index.name);
  message.set_on_json(index.source == api::IndexSource::kJson);
  for (const std::string& prefix : index.prefixes) message.add_prefixes(prefix);
  for (const api::IndexField& each : index.schema) {
    proto::IndexField& field = *message.add_fields();
    field.set_name(each.name);
    field.set_path(each.path);
    field.set_kind(each.kind == api::FieldKind::kTag ? proto::IndexField::TAG : proto::IndexField::NUMERIC);
    field.set_separator(each.separator);
    field.set_case_sensitive(each.is_case_sensitive);
    field.set_unique(each.is_unique);
    field.set_index_missing(each.indexes_missing);
    field.set_index_empty(each.indexes_empty);
  }
  return message;
}

proto::IndexStatus index_status_message(const IndexAnswer& answer) {
  proto::IndexStatus message;
  *message.mutable_index() = definition_message(answer.indexes.at(0));
  message.set_built(answer.found.is_built);
  message.set_built_percent(static_cast<uint32_t>(answer.found.built_percent));
  message.set_keys(answer.found.total);
  message.set_bad_keys(answer.found.bad);
  return message;
}

template <typename Describe>
void send_index_call(const LoopServices& services, const rpc::CallPtr& call, IndexCall asked, Describe describe) {
  call_index(services, *context_of(*call).principal, std::move(asked),
             [call, describe](const Result<IndexAnswer>& found) {
               found.ok() ? answer(*call, describe(*found)) : fail(*call, found.status());
             });
}

void create_index(const proto::CreateIndexRequest& request, const LoopServices& services, const rpc::CallPtr& call) {
  const proto::IndexDefinition& index = request.index();
  CreateIndex create{.source = index.on_json() ? api::IndexSource::kJson : api::IndexSource::kHash,
                     .prefixes = {index.prefixes().begin(), index.prefixes().end()}};
  for (const proto::IndexField& field : index.fields()) {
    const bool is_tag = field.kind() == proto::IndexField::TAG;
    if (!is_tag && field.kind() != proto::IndexField::NUMERIC)
      return fail(*call, invalid_argument("a field must be TAG or NUMERIC"));
    create.schema.push_back(
        {.name = field.name(),
         .path = !field.path().empty() ? field.path() : (index.on_json() ? "$." : "") + field.name(),
         .kind = is_tag ? api::FieldKind::kTag : api::FieldKind::kNumeric,
         .separator = field.separator(),
         .is_case_sensitive = field.case_sensitive(),
         .is_unique = field.unique(),
         .indexes_missing = field.index_missing(),
         .indexes_empty = field.index_empty()});
  }
  send_index_call(services, call, {request.keyspace(), index.name(), std::move(create)}, index_status_message);
}

void drop_index(const proto::DropIndexRequest& request, const LoopServices& services, const rpc::CallPtr& call) {
  send_index_call(services, call, {request.keyspace(), request.name(), DropIndex{request.delete_keys()}},
                  [](const IndexAnswer& answer) { return definition_message(answer.indexes.at(0)); });
}

void list_indexes(const proto::ListIndexesRequest& request, const LoopServices& services, const rpc::CallPtr& call) {
  send_index_call(services, call, {request.keyspace(), "", ListIndexes()}, [](const IndexAnswer& answer) {
    proto::ListIndexesResponse response;
    for (const api::IndexDefinition& index : answer.indexes) *response.add_indexes() = definition_message(index);
    return response;
  });
}

void describe_index(const proto::DescribeIndexRequest& request, const LoopServices& services,
                    const rpc::CallPtr& call) {
  send_index_call(services, call, {request.keyspace(), request.name(), DescribeIndex()}, index_status_message);
}

void search_index(const proto::SearchRequest& request, const LoopServices& services, const rpc::CallPtr& call) {
  SearchIndex search{.sort_by = request.sort_by(),
                     .is_descending = request.descending(),
                     .cursor = request.cursor(),
                     .wants_documents = !request.keys_only()};
  if (!request.query().empty()) search.query = request.query();
  if (request.limit() != 0) search.limit = request.limit();
  for (const auto& each : request.parameters()) search.parameters.emplace(each.first, each.second);
  send_index_call(services, call, {request.keyspace(), request.name(), std::move(search)},
                  [](const IndexAnswer& answer) {
                    proto::SearchResponse response;
                    response.set_total(answer.found.total);
                    response.set_cursor(answer.found.cursor);
                    for (const index::Match& each : answer.found.matches) {
                      proto::SearchResponse::Match& match = *response.add_matches();
                      match.set_key(each.key);
                      for (const index::Part& part : each.parts) {
                        proto::SearchResponse::Field& field = *match.add_fields();
                        field.set_name(part.name);
                        field.set_value(part.text);
                      }
                    }
                    return response;
                  });
}

void verify_index(const proto::VerifyIndexRequest& request, const LoopServices& services, const rpc::CallPtr& call) {
  send_index_call(services, call, {request.keyspace(), request.name(), VerifyIndex{request.cursor()}},
                  [](const IndexAnswer& answer) {
                    proto::VerifyIndexResponse response;
                    response.set_keys(answer.found.total);
                    response.set_cursor(answer.found.cursor);
                    for (const std::string& fault : answer.found.faults) response.add_faults(fault);
                    return response;
                  });
}

}  // namespace

void add_index_methods(Methods& methods, const LoopServices& services) {
  methods.add("/fluxkv.v1.Index/Create", {kRightsOfRequest, line_of_request(), kAddsNothing},
              method(services, create_index));
  methods.add("/fluxkv.v1.Index/Drop", {kRightsOfRequest, line_of_request(), kAddsNothing},
              method(services, drop_index));
  methods.add("/fluxkv.v1.Index/List", {kRightsOfRequest, kNoLine, kAddsNothing}, method(services, list_indexes));
  methods.add("/fluxkv.v1.Index/Describe", {kRightsOfRequest, kNoLine, kAddsNothing}, method(services, describe_index));
  methods.add("/fluxkv.v1.Index/Search", {kRightsOfRequest, kNoLine, kAddsNothing}, method(services, search_index));
  methods.add("/fluxkv.v1.Index/Verify", {kRightsOfRequest, kNoLine, kAddsNothing}, method(services, verify_index));
}

}  // namespace flux::server::grpc
