# The toolchain of the presets with Clang. It takes the standard library of g++, and not an older one of the system.
set(CMAKE_CXX_COMPILER clang++-22)

function(flux_folder_of_gcc_file name result)
  execute_process(COMMAND g++ -print-file-name=${name} OUTPUT_VARIABLE path OUTPUT_STRIP_TRAILING_WHITESPACE)
  file(REAL_PATH ${path} path)
  cmake_path(GET path PARENT_PATH folder)
  set(${result} ${folder} PARENT_SCOPE)
endfunction()

flux_folder_of_gcc_file(libgcc.a gcc_folder)
flux_folder_of_gcc_file(libstdc++.so runtime_folder)
set(CMAKE_CXX_FLAGS_INIT --gcc-install-dir=${gcc_folder})
set(CMAKE_EXE_LINKER_FLAGS_INIT -Wl,-rpath,${runtime_folder})
