// Prints the events of imports and exports on standard output.
#pragma once

#include <boost/json.hpp>
#include <string>

#include "main/backup.h"
#include "main/ctl/commands.h"

namespace flux::main::transfer {

// Prints the text. With `-o json` it prints one line, with the name of the event, the text and the facts.
inline void tell(const ctl::Common& common, const char* event, const std::string& text,
                 const boost::json::object& facts = {}) {
  boost::json::object line{{"event", event}, {"message", text}};
  line.insert(facts.begin(), facts.end());
  say(common.format() == ctl::Format::kJson ? serialize(line) : text);
}

}  // namespace flux::main::transfer
