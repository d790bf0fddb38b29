#include "transfer/libraries.h"

#include <fmt/core.h>

#include "api/key_text.h"
#include "base/text.h"
#include "transfer/source.h"

namespace flux::transfer {

std::string library_name(std::string_view code) {
  const std::string_view line = code.substr(0, code.find('\n'));
  const size_t at = lower(line).find("name=");
  if (at == std::string::npos) return {};
  std::string name(line.substr(at + 5, line.find_first_of(" \t\r", at) - at - 5));
  std::erase_if(name, [](char each) { return each == '"' || each == '\''; });
  return name;
}

Result<Libraries> list_libraries(tool::RespClient& server) {
  const Result<tool::RespReply> list = ask(server, {"FUNCTION", "LIST", "WITHCODE"});
  if (list.status().message().find("unknown command") != std::string::npos) return Libraries();
  FLUX_RETURN_IF_ERROR(list.status());
  Libraries libraries;
  for (const tool::RespReply& library : list->items) {
    std::map<std::string, std::string> facts;
    for (size_t i = 0; i + 1 < library.items.size(); i += 2) facts[library.items[i].text] = library.items[i + 1].text;
    libraries[facts["library_name"]] = facts["library_code"];
  }
  return libraries;
}

Status check_libraries_fit(tool::RespClient& server, const Libraries& wanted) {
  FLUX_TRY(const Libraries present, list_libraries(server));
  for (const auto& [name, code] : wanted) {
    if (!present.contains(name) || present.at(name) == code) continue;
    return {ErrorCode::kPrecondition,
            fmt::format("the cluster has another library of functions with the name {}; FUNCTION DELETE removes it",
                        api::key_text(name))};
  }
  return {};
}

Status set_libraries(tool::RespClient& server, const Libraries& wanted, const std::set<std::string>& earlier) {
  FLUX_TRY(const Libraries present, list_libraries(server));
  const auto is_there = [&](const std::string& name, const std::string& code) {
    return present.contains(name) && present.at(name) == code;
  };
  // A function may have moved from one library to another.
  for (const std::string& name : earlier) {
    if (!present.contains(name) || (wanted.contains(name) && is_there(name, wanted.at(name)))) continue;
    FLUX_RETURN_IF_ERROR(ask(server, {"FUNCTION", "DELETE", name}).status());
  }
  for (const auto& [name, code] : wanted) {
    if (is_there(name, code)) continue;
    Status loaded = ask(server, {"FUNCTION", "LOAD", "REPLACE", code}).status();
    if (!loaded.ok()) return std::move(loaded).with("library " + api::key_text(name));
  }
  return {};
}

}  // namespace flux::transfer
