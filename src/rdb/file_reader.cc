#include "rdb/file_reader.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>

#include "base/text.h"

namespace flux::rdb {
namespace {

constexpr size_t kHeaderBytes = 9;
constexpr size_t kChecksumBytes = 8;
constexpr size_t kChecksumStepBytes = 1_MiB;

constexpr std::string_view kMakeRdb = "let the server write an RDB file with SAVE, or use --follow";

Status not_rdb(std::string_view bytes) {
  using namespace std::string_view_literals;
  constexpr std::pair<std::string_view, std::string_view> kPacked[] = {{"\x1F\x8B", "gzip"},
                                                                       {"\x28\xB5\x2F\xFD", "zstd"},
                                                                       {"\xFD"
                                                                        "7zXZ",
                                                                        "xz"},
                                                                       {"BZh", "bzip2"},
                                                                       {"\x04\x22\x4D\x18", "lz4"},
                                                                       {"PK\x03\x04", "zip"}};
  for (const auto& [magic, program] : kPacked) {
    if (bytes.starts_with(magic))
      return invalid_argument(fmt::format("it is compressed with {}; unpack it first", program));
  }
  if (bytes.size() > 262 && bytes.substr(257, 5) == "ustar")
    return invalid_argument("it is a tar archive; unpack it first");
  if (bytes.starts_with('*') || bytes.starts_with("#TS:") || bytes.starts_with("file ")) {
    return invalid_argument(fmt::format("it is an append-only file (AOF), or its manifest; {}", kMakeRdb));
  }
  if (bytes.empty()) return invalid_argument("it is empty");
  if (bytes.size() < kHeaderBytes && (bytes.starts_with('R') || bytes.starts_with('V'))) {
    return invalid_argument("it is truncated: it ends within its header");
  }
  return invalid_argument("it is no RDB file: it begins neither with REDIS nor with VALKEY and a version");
}

}  // namespace

Result<FileReader> FileReader::open(std::string_view bytes, OnRead on_read) {
  const bool is_valkey = bytes.starts_with("VALKEY");
  if (bytes.size() < kHeaderBytes || (!is_valkey && !bytes.starts_with("REDIS"))) return not_rdb(bytes);
  uint16_t version = 0;
  const char* const end = bytes.data() + kHeaderBytes;
  if (std::from_chars(bytes.data() + (is_valkey ? 6 : 5), end, version).ptr != end || version == 0)
    return not_rdb(bytes);
  if (is_valkey ? version != kVersionOfValkey9 : version > kRedisVersionMax) {
    return Status(ErrorCode::kUnsupported,
                  fmt::format("it has the format {}; FluxKV reads those up to Redis 8.8 and Valkey 9.1",
                              bytes.substr(0, kHeaderBytes)));
  }
  return FileReader(bytes, is_valkey ? Family::kValkey : Family::kRedis, version, std::move(on_read));
}

FileReader::FileReader(std::string_view bytes, Family family, uint16_t version, OnRead on_read)
    : bytes_(bytes), family_(family), version_(version), on_read_(std::move(on_read)), offset_(kHeaderBytes) {}

Result<Item> FileReader::next() {
  if (offset_ >= summed_ + kChecksumStepBytes) advance_checksum(offset_);
  has_metadata_ = false;
  for (Item key{.kind = Item::Kind::kKey};;) {
    Input in(bytes_.substr(offset_));
    FLUX_TRY(const std::optional<Item> item, read_item(in, key));
    if (!in.ok()) return malformed();
    offset_ = value_offset_ = bytes_.size() - in.remaining();
    if (item && item->kind == Item::Kind::kEnd) FLUX_RETURN_IF_ERROR(read_end());
    if (item) return *item;
  }
}

Result<std::optional<Item>> FileReader::read_item(Input& in, Item& key) {
  type_ = in.u8();
  switch (type_) {
    case kEnd:
      return std::optional(Item());
    case kLibrary:
      return std::optional(Item{.kind = Item::Kind::kLibrary, .text = in.string(buffer_)});
    case kModuleData:
      buffer_ = module_type_name(in.length());
      in.skip_module_fields();
      return std::optional(Item{.kind = Item::Kind::kModuleData, .text = buffer_});
    case kSelect:
      database_ = in.length();
      break;
    case kDeadline:
      key.deadline = WallMillis(static_cast<uint64_t>(std::max<int64_t>(static_cast<int64_t>(in.u64()), 1)));
      break;
    case kDeadlineInSeconds:
      key.deadline = WallMillis(std::max<uint64_t>(uint64_t{in.u32()} * 1000, 1));
      break;
    case kSlotInfo:
      in.length(), in.length(), in.length();
      break;
    case kDatabaseSize:
      in.length(), in.length();
      break;
    case kIdleTime:
      in.length();
      break;
    case kFrequency:
      in.u8();
      break;
    case kProperty: {
      const std::string name(in.string(buffer_));
      const int64_t number = parse_integer(in.string(buffer_)).value_or(0);
      if (name == "aof-base") is_aof_base_ = number == 1;
      if (name == "repl-stream-db") database_of_stream_ = static_cast<uint64_t>(std::max<int64_t>(number, 0));
      break;
    }
    case kKeyMetadata:
      if (family_ == Family::kValkey) {
        return Status(ErrorCode::kUnsupported,
                      "it was written while its node received slots; save it again afterwards");
      }
      has_metadata_ = true;
      for (uint64_t left = in.length(); left > 0 && in.ok(); --left) in.u32(), in.skip_module_fields();
      break;
    default:
      if (!is_known_type(type_, family_)) in.fail();
      key.text = in.string(buffer_);
      key.database = database_;
      key_bytes_ = key.text.size();
      return std::optional(key);
  }
  return std::optional<Item>();
}

Result<Loss> FileReader::read_value(PieceLimits limits, PieceVisitor visit) {
  Input in(bytes_.substr(value_offset_));
  const auto pass = [&](const Piece& piece) {
    if (!piece.is_last && in.ok()) advance_checksum(offset_ = bytes_.size() - in.remaining());
    if (!piece.is_last && on_read_) on_read_(piece.contents.size());
    return visit(piece);
  };
  PieceMaker pieces(limits, pass);
  const Loss loss = rdb::read_value(in, type_, family_, pieces);
  if (pieces.is_stopped()) return Status(ErrorCode::kCancelled, "the value is not wanted");
  if (!in.ok()) return malformed();
  offset_ = bytes_.size() - in.remaining();
  if (const std::string_view excess = excess_of(key_bytes_, type_, pieces); !excess.empty() && !loss.is_whole) {
    return Loss{.what = std::string(excess), .is_whole = true};
  }
  return loss.what.empty() && has_metadata_ ? Loss{.what = "a key with the metadata of a module"} : loss;
}

Status FileReader::read_end() {
  advance_checksum(offset_);
  Decoder in(bytes_.substr(offset_));
  // A server with `rdbchecksum no` writes 0.
  const uint64_t stored = version_ >= kVersionOfChecksums ? in.u64() : 0;
  if (!in.ok()) return {ErrorCode::kCorruption, "it is truncated: it ends within its checksum"};
  if (stored != 0 && stored != crc_) return {ErrorCode::kCorruption, "it is damaged: its checksum is wrong"};
  // A master ends a snapshot with 40 random digits, which `redis-cli --rdb` leaves in a pipe.
  const std::string_view rest = bytes_.substr(bytes_.size() - in.remaining());
  if (rest.empty() || (rest.size() == 40 && rest.find_first_not_of("0123456789abcdef") == std::string_view::npos))
    return {};
  if (rest.front() == '*' || rest.front() == '#') {
    return invalid_argument(fmt::format("it is an append-only file (AOF) that begins with a snapshot; {}", kMakeRdb));
  }
  return {ErrorCode::kCorruption, fmt::format("it is damaged: {} bytes follow its end", rest.size())};
}

void FileReader::advance_checksum(size_t end) {
  while (summed_ < end) {
    const std::string_view step = bytes_.substr(summed_, std::min(end - summed_, kChecksumStepBytes));
    crc_ = crc64(step, crc_);
    summed_ += step.size();
    if (on_read_) on_read_(step.size());
  }
}

// A wrong length looks like a lost end, so the last bytes of the file tell the two apart.
Status FileReader::malformed() {
  const size_t end = bytes_.size() - (version_ >= kVersionOfChecksums ? kChecksumBytes : 0);
  if (end <= offset_ || static_cast<uint8_t>(bytes_[end - 1]) != kEnd) {
    return {ErrorCode::kCorruption,
            fmt::format("it is truncated: its end mark is missing after {} bytes", bytes_.size())};
  }
  advance_checksum(end);
  const uint64_t stored = Decoder(bytes_.substr(end)).u64();
  if (stored != 0 && stored != crc_) {
    return {ErrorCode::kCorruption,
            fmt::format("it is damaged or truncated near byte {}, and its checksum is wrong", offset_)};
  }
  if (type_ < kKeyMetadata && !is_known_type(type_, family_)) {
    return {ErrorCode::kUnsupported, fmt::format("it has a value of the unknown type {} at byte {}", type_, offset_)};
  }
  return {ErrorCode::kCorruption, fmt::format("it is malformed near byte {}", offset_)};
}

}  // namespace flux::rdb
