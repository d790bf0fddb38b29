# What keeps builds short: less code is optimized, and the headers of other libraries are precompiled.

# Where tests spend most of their time. With sanitizers only these libraries are optimized: for the others that
# would take longer than the tests gain.
set(FLUX_HOT api base engine env_testing kv net node node_replica node_storage raft types wal)
if(NOT FLUX_SANITIZE STREQUAL "thread")
  list(APPEND FLUX_HOT ctrl history node_control)
endif()

# The kinds of targets that get precompiled headers. clang-tidy reads the commands of the plain Clang build.
if(FLUX_SANITIZE)
  set(FLUX_PRECOMPILED hot cold)
  # ccache can keep a precompiled header only if it holds no time.
  add_compile_options("SHELL:-Xclang -fno-pch-timestamp")
endif()
if(FLUX_TESTS AND (FLUX_SANITIZE OR CMAKE_CXX_COMPILER_ID STREQUAL "GNU"))
  list(APPEND FLUX_PRECOMPILED test)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # GCC spends a tenth of its time collecting garbage, unless it may use more memory.
  add_compile_options(--param=ggc-min-heapsize=786432)
endif()

set(common_headers
  <algorithm> <array> <atomic> <bit> <charconv> <chrono> <cmath> <condition_variable> <deque> <functional> <map> <memory>
  <mutex> <optional> <set> <span> <string> <thread> <unordered_map> <variant> <vector>
  <absl/container/btree_map.h> <absl/container/flat_hash_map.h> <absl/functional/any_invocable.h> <fmt/format.h>)
foreach(kind IN LISTS FLUX_PRECOMPILED)
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/empty.cc CONTENT "")
  add_library(headers_${kind} OBJECT EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/empty.cc)
  target_precompile_headers(headers_${kind} PRIVATE ${common_headers})
  target_link_libraries(headers_${kind} PRIVATE fmt::fmt)
  if(NOT kind STREQUAL "hot")
    target_compile_options(headers_${kind} PRIVATE -O0 -U_FORTIFY_SOURCE)
  endif()
endforeach()
if(TARGET headers_test)
  target_precompile_headers(headers_test PRIVATE <gmock/gmock.h> <gtest/gtest.h>)
  target_link_libraries(headers_test PRIVATE GTest::gmock)
  # ccache needs this to see GCC's precompiled header.
  target_compile_options(GTest::gmock INTERFACE $<$<CXX_COMPILER_ID:GNU>:-fpch-preprocess>)
endif()

# flux_build_as(TARGET hot|cold|test): tests are never optimized, and cold code not with sanitizers.
function(flux_build_as target kind)
  if(kind IN_LIST FLUX_PRECOMPILED)
    target_precompile_headers(${target} REUSE_FROM headers_${kind})
  endif()
  if(kind STREQUAL "test" AND FLUX_SANITIZE MATCHES "address")
    # The same checks as calls, which are less code.
    target_compile_options(${target} PRIVATE -fsanitize-address-outline-instrumentation)
  endif()
  if(kind STREQUAL "test" OR (kind STREQUAL "cold" AND FLUX_SANITIZE))
    target_compile_options(${target} PRIVATE -O0 -U_FORTIFY_SOURCE)
    set_property(GLOBAL APPEND PROPERTY FLUX_COLD_TARGETS ${target})
  else()
    set_property(GLOBAL APPEND PROPERTY FLUX_HOT_TARGETS ${target})
  endif()
endfunction()

# Sets `result` to the targets that `target` links, directly or not.
function(flux_linked_targets target result)
  set(found "")
  set(open ${target})
  while(open)
    list(POP_FRONT open next)
    if(next MATCHES "^(flux_|${target}$)" AND NOT next IN_LIST found)
      list(APPEND found ${next})
      get_target_property(libraries ${next} LINK_LIBRARIES)
      list(APPEND open ${libraries})
    endif()
  endwhile()
  set(${result} ${found} PARENT_SCOPE)
endfunction()

# The linker keeps the first copy of each inline function, so the optimized copies must come before a program's own.
function(flux_link_hot_libraries_first)
  get_property(hot GLOBAL PROPERTY FLUX_HOT_TARGETS)
  get_property(cold GLOBAL PROPERTY FLUX_COLD_TARGETS)
  foreach(program IN LISTS cold)
    flux_linked_targets(${program} libraries)
    foreach(library IN LISTS libraries)
      if(library IN_LIST hot)
        target_link_options(${program} PRIVATE $<TARGET_FILE:${library}>)
      endif()
    endforeach()
  endforeach()
endfunction()
