#include "node/storage/sealed.h"

#include <fmt/core.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/format_versions.h"

namespace flux::node {
namespace {

constexpr uint32_t kFormat = 1;

}  // namespace

std::string seal(std::string_view magic, std::string_view body, uint32_t format) {
  std::string out(magic);
  Encoder encoder(out);
  encoder.u32(format);
  encoder.bytes(body);
  encoder.u32(crc32c(out));
  return out;
}

Result<Unsealed> unseal_any(std::string_view magic, std::string_view bytes, std::string_view what) {
  if (bytes.size() < magic.size() + 8 || !bytes.starts_with(magic)) {
    return Status(ErrorCode::kCorruption, fmt::format("{} is not a FluxKV file", what));
  }
  const std::string_view covered = bytes.substr(0, bytes.size() - 4);
  if (crc32c(covered) != get_fixed_at<uint32_t>(bytes.data() + covered.size())) {
    return Status(ErrorCode::kCorruption, fmt::format("{} is damaged: its checksum differs", what));
  }
  Decoder decoder(covered.substr(magic.size()));
  const Unsealed file{.format = decoder.u32(), .body = decoder.bytes()};
  // A later format may have another layout.
  if (has_version(Numbering::kSealedFile, file.format)) FLUX_RETURN_IF_ERROR(decoder.finish(what));
  return file;
}

Result<std::string_view> unseal(std::string_view magic, std::string_view bytes, std::string_view what) {
  FLUX_TRY(const Unsealed file, unseal_any(magic, bytes, what));
  if (file.format == kFormat) return file.body;
  return Status(ErrorCode::kUnsupported,
                fmt::format("{} has format {}, this version reads {}; use the version that wrote it, or a newer one",
                            what, file.format, kFormat));
}

}  // namespace flux::node
