// Prints the events of imports and exports on standard output.
#pragma once

#include <boost/json.hpp>
#include <string>

#include "tool/common.h"
#include "tool/output.h"

namespace flux::transfer {

// Prints the text. With `-o json` it prints one line, with the name of the event, the text and the facts.
inline void tell(const tool::Common& common, const char* event, const std::string& text,
                 const boost::json::object& facts = {}) {
  boost::json::object line{{"event", event}, {"message", text}};
  line.insert(facts.begin(), facts.end());
  tool::say(common.format() == tool::Format::kJson ? serialize(line) : text);
}

}  // namespace flux::transfer
