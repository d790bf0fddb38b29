flux_library(backup_stores
  SOURCES credentials.cc directory_store.cc http_client.cc names.cc open_store.cc place.cc providers.cc
    s3_answers.cc s3_refusals.cc s3_store.cc web_identity.cc
  DEPS env_posix base
  USES OpenSSL::Crypto PkgConfig::CURL PkgConfig::PUGIXML)

flux_test(backup_stores
  SOURCES parsers_test.cc providers_test.cc stores_test.cc
  DEPS backup_stores)
flux_fuzz(stores stores_fuzz.cc DEPS backup_stores)
