flux_library(ctrl
  SOURCES
    actions.cc advice.cc apply.cc apply_backups.cc apply_groups.cc apply_imports.cc apply_recovery.cc apply_scrubs.cc apply_nodes.cc apply_plans.cc apply_shards.cc
    apply_switchover.cc apply_topology.cc apply_users.cc balance.cc command.cc
    config.cc config_delta.cc history.cc group_placer.cc placement.cc plan.cc ring.cc shard_map.cc spread.cc standbys.cc state.cc version_0.cc
    apply_members.cc apply_settings.cc
  DEPS api base)

flux_test(ctrl
  SOURCES
    backups_test.cc members_test.cc
    codec_test.cc model_test.cc placement_test.cc plans_test.cc recovery_test.cc scrubs_test.cc shards_test.cc spread_test.cc standbys_test.cc
    users_test.cc testing/controller.cc
  DEPS ctrl)

flux_fuzz(ctrl ctrl_fuzz.cc DEPS ctrl)
