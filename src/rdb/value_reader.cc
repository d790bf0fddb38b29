#include "rdb/value_reader.h"

#include <fmt/core.h>

#include <bit>
#include <cmath>

#include "api/limits.h"
#include "base/text.h"
#include "rdb/bloom.h"
#include "rdb/stream.h"
#include "types/answer.h"
#include "types/args.h"
#include "types/json.h"

namespace flux::rdb {
namespace {

// A collection's parts have its key and a few bytes more.
constexpr size_t kCollectionKeyBytesMax = api::kKeyBytesMax - 1_KiB;

using PackReader = bool (*)(std::string_view pack, std::string& strings);

class ValueReader {
 public:
  ValueReader(Input& in, PieceMaker& pieces) : in_(in), pieces_(pieces) {}

  Loss read(uint8_t type) {
    using Value = api::ValueType;
    switch (type) {
      case kString:
        pieces_.pass_string(in_.string(name_));
        break;
      case kList:
        each_item(Value::kList, [this] { pieces_.add(in_.string(name_)); });
        break;
      case kSet:
        each_item(Value::kSet, [this] { pieces_.add(in_.string(name_)); });
        break;
      case kTextSortedSet:
        each_item(Value::kSortedSet, [this] { read_member_with_text(); });
        break;
      case kSortedSet:
        each_item(Value::kSortedSet, [this] { read_member(); });
        break;
      case kHash:
        each_item(Value::kHash, [this] { read_field(0); });
        break;
      case kValkeyHashWithDeadlines:
        each_item(Value::kHash, [this] { read_field_of_valkey(); });
        break;
      case kHashWithDeadlines:
        each_item(Value::kHash, [this, first = in_.u64()] { read_field_after(first); });
        break;
      case kZiplistQuicklist:
        each_item(Value::kList, [this] { read_pack(Value::kList, read_ziplist); });
        break;
      case kListpackQuicklist:
        each_item(Value::kList, [this] { read_node_of_list(); });
        break;
      case kZipmapHash:
        read_pack(Value::kHash, read_zipmap);
        break;
      case kZiplistList:
        read_pack(Value::kList, read_ziplist);
        break;
      case kIntset:
        read_pack(Value::kSet, read_intset);
        break;
      case kZiplistSortedSet:
        read_pack(Value::kSortedSet, read_ziplist);
        break;
      case kZiplistHash:
        read_pack(Value::kHash, read_ziplist);
        break;
      case kListpackHash:
        read_pack(Value::kHash, read_listpack);
        break;
      case kListpackSortedSet:
        read_pack(Value::kSortedSet, read_listpack);
        break;
      case kListpackSet:
        read_pack(Value::kSet, read_listpack);
        break;
      case kListpackHashWithDeadlines:
        read_pack_with_deadlines();
        break;
      case kModule:
        return read_module_value();
      case kArray:
        return skip_array();
      default:
        read_stream(in_, type, pieces_);
        return {};
    }
    return {};
  }

 private:
  bool goes_on() const { return in_.ok() && !pieces_.is_stopped(); }

  void each_item(api::ValueType type, absl::FunctionRef<void()> read_item) {
    pieces_.begin(type);
    for (uint64_t left = in_.length(); left > 0 && goes_on(); --left) read_item();
  }

  void add_member(std::string_view member, std::optional<double> score) {
    score && !std::isnan(*score) ? pieces_.add(member, types::score_text(*score)) : in_.fail();
  }

  void read_member() {
    const std::string_view member = in_.string(name_);
    add_member(member, std::bit_cast<double>(in_.u64()));
  }

  void read_member_with_text() {
    const std::string_view member = in_.string(name_);
    const uint8_t size = in_.u8();
    add_member(member, types::parse_score(size == 253   ? "nan"
                                          : size == 254 ? "inf"
                                          : size == 255 ? "-inf"
                                                        : in_.raw(size)));
  }

  void read_field(uint64_t deadline) {
    const std::string_view name = in_.string(name_);
    pieces_.add(name, in_.string(value_), deadline);
  }

  void read_field_after(uint64_t first_deadline) {
    const uint64_t time = in_.length();
    read_field(time == 0 ? 0 : first_deadline + time - 1);
  }

  void read_field_of_valkey() {
    const std::string_view name = in_.string(name_);
    const std::string_view value = in_.string(value_);
    const uint64_t time = in_.u64();
    pieces_.add(name, value, time == UINT64_MAX ? 0 : std::max<uint64_t>(time, 1));
  }

