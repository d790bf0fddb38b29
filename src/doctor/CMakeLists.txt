flux_library(doctor
  SOURCES cluster_findings.cc diagnosis.cc facts.cc node_findings.cc summary.cc wording.cc
    quorum.cc stop_check.cc
  DEPS api base)

flux_test(doctor
  SOURCES diagnosis_test.cc
  DEPS doctor)
