flux_library(env
  SOURCES endpoints.cc fs.cc net.cc
  DEPS base
  USES absl::any_invocable)
add_subdirectory(posix)

add_subdirectory(testing)
