#include "tls/context.h"

#include <fmt/core.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include <algorithm>
#include <ctime>
#include <vector>

#include "base/log.h"
#include "base/progress.h"
#include "base/text_file.h"
#include "base/values.h"
#include "tls/openssl.h"

namespace flux::tls {
namespace {

constexpr uint64_t kFileBytesMax = 1_MiB;
constexpr int64_t kDay = 86'400;
constexpr int64_t kWarnBefore = 30 * kDay;
// How long a client may come back without a new exchange of certificates.
constexpr long kTicketSeconds = 3600;

Status wrong(const PemFile& file, std::string_view what) {
  return Status(ErrorCode::kInvalidArgument, fmt::format("{} {}: {}", file.setting, file.path, what));
}

std::string day_of(int64_t seconds) {
  const std::string time = date_time_text(WallMillis(static_cast<uint64_t>(std::max<int64_t>(seconds, 0)) * 1000));
  return fmt::format("{} {} UTC", time.substr(0, 10), time.substr(11, 5));
}

Result<std::vector<CertificatePtr>> read_certificates(const PemFile& file, std::string_view text) {
  const BioPtr bio = read_bio(text);
  std::vector<CertificatePtr> found;
  while (X509* const next = PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr)) found.emplace_back(next);
  const bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  const std::string error = take_error();
  if (found.empty()) return wrong(file, "the file has no certificate in PEM format");
  if (!at_end) return wrong(file, fmt::format("a part of the file cannot be read: {}", error));
  return found;
}

// Adds the revocation lists in the file of the authorities.
Status add_revocation_lists(const PemFile& file, std::string_view text, const std::vector<CertificatePtr>& authorities,
                            X509_STORE* store) {
  const BioPtr bio = read_bio(text);
  while (X509_CRL* const next = PEM_read_bio_X509_CRL(bio.get(), nullptr, nullptr, nullptr)) {
    const CrlPtr list(next);
    const bool is_known = std::any_of(authorities.begin(), authorities.end(), [&](const CertificatePtr& each) {
      return X509_CRL_verify(list.get(), X509_get0_pubkey(each.get())) == 1;
    });
    if (!is_known) {
      ERR_clear_error();
      return wrong(file, "none of its authorities has signed its revocation list");
    }
    X509_STORE_add_crl(store, list.get());
    X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK);
  }
  const bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  const std::string error = take_error();
  if (!at_end) return wrong(file, fmt::format("its revocation list cannot be read: {}", error));
  return {};
}

Result<KeyPtr> read_key(const PemFile& file, std::string_view text) {
  const BioPtr bio = read_bio(text);
  bool is_locked = false;
  // Called for a key that is encrypted. There is nobody who could enter the passphrase.
  const auto ask = [](char*, int, int, void* locked) {
    *static_cast<bool*>(locked) = true;
    return -1;
  };
  KeyPtr key(PEM_read_bio_PrivateKey(bio.get(), nullptr, ask, &is_locked));
  ERR_clear_error();
  if (is_locked) return wrong(file, "the key has a passphrase; remove it with 'openssl pkey -in OLD -out NEW'");
  if (key == nullptr) return wrong(file, "the file has no private key in PEM format");
  return key;
}

Status check_time(const PemFile& file, const X509* certificate) {
  const int64_t from = to_seconds(X509_get0_notBefore(certificate));
  const int64_t until = to_seconds(X509_get0_notAfter(certificate));
  const int64_t now = std::time(nullptr);
  if (now >= until) return wrong(file, fmt::format("the certificate expired on {}; make a new one", day_of(until)));
  if (now < from) {
    // A machine that has just booted may not have the right time yet, so the setting need not be wrong.
    const std::string why =
        fmt::format("the certificate is valid only from {}; check the clock of this machine", day_of(from));
    return {ErrorCode::kPrecondition, wrong(file, why).message()};
  }
  return {};
}

