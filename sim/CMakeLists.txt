# The world, the cluster and the checks of every turn.
add_library(flux_sim STATIC
  client.cc cluster.cc disk_damage.cc doors.cc exactly_once.cc faults.cc faults_disk.cc feed_watcher.cc invariants.cc
  layered_store.cc log_oracle.cc operator.cc promises.cc replay.cc session_client.cc stream.cc tap.cc transaction_client.cc
  transaction_workload.cc wire_faults.cc workload.cc world.cc actors/actor.cc actors/socket.cc)
target_include_directories(flux_sim PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
flux_build_as(flux_sim hot)
target_compile_options(flux_sim PRIVATE ${FLUX_NO_COVERAGE})
# The headers of HTTP throw.
set_source_files_properties(doors.cc PROPERTIES COMPILE_OPTIONS -fexceptions SKIP_PRECOMPILE_HEADERS ON)
target_link_libraries(flux_sim PUBLIC flux_backup flux_node flux_server_resp flux_server_etcd flux_server_grpc flux_server_wire
  flux_history flux_env_testing PRIVATE FluxKV::rocksdb)

# The run of a seed. Its actors mostly wait, so optimizing them would cost more time than it saves.
add_library(flux_trial STATIC
  disaster.cc draws.cc seed_features.cc trial.cc
  actors/archive.cc actors/backup_agent.cc actors/cache_client.cc actors/cast.cc actors/command_client.cc
  actors/command_source.cc actors/deadline_client.cc actors/examiner.cc actors/gateway.cc actors/hoarder.cc
  actors/document_client.cc actors/etcd_clients.cc actors/etcd_connection.cc actors/etcd_record.cc actors/index_clients.cc
  actors/search_client.cc
  actors/lodger.cc actors/model.cc actors/pipeliner.cc actors/publishers.cc actors/queue_clients.cc
  actors/receipt_client.cc actors/resp_connection.cc actors/restorer.cc actors/restricted_client.cc actors/roller.cc
  actors/scrubber.cc actors/site_keepers.cc actors/slow_readers.cc actors/stopper.cc actors/swapper.cc actors/tenant.cc
  actors/tracking_client.cc actors/undoer.cc)
flux_build_as(flux_trial test)
target_compile_options(flux_trial PRIVATE ${FLUX_NO_COVERAGE})
target_link_libraries(flux_trial PUBLIC flux_sim flux_gateway)

add_executable(fluxsim campaign.cc fluxsim.cc)
flux_build_as(fluxsim test)
target_link_libraries(fluxsim PRIVATE flux_trial CLI11::CLI11)
if(NOT FLUX_SANITIZE)
  target_link_libraries(fluxsim PRIVATE PkgConfig::JEMALLOC)  # an eighth of its time would go to malloc
endif()

if(FLUX_TESTS)
  # What the scenarios share. It is optimized, because `cost` counts its instructions, too.
  add_library(flux_scenario STATIC pipelines.cc scenario.cc scenario_recovery.cc scenario_shards.cc
    scenario_standbys.cc)
  target_link_libraries(flux_scenario PUBLIC flux_sim GTest::gmock)
  flux_build_as(flux_scenario cold)
  target_compile_options(flux_scenario PRIVATE ${FLUX_NO_COVERAGE})

  add_executable(cost cost.cc)
  target_link_libraries(cost PRIVATE flux_scenario)
  flux_build_as(cost cold)
  flux_test(sim
    SOURCES actors/command_source_test.cc network_contract_test.cc sim_test.cc
    DEPS trial env_posix tls_testing
    LABEL sim
    TIMEOUT 1500)
  if(NOT FLUX_SANITIZE)
    # A layer is sealed by the sizes of its allocations, and those of glibc differ from one run to the next.
    target_link_libraries(sim_test PRIVATE PkgConfig::JEMALLOC)
  endif()
  flux_test(feed
    SOURCES feed_test.cc
    DEPS client kv env_testing
    LABEL sim)
  flux_test(scenario_backup
    SOURCES backup_scenario.cc scenario_backup_test.cc scenario_recovery_test.cc scenario_restore_test.cc scenario_scrub_test.cc
    DEPS scenario
    LABEL sim)
  flux_test(scenario_standby
    SOURCES ledger.cc scenario_failover_test.cc scenario_regions_test.cc scenario_standbys_test.cc
    DEPS scenario
    LABEL sim)
  flux_test(scenario_transactions
    SOURCES scenario_eviction_test.cc scenario_quotas_test.cc scenario_transactions_test.cc
    DEPS scenario
    LABEL sim)
  flux_test(scenario_scale
    SOURCES pipeline_budget_test.cc scenario_many_nodes_test.cc
    DEPS scenario trial
    LABEL sim
    TIMEOUT 1500)
  flux_test(scenario
    SOURCES budget_test.cc scenario_client_test.cc scenario_disk_test.cc scenario_groups_test.cc scenario_keyspaces_test.cc scenario_move_rate_test.cc
      scenario_requests_test.cc scenario_scripts_test.cc scenario_shards_test.cc scenario_snapshot_test.cc scenario_test.cc scenario_trouble_test.cc
      scenario_order_test.cc scenario_queues_test.cc scenario_runs_test.cc scenario_steady_test.cc scenario_upgrade_test.cc scenario_waits_test.cc scenario_work_test.cc
    DEPS scenario
    LABEL sim
    TIMEOUT 1500)
endif()
