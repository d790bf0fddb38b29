// A user on whose behalf a client sends requests, as a gateway does for its own clients (docs/protocols/wire.md,
// "Logins"). The client logs him in on each connection when he first needs it.
//
// Belongs to one client::Client.
#pragma once

#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/wire.h"

namespace flux::client {

using LoginDone = absl::AnyInvocable<void(const Result<net::LoginAnswer>&)>;

class Identity {
 public:
  // Somebody who has not logged in: the default user, as long as that one needs no password.
  Identity() = default;
  // `user` empty: the secret is a token. `address`: HOST:PORT from which the secret came.
  Identity(std::string user, std::string secret, std::string address)
      : is_anonymous_(false), user_(std::move(user)), secret_(std::move(secret)), address_(std::move(address)) {}

  bool is_anonymous() const { return is_anonymous_; }

 private:
  friend class Client;
  struct AtNode {
    uint64_t connection = 0;  // on which `number` is valid; 0: none
    uint64_t number = 0;
    uint64_t tried = 0;              // the last connection on which a login was sent
    std::vector<LoginDone> waiting;  // not empty: a login is under way
  };

  bool is_anonymous_ = true;
  std::string user_;
  std::string secret_;
  std::string address_;
  std::map<std::string, AtNode> nodes_;  // by address
};

using IdentityPtr = std::shared_ptr<Identity>;

}  // namespace flux::client
