#include "tls/authority.h"

#include <arpa/inet.h>
#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include <ctime>

#include "tls/node_name.h"

namespace flux::tls {
namespace {

using NamesPtr = std::unique_ptr<GENERAL_NAMES, Freer<GENERAL_NAMES_free>>;

// These calls fail only without memory, or for a wrong argument of ours.
void must(bool done) { FLUX_CHECK(done, "{}", take_error()); }

std::string text_of(BIO* bio) {
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio, &data);
  return {data, static_cast<size_t>(size)};
}

Pem to_pem(X509* certificate, EVP_PKEY* key) {
  const BioPtr first(BIO_new(BIO_s_mem()));
  const BioPtr second(BIO_new(BIO_s_mem()));
  must(PEM_write_bio_X509(first.get(), certificate) == 1);
  must(PEM_write_bio_PrivateKey(second.get(), key, nullptr, nullptr, 0, nullptr, nullptr) == 1);
  return {.certificate = text_of(first.get()), .key = text_of(second.get())};
}

void add_name(X509* certificate, const char* field, const std::string& value) {
  if (value.empty()) return;
  must(X509_NAME_add_entry_by_txt(X509_get_subject_name(certificate), field, MBSTRING_UTF8,
                                  reinterpret_cast<const unsigned char*>(value.data()), static_cast<int>(value.size()),
                                  -1, 0) == 1);
}

void add_extension(X509* certificate, const X509* issuer, int id, const char* value) {
  X509V3_CTX context;
  X509V3_set_ctx(&context, const_cast<X509*>(issuer), certificate, nullptr, nullptr, 0);
  using ExtensionPtr = std::unique_ptr<X509_EXTENSION, Freer<X509_EXTENSION_free>>;
  const ExtensionPtr extension(X509V3_EXT_conf_nid(nullptr, &context, id, value));
  must(extension != nullptr && X509_add_ext(certificate, extension.get(), -1) == 1);
}

void add_alternative_name(GENERAL_NAMES* names, int type, const std::string& text) {
  GENERAL_NAME* const name = GENERAL_NAME_new();
  ASN1_STRING* value = type == GEN_DNS ? a2i_IPADDRESS(text.c_str()) : nullptr;
  if (value != nullptr) type = GEN_IPADD;
  ERR_clear_error();
  if (value == nullptr) {
    value = ASN1_IA5STRING_new();
    must(ASN1_STRING_set(value, text.data(), static_cast<int>(text.size())) == 1);
  }
  GENERAL_NAME_set0_value(name, type, value);
  must(sk_GENERAL_NAME_push(names, name) > 0);
}

// Everything that all certificates have. The caller adds extensions and signs it.
CertificatePtr begin(const Validity& validity, EVP_PKEY* key) {
  CertificatePtr certificate(X509_new());
  X509* const it = certificate.get();
  must(X509_set_version(it, X509_VERSION_3) == 1);
  const std::unique_ptr<BIGNUM, Freer<BN_free>> serial(BN_new());
  must(BN_rand(serial.get(), 127, BN_RAND_TOP_ANY, BN_RAND_BOTTOM_ANY) == 1);
  must(BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(it)) != nullptr);
  must(ASN1_TIME_set(X509_getm_notBefore(it), validity.from) != nullptr);
  must(ASN1_TIME_set(X509_getm_notAfter(it), validity.until) != nullptr);
  must(X509_set_pubkey(it, key) == 1);
  return certificate;
}

}  // namespace

