// Usage: execute_commands ENDPOINT. Runs commands with the C++ client, for tests/cluster/test_command_doors.py.
//
// Each line of the input has a keyspace and the words of a command, all in hex. The answer is a line of JSON.
#include <absl/strings/escaping.h>
#include <absl/strings/str_split.h>

#include <boost/json.hpp>
#include <iostream>

#include "client/blocking/blocking_client.h"

namespace {

using flux::types::AnswerKind;

boost::json::value json_of(const flux::types::AnswerTree& tree) {
  if (tree.is_null()) return nullptr;
  if (tree.kind == AnswerKind::kInteger) return tree.integer;
  if (tree.kind != AnswerKind::kArray) return boost::json::string(absl::BytesToHexString(tree.text));
  boost::json::array elements;
  for (const flux::types::AnswerTree& each : tree.elements) elements.push_back(json_of(each));
  return elements;
}

}  // namespace

int main(int count, char** arguments) {
  if (count != 2 && count != 4) return 2;
  flux::client::ClientOptions options{.endpoints = {flux::env::Address::parse(arguments[1]).value()}};
  if (count == 4) {
    options.user = arguments[2];
    options.password = arguments[3];
  }
  const auto client = flux::client::BlockingClient::connect(options).value();
  for (std::string line; std::getline(std::cin, line);) {
    std::vector<std::string> texts;
    for (const absl::string_view word : absl::StrSplit(line, ' ')) texts.push_back(absl::HexStringToBytes(word));
    const auto answer = client->execute({texts.begin() + 1, texts.end()}, client->keyspace(texts.front()).value());
    const boost::json::value shown =
        answer.ok() ? json_of(*answer) : boost::json::object{{"error", answer.status().message()}};
    std::cout << shown << std::endl;
  }
}
