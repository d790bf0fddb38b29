// /api/v1/kv: keys and values as fields of a form or of a JSON object, and answers in JSON. Each handler translates to
// the one of /kv/{key}, so the same parameters and headers apply.
#pragma once

#include "server/http/message.h"
#include "server/loop_services.h"

namespace flux::gateway {

void get_by_form(const server::http::Request& request, const server::LoopServices& services,
                 server::http::Respond respond);
void set_by_form(const server::http::Request& request, const server::LoopServices& services,
                 server::http::Respond respond);
void delete_by_form(const server::http::Request& request, const server::LoopServices& services,
                    server::http::Respond respond);

}  // namespace flux::gateway
