flux_library(main_ctl
  SOURCES
    answers.cc backup.cc bench.cc cert.cc change.cc chaos.cc client.cc clock.cc cluster.cc data.cc health.cc output.cc plan.cc recover.cc scrub.cc shard.cc slow.cc snapshot_diff.cc spellings.cc status.cc
    stream.cc talk.cc test_hosts.cc upgrade.cc verify.cc verify_load.cc wal.cc watch.cc
  DEPS main backup cdc client_blocking history wal api env_posix env base
  USES CLI11::CLI11 Boost::json)

add_executable(fluxctl fluxctl.cc)
target_link_libraries(fluxctl PRIVATE flux_main_ctl)

flux_test(main_ctl
  SOURCES output_test.cc
  DEPS main_ctl)
