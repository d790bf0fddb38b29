#include "main/ctl/bench_command.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/text.h"

namespace flux::main::ctl {
namespace {

// In the order of BenchCommand::Place.
constexpr std::array<std::string_view, 5> kPlaceNames = {"{key}", "{value}", "{digit}", "{same}", "{rank}"};

void append_head(std::string& out, char type, size_t size) {
  const fmt::format_int digits(size);
  out.append(1, type).append(digits.data(), digits.size()).append("\r\n");
}

}  // namespace

Result<BenchCommand> BenchCommand::parse(std::string_view text, Place last) {
  BenchCommand command;
  for (bool is_in_word = false; !text.empty();) {
    const bool was_in_word = std::exchange(is_in_word, text.front() != ' ');
    if (is_in_word && !was_in_word) command.words_.push_back({.texts = {""}, .places = {}});
    const auto* const name = std::ranges::find_if(kPlaceNames, [&](auto each) { return text.starts_with(each); });
    if (name - kPlaceNames.begin() > static_cast<ptrdiff_t>(last)) {
      if (is_in_word) command.words_.back().texts.back().push_back(text.front());
      text.remove_prefix(1);
      continue;
    }
    command.words_.back().places.push_back(static_cast<Place>(name - kPlaceNames.begin()));
    command.words_.back().texts.emplace_back();
    text.remove_prefix(name->size());
  }
  if (command.words_.empty()) return invalid_argument("--command has no words; try 'INCR {key}'");
  return command;
}

Result<BenchOperation> BenchOperation::parse(std::string_view text) {
  constexpr int64_t kWeightMax = 1'000'000;
  BenchOperation operation;
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  if (const size_t colon = text.substr(0, text.find(' ')).find(':'); colon != std::string_view::npos) {
    const int64_t weight = parse_integer(text.substr(0, colon)).value_or(0);
    if (weight < 1 || weight > kWeightMax)
      return invalid_argument(fmt::format("a weight of --mix is a whole number from 1 to {}", kWeightMax));
    operation.weight = static_cast<uint64_t>(weight);
    text.remove_prefix(colon + 1);
  }
  for (size_t begin = 0, end = 0; end != std::string_view::npos; begin = end + 1) {
    end = text.find(';', begin);
    Result<BenchCommand> command = BenchCommand::parse(text.substr(begin, end - begin), BenchCommand::Place::kRank);
    if (!command.ok()) return invalid_argument("a command of --mix has no words; try 'GET {key}; SET {same} {value}'");
    operation.commands.push_back(*std::move(command));
  }
  return operation;
}

void BenchCommand::append(std::string& out, absl::FunctionRef<void(Place, std::string& word)> fill) {
  append_head(out, '*', words_.size());
  for (const Word& word : words_) {
    word_ = word.texts.front();
    for (size_t i = 0; i < word.places.size(); ++i) {
      fill(word.places[i], word_);
      word_ += word.texts[i + 1];
    }
    append_head(out, '$', word_.size());
    out.append(word_).append("\r\n");
  }
}

}  // namespace flux::main::ctl
