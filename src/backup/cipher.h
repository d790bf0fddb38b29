// The functions of OpenSSL that backups use. Keys have kKeyBytes.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::backup::cipher {

inline constexpr size_t kKeyBytes = 32;
inline constexpr size_t kTagBytes = 16;
inline constexpr size_t kDigestBytes = 32;

Result<std::string> random_bytes(size_t count);
// SHA-256 of both, one after the other.
Result<std::string> digest(std::string_view first, std::string_view second = {});
// HKDF with SHA-256.
Result<std::string> derive_key(std::string_view master_key, std::string_view salt);
// scrypt with N = 2^cost, r = 8 and p = 1.
Result<std::string> stretch_secret(std::string_view secret, std::string_view salt, uint32_t cost);

// AES-256-GCM in place, with a nonce of zeros. REQUIRES: the key encrypts nothing else. Returns the tag.
Result<std::string> encrypt(std::string_view key, std::string_view context, std::span<char> bytes);
// Returns whether the tag is right.
bool decrypt(std::string_view key, std::string_view context, std::span<char> bytes, std::string_view tag);

}  // namespace flux::backup::cipher
