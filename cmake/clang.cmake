# The toolchain of the presets with Clang. It takes the standard library of g++, and not an older one of the system.
set(CMAKE_CXX_COMPILER clang++-22)
execute_process(COMMAND g++ -print-libgcc-file-name OUTPUT_VARIABLE libgcc OUTPUT_STRIP_TRAILING_WHITESPACE)
file(REAL_PATH ${libgcc} libgcc)
cmake_path(GET libgcc PARENT_PATH folder)
set(CMAKE_CXX_FLAGS_INIT --gcc-install-dir=${folder})