  void read_node_of_list() {
    constexpr uint64_t kPlainNode = 1;
    constexpr uint64_t kPackedNode = 2;
    const uint64_t node = in_.length();
    if (node == kPlainNode) return pieces_.add(in_.string(name_));
    node == kPackedNode ? read_pack(api::ValueType::kList, read_listpack) : in_.fail();
  }

  // The result points into value_.
  Decoder unpack(PackReader read_strings) {
    value_.clear();
    const std::string_view pack = in_.string(name_);
    value_.reserve(pack.size() + pack.size() / 4);
    if (!read_strings(pack, value_)) in_.fail();
    return Decoder(value_);
  }

  void read_pack(api::ValueType type, PackReader read_strings) {
    pieces_.begin(type);
    Decoder strings = unpack(read_strings);
    while (strings.remaining() > 0 && goes_on()) {
      const std::string_view first = strings.bytes();
      if (type == api::ValueType::kHash) {
        pieces_.add(first, strings.bytes());
      } else if (type == api::ValueType::kSortedSet) {
        add_member(first, types::parse_score(strings.bytes()));
      } else {
        pieces_.add(first);
      }
    }
    if (!strings.ok()) in_.fail();
  }

  void read_pack_with_deadlines() {
    pieces_.begin(api::ValueType::kHash);
    in_.u64();
    for (Decoder strings = unpack(read_listpack); strings.remaining() > 0 && goes_on();) {
      const std::string_view name = strings.bytes();
      const std::string_view value = strings.bytes();
      const int64_t deadline = parse_integer(strings.bytes()).value_or(-1);
      deadline >= 0 ? pieces_.add(name, value, static_cast<uint64_t>(deadline)) : in_.fail();
    }
  }

  Loss read_module_value() {
    const uint64_t id = in_.length();
    if (id == kDocumentAsText) return read_document();
    if (id == kBloomFilter && read_bloom(in_, pieces_)) return {};
    in_.skip_module_fields();
    if (is_document_type(id)) return {.what = std::string(kUnreadDocument), .is_whole = true};
    return {.what = "a value of the module type " + module_type_name(id), .is_whole = true};
  }

  Loss read_document() {
    if (in_.length() != kStringField) return in_.fail(), Loss();
    const std::string_view text = in_.string(name_);
    if (in_.length() != kEndOfFields || !in_.ok()) return in_.fail(), Loss();
    const std::string_view fault = text.size() > api::kValueBytesMax ? "of more than 16 MiB"
                                   : types::json::check(text).ok()   ? ""
                                   : types::json::is_too_deep(text)  ? "with more than 128 levels"
                                                                     : "whose text is malformed";
    pieces_.pass_string(text, fault.empty());
    return fault.empty() ? Loss()
                         : Loss{.what = fmt::format("a JSON document {} (but for its text as a string)", fault)};
  }

  Loss skip_array() {
    uint64_t left = in_.length();
    if (in_.length() != 0) in_.length();
    for (; left > 0 && in_.ok(); --left) {
      in_.length();
      const uint64_t tag = in_.length();
      tag == 1 || tag == 2 ? void(in_.u64()) : in_.skip_string();
    }
    return {.what = "an array", .is_whole = true};
  }

  Input& in_;
  PieceMaker& pieces_;
  // Buffers for strings.
  std::string name_;
  std::string value_;
};

}  // namespace

bool is_known_type(uint8_t type, Family family) {
  if (type <= kStream3) return type != 6 && type != 8;
  return family == Family::kValkey ? type == kValkeyHashWithDeadlines : type >= kHashWithDeadlines && type <= kArray;
}

Loss read_value(Input& in, uint8_t type, Family family, PieceMaker& pieces) {
  if (!is_known_type(type, family)) return in.fail(), Loss();
  Loss loss = ValueReader(in, pieces).read(type);
  if (in.ok()) pieces.finish();
  if (pieces.is_stopped()) in.fail();
  return loss;
}

std::string_view excess_of(size_t key_bytes, uint8_t type, const PieceMaker& pieces) {
  if (key_bytes > api::kKeyBytesMax) return "a key of more than 64 KiB";
  if (type == kString || type == kModule)
    return pieces.element_bytes_max() > api::kStringBytesMax ? "a string of more than 512 MiB" : "";
  if (key_bytes > kCollectionKeyBytesMax) return "a collection whose key has more than 63 KiB";
  if (key_bytes + pieces.name_bytes_max() > api::kKeyBytesMax)
    return "a hash whose key and field name have more than 64 KiB";
  return pieces.element_bytes_max() > api::kSizeLimits.element_bytes
             ? "a collection with an element of more than 128 MiB"
             : "";
}

}  // namespace flux::rdb
