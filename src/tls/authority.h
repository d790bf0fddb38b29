// Makes certificates for a first cluster: an authority, and what it signs. The keys are ECDSA with the curve P-256.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/status.h"
#include "tls/openssl.h"

namespace flux::tls {

// A certificate and its private key as the contents of PEM files.
struct Pem {
  std::string certificate;
  std::string key;
};

// Seconds since 1970.
struct Validity {
  int64_t from = 0;
  int64_t until = 0;
};

struct CertificateRequest {
  std::string common_name;
  std::vector<std::string> hosts;  // names and IP addresses of a server
  std::string uri;                 // empty: none
  bool is_server = false;
  bool is_client = false;
  Validity validity;
};

// The names and IP addresses that a server's certificate (PEM) is for. Empty if the text is no such certificate.
std::vector<std::string> hosts_in(const std::string& certificate);

// Not thread-safe.
class Authority {
 public:
  // Makes a new one. `organization` is the name of the cluster. REQUIRES, here and for issue(): names are UTF-8 and
  // have 1 to 64 characters.
  static Authority make(const std::string& common_name, const std::string& organization, const Validity& validity);
  // kInvalidArgument if the texts are not those of an authority and its key.
  static Result<Authority> load(Pem pem);

  Pem issue(const CertificateRequest& request) const;
  // Returns the revocation list `list` (PEM; empty: there was none) with this certificate added. kInvalidArgument if
  // one of the two is not from this authority.
  Result<std::string> revoke(const std::string& list, const std::string& certificate) const;
  const Pem& pem() const { return pem_; }
  std::string organization() const;
  // The authority expires then, and with it all that it has signed. In seconds since 1970.
  int64_t expires() const { return to_seconds(X509_get0_notAfter(certificate_.get())); }

 private:
  Authority(CertificatePtr certificate, KeyPtr key, Pem pem)
      : certificate_(std::move(certificate)), key_(std::move(key)), pem_(std::move(pem)) {}

  CertificatePtr certificate_;
  KeyPtr key_;
  Pem pem_;
};

}  // namespace flux::tls
