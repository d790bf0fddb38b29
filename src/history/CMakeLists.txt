flux_library(history
  SOURCES
    after_loss.cc command.cc linearizability.cc list_append.cc list_commands.cc operation.cc precedence_graph.cc resp_reply.cc script.cc
    transaction_load.cc
  DEPS api base
  USES absl::flat_hash_map absl::flat_hash_set Boost::json)

flux_fuzz(history history_fuzz.cc DEPS history)

flux_test(history SOURCES history_test.cc list_append_test.cc transaction_load_test.cc DEPS history)
