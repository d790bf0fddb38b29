// The settings for CONFIG GET and CONFIG SET, under their Redis names.
#pragma once

#include <functional>
#include <vector>

#include "main/process_options.h"
#include "main/settings.h"

namespace flux::main {

// A duration, a number of microseconds, or -1 for never.
std::optional<Micros> parse_slow_time(std::string_view text);

// The timeout for idle clients, in nodes and gateways: a duration of whole seconds, or their number.
std::optional<Micros> parse_idle_time(std::string_view text);
std::string idle_seconds(Micros timeout);
Setting idle_timeout_row();
Result<Micros> read_idle_timeout(const Settings& settings);

// `clients_fit`: how many clients the process has descriptors for. `limit_clients` sets the limit of all doors. Neither
// function is called before the loops run.
std::vector<server::resp::Setting> visible_settings(const ProcessOptions& options, node::Node& node,
                                                    api::RequestLog& requests, size_t clients_fit,
                                                    std::function<server::resp::Door&()> door,
                                                    std::function<void(size_t)> limit_clients);

}  // namespace flux::main
