// An operation for operators, as a row of the table in operations.h.
#pragma once

#include <boost/json/object.hpp>

#include "server/gate.h"

namespace flux::server {

struct OperatorRow {
  using Done = absl::AnyInvocable<void(Result<boost::json::object>)>;
  struct Call {
    const LoopServices& services;  // of a node
    access::Client by;
  };

  std::string_view method;  // the fields of a GET are the parameters of its query
  std::string_view path;
  std::string_view grpc_method;
  Policy policy;
  std::string_view summary;
  boost::json::object (*request_schema)();
  boost::json::object (*answer_schema)();  // null: any object
  // Takes the JSON of the request. `done` may run inside the call.
  void (*run)(const Call& call, std::string_view request, Done done);
};

}  // namespace flux::server
