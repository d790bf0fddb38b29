#include "main/etcd_options.h"

#include <fmt/core.h>

#include "main/common_options.h"
#include "main/password.h"

namespace flux::main {

std::vector<Setting> with_etcd_settings(std::vector<Setting> settings) {
  settings.push_back({"etcd", "HOST:PORT,...", "Members of an etcd for service discovery; empty: none", ""});
  settings.push_back({"etcd-user", "NAME", "User at etcd, who may read and write the keys under /services/", ""});
  settings.push_back({"etcd-password-file", "FILE", "File with the password of --etcd-user", ""});
  settings.push_back(
      {"etcd-ca", "FILE", "Authority that signs etcd's certificates; with it, etcd is called over TLS", ""});
  settings.push_back({"etcd-cert", "FILE", "Certificate for an etcd that wants one from its clients", ""});
  settings.push_back({"etcd-key", "FILE", "Private key of --etcd-cert", ""});
  return settings;
}

Result<std::optional<EtcdOptions>> etcd_options(const Settings& settings) {
  constexpr std::pair<const char*, const char*> kNeeds[] = {{"etcd-user", "etcd"},
                                                            {"etcd-ca", "etcd"},
                                                            {"etcd-cert", "etcd-key"},
                                                            {"etcd-key", "etcd-cert"},
                                                            {"etcd-cert", "etcd-ca"},
                                                            {"etcd-user", "etcd-password-file"},
                                                            {"etcd-password-file", "etcd-user"}};
  for (const auto& [name, needed] : kNeeds) {
    if (settings.get(name).empty() || !settings.get(needed).empty()) continue;
    return invalid_argument(fmt::format("--{} is given without --{}", name, needed));
  }
  FLUX_TRY(std::vector<env::Address> endpoints, address_list(settings, "etcd", tls_by(settings, "--etcd-ca")));
  if (endpoints.empty()) return std::optional<EtcdOptions>();
  FLUX_TRY(const std::string password, read_password(settings.get("etcd-password-file"), "", "--etcd-password-file"));
  return std::optional(EtcdOptions{
      .config = {.endpoints = std::move(endpoints), .user = settings.get("etcd-user"), .password = password},
      .tls = {.certificate = {settings.get("etcd-cert"), "--etcd-cert"},
              .key = {settings.get("etcd-key"), "--etcd-key"},
              .authorities = {settings.get("etcd-ca"), "--etcd-ca"}}});
}

}  // namespace flux::main
