flux_library(client_blocking
  SOURCES blocking_client.cc client_network.cc http_client.cc http_exchange.cc known_nodes.cc socket.cc watch.cc watch_connection.cc
  DEPS client commands types tls env_posix
  USES Boost::headers Boost::json absl::strings)

flux_test(client_blocking
  SOURCES blocking_client_test.cc watch_test.cc
  DEPS client_blocking)
