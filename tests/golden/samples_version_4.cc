#include "api/request_codec.h"
#include "api/survey.h"
#include "ctrl/command.h"
#include "kv/patch.h"
#include "kv/txn_step.h"
#include "node/storage/identity.h"
#include "samples.h"
#include "types/etcd/requests.h"
#include "types/page.h"

namespace flux::golden {

namespace {

std::string request_with(const api::Command& command) {
  std::string request;
  FLUX_CHECK(api::append_request(request, {.commands = {&command, 1}}).ok());
  return request;
}

std::string page_of_numbers(types::Page::Items items, const std::string& score) {
  types::Page page;
  for (const char* const number : {"0", "-1", "100000"}) page.insert(page.size(), {score + number});
  std::string packed;
  FLUX_CHECK(page.append_packed(items, packed));
  return packed;
}

}  // namespace

Samples samples_of_version_4() {
  Samples samples = {
      {"controller/command/55",
       ctrl::encode_command(
           {{},
            ctrl::RecoverBehindGroups{{.timeline = {.id = api::TimelineId(3)}, .survivors = {NodeId(2)}, .groups = {}},
                                      {{GroupId(1), ConfigNum(9)}}}})},
      {"controller/command/56", ctrl::encode_command({{}, ctrl::StartMember{NodeId(4), "name"}})},
      {"controller/command/57", ctrl::encode_command({{}, ctrl::PromoteMember{NodeId(4)}})},
      {"controller/command/58", ctrl::encode_command({{}, ctrl::RemoveMember{NodeId(4)}})},
      {"controller/command/59", ctrl::encode_command({{}, ctrl::ChooseLeader{GroupId(1), NodeId(4)}})},
      {"etcd/free", write_fields(types::etcd::Free{7})},
      {"etcd/hold", write_fields(types::etcd::Hold{3, 7})},
      {"identity", node::encode_identity({.pinned = kVersion4})},
      {"index/derived",
       write_fields(api::IndexDefinition{
           .id = 7,
           .name = "i",
           .prefixes = {"p"},
           .schema = {{.name = "t", .path = "t", .kind = api::FieldKind::kText, .has_no_stems = true, .weight = 2},
                      {.name = "g", .path = "g", .kind = api::FieldKind::kGeo, .is_sortable = true},
                      {.name = "v",
                       .path = "v",
                       .kind = api::FieldKind::kVector,
                       .vector = {.dimensions = 3, .has_graph = true}}},
           .stop_words = {{"a"}}})},
      {"load/document", request_with(api::Load{.key = "k", .contents = "1", .is_document = true})},
      {"load/zeros", request_with(api::Load{.key = "k", .contents = "v", .zeros = 1'000})},
      {"page/numbers", page_of_numbers(types::Page::Items::kNumbers, "")},
      {"page/scored", page_of_numbers(types::Page::Items::kScoredNumbers, std::string("\xBF\xF0\0\0\0\0\0\0", 8))},
      {"report/trouble", write_fields(api::NodeReport{.trouble = {"text", {NodeId(2)}, {{"p:", 3}}}})},
      {"restore/document", request_with(api::Restore{.key = "k", .contents = "1", .expiry = {}, .is_document = true})},
      {"txn/effect/9", write_fields(kv::Effect{.kind = kv::Effect::Kind::kPatchPart,
                                               .key = "k",
                                               .name = "p",
                                               .value = kv::make_patch("a base", "a case")})},
      {"txn/fetched", write_fields(kv::Fetched{.abilities = {.takes_patches = true}})},
  };
  samples.merge(samples_of_types(kVersion4));
  return samples;
}

}  // namespace flux::golden
