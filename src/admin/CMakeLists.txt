flux_library(admin
  SOURCES changes.cc fields.cc views.cc
    operations.cc
  DEPS api env base
  USES Boost::json)

flux_test(admin
  SOURCES admin_test.cc
  DEPS admin)
