flux_library(cdc
  SOURCES
    amqp_connection.cc consumer.cc event.cc file_sink.cc interruptible_socket.cc journal.cc lines.cc make_sink.cc mysql_database.cc leftovers.cc
    queue_consumer.cc rabbit_sink.cc replay.cc sink_set.cc sink_worker.cc source.cc sql_database.cc sql_elements.cc
    sql_element_rows.cc sql_plain_tables.cc sql_sink.cc sql_tables.cc sqlite_database.cc stream_store.cc subscription.cc target.cc
  DEPS client_blocking api env base
  USES absl::flat_hash_map absl::strings absl::time Boost::json Boost::url OpenSSL::SSL PkgConfig::MARIADB
       PkgConfig::RABBITMQ SQLite3::SQLite3)

flux_test(cdc
  SOURCES event_test.cc file_sink_test.cc journal_test.cc sink_worker_test.cc sql_sink_test.cc target_test.cc
  DEPS cdc env_testing)
flux_fuzz(event event_fuzz.cc DEPS cdc)
