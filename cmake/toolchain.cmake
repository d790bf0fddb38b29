# Compiler settings that hold for every target: warnings, hardening, ccache, mold, sanitizers.

set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "Release, RelWithDebInfo or Debug" FORCE)
endif()

# Most of the time to compile a source goes to headers and their templates, which the sources of a unit share.
set(CMAKE_UNITY_BUILD_BATCH_SIZE 24)

find_program(CCACHE_PROGRAM ccache)
if(CCACHE_PROGRAM)
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CCACHE_PROGRAM})
endif()
list(PREPEND CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_CURRENT_LIST_DIR}/compile)

find_program(MOLD_PROGRAM mold)
if(MOLD_PROGRAM)
  add_link_options(-fuse-ld=mold)
endif()

add_compile_options(
  -Wall -Wextra -Wshadow -Wconversion -Wsign-conversion -Wold-style-cast -Wnon-virtual-dtor -Woverloaded-virtual
  -Wundef -Wimplicit-fallthrough -Wswitch-enum -Wno-switch-enum)
# Debian's Abseil includes <ciso646>, which has a #warning.
add_compile_options(-Wno-cpp)
if(FLUX_WERROR)
  add_compile_options(-Werror)
endif()
add_compile_options(-fno-omit-frame-pointer -fstack-protector-strong -fPIE)
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # GCC reports false positives of these from inside the standard library at -O2.
  add_compile_options(-Wno-restrict -Wno-stringop-overflow -Wno-array-bounds -Wno-stringop-overread
                      -Wno-maybe-uninitialized -Wno-dangling-pointer -Wno-missing-field-initializers)
else()
  # Members that have defaults may be left out of a designated initialiser.
  add_compile_options(-Wthread-safety -Wno-missing-designated-field-initializers -Wno-missing-field-initializers)
  # GCC's standard library asks to unroll loops, which Clang cannot always do.
  add_compile_options(-Wno-pass-failed)
endif()
# Messages name a source by its path in the tree. So ccache also serves a checkout in another place.
add_compile_options(-fmacro-prefix-map=${PROJECT_SOURCE_DIR}/=)
add_link_options($<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie> -Wl,-z,relro,-z,now)

# Asserts are part of the product: NDEBUG is never defined, FLUX_DCHECK has a switch of its own.
set(CMAKE_CXX_FLAGS_RELEASE "-O2 -g1")
set(CMAKE_CXX_FLAGS_DEBUG "-O0 -g")
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O1 -g1")
if(CMAKE_BUILD_TYPE STREQUAL "Release")
  add_compile_definitions(_FORTIFY_SOURCE=2)
else()
  add_compile_definitions(FLUX_DCHECK_ON=1)
endif()

if(FLUX_SANITIZE)
  add_compile_options(-fsanitize=${FLUX_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${FLUX_SANITIZE})
endif()
if(FLUX_SANITIZE MATCHES "address")
  # AddressSanitizer guards the stack more closely, and the canaries only lengthen the build.
  add_compile_options(-fno-stack-protector)
endif()
if(FLUX_SANITIZE MATCHES "undefined" AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  # ccache knows the option -fsanitize-ignorelist only by this name.
  add_compile_options(-fsanitize-blacklist=${PROJECT_SOURCE_DIR}/cmake/ubsan-ignored.txt)
endif()
if(FLUX_FUZZ)
  # What libFuzzer needs to see new paths in the libraries. -fsanitize=fuzzer-no-link would also trace comparisons, which
  # makes all tests of the same build twice as slow.
  add_compile_options(-fsanitize-coverage=inline-8bit-counters,pc-table)
  set(FLUX_NO_COVERAGE -fno-sanitize-coverage=inline-8bit-counters,pc-table)  # for code that no fuzz target links
endif()
