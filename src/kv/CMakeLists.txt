flux_library(kv
  SOURCES change_feeds.cc record_format.cc entry_codec.cc shard_command.cc draft.cc script_run.cc sessions.cc speculation.cc shards.cc config_cuts.cc
    state_machine.cc apply.cc apply_shards.cc apply_strings.cc clock_repair.cc shard_export.cc reader.cc
    apply_eviction.cc apply_hashes.cc apply_load.cc bits.cc collection_format.cc operations.cc queries.cc snapshot_read.cc snapshot_store.cc spliced_text.cc string_history.cc
    txn_participant.cc batch_data.cc batch_run.cc guesses.cc locks.cc patch.cc patched_effects.cc prepared_effects.cc txn_step.cc
    executor.cc group_state.cc apply_settings.cc apply_indexes.cc index_reads.cc indexes.cc rehearsal.cc
    derived_index.cc derived_reads.cc dirty_keys.cc
  DEPS search index types api engine base)

flux_test(kv
  SOURCES change_feeds_test.cc derived_index_test.cc documents_test.cc engines_agree_test.cc erasures_test.cc etcd_store_test.cc hash_test.cc indexes_test.cc json_test.cc load_test.cc patch_test.cc runs_test.cc shard_export_test.cc shard_model_test.cc shard_move_test.cc shards_test.cc
    state_machine_test.cc stream_options_test.cc string_history_test.cc transactions_test.cc types_test.cc versions_test.cc work_test.cc
  DEPS kv env_testing)

flux_fuzz(command command_fuzz.cc DEPS kv)
flux_fuzz(shard shard_fuzz.cc DEPS kv)
flux_fuzz(txn txn_fuzz.cc DEPS kv)
