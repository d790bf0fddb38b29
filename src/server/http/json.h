// Answers in JSON.
#pragma once

#include <boost/json/value.hpp>
#include <string>

#include "admin/views.h"
#include "server/http/message.h"

namespace flux::server::http {

// Indented by two spaces; members keep the order in which they were added.
std::string pretty(const boost::json::value& value);

// Returns a callback that answers with a view of admin/views.h, or with the error.
template <typename View>
auto respond_with(Respond respond) {
  return [respond = std::move(respond)](Result<View> view) mutable {
    if (!view.ok()) return respond(error_response(view.status()));
    respond({.body = pretty(admin::to_json(std::move(view).value()))});
  };
}

}  // namespace flux::server::http
