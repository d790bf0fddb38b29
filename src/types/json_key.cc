#include "types/json_key.h"

#include <fmt/core.h>

#include "types/json_saving.h"
#include "types/json_scanner.h"

namespace flux::types {

std::string_view take_json_path(Args& args) {
  const std::string_view text = args.done() ? "." : args.word();
  if (const Result<json::JsonPath> path = json::JsonPath::parse(text); !path.ok()) args.fail(path.status().message());
  return text;
}

void take_json_reply_format(Args& args, std::string_view name) {
  if (args.option("expand") || args.option("expand1")) args.fail("FORMAT EXPAND and EXPAND1 are not supported");
  if (!args.option(name)) args.fail("wrong reply format");
}

json::JsonPath json_path_of(std::string_view text, json::Budget& budget) {
  if (!budget.spend(std::min(text.size(), json::kPathBytesMax))) return {};
  Result<json::JsonPath> path = json::JsonPath::parse(text, budget.cluster_version());
  return path.ok() ? *std::move(path) : (budget.fail(path.status()), json::JsonPath());
}

void fail_expecting(Keys& keys, std::string_view kind) {
  keys.fail_with(fmt::format("WRONGTYPE wrong type of path value - expected {}", kind));
}

void fail_without_match(Keys& keys, std::string_view otherwise) {
  keys.fail(fmt::format("{} or {}", kNoJsonPath, otherwise));
}

void erase_document(Keys& keys) { keys.cluster_version() < kVersion4 ? keys.erase(0) : keys.erase(0, "json.del", '$'); }

JsonKey::JsonKey(Keys& keys, json::Budget& budget, size_t place, Others others) : keys_(keys) {
  if (others == Others::kAreMissing && keys.type(place) != String::kType) return;
  string_ = &keys.open<String>(place);
  // A command that names the key twice may have created it.
  if (!string_->exists() && string_->size() == 0) return;
  if (string_->size() > api::kValueBytesMax) {
    keys.check({ErrorCode::kTooLarge, fmt::format("a JSON document may have {} MiB", api::kValueBytesMax / 1_MiB)});
  }
  if (!keys.ok()) return;
  if (string_->document_parts() != nullptr) {
    document_.emplace(*string_->document_parts(), budget);
    return;
  }
  text_ = string_->read(0, string_->size());
  const Result<std::string_view> text =
      string_->is_document() ? std::string_view(text_) : json::Scanner{.text = text_, .budget = &budget}.take_all();
  if (text.ok()) document_.emplace(*text, budget);
  if (!text.ok() && others == Others::kFail) keys.check(api::wrong_type());
}

void JsonKey::change_each(const json::Matches& matches, absl::FunctionRef<void(size_t)> change) {
  std::vector<std::vector<size_t>> by_depth;
  for (size_t place = 0; place < matches.size(); ++place) {
    const size_t depth = matches[place]->depth;
    if (depth >= by_depth.size()) by_depth.resize(depth + 1);
    by_depth[depth].push_back(place);
    keys_.count();
  }
  for (; !by_depth.empty(); by_depth.pop_back()) {
    for (const size_t place : by_depth.back()) {
      if (document_->budget().spend()) change(place);
    }
  }
}

void JsonKey::save(std::string_view event) {
  if (!document_->root().is_branch()) return save(document_->write(document_->root()), event);
  const std::vector<Splice> splices = json::save_changes(*document_, *string_->document_parts());
  if (!keys_.ok()) return;
  document_.reset();
  string_->note_splices(splices);
  keys_.save(*string_, event);
}

void JsonKey::save(std::string text, std::string_view event) {
  if (!keys_.ok()) return;
  document_.reset();
  string_->assign_document(std::move(text));
  keys_.save(*string_, event);
}

}  // namespace flux::types
