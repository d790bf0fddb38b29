// Handlers for operators of a node that behaves oddly: /debug/slow, /debug/settings and /debug/profile.
#pragma once

#include "server/http/message.h"
#include "server/loop_services.h"

namespace flux::server::http {

void get_slow(const Request& request, const LoopServices& services, Respond respond);
void get_settings(const Request& request, const LoopServices& services, Respond respond);
// Answers after ?seconds=N with a profile of the CPU time of all threads, for pprof.
void get_profile(const Request& request, const LoopServices& services, Respond respond);

}  // namespace flux::server::http
