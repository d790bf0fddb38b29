// The certificates of a cluster in a folder: one folder for each node and client, and `authority` with the keys that
// sign them.
//
//   authority/  clients.crt .key .crl   signs what nodes show to clients, and clients to nodes
//               peers.crt .key .crl     signs what nodes show to each other
//   NODE/       tls.crt .key, peer.crt .key, and whom it trusts: ca.crt, peer-ca.crt
//   CLIENT/     client.crt .key, ca.crt
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "tls/authority.h"

namespace flux::main {

class CertificateFolder {
 public:
  // A node or a client. REQUIRES, here and below: check_name() accepts the name.
  struct Holder {
    std::string name;
    std::vector<std::string> hosts;  // of a node: names and addresses at which clients reach it; empty: a client
  };
  // Whether this can be the name in a certificate, and of a folder.
  static Status check_name(const std::string& name);

  // The hosts in the certificate that a node has in `dir`. Empty if it has none that can be read.
  static std::vector<std::string> present_hosts(const std::string& dir, const std::string& node);

  // kNotFound if the folder has no authorities.
  static Result<CertificateFolder> open(std::string dir);
  // Makes the authorities for `cluster` if there are none. kPrecondition if they are those of another cluster. An empty
  // name is that of the cluster that is there, or "fluxkv".
  static Result<CertificateFolder> open_or_make(std::string dir, const std::string& cluster);

  bool is_new() const { return is_new_; }
  std::string cluster() const { return peers_.authority.organization(); }
  std::string folder_of(const std::string& name) const { return dir_ + "/" + name; }

  // Makes the certificates of a node or client, and replaces those that it has. Returns when they expire, in seconds
  // since 1970: after so many days, but not after their authority.
  Result<int64_t> make(const Holder& holder, int64_t days) const;
  // Revokes the certificates in the folders of these nodes and clients. Gives the new lists to the folders of all
  // nodes, and returns the names of these nodes.
  Result<std::vector<std::string>> revoke(const std::vector<std::string>& names);
  // The settings of `fluxkv server` with which a node uses its certificates.
  std::vector<std::pair<std::string, std::string>> settings_of(const std::string& node) const;

 private:
  // An authority, and what it has revoked.
  struct Signer {
    tls::Authority authority;
    std::string revoked;  // a revocation list in PEM format; empty: nothing
    // The file by which nodes know whom to trust.
    std::string trust() const { return authority.pem().certificate + revoked; }
  };

  CertificateFolder(std::string dir, Signer clients, Signer peers, bool is_new)
      : dir_(std::move(dir)), clients_(std::move(clients)), peers_(std::move(peers)), is_new_(is_new) {}
  static Result<Signer> read_signer(const std::string& path);
  Status write_trust(const std::string& folder) const;

  std::string dir_;
  Signer clients_;
  Signer peers_;
  bool is_new_;
};

}  // namespace flux::main
