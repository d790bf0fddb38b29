flux_library(server_http
  SOURCES browser_guard.cc chunked_body.cc cluster_routes.cc command_route.cc console_routes.cc debug_routes.cc
    door.cc field_routes.cc index_routes.cc json.cc kv_routes.cc long_request.cc message.cc metrics.cc openapi.cc
    routes.cc survey_routes.cc upkeep_routes.cc user_routes.cc watch_route.cc
    tool_audit.cc
  DEPS server admin console ctrl doctor api env base
  USES absl::strings Boost::headers Boost::json prometheus-cpp::core profiler)
