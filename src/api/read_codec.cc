#include "api/read_codec.h"

#include <fmt/format.h>

#include <algorithm>

#include "api/limits.h"
#include "api/request_codec.h"
#include "base/codec.h"
#include "base/fields.h"
#include "base/overloaded.h"

namespace flux::api {
namespace {

// Stands for Consistency::kSession with positions that have a configuration and a timeline (cluster version 2).
constexpr uint8_t kSessionWithLineage = 6;
// A flag of an item: the size of a string that it omits follows (cluster version 2).
constexpr uint8_t kOmitsValue = 0x80;
// A flag of an item, only in the answer to a scan that asks for it (cluster version 4).
constexpr uint8_t kIsDocument = 0x40;

bool has_lineage(std::span<const Position> positions) {
  return std::ranges::any_of(positions, [](const Position& position) { return position.config != ConfigNum(); });
}

void append_level(std::string& out, const ReadRequest& request) {
  Encoder encoder(out);
  const bool is_session = request.consistency == Consistency::kSession;
  const bool is_long = is_session && has_lineage(request.after);
  encoder.u8(is_long ? kSessionWithLineage : static_cast<uint8_t>(request.consistency));
  if (request.consistency == Consistency::kBounded) encoder.varint(static_cast<uint64_t>(request.age_max.count()));
  if (!is_session) return;
  encoder.varint(request.after.size());
  for (const Position& position : request.after) {
    encoder.id(position.group), encoder.id(position.index);
    if (is_long) encoder.id(position.config), encoder.varint(position.era());
  }
}

std::vector<Position> read_positions(Decoder& decoder, bool is_long) {
  const uint64_t count = decoder.count(2);
  if (count > kPositionsMax) return decoder.fail(), std::vector<Position>();
  std::vector<Position> positions(count);
  FieldReader reader(decoder);
  for (Position& position : positions) {
    reader(position.group, position.index);
    if (is_long) reader(position.config), position.set_era(decoder.varint());
  }
  if (is_long != has_lineage(positions)) decoder.fail();
  return positions;
}

CopiesRequest read_copies_request(Decoder& decoder) {
  CopiesRequest request;
  uint32_t wait = 0;
  FieldReader reader(decoder);
  reader(request.group, request.copies, request.durability, wait);
  request.wait = Millis(wait);
  if (request.wait > kCopiesWaitMax) decoder.fail();
  return request;
}

// Enough for a read of these keys, unless they are long or it has many positions.
size_t likely_bytes(std::span<const std::string_view> keys) {
  size_t bytes = 16;
  for (const std::string_view key : keys) bytes += 1 + key.size();
  return bytes;
}

}  // namespace

bool append_looks(const ReadRequest& request, std::vector<Command>& commands) {
  const auto* get = std::get_if<GetRequest>(&request.what);
  if (get == nullptr) return false;
  for (const std::string_view key : get->keys) commands.emplace_back(Look{.key = key, .query = get->wanted()});
  return true;
}

CommandResult look_result(const Item& item, WallMillis clock) {
  CommandResult result{.had_value = item.found, .integer = static_cast<int64_t>(clock.value())};
  if (!item.found) return result;
  constexpr size_t kHeadBytesMax = 24;
  if (!item.value.empty()) result.value.reserve(item.value.size() + kHeadBytesMax);
  FieldWriter writer(result.value);
  writer(from_zero(item.type), fixed(item.version), item.deadline, item.value);
  if (item.is_document) writer(item.is_document);
  return result;
}

Status read_look_result(const CommandResult& result, Item& item, WallMillis& clock) {
  if (result.code != ErrorCode::kOk) return {result.code, result.value};
  clock = WallMillis(static_cast<uint64_t>(result.integer));
  item.found = result.had_value;
  Decoder decoder(result.value);
  FieldReader reader(decoder);
  if (item.found) reader(from_zero(item.type), fixed(item.version), item.deadline, item.value);
  if (item.found && decoder.remaining() > 0) reader(item.is_document);
  return decoder.finish("the result of a read in the log");
}

OwnedRead::Kind OwnedRead::kind_of(const GetRequest& get) {
  if (!get.run.empty()) return Kind::kRun;
  if (!get.values) return Kind::kLook;
  return get.query.aspect == Aspect::kString ? Kind::kGet : Kind::kQuery;
}

inline void OwnedRead::keep(std::string_view bytes) {
  bytes_.append(bytes);
  ends_.push_back(static_cast<uint32_t>(bytes_.size()));
}

void OwnedRead::keep_in_run(const Query& query) {
  keep(query.arguments);
  run_.push_back({.aspect = query.aspect});
}

OwnedRead::OwnedRead(const ReadRequest& request)
    : consistency(request.consistency),
      keyspace_(request.keyspace),
      after_(request.after.begin(), request.after.end()),
      age_max_(request.age_max) {
  std::visit(Overloaded{
                 [&](const GetRequest& get) {
                   kind_ = kind_of(get);
                   aspect_ = get.query.aspect;
                   ends_.reserve(get.keys.size() + get.run.size());
                   if (get.keys.size() > 1) bytes_.reserve(get.keys.size() * std::min<size_t>(get.keys[0].size(), 64));
                   for (const std::string_view key : get.keys) keep(key);
                   if (kind_ == Kind::kQuery) keep(get.query.arguments);
                   if (kind_ == Kind::kRun) run_.reserve(get.run.size());
                   for (const Query& query : get.run) keep_in_run(query);
                 },
                 [&](const ScanRequest& scan) {
                   kind_ = Kind::kScan;
                   scan_keys_max_ = static_cast<uint32_t>(std::min<size_t>(scan.keys_max, kScanKeysMax));
                   scan_values_ = scan.values;
                   scan_tells_documents_ = scan.tells_documents;
                   keep(scan.start);
                   keep(scan.end);
                 },
                 [&](const CountRequest&) { kind_ = Kind::kCount; },
                 [&](const RandomKeyRequest&) { kind_ = Kind::kRandomKey; },
                 [&](const FeedRequest& feed) {
                   kind_ = Kind::kFeed;
                   feed_ = feed;
                   feed_.prefix = {};
                   if (!feed.prefix.empty()) keep(feed.prefix);
                 },
                 [&](const CopiesRequest& copies) { kind_ = Kind::kCopies, copies_ = copies; },
                 [&](const IndexRequest& index) {
                   kind_ = Kind::kIndex;
                   copies_.group = index.group;
                   keep(index.question);
                 },
             },
             request.what);
}

ReadRequest OwnedRead::view(std::vector<std::string_view>& keys) const {
  keys.resize(ends_.size());
  for (size_t i = 0, start = 0; i < ends_.size(); start = ends_[i++]) {
    keys[i] = {bytes_.data() + start, ends_[i] - start};
  }
  ReadRequest request{
      .what = {}, .keyspace = keyspace_, .consistency = consistency, .after = after_, .age_max = age_max_};
  switch (kind_) {
    case Kind::kGet:
    case Kind::kLook:
      request.what = GetRequest{.keys = keys, .values = kind_ == Kind::kGet};
      break;
    case Kind::kQuery:
      request.what = GetRequest{.keys = std::span(keys).first(keys.size() - 1), .query = {aspect_, keys.back()}};
      break;
    case Kind::kRun:
      for (size_t i = 0; i < run_.size(); ++i) run_[i].arguments = keys[run_.size() + i];
      request.what = GetRequest{.keys = std::span(keys).first(run_.size()), .run = run_};
      break;
    case Kind::kScan:
      request.what = ScanRequest{.start = keys.at(0),
                                 .end = keys.at(1),
                                 .keys_max = scan_keys_max_,
                                 .values = scan_values_,
                                 .tells_documents = scan_tells_documents_};
      break;
    case Kind::kCount:
      request.what = CountRequest{};
      break;
    case Kind::kRandomKey:
      request.what = RandomKeyRequest{};
      break;
    case Kind::kFeed:
      request.what = feed_;
      if (!keys.empty()) std::get<FeedRequest>(request.what).prefix = keys.front();
      break;
    case Kind::kCopies:
      request.what = copies_;
      break;
    case Kind::kIndex:
      request.what = IndexRequest{.group = copies_.group, .question = bytes_};
      break;
  }
  return request;
}

Index OwnedRead::after(GroupId group) const {
  Index newest;
  for (const Position& position : after_) {
    if (position.group == group) newest = std::max(newest, position.index);
  }
  return newest;
}

std::optional<ConfigNum> OwnedRead::config_of_others(GroupId group) const {
  ConfigNum newest;
  for (const Position& position : after_) {
    if (position.group == group) continue;
    if (position.config == ConfigNum()) return std::nullopt;
    newest = std::max(newest, position.config);
  }
  return newest;
}

Status OwnedRead::encode(const ReadRequest& request, std::string& out) {
  const auto* wanted = std::get_if<GetRequest>(&request.what);
  if (wanted != nullptr && wanted->keys.size() > kCommandsPerRequestMax) {
    return Status(ErrorCode::kTooLarge, fmt::format("{} keys in one read are over the limit of {}", wanted->keys.size(),
                                                    kCommandsPerRequestMax));
  }
  const size_t start = out.size();
  Encoder encoder(out);
  const auto begin = [&](Kind kind) {
    encoder.u8(static_cast<uint8_t>(kind));
    append_level(out, request);
    append_keyspace(encoder, request.keyspace);
  };
  std::visit(
      Overloaded{
          [&](const GetRequest& get) {
            if (get.keys.size() > 1) out.reserve(start + likely_bytes(get.keys));
            begin(kind_of(get));
            encoder.varint(get.keys.size());
            for (const std::string_view key : get.keys) encoder.bytes(key);
            if (kind_of(get) == Kind::kQuery) append_fields(out, get.query);
            for (const Query& query : get.run) append_fields(out, query);
          },
          [&](const ScanRequest& scan) {
            begin(Kind::kScan);
            encoder.u8(static_cast<uint8_t>((scan.values ? 1 : 0) | (scan.tells_documents ? 2 : 0)));
            encoder.varint(scan.keys_max);
            encoder.varint(2);
            encoder.bytes(scan.start);
            encoder.bytes(scan.end);
          },
          [&](const CountRequest&) { begin(Kind::kCount), encoder.varint(0); },
          [&](const RandomKeyRequest&) { begin(Kind::kRandomKey), encoder.varint(0); },
          [&](const FeedRequest& feed) {
            begin(Kind::kFeed);
            encoder.id(feed.group);
            encoder.u64(feed.after.value());
            encoder.u64(feed.until.value());
            encoder.varint(feed.bytes_max);
            encoder.u8(static_cast<uint8_t>((feed.wait ? 1 : 0) | (feed.ranges ? 2 : 0) | (feed.keys_only ? 4 : 0)));
            encoder.varint(feed.prefix.empty() ? 0 : 1);
            if (!feed.prefix.empty()) encoder.bytes(feed.prefix);
          },
          [&](const CopiesRequest& copies) {
            begin(Kind::kCopies);
            const auto wait = static_cast<uint32_t>(std::clamp(copies.wait, Millis(0), kCopiesWaitMax).count());
            FieldWriter writer(out);
            writer(copies.group, copies.copies, copies.durability, wait);
            encoder.varint(0);
          },
          [&](const IndexRequest& index) {
            begin(Kind::kIndex);
            encoder.id(index.group);
            encoder.varint(0);
            encoder.bytes(index.question);
          },
      },
      request.what);
  if (out.size() - start <= kLargeRequestBytesMax) return {};
  return Status(ErrorCode::kTooLarge, fmt::format("the read is over the limit of {} bytes", kLargeRequestBytesMax));
}

Status check_size_for_version_2(const ReadRequest& request, size_t encoded_bytes) {
  constexpr const SizeLimits& kLimits = kSizeLimitsOfVersion2;
  const auto* const get = std::get_if<GetRequest>(&request.what);
  if (encoded_bytes <= kLimits.request_bytes && (get == nullptr || get->keys.size() <= kLimits.commands)) return {};
  return {ErrorCode::kTooLarge, fmt::format("before cluster version 3, a read has at most {} keys and {} bytes",
                                            kLimits.commands, kLimits.request_bytes)};
}

Result<OwnedRead> OwnedRead::decode(std::string_view bytes, Sender sender) {
  OwnedRead read;
  Decoder decoder(bytes);
  const uint8_t kind = decoder.u8();
  if (kind < static_cast<uint8_t>(Kind::kGet) || kind > static_cast<uint8_t>(Kind::kIndex)) decoder.fail();
  read.kind_ = static_cast<Kind>(kind);
  const bool is_run = read.kind_ == Kind::kRun;
  const uint8_t level = decoder.u8();
  if (level > kSessionWithLineage) decoder.fail();
  read.consistency = level == kSessionWithLineage ? Consistency::kSession : static_cast<Consistency>(level);
  if (read.consistency == Consistency::kBounded) {
    const uint64_t age_max = decoder.varint();
    if (age_max > UINT32_MAX) decoder.fail();
    read.age_max_ = Millis(static_cast<uint32_t>(age_max));
  }
  if (read.consistency == Consistency::kSession) read.after_ = read_positions(decoder, level == kSessionWithLineage);
  read.keyspace_ = read_keyspace(decoder);
  if (read.kind_ == Kind::kScan) {
    const uint8_t flags = decoder.u8();
    if (flags > 3) decoder.fail();
    read.scan_values_ = (flags & 1) != 0;
    read.scan_tells_documents_ = (flags & 2) != 0;
    read.scan_keys_max_ = static_cast<uint32_t>(std::min<uint64_t>(decoder.varint(), kScanKeysMax));
  }
  if (read.kind_ == Kind::kFeed) {
    read.feed_.group = decoder.id<GroupId>();
    read.feed_.after = Version(decoder.u64());
    read.feed_.until = Version(decoder.u64());
    read.feed_.bytes_max = decoder.varint();
    const uint8_t flags = decoder.u8();
    if (flags > 7) decoder.fail();
    read.feed_.wait = (flags & 1) != 0;
    read.feed_.ranges = (flags & 2) != 0;
    read.feed_.keys_only = (flags & 4) != 0;
  }
  if (read.kind_ == Kind::kCopies) read.copies_ = read_copies_request(decoder);
  if (read.kind_ == Kind::kIndex) read.copies_.group = decoder.id<GroupId>();
  const uint64_t count = decoder.count();
  const bool has_keys = read.kind_ == Kind::kGet || read.kind_ == Kind::kLook || read.kind_ == Kind::kQuery || is_run;
  const bool has_prefix = read.kind_ == Kind::kFeed && count == 1;
  const bool fits = has_keys ? count <= kCommandsPerRequestMax : count == (read.kind_ == Kind::kScan ? 2u : 0u);
  if (!fits && !has_prefix) decoder.fail();
  if (is_run && (count == 0 || sender != Sender::kNode)) decoder.fail();
  for (uint64_t i = 0; i < count && decoder.ok(); ++i) read.keep(decoder.bytes());
  for (uint64_t i = 0; is_run && i < count && decoder.ok(); ++i) {
    Query query;
    FieldReader reader(decoder);
    reader(query);
    read.keep_in_run(query);
  }
  if (read.kind_ == Kind::kQuery) {
    FieldReader reader(decoder);
    reader(read.aspect_);
    if (read.aspect_ == Aspect::kString) decoder.fail();
    read.keep(decoder.bytes());
  }
  if (read.kind_ == Kind::kIndex) sender == Sender::kNode ? read.keep(decoder.bytes()) : decoder.fail();
  FLUX_RETURN_IF_ERROR(decoder.finish("a read"));
  return read;
}

OwnedReadReply::OwnedReadReply(const ReadReply& source) : reply_(source), resume_(source.scan_resume) {
  const auto is_shared = [&](const Item& item) { return source.shared != nullptr && source.shared->has(item.value); };
  size_t bytes = 0;
  for (const Item& item : source.items) bytes += item.key.size() + (is_shared(item) ? 0 : item.value.size());
  storage_.reserve(bytes);  // so that views stay valid while it grows
  items_.assign(source.items.begin(), source.items.end());
  for (Item& item : items_) {
    item.key = keep(item.key);
    if (!is_shared(item)) item.value = keep(item.value);
  }
  parts_.assign(source.parts.begin(), source.parts.end());
  reply_.items = items_;
  reply_.scan_resume = resume_;
  reply_.parts = parts_;
}

void OwnedReadReply::assign(std::span<const CommandResult> results) {
  reply_ = {};
  items_.clear();
  storage_.clear();
  size_t bytes = 0;
  for (const CommandResult& result : results) bytes += result.value.size();
  storage_.reserve(bytes);  // so that views stay valid while it grows
  for (const CommandResult& result : results) {
    Item& item = items_.emplace_back();
    reply_.status = read_look_result(result, item, reply_.clock);
    if (!reply_.status.ok()) return;
    item.value = keep(item.value);
  }
  reply_.items = items_;
}

std::string_view OwnedReadReply::keep(std::string_view bytes) {
  const size_t at = storage_.size();
  storage_.append(bytes);
  return std::string_view(storage_).substr(at, bytes.size());
}

Status OwnedReadReply::encode(const ReadReply& reply, std::string& out) {
  Encoder encoder(out);
  encoder.u8(static_cast<uint8_t>(reply.status.code()));
  encoder.bytes(reply.status.ok() ? std::string_view() : std::string_view(reply.status.message()));
  if (!reply.status.ok()) return {};
  encoder.varint(reply.count);
  encoder.bytes(reply.scan_resume);
  encoder.id(reply.clock);
  encoder.id(reply.position.group);
  encoder.id(reply.position.index);
  encoder.id(reply.position.version);
  encoder.u8(static_cast<uint8_t>(reply.served));
  encoder.varint(reply.age ? static_cast<uint64_t>(reply.age->count()) + 1 : 0);
  encoder.varint(reply.items.size());
  if (reply.shared != nullptr) {  // growing would copy the values once more
    constexpr size_t kItemBytes = 32;
    size_t bytes = out.size() + 64_KiB;
    for (const Item& item : reply.items) bytes += kItemBytes + item.value.size();
    out.reserve(std::min(bytes, kLargeFrameBytesMax));
  }
  for (const Item& item : reply.items) {
    encoder.u8(static_cast<uint8_t>((item.found ? 1 : 0) | (item.deadline ? 2 : 0) | static_cast<int>(item.type) << 2 |
                                    (item.omitted_bytes != 0 ? kOmitsValue : 0) |
                                    (item.is_document ? kIsDocument : 0)));
    encoder.bytes(item.key);
    if (!item.found) continue;
    encoder.bytes(item.value);
    encoder.id(item.version);
    if (item.deadline) encoder.id(*item.deadline);
    if (item.omitted_bytes != 0) encoder.varint(item.omitted_bytes);
    if (out.size() > kLargeFrameBytesMax - 1_MiB) {
      return Status(ErrorCode::kTooLarge, "the values together are too large for one reply between nodes");
    }
  }
  return {};
}

Status OwnedReadReply::decode(std::string_view bytes) {
  Decoder decoder(bytes);
  const uint8_t code = decoder.u8();
  if (code > static_cast<uint8_t>(kLastErrorCode)) decoder.fail();
  const std::string_view message = decoder.bytes();
  if (code != 0) {
    FLUX_RETURN_IF_ERROR(decoder.finish("the answer to a read"));
    reply_.status = Status(static_cast<ErrorCode>(code), std::string(message));
    return {};
  }
  storage_.reserve(bytes.size());  // so that views stay valid while it grows
  reply_.count = decoder.varint();
  resume_ = decoder.bytes();
  reply_.clock = decoder.id<WallMillis>();
  reply_.position.group = decoder.id<GroupId>();
  reply_.position.index = decoder.id<Index>();
  reply_.position.version = decoder.id<Version>();
  const uint8_t served = decoder.u8();
  if (served > static_cast<uint8_t>(last_of(Consistency()))) decoder.fail();
  reply_.served = static_cast<Consistency>(served);
  if (const uint64_t age = decoder.varint(); age > 0) reply_.age = Millis(static_cast<int64_t>((age - 1) & INT64_MAX));
  const uint64_t count = decoder.count(2);
  for (uint64_t i = 0; i < count && decoder.ok(); ++i) {
    Item& item = items_.emplace_back();
    const uint8_t flags = decoder.u8();
    item.found = (flags & 1) != 0;
    item.type = static_cast<ValueType>((flags & ~(kOmitsValue | kIsDocument)) >> 2);
    item.is_document = (flags & kIsDocument) != 0;
    if (item.type > last_of(ValueType()) || (!item.found && flags != 0)) decoder.fail();
    item.key = keep(decoder.bytes());
    if (!item.found) continue;
    item.value = keep(decoder.bytes());
    item.version = decoder.id<Version>();
    if ((flags & 2) != 0) item.deadline = decoder.id<WallMillis>();
    if ((flags & kOmitsValue) != 0 && (item.omitted_bytes = decoder.varint()) == 0) decoder.fail();
  }
  read_lineage(decoder, reply_.position, parts_);
  FLUX_RETURN_IF_ERROR(decoder.finish("the answer to a read"));
  reply_.parts = parts_;
  reply_.items = items_;
  reply_.scan_resume = resume_;
  if (storage_.size() >= SharedValues::kBytesMin && items_.front().key.empty()) {
    auto shared = std::make_shared<SharedValues>();
    shared->add(std::exchange(storage_, {}));
    reply_.shared = std::move(shared);
  }
  return {};
}

}  // namespace flux::api