Authority Authority::make(const std::string& common_name, const std::string& organization, const Validity& validity) {
  KeyPtr key(EVP_EC_gen("P-256"));
  must(key != nullptr);
  CertificatePtr certificate = begin(validity, key.get());
  X509* const it = certificate.get();
  add_name(it, "O", organization);
  add_name(it, "CN", common_name);
  must(X509_set_issuer_name(it, X509_get_subject_name(it)) == 1);
  add_extension(it, it, NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
  add_extension(it, it, NID_key_usage, "critical,keyCertSign,cRLSign");
  add_extension(it, it, NID_subject_key_identifier, "hash");
  must(X509_sign(it, key.get(), EVP_sha256()) > 0);
  Pem pem = to_pem(it, key.get());
  return {std::move(certificate), std::move(key), std::move(pem)};
}

Result<Authority> Authority::load(Pem pem) {
  CertificatePtr certificate(PEM_read_bio_X509(read_bio(pem.certificate).get(), nullptr, nullptr, nullptr));
  char no_passphrase[] = "";
  KeyPtr key(PEM_read_bio_PrivateKey(read_bio(pem.key).get(), nullptr, nullptr, no_passphrase));
  const bool fits = certificate != nullptr && key != nullptr && X509_check_ca(certificate.get()) == 1 &&
                    X509_check_private_key(certificate.get(), key.get()) == 1;
  ERR_clear_error();
  if (!fits) return Status(ErrorCode::kInvalidArgument, "not the certificate of an authority with its private key");
  return Authority(std::move(certificate), std::move(key), std::move(pem));
}

Pem Authority::issue(const CertificateRequest& request) const {
  const KeyPtr key(EVP_EC_gen("P-256"));
  must(key != nullptr);
  const CertificatePtr certificate = begin(request.validity, key.get());
  X509* const it = certificate.get();
  add_name(it, "O", organization());
  add_name(it, "CN", request.common_name);
  must(X509_set_issuer_name(it, X509_get_subject_name(certificate_.get())) == 1);
  add_extension(it, certificate_.get(), NID_basic_constraints, "critical,CA:FALSE");
  add_extension(it, certificate_.get(), NID_key_usage, "critical,digitalSignature");
  if (request.is_server || request.is_client) {
    const char* const both = request.is_client ? "serverAuth,clientAuth" : "serverAuth";
    add_extension(it, certificate_.get(), NID_ext_key_usage, request.is_server ? both : "clientAuth");
  }
  add_extension(it, certificate_.get(), NID_subject_key_identifier, "hash");
  add_extension(it, certificate_.get(), NID_authority_key_identifier, "keyid");
  const NamesPtr names(sk_GENERAL_NAME_new_null());
  for (const std::string& host : request.hosts) add_alternative_name(names.get(), GEN_DNS, host);
  if (!request.uri.empty()) add_alternative_name(names.get(), GEN_URI, request.uri);
  if (sk_GENERAL_NAME_num(names.get()) > 0) {
    must(X509_add1_ext_i2d(it, NID_subject_alt_name, names.get(), 0, X509V3_ADD_DEFAULT) == 1);
  }
  must(X509_sign(it, key_.get(), EVP_sha256()) > 0);
  return to_pem(it, key.get());
}

std::vector<std::string> hosts_in(const std::string& certificate) {
  const CertificatePtr parsed(PEM_read_bio_X509(read_bio(certificate).get(), nullptr, nullptr, nullptr));
  const NamesPtr names(static_cast<GENERAL_NAMES*>(
      parsed != nullptr ? X509_get_ext_d2i(parsed.get(), NID_subject_alt_name, nullptr, nullptr) : nullptr));
  ERR_clear_error();
  std::vector<std::string> hosts;
  for (int i = 0; names != nullptr && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type == GEN_DNS) {
      const ASN1_STRING& text = *name->d.dNSName;
      hosts.emplace_back(text.data, text.data + text.length);
    } else if (name->type == GEN_IPADD && (name->d.ip->length == 4 || name->d.ip->length == 16)) {
      char text[INET6_ADDRSTRLEN];
      hosts.emplace_back(inet_ntop(name->d.ip->length == 4 ? AF_INET : AF_INET6, name->d.ip->data, text, sizeof(text)));
    }
  }
  return hosts;
}

Result<std::string> Authority::revoke(const std::string& list, const std::string& certificate) const {
  const CertificatePtr revoked(PEM_read_bio_X509(read_bio(certificate).get(), nullptr, nullptr, nullptr));
  CrlPtr next(list.empty() ? X509_CRL_new() : PEM_read_bio_X509_CRL(read_bio(list).get(), nullptr, nullptr, nullptr));
  X509_CRL* const it = next.get();
  EVP_PKEY* const key = key_.get();
  const bool is_ours = revoked != nullptr && X509_verify(revoked.get(), key) == 1 && it != nullptr &&
                       (list.empty() || X509_CRL_verify(it, key) == 1);
  ERR_clear_error();
  if (!is_ours) return Status(ErrorCode::kInvalidArgument, "another authority has signed it");
  X509_REVOKED* known = nullptr;
  if (X509_CRL_get0_by_cert(it, &known, revoked.get()) == 1) return list;
  using TimePtr = std::unique_ptr<ASN1_TIME, Freer<ASN1_TIME_free>>;
  const TimePtr now(ASN1_TIME_set(nullptr, std::time(nullptr)));
  must(X509_CRL_set_version(it, X509_CRL_VERSION_2) == 1);
  must(X509_CRL_set_issuer_name(it, X509_get_subject_name(certificate_.get())) == 1);
  must(X509_CRL_set1_lastUpdate(it, now.get()) == 1);
  must(X509_CRL_set1_nextUpdate(it, X509_get0_notAfter(certificate_.get())) == 1);
  std::unique_ptr<X509_REVOKED, Freer<X509_REVOKED_free>> entry(X509_REVOKED_new());
  must(X509_REVOKED_set_serialNumber(entry.get(), X509_get_serialNumber(revoked.get())) == 1);
  must(X509_REVOKED_set_revocationDate(entry.get(), now.get()) == 1);
  must(X509_CRL_add0_revoked(it, entry.release()) == 1);
  must(X509_CRL_sort(it) == 1);
  must(X509_CRL_sign(it, key, EVP_sha256()) > 0);
  const BioPtr out(BIO_new(BIO_s_mem()));
  must(PEM_write_bio_X509_CRL(out.get(), it) == 1);
  return text_of(out.get());
}

std::string Authority::organization() const { return name_part(certificate_.get(), NID_organizationName); }

}  // namespace flux::tls
