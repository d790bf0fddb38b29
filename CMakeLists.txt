cmake_minimum_required(VERSION 3.25)
project(fluxkv VERSION 0.2.0 LANGUAGES CXX)

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)

option(FLUX_TESTS "Build the unit tests, link tests and test tools" ON)
option(FLUX_FUZZ "Build the libFuzzer targets (Clang only)" OFF)
option(FLUX_BENCH "Build the microbenchmarks" OFF)
set(FLUX_SANITIZE "" CACHE STRING "Sanitizers to build with: address,undefined or thread")

include(cmake/toolchain.cmake)
include(cmake/packages.cmake)
include(cmake/library.cmake)

enable_testing()

# The floors of the house, from the ground up. A folder may only use folders above its line.
add_subdirectory(proto)
add_subdirectory(src/base)
foreach(folder env tls raft acl lua api history wal engine ctrl net rpc observe kv client cdc discovery server upstream gateway node main)
  if(EXISTS ${CMAKE_SOURCE_DIR}/src/${folder}/CMakeLists.txt)
    add_subdirectory(src/${folder})
  endif()
endforeach()
foreach(folder sim tests bench examples)
  if(EXISTS ${CMAKE_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()
