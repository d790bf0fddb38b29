cmake_minimum_required(VERSION 3.25)
project(fluxkv VERSION 0.2.0 LANGUAGES CXX)

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)

# Inside another project, only the client library is built, with the compiler settings of that project.
option(FLUX_SERVER "Build the programs, and not only the client library" ${PROJECT_IS_TOP_LEVEL})
option(FLUX_TESTS "Build the unit tests, link tests and test tools, if GoogleTest is installed" ${FLUX_SERVER})
option(FLUX_FUZZ "Build the libFuzzer targets (Clang only)" OFF)
option(FLUX_BENCH "Build the microbenchmarks" OFF)
set(FLUX_SANITIZE "" CACHE STRING "Sanitizers to build with: address,undefined or thread")

if(PROJECT_IS_TOP_LEVEL)
  include(cmake/toolchain.cmake)
  enable_testing()
endif()
include(cmake/packages.cmake)
include(cmake/library.cmake)

# The floors of the house, from the ground up. A folder may only use folders before it.
foreach(folder IN LISTS FLUX_CLIENT_FOLDERS)
  add_subdirectory(src/${folder})
endforeach()
add_library(FluxKV::client ALIAS flux_client_blocking)

if(FLUX_SERVER)
  add_subdirectory(proto)
  foreach(folder raft acl lua history wal engine rpc observe kv cdc discovery server upstream gateway node main)
    add_subdirectory(src/${folder})
  endforeach()
  foreach(folder sim tests bench examples)
    add_subdirectory(${folder})
  endforeach()
endif()
if(PROJECT_IS_TOP_LEVEL)
  include(cmake/install.cmake)
endif()
