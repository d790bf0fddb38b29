# Writes the commit of the sources in SOURCE to the header OUTPUT. The file changes only if the commit does.
set(commit "$Format:%h$")  # git archive fills this in
if(EXISTS ${SOURCE}/.git)
  execute_process(COMMAND git -C ${SOURCE} describe --always --dirty --exclude=*
                  OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT commit MATCHES "^[0-9a-f]+")
  set(commit unknown)
endif()
file(CONFIGURE OUTPUT ${OUTPUT} CONTENT "#define FLUX_COMMIT \"${commit}\"\n")
