#include "main/ctl/spellings.h"

#include <fmt/core.h>

#include <functional>
#include <map>
#include <string>

#include "base/text.h"
#include "base/values.h"

namespace flux::main::ctl {
namespace {

// Returns the value for CLI11. Throws CLI::ValidationError.
using Respell = std::function<std::string(std::string)>;

std::string respell_number(const std::string& text) {
  // CLI11 takes an empty number for 0. In a script, an unset variable would then turn off a check.
  if (trimmed(text).empty()) throw CLI::ValidationError("the number is missing");
  const std::optional<uint64_t> number = parse_whole_number(text);
  return number ? std::to_string(*number) : std::string(trimmed(text));
}

// For an option whose plain numbers count `unit`.
Respell respell_time(Micros unit, bool takes_fractions) {
  return [=](const std::string& text) {
    const std::optional<Micros> time = parse_duration(text);
    if (!time) return respell_number(text);
    if (*time % unit == Micros(0)) return std::to_string(*time / unit);
    if (takes_fractions) return fmt::format("{}", std::chrono::duration<double>(*time) / unit);
    throw CLI::ValidationError(fmt::format("{} is not a multiple of {} s", text, unit / Millis(1'000)));
  };
}

std::string respell_size(const std::string& text) {
  // Released versions of --bytes took 1g for 1GiB.
  const std::optional<uint64_t> bytes = parse_size(text, UnitLetter::kBinary);
  if (!bytes) throw CLI::ValidationError(fmt::format("'{}' is not a size like 512MiB or 2GiB", text));
  return std::to_string(*bytes);
}

std::string respell_switch(const std::string& text) {
  const std::optional<bool> is_on = parse_switch(text);
  return !is_on ? text : *is_on ? "on" : "off";
}

// Null for an option that takes any text, such as a key.
Respell respelling_of(const CLI::Option& option) {
  using namespace std::chrono_literals;
  const std::map<std::string, Micros> time_units = {{"--timeout", 1s}, {"--seconds", 1s}, {"--warmup", 1s},
                                                    {"--ttl", 1s},     {"--hours", 1h},   {"--days", 24h}};
  const std::string name = option.get_name();
  const std::string type = option.get_type_name();  // followed by the checks, as in "TEXT:{table,json}"
  const bool is_float = type.starts_with("FLOAT");
  if (time_units.contains(name)) return respell_time(time_units.at(name), is_float);
  if (type.starts_with("SIZE") || name.ends_with("-size")) return respell_size;
  if (is_float || type.starts_with("INT") || type.starts_with("UINT")) return respell_number;
  if (type.ends_with("{on,off}")) return respell_switch;
  if (type.ends_with('}')) return [](const std::string& text) { return lower(trimmed(text)); };
  if (option.get_delimiter() == ',') return [](const std::string& text) { return std::string(trimmed(text)); };
  return nullptr;
}

}  // namespace

void accept_all_spellings(CLI::App& app) {
  for (CLI::Option* option : app.get_options()) {
    if (option->get_expected_min() == 0) continue;  // a flag without a value
    if (const Respell respell = respelling_of(*option)) option->transform(respell);
  }
  for (CLI::App* command : app.get_subcommands({})) accept_all_spellings(*command);
}

}  // namespace flux::main::ctl