// Checks that the other nodes will accept the certificate.
Result<NodeName> check_node(const ContextOptions& options, SSL_CTX* ssl, X509* certificate) {
  const std::optional<NodeName> name = NodeName::of(certificate);
  if (name ? name->node != options.node : !options.takes_host_certificates) {
    return wrong(
        options.certificate,
        fmt::format("the certificate {}, but this node is called '{}' and needs the URI name {}; make one with "
                    "'fluxctl cert create'",
                    name ? fmt::format("is that of node '{}'", name->node) : "names no node", options.node,
                    NodeName{.cluster = "CLUSTER", .node = options.node}.to_uri()));
  }
  const std::unique_ptr<X509_STORE_CTX, Freer<X509_STORE_CTX_free>> check(X509_STORE_CTX_new());
  STACK_OF(X509)* chain = nullptr;
  SSL_CTX_get_extra_chain_certs(ssl, &chain);
  X509_STORE_CTX_init(check.get(), SSL_CTX_get_cert_store(ssl), certificate, chain);
  const bool is_valid = X509_verify_cert(check.get()) == 1;
  const int error = X509_STORE_CTX_get_error(check.get());
  ERR_clear_error();
  if (!is_valid) {
    return wrong(
        options.certificate,
        fmt::format("other nodes would refuse it, because it is not valid with {} {} ({})", options.authorities.setting,
                    options.authorities.path, X509_verify_cert_error_string(error)));
  }
  for (const int purpose : {X509_PURPOSE_SSL_SERVER, X509_PURPOSE_SSL_CLIENT}) {
    if (X509_check_purpose(certificate, purpose, 0) == 1) continue;
    return wrong(options.certificate, "its extended key usage must allow both serverAuth and clientAuth");
  }
  return name.value_or(NodeName());
}

SslOwner& owner_of(const SSL* ssl) { return *static_cast<SslOwner*>(SSL_get_ex_data(ssl, 0)); }

