// The certificates of a process for one purpose, read from PEM files that may change while it runs.
//
// Thread-safe. New connections use the newest files that could be loaded; open ones go on with those that they began
// with.
#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/status.h"
#include "base/types.h"
#include "env/fs.h"
#include "tls/node_name.h"
#include "tls/openssl.h"

namespace flux::tls {

struct PemFile {
  std::string path;     // empty: there is none
  std::string setting;  // the name by which messages call it, such as "--tls-cert"
};

// A server ignores the certificates of its clients, checks those that it gets, or requires them.
enum class ClientCertificates : uint8_t { kIgnored, kOptional, kRequired };

enum class Version : uint8_t { k12, k13 };

struct Protocols {
  Version oldest = Version::k12;
  Version newest = Version::k13;
  std::string ciphers = {};  // for TLS 1.2, from cipher_list_of(); empty: those with ECDHE and AEAD
};

// Takes the names of IANA, separated by commas. Those of TLS 1.3 change nothing. kInvalidArgument names an unknown one.
Result<std::string> cipher_list_of(std::string_view names);

struct ContextOptions {
  PemFile certificate;  // may also have those of the authorities between it and the root
  PemFile key;
  // The authorities that may sign the certificate of the other side, and perhaps their revocation lists (CRL).
  PemFile authorities;
  ClientCertificates of_clients = ClientCertificates::kIgnored;
  // Whether env::Stream::peer_name() has the name in a client's certificate.
  bool names_clients = false;
  // Not empty: the connections are those between nodes, and this is the name of this one. Both sides must then show the
  // certificate of a node (node_name.h) of the same cluster.
  std::string node;
  // Between nodes: if this node's certificate names no node, then any certificate of a host is that of a node.
  bool takes_host_certificates = false;
  // If not empty, the certificate of a client must have one of these common names, and be for one of these hosts.
  std::vector<std::string> allowed_names = {};
  std::vector<std::string> allowed_hosts = {};
  Protocols protocols = {};

  bool between_nodes() const { return !node.empty(); }
};

// The connection that has an SSL object, as OpenSSL asks it. The connection sets itself as the object's user data 0.
class SslOwner {
 public:
  virtual ~SslOwner() = default;
  // The application protocols (ALPN) that this side speaks, the best one first. Empty: any.
  virtual const std::vector<std::string>& protocols() const = 0;
  // This side is a client and got a ticket for the next connection.
  virtual void keep_session(SessionPtr session) = 0;
};

// A callback of OpenSSL that decides about an error in a chain of certificates. An authority without a revocation list
// has revoked nothing, and an outdated list still counts: an old file must not shut everybody out.
int judge_revocation(int is_valid, X509_STORE_CTX* check);

class Context {
 public:
  // kInvalidArgument names the setting and says what is wrong with its file. kPrecondition: it is not valid yet.
  static Result<std::shared_ptr<Context>> load(env::Fs& fs, ContextOptions options);

  // The content of the files when they were last loaded.
  struct Loaded {
    std::shared_ptr<SSL_CTX> ssl;
    int64_t expires = 0;  // in seconds since 1970; 0: there is no certificate
    NodeName self;        // between nodes; empty if the certificate is that of a host
  };
  std::shared_ptr<const Loaded> loaded() const;
  const ContextOptions& options() const { return options_; }

  // Reads the files and loads them, if they can be used. Otherwise keeps the old ones and logs why.
  void reload();
  // The same, if the files have changed. While they change from one call to the next, it waits: a key may follow its
  // certificate a moment later.
  void reload_if_changed();
  // True if the newest files cannot be used.
  bool is_outdated() const;
  // Logs a warning if the certificate expires within 30 days.
  void warn_before_expiry(int64_t now_seconds) const;

 private:
  struct Texts {
    std::string certificate;
    std::string key;
    std::string authorities;
  };
  Context(env::Fs& fs, ContextOptions options) : fs_(fs), options_(std::move(options)) {}
  Result<Texts> read() const;
  // Empty if the files cannot be read.
  static std::string checksum(const Result<Texts>& texts);
  Result<std::shared_ptr<const Loaded>> build(const Texts& texts) const;
  void take(const Result<Texts>& texts);

  env::Fs& fs_;
  const ContextOptions options_;
  std::mutex reload_mutex_;
  // Checksums of the files, so that no copy of the key is kept.
  std::string tried_;  // guarded by reload_mutex_: of those that load() or reload() have tried last
  std::string seen_;   // guarded by reload_mutex_: at the last call of reload_if_changed()
  mutable std::mutex mutex_;
  std::shared_ptr<const Loaded> loaded_;  // guarded by mutex_
  bool is_outdated_ = false;              // guarded by mutex_
};

}  // namespace flux::tls
