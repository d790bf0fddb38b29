#include "main/ctl/bench_command.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

namespace flux::main::ctl {
namespace {

// In the order of BenchCommand::Place.
constexpr std::array<std::string_view, 3> kPlaceNames = {"{key}", "{value}", "{digit}"};

void append_head(std::string& out, char type, size_t size) {
  const fmt::format_int digits(size);
  out.append(1, type).append(digits.data(), digits.size()).append("\r\n");
}

}  // namespace

Result<BenchCommand> BenchCommand::parse(std::string_view text) {
  BenchCommand command;
  for (bool is_in_word = false; !text.empty();) {
    const bool was_in_word = std::exchange(is_in_word, text.front() != ' ');
    if (is_in_word && !was_in_word) command.words_.push_back({.texts = {""}, .places = {}});
    const auto* const name = std::ranges::find_if(kPlaceNames, [&](auto each) { return text.starts_with(each); });
    if (name == kPlaceNames.end()) {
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
