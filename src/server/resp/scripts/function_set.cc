#include "server/resp/scripts/function_set.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/text.h"
#include "lua/interpreter.h"
#include "server/resp/reply.h"
#include "server/resp/scripts/function_dump.h"

namespace flux::server::resp {
namespace {

using ChangeKind = api::LibraryChange::Kind;

ScriptPtr make_library_text(std::string_view code, std::vector<api::Function> functions) {
  const auto text = std::make_shared<ScriptText>(lua::sha1_hex(code), code);
  for (api::Function& function : functions) {
    std::string key = lower(function.name);
    text->functions.emplace(std::move(key), std::move(function));
  }
  return text;
}

Status library_exists(std::string_view name, std::string_view quote) {
  return {ErrorCode::kAlreadyExists, fmt::format("Library {0}{1}{0} already exists", quote, shown(name))};
}

}  // namespace

Result<LibrariesByName> new_libraries_of(const api::LibraryChange& change,
                                         const std::function<LoadLimit()>& begin_library) {
  LibrariesByName added;
  std::vector<std::string> codes;
  if (change.loads()) codes.push_back(change.argument);
  if (change.restores()) {
    FLUX_TRY(codes, read_function_dump(change.argument));
  }
  if (codes.empty()) return added;
  lua::Interpreter interpreter;
  size_t bytes = 0;
  for (const std::string& code : codes) {
    if (code.size() > kScriptBytesMax) {
      return Status(ErrorCode::kTooLarge, fmt::format("a library may have at most {} bytes", kScriptBytesMax));
    }
    FLUX_TRY(const std::string name, lua::read_library_name(code));
    if (added.contains(name)) return library_exists(name, "'");
    FLUX_TRY(std::vector<lua::Function> registered, interpreter.load_library(code, begin_library()));
    std::vector<api::Function> functions;
    for (lua::Function& each : registered) {
      functions.push_back({std::move(each.name), std::move(each.description), std::move(each.flags)});
    }
    // A short code can register much, so a payload must not get as far as FunctionSet::after().
    bytes += write_fields(functions).size();
    if (bytes > api::kLibrariesBytesMax) return Status(ErrorCode::kTooLarge, "the libraries have too many functions");
    added.emplace(name, make_library_text(code, std::move(functions)));
  }
  return added;
}

Result<FunctionSet> FunctionSet::decode(std::string_view stored, const FunctionSet& earlier) {
  FLUX_TRY(api::Libraries libraries, read_fields<api::Libraries>(stored, "the libraries of functions"));
  FunctionSet set;
  for (auto& [name, library] : libraries) {
    const auto known = earlier.libraries_.find(name);
    const bool is_known = known != earlier.libraries_.end() && known->second->text == library.code;
    set.libraries_[name] = is_known ? known->second : make_library_text(library.code, library.functions);
  }
  FLUX_RETURN_IF_ERROR(set.index_functions());
  return set;
}

std::string FunctionSet::encode() const {
  api::Libraries stored;
  for (const auto& [name, text] : libraries_) {
    api::Library& library = stored[name];
    library.code = text->text;
    for (const auto& [lower_name, function] : text->functions) library.functions.push_back(function);
  }
  return write_fields(stored);
}

Result<FunctionSet> FunctionSet::after(const api::LibraryChange& change, const LibrariesByName& added) const {
  FunctionSet next;
  if (change.kind != ChangeKind::kFlush && change.kind != ChangeKind::kRestoreFlush) next.libraries_ = libraries_;
  if (change.kind == ChangeKind::kDelete && next.libraries_.erase(change.argument) == 0) {
    return Status(ErrorCode::kNotFound, "Library not found");
  }
  const bool replaces = change.kind == ChangeKind::kLoadReplace || change.kind == ChangeKind::kRestoreReplace;
  for (const auto& [name, text] : added) {
    if (!replaces && next.libraries_.contains(name)) return library_exists(name, change.loads() ? "'" : "");
    next.libraries_[name] = text;
  }
  FLUX_RETURN_IF_ERROR(next.index_functions());
  if (next.function_count() > api::kFunctionsMax) {
    return Status(ErrorCode::kTooLarge, fmt::format("all libraries may have {} functions", api::kFunctionsMax));
  }
  return next;
}

Status FunctionSet::index_functions() {
  for (const auto& [name, text] : libraries_) {
    for (const auto& [lower_name, function] : text->functions) {
      if (by_function_.emplace(lower_name, text).second) continue;
      return {ErrorCode::kAlreadyExists, fmt::format("Function {} already exists", shown(function.name))};
    }
  }
  return {};
}

ScriptPtr FunctionSet::library_of(std::string_view function) const {
  const auto found = by_function_.find(lower(function));
  return found != by_function_.end() ? found->second : nullptr;
}

bool FunctionSet::includes(const FunctionSet& other) const {
  return std::ranges::all_of(other.libraries_, [&](const auto& theirs) {
    const auto ours = libraries_.find(theirs.first);
    return ours != libraries_.end() && ours->second->text == theirs.second->text;
  });
}

}  // namespace flux::server::resp
