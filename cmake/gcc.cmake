# The toolchain of the presets with GCC: the system's g++, by the name that has its version. So a build directory keeps
# its compiler when the system gets another default.
execute_process(COMMAND g++ -dumpversion OUTPUT_VARIABLE version OUTPUT_STRIP_TRAILING_WHITESPACE)
find_program(CMAKE_CXX_COMPILER NAMES g++-${version} g++ REQUIRED)
