add_library(flux_sim STATIC
  backup_runner.cc
  client.cc cluster.cc disk_damage.cc exactly_once.cc faults.cc faults_disk.cc feed_watcher.cc invariants.cc log_oracle.cc operator.cc
  promises.cc replay.cc session_client.cc stream.cc tap.cc transaction_client.cc transaction_workload.cc trial.cc
  wire_faults.cc workload.cc world.cc)
target_include_directories(flux_sim PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
flux_build_as(flux_sim hot)
target_compile_options(flux_sim PRIVATE ${FLUX_NO_COVERAGE})
target_link_libraries(flux_sim PUBLIC flux_backup flux_node flux_server flux_history flux_env_testing)

add_executable(fluxsim campaign.cc fluxsim.cc)
target_link_libraries(fluxsim PRIVATE flux_sim CLI11::CLI11)
if(NOT FLUX_SANITIZE)
  target_link_libraries(fluxsim PRIVATE PkgConfig::JEMALLOC)  # an eighth of its time would go to malloc
endif()

if(FLUX_TESTS)
  add_executable(cost cost.cc scenario.cc)
  target_link_libraries(cost PRIVATE flux_sim GTest::gtest)
  flux_test(sim
    SOURCES network_contract_test.cc sim_test.cc
    DEPS sim env_posix tls_testing
    LABEL sim
    TIMEOUT 1500)
  target_compile_definitions(sim_test PRIVATE FLUX_SIM_REGRESSIONS="${CMAKE_CURRENT_SOURCE_DIR}/regressions")
  flux_test(feed
    SOURCES feed_test.cc
    DEPS client kv env_testing
    LABEL sim)
  flux_test(scenario_backup
    SOURCES backup_scenario.cc scenario.cc scenario_backup_test.cc scenario_recovery.cc scenario_recovery_test.cc scenario_restore_test.cc
      scenario_shards.cc
    DEPS sim
    LABEL sim)
  flux_test(scenario_standby
    SOURCES ledger.cc scenario.cc scenario_failover_test.cc scenario_recovery.cc scenario_regions_test.cc scenario_shards.cc
      scenario_standbys.cc scenario_standbys_test.cc
    DEPS sim
    LABEL sim)
  flux_test(scenario_transactions
    SOURCES scenario.cc scenario_eviction_test.cc scenario_shards.cc scenario_transactions_test.cc
    DEPS sim
    LABEL sim)
  flux_test(scenario
    SOURCES scenario.cc scenario_shards.cc budget_test.cc scenario_client_test.cc scenario_disk_test.cc scenario_groups_test.cc scenario_keyspaces_test.cc scenario_move_rate_test.cc
      scenario_requests_test.cc scenario_scripts_test.cc scenario_shards_test.cc scenario_snapshot_test.cc scenario_test.cc scenario_trouble_test.cc
      scenario_order_test.cc scenario_queues_test.cc scenario_runs_test.cc scenario_scrub_test.cc scenario_upgrade_test.cc scenario_work_test.cc
    DEPS sim
    LABEL sim
    TIMEOUT 1500)
endif()
