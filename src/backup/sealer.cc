#include "backup/sealer.h"

#include <fmt/format.h>
#include <zstd.h>

#include "backup/cipher.h"
#include "base/fields.h"

namespace flux::backup {
namespace {

constexpr std::string_view kConfigMagic = "FLXR";
constexpr std::string_view kObjectMagic = "FLXB";
constexpr char kRepositoryFormat = 1;
constexpr size_t kSaltBytes = 32;
constexpr size_t kObjectHeaderBytes = kObjectMagic.size() + 1 + kSaltBytes;
constexpr uint32_t kScryptCost = 15;  // 32 MiB, and a tenth of a second
constexpr int kZstdLevel = 1;

struct WrappedKey {
  uint32_t cost = kScryptCost;
  std::string salt;
  std::string key;
  std::string tag;
  static void fields(auto& self, auto& io) { io(self.cost, self.salt, self.key, self.tag); }
};

struct RepositoryConfig {
  api::RepositoryId id;
  std::optional<WrappedKey> master;
  static void fields(auto& self, auto& io) { io(fixed(self.id), self.master); }
};

Status damaged(std::string why) { return {ErrorCode::kCorruption, std::move(why)}; }

Status check_beginning(std::string_view bytes, std::string_view magic, size_t size_min) {
  if (!bytes.starts_with(magic)) return damaged("it is no object of a FluxKV backup");
  if (bytes.size() < size_min) return damaged("it is cut short");
  if (bytes[magic.size()] == kRepositoryFormat) return {};
  return {ErrorCode::kUnsupported, "it is damaged, or a newer release has written it"};
}

Result<std::string> decompress(std::string_view packed) {
  const unsigned long long size = ZSTD_getFrameContentSize(packed.data(), packed.size());
  if (size > kContentsBytesMax) return damaged("its contents have no valid size");
  std::string contents(size, '\0');
  if (ZSTD_decompress(contents.data(), contents.size(), packed.data(), packed.size()) == size) return contents;
  return damaged("its contents cannot be decompressed");
}

}  // namespace

Result<std::string> Sealer::make_config(api::RepositoryId id, const std::optional<std::string>& secret) {
  RepositoryConfig config{.id = id};
  if (secret) {
    WrappedKey& master = config.master.emplace();
    FLUX_TRY(master.salt, cipher::random_bytes(kSaltBytes));
    FLUX_TRY(master.key, cipher::random_bytes(cipher::kKeyBytes));
    FLUX_TRY(const std::string wrapping, cipher::stretch_secret(*secret, master.salt, master.cost));
    FLUX_TRY(master.tag, cipher::encrypt(wrapping, write_fields(id), master.key));
  }
  const std::string bytes = std::string(kConfigMagic) + kRepositoryFormat + write_fields(config);
  FLUX_TRY(const std::string checksum, cipher::digest(bytes));
  return bytes + checksum;
}

Result<Sealer> Sealer::open(std::string_view bytes, const std::optional<std::string>& secret) {
  FLUX_RETURN_IF_ERROR(check_beginning(bytes, kConfigMagic, kConfigMagic.size() + 1 + cipher::kDigestBytes));
  const std::string_view body = bytes.substr(0, bytes.size() - cipher::kDigestBytes);
  FLUX_TRY(const std::string checksum, cipher::digest(body));
  if (!bytes.ends_with(checksum)) return damaged("its checksum is wrong");
  FLUX_TRY(RepositoryConfig config, read_fields<RepositoryConfig>(body.substr(kConfigMagic.size() + 1), "it"));
  const auto locked = [](const char* why) { return Status(ErrorCode::kUnauthenticated, why); };
  // Whoever may write to the store could otherwise turn the encryption off.
  if (!config.master && secret) return locked("the repository is not encrypted; leave out --key-file");
  if (!config.master) return Sealer(config.id, {});
  if (!secret) return locked("the repository is encrypted; give its --key-file");
  WrappedKey& master = *config.master;
  FLUX_TRY(const std::string wrapping, cipher::stretch_secret(*secret, master.salt, master.cost));
  if (master.key.size() != cipher::kKeyBytes ||
      !cipher::decrypt(wrapping, write_fields(config.id), master.key, master.tag)) {
    return locked("--key-file has a wrong key for the repository");
  }
  return Sealer(config.id, std::move(master.key));
}

std::string Sealer::context_of(std::string_view name, std::string_view header) const {
  std::string context(header);
  Encoder(context).u64(id_.value());
  Encoder(context).bytes(name);
  return context;
}

Result<std::string> Sealer::seal(std::string_view name, std::string_view contents) const {
  if (contents.size() > kContentsBytesMax) return Status(ErrorCode::kTooLarge, fmt::format("{} is too large", name));
  FLUX_TRY(const std::string salt, cipher::random_bytes(kSaltBytes));
  std::string object = std::string(kObjectMagic) + kRepositoryFormat + salt;
  const std::string context = context_of(name, object);
  const size_t room = ZSTD_compressBound(contents.size());
  object.resize(kObjectHeaderBytes + room + cipher::kDigestBytes);
  const size_t size = ZSTD_compress(&object[kObjectHeaderBytes], room, contents.data(), contents.size(), kZstdLevel);
  if (ZSTD_isError(size) != 0) return Status(ErrorCode::kIo, fmt::format("zstd: {}", ZSTD_getErrorName(size)));
  object.resize(kObjectHeaderBytes + size);
  const std::span<char> packed = std::span(object).subspan(kObjectHeaderBytes);
  if (!encrypts()) {
    FLUX_TRY(const std::string checksum, cipher::digest(context, {packed.data(), packed.size()}));
    return std::move(object += checksum);
  }
  FLUX_TRY(const std::string key, cipher::derive_key(master_key_, salt));
  FLUX_TRY(const std::string tag, cipher::encrypt(key, context, packed));
  return std::move(object += tag);
}

Result<std::string> Sealer::unseal(std::string_view name, std::string object) const {
  const size_t trailer_bytes = encrypts() ? cipher::kTagBytes : cipher::kDigestBytes;
  FLUX_RETURN_IF_ERROR(check_beginning(object, kObjectMagic, kObjectHeaderBytes + trailer_bytes));
  const std::string_view all = object;
  const std::string context = context_of(name, all.substr(0, kObjectHeaderBytes));
  const std::string_view packed = all.substr(kObjectHeaderBytes, all.size() - kObjectHeaderBytes - trailer_bytes);
  const std::string_view trailer = all.substr(all.size() - trailer_bytes);
  bool is_genuine = false;
  if (encrypts()) {
    FLUX_TRY(const std::string key, cipher::derive_key(master_key_, all.substr(kObjectMagic.size() + 1, kSaltBytes)));
    is_genuine = cipher::decrypt(key, context, std::span(object).subspan(kObjectHeaderBytes, packed.size()), trailer);
  } else {
    FLUX_TRY(const std::string checksum, cipher::digest(context, packed));
    is_genuine = checksum == trailer;
  }
  if (!is_genuine) return damaged("it is damaged, or belongs to another name or repository");
  return decompress(packed);
}

std::string fingerprint_of(std::string_view object) {
  return std::string(object.substr(object.size() - std::min(object.size(), cipher::kTagBytes)));
}

Result<std::string> draw_secret() {
  FLUX_TRY(const std::string bytes, cipher::random_bytes(cipher::kKeyBytes));
  return fmt::format("{:02x}", fmt::join(std::span(reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size()), ""));
}

}  // namespace flux::backup
