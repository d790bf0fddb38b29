flux_library(client
  SOURCES feed_hub.cc feed_join.cc feed_reader.cc leader_cache.cc client.cc routing_map.cc session_writer.cc split.cc circuit_breaker.cc
    client_lanes.cc client_logins.cc client_relay.cc client_topology.cc
  DEPS net ctrl api env base)

flux_test(client
  SOURCES circuit_breaker_test.cc client_link_test.cc client_test.cc feed_hub_test.cc feed_join_test.cc feed_timeline_test.cc
  DEPS client env_testing)
add_subdirectory(blocking)
