# The target FluxKV::lua: Lua 5.1, compiled as C++. Its errors are exceptions. Compiled as C, Lua links too, but its
# errors skip our destructors.
pkg_search_module(LUA QUIET lua5.1-c++ lua-5.1-c++ lua51-c++ lua++5.1)
find_path(FLUX_LUA_INCLUDE_DIR lua.hpp HINTS ${LUA_INCLUDE_DIRS} PATH_SUFFIXES lua5.1 lua-5.1 lua51
  DOC "The folder with the headers of Lua 5.1")
find_library(FLUX_LUA_LIBRARY NAMES lua5.1-c++ lua-5.1-c++ lua51-c++ lua++5.1 HINTS ${LUA_LIBRARY_DIRS}
  DOC "The library of Lua 5.1, compiled as C++")

function(flux_check_lua)
  if(NOT EXISTS "${FLUX_LUA_INCLUDE_DIR}/lua.h" OR NOT EXISTS "${FLUX_LUA_LIBRARY}")
    set(problem "Lua was not found")
  else()
    file(STRINGS ${FLUX_LUA_INCLUDE_DIR}/lua.h version REGEX "define LUA_VERSION_NUM[ \t]+501")
    file(STRINGS ${FLUX_LUA_LIBRARY} throws REGEX "__cxa_throw" LIMIT_COUNT 1)
    if(NOT version)
      set(problem "The headers in ${FLUX_LUA_INCLUDE_DIR} are of another version")
    elseif(NOT throws)
      set(problem "${FLUX_LUA_LIBRARY} is compiled as C")
    else()
      return()
    endif()
  endif()
  message(FATAL_ERROR "${problem}. FluxKV needs Lua 5.1, compiled as C++. Debian has it in liblua5.1-0-dev. "
    "Elsewhere, set FLUX_LUA_INCLUDE_DIR and FLUX_LUA_LIBRARY: see docs/operations/install.md.")
endfunction()
flux_check_lua()

add_library(FluxKV::lua INTERFACE IMPORTED)
target_include_directories(FluxKV::lua INTERFACE ${FLUX_LUA_INCLUDE_DIR})
target_link_libraries(FluxKV::lua INTERFACE ${FLUX_LUA_LIBRARY})
