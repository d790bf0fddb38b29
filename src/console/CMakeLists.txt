set(folder ${PROJECT_SOURCE_DIR}/console)
file(GLOB_RECURSE inputs CONFIGURE_DEPENDS ${folder}/src/*)
set(source ${CMAKE_CURRENT_BINARY_DIR}/files.cc)
add_custom_command(OUTPUT ${source}
  COMMAND ${PROJECT_SOURCE_DIR}/scripts/install-node-packages console
  COMMAND node ${folder}/build.js ${source}
  DEPENDS ${inputs} ${folder}/build.js ${folder}/package-lock.json
  COMMENT "Bundling the console")

flux_library(console
  SOURCES ${source})
