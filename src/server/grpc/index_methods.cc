// fluxkv.v1.Index (proto/fluxkv/v1/index.proto).
#include <fluxkv/v1/index.pb.h>

#include "server/grpc/answer.h"
#include "server/grpc/convert.h"
#include "server/grpc/services.h"
#include "server/index_calls.h"

namespace flux::server::grpc {
namespace {

proto::VectorOptions vector_message(const api::VectorOptions& options) {
  proto::VectorOptions message;
  message.set_dimensions(options.dimensions);
  message.set_metric(static_cast<proto::VectorOptions::Metric>(options.metric));
  message.set_type(static_cast<proto::VectorOptions::Type>(static_cast<int>(options.type) - 1));
  message.set_hnsw(options.has_graph);
  if (!options.has_graph) return message;
  message.set_m(options.links);
  message.set_ef_construction(options.ef_construction);
  message.set_ef_runtime(options.ef_runtime);
  return message;
}

Result<api::VectorOptions> vector_options_of(const proto::VectorOptions& message) {
  if (!proto::VectorOptions::Type_IsValid(message.type()) || !proto::VectorOptions::Metric_IsValid(message.metric()) ||
      message.metric() == proto::VectorOptions::METRIC_UNSPECIFIED)
    return invalid_argument("a VECTOR needs a known type and metric");
  api::VectorOptions options{.type = static_cast<api::ElementType>(message.type() + 1),
                             .dimensions = message.dimensions(),
                             .metric = static_cast<api::DistanceMetric>(message.metric()),
                             .has_graph = message.hnsw()};
  if (message.m() != 0) options.links = message.m();
  if (message.ef_construction() != 0) options.ef_construction = message.ef_construction();
  if (message.ef_runtime() != 0) options.ef_runtime = message.ef_runtime();
  return options;
}

Result<api::IndexField> index_field_of(const proto::IndexField& message, bool is_of_json) {
  if (!proto::IndexField::Kind_IsValid(message.kind()) || message.kind() == proto::IndexField::KIND_UNSPECIFIED)
    return invalid_argument("a field must be TAG, NUMERIC, TEXT, VECTOR or GEO");
  api::IndexField field{.name = message.name(),
                        .path = !message.path().empty() ? message.path() : (is_of_json ? "$." : "") + message.name(),
                        .kind = static_cast<api::FieldKind>(message.kind()),
                        .separator = message.separator(),
                        .is_case_sensitive = message.case_sensitive(),
                        .is_unique = message.unique(),
                        .indexes_missing = message.index_missing(),
                        .indexes_empty = message.index_empty(),
                        .has_no_stems = message.no_stems()};
  if (field.kind == api::FieldKind::kText && message.weight() != 0) field.weight = message.weight();
  if (field.kind == api::FieldKind::kVector) {
    FLUX_TRY(field.vector, vector_options_of(message.vector()));
  }
  return field;
}

proto::IndexDefinition definition_message(const api::IndexDefinition& index) {
  proto::IndexDefinition message;
  message.set_name(index.name);
  message.set_on_json(index.source == api::IndexSource::kJson);
  for (const std::string& prefix : index.prefixes) message.add_prefixes(prefix);
  for (const api::IndexField& each : index.schema) {
    proto::IndexField& field = *message.add_fields();
    field.set_name(each.name);
    field.set_path(each.path);
    field.set_kind(static_cast<proto::IndexField::Kind>(each.kind));
    field.set_separator(each.separator);
    field.set_case_sensitive(each.is_case_sensitive);
    field.set_unique(each.is_unique);
    field.set_index_missing(each.indexes_missing);
    field.set_index_empty(each.indexes_empty);
    field.set_no_stems(each.has_no_stems);
    if (each.kind == api::FieldKind::kText) field.set_weight(each.weight);
    if (each.kind == api::FieldKind::kVector) *field.mutable_vector() = vector_message(each.vector);
  }
  if (index.is_derived()) message.set_language(index.language);
  if (index.stop_words)
    message.mutable_stop_words()->mutable_words()->Assign(index.stop_words->begin(), index.stop_words->end());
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
  create.words.language = index.language();
  if (index.has_stop_words()) create.words.stop_words.emplace(std::from_range, index.stop_words().words());
  for (const proto::IndexField& each : index.fields()) {
    Result<api::IndexField> field = index_field_of(each, index.on_json());
    if (!field.ok()) return fail(*call, field.status());
    create.schema.push_back(*std::move(field));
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
                     .wants_documents = !request.keys_only(),
                     .text = {.wants_scores = true}};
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
                      match.set_score(each.score);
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
