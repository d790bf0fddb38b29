// A command for the load driver, with places that it fills anew for each request: `HSET h:{key} f{digit} {value}`.
#pragma once

#include <absl/functional/function_ref.h>

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::main::ctl {

class BenchCommand {
 public:
  enum class Place : uint8_t { kKey, kValue, kDigit, kSameKey, kRank };

  // Spaces part the words. Other braces than those of places are text, as in hashtags. kInvalidArgument: no words.
  // The places after `last` are text, too.
  static Result<BenchCommand> parse(std::string_view text, Place last = Place::kDigit);

  // Appends the request in RESP. `fill` appends what stands in a place, and is called in their order.
  void append(std::string& out, absl::FunctionRef<void(Place, std::string& word)> fill);

 private:
  struct Word {
    std::vector<std::string> texts;  // before, between and after the places
    std::vector<Place> places;
  };
  std::vector<Word> words_;
  std::string word_;  // that is being made
};

// Commands that are sent together, and count as one request: `95: GET {key} ; SET {same} {value}`.
struct BenchOperation {
  // The weight may be left out. kInvalidArgument: a command has no words, or the weight is out of range.
  static Result<BenchOperation> parse(std::string_view text);

  uint64_t weight = 1;
  std::vector<BenchCommand> commands;
};

}  // namespace flux::main::ctl
