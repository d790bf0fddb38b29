flux_library(commands
  SOURCES call.cc command.cc expiry_arguments.cc formatters.cc program.cc syntax.cc table.cc tree_call.cc words.cc
    bit_commands.cc hash_commands.cc key_commands.cc lcs_command.cc object_commands.cc plain_answers.cc
    string_commands.cc type_commands.cc
    audit.cc
  DEPS rdb types acl api base
  USES absl::flat_hash_set absl::strings)

flux_test(commands
  SOURCES syntax_test.cc tree_call_test.cc
  DEPS commands)
