flux_library(raft
  SOURCES
    config_change.cc core.cc election.cc idle.cc invariants.cc log.cc log_marks.cc long_links.cc membership.cc message.cc message_codec.cc
    on_append.cc on_append_result.cc on_heartbeat.cc on_vote.cc options.cc progress.cc quorum.cc read_index.cc
    receive.cc replication.cc restore.cc snapshot.cc standbys.cc transfer.cc
  DEPS base)

flux_fuzz(raft_message message_fuzz.cc DEPS raft)

flux_test(raft
  SOURCES
    testing/cluster.cc testing/dialog.cc testing/replica.cc
    dialog_test.cc election_test.cc idle_test.cc log_test.cc membership_test.cc message_codec_test.cc paper_test.cc quorum_test.cc
    random_test.cc read_test.cc replication_test.cc standbys_test.cc
  DEPS raft)

if(FLUX_TESTS)
  # The folder of the golden dialogs. Only one file gets this definition, so that a compiler cache can reuse the others.
  set_source_files_properties(dialog_test.cc PROPERTIES COMPILE_DEFINITIONS FLUX_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
  # Most of the test's time.
  set_source_files_properties(random_test.cc testing/cluster.cc testing/replica.cc PROPERTIES
    COMPILE_OPTIONS -O1 SKIP_PRECOMPILE_HEADERS ON)
endif()
