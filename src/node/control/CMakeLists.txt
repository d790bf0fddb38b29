flux_library(node_control
  SOURCES
    cluster_state.cc cluster_view.cc control_machine.cc controller.cc group_actions.cc group_reconciler.cc leaders.cc
    member_changer.cc recovery_plan.cc shard_load.cc shard_mover.cc shard_source.cc standby_changes.cc trouble.cc user_registry.cc
  DEPS node_replica node_storage client ctrl kv api env base)

flux_test(node_control
  SOURCES control_test.cc leaders_test.cc recovery_plan_test.cc trouble_test.cc user_registry_test.cc
    ../../ctrl/testing/controller.cc
  DEPS node_control env_testing)
