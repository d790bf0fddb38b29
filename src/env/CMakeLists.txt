flux_library(env
  SOURCES endpoints.cc fiber.cc fs.cc net.cc
  DEPS base
  USES absl::any_invocable)

flux_test(env
  SOURCES fiber_test.cc
  DEPS env)

add_subdirectory(posix)

add_subdirectory(testing)
