#include "backup/cipher.h"

#include <fmt/core.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/rand.h>

#include <memory>

namespace flux::backup::cipher {
namespace {

const unsigned char* in(std::string_view bytes) { return reinterpret_cast<const unsigned char*>(bytes.data()); }
unsigned char* out(std::span<char> bytes) { return reinterpret_cast<unsigned char*>(bytes.data()); }
int size_of(std::string_view bytes) { return static_cast<int>(bytes.size()); }

Result<std::string> checked(bool ok, std::string result, std::string_view what) {
  if (ok) return result;
  return Status(ErrorCode::kIo, fmt::format("OpenSSL fails at {}", what));
}

bool run_gcm(bool encrypts, std::string_view key, std::string_view context, std::span<char> bytes, std::string& tag) {
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> gcm(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  constexpr unsigned char kNonce[12] = {};
  unsigned char rest[EVP_MAX_BLOCK_LENGTH];
  int written = 0;
  return gcm != nullptr && key.size() == kKeyBytes && tag.size() == kTagBytes &&
         EVP_CipherInit_ex(gcm.get(), EVP_aes_256_gcm(), nullptr, in(key), kNonce, encrypts ? 1 : 0) == 1 &&
         EVP_CipherUpdate(gcm.get(), nullptr, &written, in(context), size_of(context)) == 1 &&
         EVP_CipherUpdate(gcm.get(), out(bytes), &written, out(bytes), static_cast<int>(bytes.size())) == 1 &&
         (encrypts || EVP_CIPHER_CTX_ctrl(gcm.get(), EVP_CTRL_GCM_SET_TAG, kTagBytes, tag.data()) == 1) &&
         EVP_CipherFinal_ex(gcm.get(), rest, &written) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(gcm.get(), EVP_CTRL_GCM_GET_TAG, kTagBytes, tag.data()) == 1);
}

}  // namespace

Result<std::string> random_bytes(size_t count) {
  std::string bytes(count, '\0');
  const bool ok = RAND_bytes(out(bytes), size_of(bytes)) == 1;
  return checked(ok, std::move(bytes), "drawing random bytes");
}

Result<std::string> digest(std::string_view first, std::string_view second) {
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> sha(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  std::string result(kDigestBytes, '\0');
  const bool ok = sha != nullptr && EVP_DigestInit_ex(sha.get(), EVP_sha256(), nullptr) == 1 &&
                  EVP_DigestUpdate(sha.get(), first.data(), first.size()) == 1 &&
                  EVP_DigestUpdate(sha.get(), second.data(), second.size()) == 1 &&
                  EVP_DigestFinal_ex(sha.get(), out(result), nullptr) == 1;
  return checked(ok, std::move(result), "SHA-256");
}

Result<std::string> derive_key(std::string_view master_key, std::string_view salt) {
  const std::unique_ptr<EVP_PKEY_CTX, decltype(&EVP_PKEY_CTX_free)> hkdf(EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, nullptr),
                                                                         EVP_PKEY_CTX_free);
  std::string key(kKeyBytes, '\0');
  size_t size = key.size();
  const bool ok = hkdf != nullptr && EVP_PKEY_derive_init(hkdf.get()) == 1 &&
                  EVP_PKEY_CTX_set_hkdf_md(hkdf.get(), EVP_sha256()) == 1 &&
                  EVP_PKEY_CTX_set1_hkdf_salt(hkdf.get(), in(salt), size_of(salt)) == 1 &&
                  EVP_PKEY_CTX_set1_hkdf_key(hkdf.get(), in(master_key), size_of(master_key)) == 1 &&
                  EVP_PKEY_derive(hkdf.get(), out(key), &size) == 1;
  return checked(ok, std::move(key), "HKDF");
}

Result<std::string> stretch_secret(std::string_view secret, std::string_view salt, uint32_t cost) {
  constexpr uint64_t kMemoryMax = uint64_t{160} << 20;
  std::string key(kKeyBytes, '\0');
  const bool ok = cost < 64 && EVP_PBE_scrypt(secret.data(), secret.size(), in(salt), salt.size(), uint64_t{1} << cost,
                                              8, 1, kMemoryMax, out(key), key.size()) == 1;
  return checked(ok, std::move(key), "scrypt");
}

Result<std::string> encrypt(std::string_view key, std::string_view context, std::span<char> bytes) {
  std::string tag(kTagBytes, '\0');
  const bool ok = run_gcm(true, key, context, bytes, tag);
  return checked(ok, std::move(tag), "AES-256-GCM");
}

bool decrypt(std::string_view key, std::string_view context, std::span<char> bytes, std::string_view tag) {
  std::string expected(tag);
  return run_gcm(false, key, context, bytes, expected);
}

}  // namespace flux::backup::cipher