// Called on a server with the protocols that the client speaks.
int choose_protocol(SSL* ssl, const unsigned char** chosen, unsigned char* size, const unsigned char* offered,
                    unsigned int offered_size, void*) {
  const std::vector<std::string>& ours = owner_of(ssl).protocols();
  for (const std::string& each : ours) {
    for (unsigned int at = 0; at < offered_size; at += offered[at] + 1U) {
      const std::string_view theirs(reinterpret_cast<const char*>(offered) + at + 1, offered[at]);
      if (theirs != each) continue;
      *chosen = offered + at + 1;
      *size = offered[at];
      return SSL_TLSEXT_ERR_OK;
    }
  }
  return ours.empty() ? SSL_TLSEXT_ERR_NOACK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

// Called on a client. Returning 1 means that it keeps the session.
int keep_session(SSL* ssl, SSL_SESSION* session) {
  owner_of(ssl).keep_session(SessionPtr(session));
  return 1;
}

// The settings that do not depend on files.
std::shared_ptr<SSL_CTX> make_ssl(const ContextOptions& options) {
  std::shared_ptr<SSL_CTX> ssl(SSL_CTX_new(TLS_method()), SSL_CTX_free);
  SSL_CTX* const it = ssl.get();
  const auto number_of = [](Version version) { return version == Version::k12 ? TLS1_2_VERSION : TLS1_3_VERSION; };
  const auto& [oldest, newest, ciphers] = options.protocols;
  bool done = SSL_CTX_set_min_proto_version(it, number_of(oldest)) == 1 &&
              SSL_CTX_set_max_proto_version(it, number_of(newest)) == 1;
  // AES with 128 bits comes first: it is as safe for this, and faster.
  done = done && SSL_CTX_set_cipher_list(it, ciphers.empty() ? "ECDHE+AESGCM:ECDHE+CHACHA20" : ciphers.c_str()) == 1;
  done = done && SSL_CTX_set_ciphersuites(
                     it, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256") == 1;
  // Every client has one of these curves. An exchange with P-384 or P-521 takes several milliseconds, in which the loop
  // would serve nobody else.
  char groups[] = "X25519:P-256";
  done = done && SSL_CTX_ctrl(it, SSL_CTRL_SET_GROUPS_LIST, 0, groups) == 1;
  FLUX_CHECK(done, "{}", take_error());
  SSL_CTX_set_options(it, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_alpn_select_cb(it, choose_protocol, nullptr);
  SSL_CTX_sess_set_new_cb(it, keep_session);
  SSL_CTX_set_num_tickets(it, 0);  // a connection gives one itself
  if (!options.between_nodes()) {
    // Servers keep no state of a session: it is in the ticket that the client has. Clients keep their tickets.
    SSL_CTX_set_session_cache_mode(it, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL);
    SSL_CTX_set_timeout(it, kTicketSeconds);
    constexpr unsigned char kPurpose[] = "fluxkv";
    SSL_CTX_set_session_id_context(it, kPurpose, sizeof(kPurpose) - 1);
  } else {
    // Nodes connect rarely, and each time they check the certificates again.
    SSL_CTX_set_session_cache_mode(it, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_options(it, SSL_OP_NO_TICKET);
  }
  return ssl;
}

}  // namespace

Result<std::string> cipher_list_of(std::string_view names) {
  const std::unique_ptr<SSL_CTX, Freer<SSL_CTX_free>> trial(SSL_CTX_new(TLS_method()));
  std::string list;
  bool has_dropped = false;
  for (const std::string_view given : split_list(names)) {
    std::string name(given);
    if (name.ends_with("_POLY1305")) name += "_SHA256";  // as Go spells it
    const std::string own = OPENSSL_cipher_name(name.c_str());
    if (own == name) continue;  // only the suites of TLS 1.3 have one name in both
    // Lists for Go name these broken ones, which OpenSSL is built without.
    const bool is_broken = name.contains("_WITH_3DES_") || name.contains("_WITH_RC4_");
    has_dropped = has_dropped || is_broken;
    if (is_broken) continue;
    if (own == "(NONE)" || own.contains("NULL") || name.contains("_anon_") ||
        SSL_CTX_set_cipher_list(trial.get(), own.c_str()) != 1) {
      ERR_clear_error();
      return invalid_argument(fmt::format("'{}' is no cipher suite that this build has", given));
    }
    list += (list.empty() ? "" : ":") + own;
  }
  if (list.empty() && has_dropped) return invalid_argument("suites with RC4 or 3DES are not offered; name another");
  return list;
}

int judge_revocation(int is_valid, X509_STORE_CTX* check) {
  const int error = X509_STORE_CTX_get_error(check);
  if (is_valid == 1 || (error != X509_V_ERR_UNABLE_TO_GET_CRL && error != X509_V_ERR_CRL_HAS_EXPIRED)) return is_valid;
  X509_STORE_CTX_set_error(check, X509_V_OK);
  return 1;
}

Result<std::shared_ptr<Context>> Context::load(env::Fs& fs, ContextOptions options) {
  std::shared_ptr<Context> context(new Context(fs, std::move(options)));
  const Result<Texts> texts = context->read();
  if (!texts.ok()) return texts.status();
  FLUX_TRY(context->loaded_, context->build(*texts));
  context->tried_ = checksum(texts);
  return context;
}

std::string Context::checksum(const Result<Texts>& texts) {
  if (!texts.ok()) return {};
  std::string sums;
  for (const std::string* text : {&texts->certificate, &texts->key, &texts->authorities}) {
    unsigned char sum[EVP_MAX_MD_SIZE];
    size_t size = 0;
    FLUX_CHECK(EVP_Q_digest(nullptr, "SHA256", nullptr, text->data(), text->size(), sum, &size) == 1);
    sums.append(reinterpret_cast<const char*>(sum), size);
  }
  return sums;
}

Result<Context::Texts> Context::read() const {
  Texts texts;
  const std::pair<const PemFile*, std::string*> files[] = {{&options_.certificate, &texts.certificate},
                                                           {&options_.key, &texts.key},
                                                           {&options_.authorities, &texts.authorities}};
  for (const auto& [file, text] : files) {
    if (file->path.empty()) continue;
    Result<std::string> found = env::read_file(fs_, file->path, kFileBytesMax);
    if (!found.ok()) {
      return wrong(*file,
                   found.status().code() == ErrorCode::kNotFound ? "there is no such file" : found.status().message());
    }
    *text = decode_text_file(*found);
  }
  return texts;
}

Result<std::shared_ptr<const Context::Loaded>> Context::build(const Texts& texts) const {
  auto loaded = std::make_shared<Loaded>();
  loaded->ssl = make_ssl(options_);
  SSL_CTX* const ssl = loaded->ssl.get();
  if (!options_.authorities.path.empty()) {
    FLUX_TRY(const std::vector<CertificatePtr> roots, read_certificates(options_.authorities, texts.authorities));
    for (const CertificatePtr& root : roots) {
      X509_STORE_add_cert(SSL_CTX_get_cert_store(ssl), root.get());
      SSL_CTX_add_client_CA(ssl, root.get());
    }
    X509_STORE* const store = SSL_CTX_get_cert_store(ssl);
    X509_STORE_set_verify_cb(store, judge_revocation);
    FLUX_RETURN_IF_ERROR(add_revocation_lists(options_.authorities, texts.authorities, roots, store));
  }
  if (options_.certificate.path.empty()) return std::shared_ptr<const Loaded>(std::move(loaded));
  FLUX_TRY(const std::vector<CertificatePtr> chain, read_certificates(options_.certificate, texts.certificate));
  FLUX_TRY(const KeyPtr key, read_key(options_.key, texts.key));
  X509* const certificate = chain.front().get();
  if (X509_check_private_key(certificate, key.get()) != 1) {
    ERR_clear_error();
    return wrong(options_.key, fmt::format("the key does not belong to the certificate in {} {}",
                                           options_.certificate.setting, options_.certificate.path));
  }
  FLUX_RETURN_IF_ERROR(check_time(options_.certificate, certificate));
  if (SSL_CTX_use_certificate(ssl, certificate) != 1) return wrong(options_.certificate, take_error());
  if (SSL_CTX_use_PrivateKey(ssl, key.get()) != 1) return wrong(options_.key, take_error());
  for (size_t i = 1; i < chain.size(); ++i) {
    X509_up_ref(chain[i].get());
    SSL_CTX_add_extra_chain_cert(ssl, chain[i].get());
  }
  if (options_.between_nodes()) {
    FLUX_TRY(loaded->self, check_node(options_, ssl, certificate));
  }
  loaded->expires = to_seconds(X509_get0_notAfter(certificate));
  return std::shared_ptr<const Loaded>(std::move(loaded));
}

std::shared_ptr<const Context::Loaded> Context::loaded() const {
  const std::lock_guard lock(mutex_);
  return loaded_;
}

bool Context::is_outdated() const {
  const std::lock_guard lock(mutex_);
  return is_outdated_;
}

void Context::reload() {
  const std::lock_guard lock(reload_mutex_);
  take(read());
}

void Context::reload_if_changed() {
  const std::lock_guard lock(reload_mutex_);
  const Result<Texts> texts = read();
  std::string now = checksum(texts);
  if (now != tried_ && now == seen_) take(texts);
  seen_ = std::move(now);
}

void Context::take(const Result<Texts>& texts) {
  tried_ = checksum(texts);
  Result<std::shared_ptr<const Loaded>> next = texts.ok() ? build(*texts) : texts.status();
  const std::lock_guard lock(mutex_);
  if (next.ok() && (*next)->self.cluster != loaded_->self.cluster) {
    next = wrong(options_.certificate, fmt::format("it is for cluster '{}', but this node belongs to '{}'",
                                                   (*next)->self.cluster, loaded_->self.cluster));
  }
  is_outdated_ = !next.ok();
  if (is_outdated_) {
    log::error("{} -> the certificate that was loaded before stays in use", next.status().message());
    return;
  }
  loaded_ = std::move(next).value();
  log::info("{} {} is loaded again; the certificate is valid until {}", options_.certificate.setting,
            options_.certificate.path, day_of(loaded_->expires));
}

void Context::warn_before_expiry(int64_t now_seconds) const {
  const int64_t expires = loaded()->expires;
  if (expires == 0 || expires - now_seconds > kWarnBefore) return;
  log::warn("{} {}: the certificate {} on {} -> make a new one and replace the file", options_.certificate.setting,
            options_.certificate.path, expires > now_seconds ? "expires" : "expired", day_of(expires));
}

}  // namespace flux::tls
