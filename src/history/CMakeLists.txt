flux_library(history
  SOURCES command.cc linearizability.cc operation.cc script.cc
  DEPS api base
  USES absl::flat_hash_map absl::flat_hash_set Boost::json)

flux_fuzz(history history_fuzz.cc DEPS history)

flux_test(history SOURCES history_test.cc DEPS history)
