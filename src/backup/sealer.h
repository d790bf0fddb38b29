// Turns bytes into objects of a repository and back (docs/formats/backup.md): compressed, and encrypted or signed with
// a checksum. An object opens only under its own name in its own repository.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "api/upkeep.h"
#include "base/status.h"

namespace flux::backup {

// Before compression.
inline constexpr size_t kContentsBytesMax = 60_MiB;

// Thread-safe.
class Sealer {
 public:
  // Returns the object `config` of a new repository. It has a random master key, which `secret` unlocks; without a
  // secret, objects are not encrypted.
  static Result<std::string> make_config(api::RepositoryId id, const std::optional<std::string>& secret);
  // kUnauthenticated: the secret is wrong, missing or needless. kCorruption, kUnsupported.
  static Result<Sealer> open(std::string_view config, const std::optional<std::string>& secret);

  api::RepositoryId id() const { return id_; }
  bool encrypts() const { return !master_key_.empty(); }

  // No two results are equal.
  Result<std::string> seal(std::string_view name, std::string_view contents) const;
  // kCorruption, kUnsupported.
  Result<std::string> unseal(std::string_view name, std::string object) const;

 private:
  Sealer(api::RepositoryId id, std::string master_key) : id_(id), master_key_(std::move(master_key)) {}
  std::string context_of(std::string_view name, std::string_view header) const;

  api::RepositoryId id_;
  std::string master_key_;
};

// The bytes that tell an object from all others.
std::string fingerprint_of(std::string_view object);

// A new secret, as text.
Result<std::string> draw_secret();

}  // namespace flux::backup
