# What keeps builds short: less code is optimized, little is prepared for exceptions, and common headers are precompiled.

# Where tests spend most of their time. With sanitizers only these libraries are optimized: for the others that
# would take longer than the tests gain.
set(FLUX_HOT api base engine env_testing kv net node node_replica node_storage raft rdb search types wal)
if(NOT FLUX_SANITIZE STREQUAL "thread")
  list(APPEND FLUX_HOT ctrl history node_control)
endif()

# No request on keys runs much of this code, and -O1 takes a fifth less time to compile.
set(FLUX_SELDOM_RUN flux_admin flux_backup flux_backup_stores flux_discovery flux_doctor flux_main flux_main_ctl
  flux_node_control flux_tool flux_transfer fluxctl fluxkv)

# Our functions return a Status, and the code that would clean up after an exception takes a third of the build. So only
# these targets have it: they call libraries that throw.
set(FLUX_THROWING flux_base flux_client_blocking flux_env_posix flux_lua flux_main flux_main_ctl fluxkv fluxctl flux_tool flux_transfer
  flux_trial fluxsim main_test main_ctl_test settings_fuzz)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # Boost.Beast 1.81 has a `throw` that never runs. Only Clang tolerates it.
  list(APPEND FLUX_THROWING flux_gateway flux_server_etcd flux_server_http flux_upstream gateway_test server_test upstream_test)
endif()

# The kinds of targets that get precompiled headers. clang-tidy reads the commands of the plain Clang build.
if(FLUX_SANITIZE)
  set(FLUX_PRECOMPILED hot cold throwing)
  # ccache can keep a precompiled header only if it holds no time.
  add_compile_options("SHELL:-Xclang -fno-pch-timestamp")
elseif(FLUX_SERVER AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set(FLUX_PRECOMPILED hot hot_throwing)
endif()
if(FLUX_TESTS AND FLUX_PRECOMPILED)
  list(APPEND FLUX_PRECOMPILED test)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # GCC spends a tenth of its time collecting garbage, unless it may use more memory.
  add_compile_options(--param=ggc-min-heapsize=786432)
endif()

set(common_headers
  <algorithm> <array> <atomic> <bit> <charconv> <chrono> <cmath> <condition_variable> <deque> <functional> <list> <map>
  <memory> <mutex> <optional> <set> <span> <sstream> <string> <thread> <unordered_map> <variant> <vector>
  <absl/container/btree_map.h> <absl/container/flat_hash_map.h> <absl/functional/any_invocable.h> <absl/strings/str_cat.h>
  <fmt/format.h>
  # The containers and variants that our headers instantiate cost more than all of the above. A change of one of these
  # headers rebuilds most of the tree anyway.
  <base/fields.h> <base/log.h> <base/text.h> <env/fs.h> <env/net.h> <env/scoped_timer.h> <api/admin_service.h>
  <api/command_scope.h> <api/feed_stream.h> <api/kv_service.h> <api/read_codec.h> <api/request_codec.h> <api/upkeep.h>)
if(FLUX_SANITIZE)
  # These builds are seldom incremental.
  list(APPEND common_headers <client/client.h> <ctrl/state.h> <ctrl/command.h> <kv/state_machine.h> <net/peer_link.h>
    <node/replica/replica.h>)
endif()
foreach(kind IN LISTS FLUX_PRECOMPILED)
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/empty.cc CONTENT "")
  add_library(headers_${kind} OBJECT EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/empty.cc)
  target_precompile_headers(headers_${kind} PRIVATE ${common_headers})
  target_include_directories(headers_${kind} PRIVATE ${PROJECT_SOURCE_DIR}/src)
  target_link_libraries(headers_${kind} PRIVATE fmt::fmt)
  if(NOT kind MATCHES "^hot")
    target_compile_options(headers_${kind} PRIVATE -O0 -U_FORTIFY_SOURCE)
  endif()
  if(NOT kind MATCHES "throwing$")
    target_compile_options(headers_${kind} PRIVATE -fno-exceptions)
  endif()
endforeach()
# Programs may link the client into a shared library. All targets that share its precompiled headers need the same options.
set(FLUX_SHAREABLE -fPIC -fno-semantic-interposition)
if(TARGET headers_hot_throwing)
  target_compile_options(headers_hot_throwing PRIVATE ${FLUX_SHAREABLE})
endif()
if(TARGET headers_test)
  target_precompile_headers(headers_test PRIVATE <gmock/gmock.h> <gtest/gtest.h>)
  target_link_libraries(headers_test PRIVATE GTest::gmock)
endif()

# flux_build_as(TARGET hot|cold|test): tests are never optimized, and cold code not with sanitizers.
function(flux_build_as target kind)
  if(kind STREQUAL "cold" AND NOT FLUX_SANITIZE)
    set(kind hot)
  endif()
  if(kind STREQUAL "hot" AND target IN_LIST FLUX_SELDOM_RUN AND CMAKE_BUILD_TYPE STREQUAL "Release")
    target_compile_options(${target} PRIVATE -O1)
    if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
      # -O2 implies these, and GCC refuses the precompiled headers without them.
      target_compile_options(${target} PRIVATE -munroll-only-small-loops -mvzeroupper)
    endif()
    set_property(GLOBAL APPEND PROPERTY FLUX_COLD_TARGETS ${target})
  elseif(kind STREQUAL "hot")
    set_property(GLOBAL APPEND PROPERTY FLUX_HOT_TARGETS ${target})
  else()
    target_compile_options(${target} PRIVATE -O0 -U_FORTIFY_SOURCE)
    set_property(GLOBAL APPEND PROPERTY FLUX_COLD_TARGETS ${target})
  endif()
  if(kind STREQUAL "test" AND FLUX_SANITIZE MATCHES "address")
    # The same checks as calls, which are less code.
    target_compile_options(${target} PRIVATE -fsanitize-address-outline-instrumentation)
  endif()

  # Debian's Abseil uses uintptr_t without <cstdint>. The precompiled headers have that, and must come first.
  set(reuses "$<BOOL:$<TARGET_PROPERTY:PRECOMPILE_HEADERS_REUSE_FROM>>")
  set(is_disabled "$<BOOL:$<TARGET_PROPERTY:DISABLE_PRECOMPILE_HEADERS>>")
  target_compile_options(${target} PRIVATE "$<$<OR:$<NOT:${reuses}>,${is_disabled}>:SHELL:-include cstdint>")

  # The callbacks of a program that links the client may throw.
  string(REGEX REPLACE "^flux_" "" name ${target})
  if(target IN_LIST FLUX_THROWING OR (name IN_LIST FLUX_CLIENT_LIBRARIES AND NOT FLUX_SANITIZE))
    if(NOT kind STREQUAL "hot")
      set(kind throwing)
    elseif(FLUX_SANITIZE)
      return()
    else()
      set(kind hot_throwing)
      target_compile_options(${target} PRIVATE ${FLUX_SHAREABLE})
    endif()
  else()
    target_compile_options(${target} PRIVATE -fno-exceptions)
  endif()
  if(kind IN_LIST FLUX_PRECOMPILED)
    target_precompile_headers(${target} REUSE_FROM headers_${kind})
    target_link_libraries(${target} PRIVATE fmt::fmt)
    # ccache needs this to see GCC's precompiled header.
    target_compile_options(${target} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fpch-preprocess>)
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
