# Profile-guided optimisation and LTO, with GCC. scripts/optimize builds twice: with "generate", and with "use".
set(FLUX_PROFILE "" CACHE STRING "generate: count what the path of a request does; use: optimise by those counts")

if(FLUX_PROFILE STREQUAL "generate")
  set(compile -fprofile-generate)
  set(link -fprofile-generate)
elseif(FLUX_PROFILE STREQUAL "use")
  # Threads share the counters. Code that the training has not run is optimised as usual.
  set(compile -fprofile-use -fprofile-correction -fprofile-partial-training -Wno-missing-profile -flto)
  set(link -flto=auto)
else()
  return()
endif()

# The other libraries are the same as in the release build, so ccache has them.
foreach(name api base commands engine kv lua node node_replica server_resp types)
  target_compile_options(flux_${name} PRIVATE ${compile} -Wno-error)
  # A profile names its functions by their paths, which ccache would rewrite in only one of the builds.
  set_target_properties(flux_${name} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON CXX_COMPILER_LAUNCHER "")
  # The linker keeps the first copy of each inline function, which must be one with counts.
  target_link_options(fluxkv BEFORE PRIVATE $<TARGET_FILE:flux_${name}>)
endforeach()
target_link_options(fluxkv PRIVATE ${link})
