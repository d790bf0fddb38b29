#include "api/request_codec.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <bit>

#include "api/command_scope.h"
#include "api/elements.h"
#include "api/limits.h"
#include "api/request_format.h"
#include "base/codec.h"
#include "base/fields.h"
#include "base/format_versions.h"
#include "base/overloaded.h"

namespace flux::api {
namespace {

using namespace request_format;

constexpr size_t kSizeBytes = 4;

// The cluster version of each value that a byte can have, so that decoding does not search the table.
using VersionsByByte = std::array<ClusterVersion, 256>;
constexpr VersionsByByte versions_by_byte(Numbering numbering) {
  VersionsByByte versions;
  for (size_t number = 0; number < versions.size(); ++number) versions[number] = version_of(numbering, number);
  return versions;
}
constexpr VersionsByByte kOperationVersions = versions_by_byte(Numbering::kOperation);
constexpr VersionsByByte kAspectVersions = versions_by_byte(Numbering::kReadAspect);
constexpr VersionsByByte kFlagsVersions = [] {
  VersionsByByte versions;
  for (size_t flags = 1; flags < versions.size(); ++flags) {
    const ClusterVersion of_lowest = version_of(Numbering::kRequestFlag, std::countr_zero(flags));
    versions[flags] = std::max(of_lowest, versions[flags & (flags - 1)]);
  }
  return versions;
}();

// A DecodedRequest that is used again keeps the memory for this many commands.
constexpr size_t kCommandsKept = 65'536;

bool is_of_scripts(const Command& command) {
  return std::holds_alternative<Script>(command) || std::holds_alternative<KillScript>(command);
}

Status too_many_commands(size_t count, size_t most) {
  return {ErrorCode::kTooLarge,
          fmt::format("{} keys or commands in one request are over the limit of {}", count, most)};
}

// A transaction begins with a key that finds its group, and ends with its script or its effects.
size_t count_without_frame(std::span<const Command> commands) {
  const bool has_first = std::holds_alternative<Compare>(commands[0]) && !std::holds_alternative<Compare>(commands[1]);
  const bool has_last =
      std::holds_alternative<Script>(commands.back()) || std::holds_alternative<Effects>(commands.back());
  return commands.size() - (has_first ? 1 : 0) - (has_last ? 1 : 0);
}

Status too_many_bytes(size_t most) {
  return {ErrorCode::kTooLarge, fmt::format("the request is over the limit of {} bytes", most)};
}

// The version of the numbers inside a command.
ClusterVersion inner_version_of(const Command& command) {
  if (const auto* look = std::get_if<Look>(&command)) return kAspectVersions[static_cast<uint8_t>(look->query.aspect)];
  if (const auto* load = std::get_if<Load>(&command); load != nullptr && load->type == ValueType::kBloom)
    return version_of(Numbering::kValueType, load->type);
  const auto* restore = std::get_if<Restore>(&command);
  return restore != nullptr ? version_of(Numbering::kValueType, restore->type) : kVersion0;
}

void encode_expiry(Encoder& encoder, const Expiry& expiry) {
  encoder.u8(static_cast<uint8_t>(expiry.kind));
  using Kind = Expiry::Kind;
  if (expiry.kind == Kind::kIn || expiry.kind == Kind::kAt) encoder.zigzag(expiry.millis);
}

Expiry decode_expiry(Decoder& decoder) {
  using Kind = Expiry::Kind;
  Expiry expiry;
  const uint8_t kind = decoder.u8();
  if (kind > static_cast<uint8_t>(Kind::kAt)) decoder.fail();
  expiry.kind = static_cast<Kind>(kind);
  if (expiry.kind == Kind::kIn || expiry.kind == Kind::kAt) expiry.millis = decoder.zigzag();
  return expiry;
}

void encode_condition(Encoder& encoder, Condition condition, Version if_version) {
  encoder.u8(static_cast<uint8_t>(condition));
  if (condition == Condition::kIfVersion) encoder.id(if_version);
}

Condition decode_condition(Decoder& decoder, Version& if_version) {
  const uint8_t condition = decoder.u8();
  if (condition > static_cast<uint8_t>(Condition::kIfVersion)) decoder.fail();
  if (condition == static_cast<uint8_t>(Condition::kIfVersion)) if_version = decoder.id<Version>();
  return static_cast<Condition>(condition);
}

Op op_of(const Load& load) {
  if (load.is_fragment) return Op::kLoadFragment;
  if (load.zeros != 0) return Op::kLoadAfterZeros;
  return load.is_document ? Op::kLoadDocument : Op::kLoad;
}

void load_fields(auto& c, auto io) {
  io(c.key, nibbles(c.mode, c.type), c.is_last, c.piece, c.attempt, c.version, c.deadline, c.contents);
}

void encode_command(Encoder& e, const Command& command) {
  const auto op = [&](Op value) { e.u8(static_cast<uint8_t>(value)); };
  std::visit(Overloaded{
                 [&](const Put& c) {
                   op(Op::kPut);
                   e.bytes(c.key);
                   e.bytes(c.value);
                   encode_expiry(e, c.expiry);
                   encode_condition(e, c.condition, c.if_version);
                   e.u8(c.return_old);
                 },
                 [&](const Delete& c) {
                   op(Op::kDelete);
                   e.bytes(c.key);
                   encode_condition(e, c.condition, c.if_version);
                   e.u8(c.return_old);
                 },
                 [&](const Increment& c) {
                   op(Op::kIncrement);
                   e.bytes(c.key);
                   e.zigzag(c.delta);
                 },
                 [&](const IncrementFloat& c) {
                   op(Op::kIncrementFloat);
                   e.bytes(c.key);
                   e.bytes(c.delta);
                 },
                 [&](const Append& c) {
                   op(Op::kAppend);
                   e.bytes(c.key);
                   e.bytes(c.value);
                 },
                 [&](const SetRange& c) {
                   op(Op::kSetRange);
                   e.bytes(c.key);
                   e.varint(c.offset);
                   e.bytes(c.value);
                 },
                 [&](const SetExpiry& c) {
                   op(Op::kSetExpiry);
                   e.bytes(c.key);
                   encode_expiry(e, c.expiry);
                   e.u8(c.only);
                   e.u8(c.return_value);
                 },
                 [&](const Copy& c) {
                   op(Op::kCopy);
                   e.bytes(c.source);
                   e.bytes(c.destination);
                   e.u8(c.replace);
                   e.u8(c.remove_source);
                 },
                 [&](const Compare& c) {
                   if (c.condition == Condition::kIfAbsentSince)
                     return op(Op::kCompareSince), e.bytes(c.key), e.id(c.if_version);
                   op(c.skips == 0 ? Op::kCompare : Op::kCompareAndSkip);
                   if (c.skips != 0) e.u32(c.skips);
                   e.bytes(c.key);
                   encode_condition(e, c.condition, c.if_version);
                 },
                 [&](const Look& c) { op(Op::kLook), append_fields(e.out(), c); },
                 [&](const Operation& c) { op(Op::kOperation), append_fields(e.out(), c); },
                 [&](const TxnStep& c) { op(Op::kTxnStep), append_fields(e.out(), c); },
                 [&](const UseKeyspace& c) { op(Op::kUseKeyspace), append_fields(e.out(), c); },
                 [&](const HashPut& c) { op(Op::kHashPut), append_fields(e.out(), c); },
                 [&](const HashDelete& c) { op(Op::kHashDelete), append_fields(e.out(), c); },
                 [&](const HashIncrement& c) { op(Op::kHashIncrement), append_fields(e.out(), c); },
                 [&](const SetBits& c) { op(Op::kSetBits), append_fields(e.out(), c); },
                 [&](const CombineBits& c) { op(Op::kCombineBits), append_fields(e.out(), c); },
                 [&](const Restore& c) {
                   op(c.is_document ? Op::kRestoreDocument : Op::kRestore);
                   FieldWriter writer(e.out());
                   writer(c.key, from_zero(c.type), c.contents, c.replace);
                   encode_expiry(e, c.expiry);
                 },
                 [&](const Load& c) {
                   op(op_of(c));
                   if (!c.is_fragment && c.zeros != 0) e.u32(c.zeros);
                   load_fields(c, FieldWriter(e.out()));
                 },
                 [&](const DeleteAll&) { op(Op::kDeleteAll); },
                 [&](const DeleteRange& c) {
                   op(Op::kDeleteRange);
                   e.bytes(c.start);
                   e.bytes(c.end);
                 },
                 [&](const ExpireDue& c) {
                   op(Op::kExpireDue);
                   e.bytes(c.encoded_key);
                   e.id(c.deadline);
                 },
                 [&](const OpenSession& c) {
                   op(c.key ? Op::kOpenSessionOfKey : Op::kOpenSession);
                   if (c.key) e.bytes(*c.key);
                   e.u64(c.client);
                   e.varint(c.opened.value());
                 },
                 [&](const CloseSession& c) {
                   op(Op::kCloseSession);
                   e.u64(c.client);
                 },
                 [&](const Script& c) {
                   op(Op::kScript);
                   e.bytes(c.key);
                   e.bytes(c.user);
                   const std::string_view head = c.head != nullptr ? std::string_view(**c.head) : std::string_view();
                   e.varint(head.size() + c.bytes.size());
                   e.raw(head);
                   e.raw(c.bytes);
                 },
                 [&](const KillScript&) { op(Op::kKillScript); },
                 [&](const Effects& c) {
                   op(Op::kEffects);
                   e.id(c.clock);
                   e.bytes(c.results);
                 },
                 [&](const Control& c) {
                   op(Op::kControl);
                   e.bytes(c.bytes);
                 },
                 [&](const ShardChange& c) {
                   op(Op::kShardChange);
                   e.bytes(c.bytes);
                 },
             },
             command);
}

template <typename T>
[[gnu::noinline]] Status decode_fields(Decoder& decoder, Command& command) {
  FieldReader reader(decoder);
  reader(command.emplace<T>());
  return {};
}

// Decodes the fields of one command. The members of a braced list are evaluated in order.
Status decode_command(Decoder& d, uint8_t op, Command& command) {
  if (!d.ok()) return Status(ErrorCode::kCorruption, "a request ends before its commands do");
  switch (static_cast<Op>(op)) {
    case Op::kPut: {
      Put c;
      c.key = d.bytes();
      c.value = d.bytes();
      c.expiry = decode_expiry(d);
      c.condition = decode_condition(d, c.if_version);
      c.return_old = read_bool(d);
      command = c;
      return {};
    }
    case Op::kDelete: {
      Delete c;
      c.key = d.bytes();
      c.condition = decode_condition(d, c.if_version);
      c.return_old = read_bool(d);
      command = c;
      return {};
    }
    case Op::kIncrement: {
      Increment c;
      c.key = d.bytes();
      c.delta = d.zigzag();
      command = c;
      return {};
    }
    case Op::kIncrementFloat: {
      IncrementFloat c;
      c.key = d.bytes();
      c.delta = d.bytes();
      command = c;
      return {};
    }
    case Op::kAppend: {
      Append c;
      c.key = d.bytes();
      c.value = d.bytes();
      command = c;
      return {};
    }
    case Op::kSetRange: {
      SetRange c;
      c.key = d.bytes();
      c.offset = d.varint();
      c.value = d.bytes();
      command = c;
      return {};
    }
    case Op::kSetExpiry: {
      SetExpiry c;
      c.key = d.bytes();
      c.expiry = decode_expiry(d);
      c.only = d.u8();
      c.return_value = read_bool(d);
      command = c;
      return {};
    }
    case Op::kCopy: {
      Copy c;
      c.source = d.bytes();
      c.destination = d.bytes();
      c.replace = read_bool(d);
      c.remove_source = read_bool(d);
      command = c;
      return {};
    }
    case Op::kCompare:
    case Op::kCompareAndSkip: {
      Compare c;
      if (static_cast<Op>(op) == Op::kCompareAndSkip && (c.skips = d.u32()) == 0) d.fail();
      c.key = d.bytes();
      c.condition = decode_condition(d, c.if_version);
      command = c;
      return {};
    }
    case Op::kCompareSince:
      command = Compare{.key = d.bytes(), .condition = Condition::kIfAbsentSince, .if_version = d.id<Version>()};
      return {};
    case Op::kLook:
      return decode_fields<Look>(d, command);
    case Op::kOperation:
      return decode_fields<Operation>(d, command);
    case Op::kTxnStep:
      return decode_fields<TxnStep>(d, command);
    case Op::kUseKeyspace:
      return decode_fields<UseKeyspace>(d, command);
    case Op::kHashPut:
      return decode_fields<HashPut>(d, command);
    case Op::kHashDelete:
      return decode_fields<HashDelete>(d, command);
    case Op::kHashIncrement:
      return decode_fields<HashIncrement>(d, command);
    case Op::kSetBits:
      return decode_fields<SetBits>(d, command);
    case Op::kCombineBits:
      return decode_fields<CombineBits>(d, command);
    case Op::kRestore:
    case Op::kRestoreDocument: {
      Restore& c = command.emplace<Restore>();
      c.is_document = static_cast<Op>(op) == Op::kRestoreDocument;
      FieldReader reader(d);
      reader(c.key, from_zero(c.type), c.contents, c.replace);
      c.expiry = decode_expiry(d);
      return {};
    }
    case Op::kLoad:
    case Op::kLoadFragment:
      load_fields(command.emplace<Load>(Load{.is_fragment = static_cast<Op>(op) == Op::kLoadFragment}), FieldReader(d));
      return {};
    case Op::kLoadDocument:
      load_fields(command.emplace<Load>(Load{.is_document = true}), FieldReader(d));
      return {};
    case Op::kLoadAfterZeros: {
      Load& c = command.emplace<Load>(Load{.zeros = d.u32()});
      if (c.zeros == 0) d.fail();
      load_fields(c, FieldReader(d));
      return {};
    }
    case Op::kDeleteAll:
      command = DeleteAll{};
      return {};
    case Op::kDeleteRange:
      command = DeleteRange{.start = d.bytes(), .end = d.bytes()};
      return {};
    case Op::kExpireDue: {
      ExpireDue c;
      c.encoded_key = d.bytes();
      c.deadline = d.id<WallMillis>();
      command = c;
      return {};
    }
    case Op::kOpenSession:
    case Op::kOpenSessionOfKey: {
      OpenSession c;
      if (static_cast<Op>(op) == Op::kOpenSessionOfKey) c.key = d.bytes();
      c.client = d.u64();
      c.opened = WallMillis(d.varint());
      command = c;
      return {};
    }
    case Op::kCloseSession:
      command = CloseSession{.client = d.u64()};
      return {};
    case Op::kScript:
      command = Script{.key = d.bytes(), .user = d.bytes(), .bytes = d.bytes()};
      return {};
    case Op::kKillScript:
      command = KillScript{};
      return {};
    case Op::kEffects:
      command = Effects{.clock = d.id<WallMillis>(), .results = d.bytes()};
      return {};
    case Op::kControl:
      command = Control{.bytes = d.bytes()};
      return {};
    case Op::kShardChange:
      command = ShardChange{.bytes = d.bytes()};
      return {};
    case Op::kRun:
    case Op::kMixedRun:
    case Op::kLink:
      return Status(ErrorCode::kCorruption, "the mark of a run is not its last command");
    case Op::kOffer:
      return Status(ErrorCode::kCorruption, "the offer of a request is not its last command");
  }
  return Status(ErrorCode::kUnsupported,
                fmt::format("operation {} is not known to this version; upgrade this node", op));
}

// The members of the braced list are evaluated in order.
Origin read_origin(Decoder& decoder, uint8_t flags) {
  return {.node = NodeId(decoder.u32()), .number = decoder.u64(), .sees_log = (flags & kOriginIsBlind) == 0};
}

bool fits(const Branches& branches, std::span<const Command> commands) {
  if (!branches.any()) return branches.otherwise == 0;
  if (branches.otherwise > commands.size() || branches.compares > commands.size() - branches.otherwise) return false;
  const auto compares = commands.first(branches.compares);
  return std::all_of(compares.begin(), compares.end(), [](const Command& command) {
    return std::holds_alternative<Compare>(command) || std::holds_alternative<UseKeyspace>(command);
  });
}

bool may_use_offer(std::span<const Command> commands) {
  return commands.size() == 1 && std::holds_alternative<Operation>(commands.front());
}

bool is_valid_run(const DecodedRequest& run, uint8_t flags) {
  return (flags & ~(kHasKeyspace | kHasOrigin | kOriginIsBlind)) == 0 && !run.commands.empty() &&
         std::ranges::all_of(run.commands, fits_run);
}

bool is_valid_mixed_run(const WriteRequest& run) {
  return !run.all_or_nothing && run.session.client == 0 && run.offer == 0 && !run.commands.empty() &&
         run.commands.size() <= kMixedRunCommandsMax && run.mixed_run->firm_commands <= run.commands.size() &&
         std::ranges::all_of(run.commands, fits_mixed_run);
}

bool is_valid_link(const WriteRequest& link) {
  return link.session.client == 0 && link.offer == 0 && !link.commands.empty();
}

bool is_mark(Op op) { return op == Op::kRun || op == Op::kOffer || op == Op::kMixedRun || op == Op::kLink; }

void append_mark(Encoder& encoder, const WriteRequest& request) {
  encoder.u8(static_cast<uint8_t>(request.link ? Op::kLink : Op::kMixedRun));
  if (request.link) {
    encoder.u32(request.link->chain);
    encoder.u32(request.link->place);
    encoder.u8(request.link->is_last ? 1 : 0);
    encoder.u8(request.mixed_run ? 1 : 0);
  }
  if (request.mixed_run) encoder.u16(static_cast<uint16_t>(request.mixed_run->firm_commands));
}

// The last operation of a request may say something about the others.
void decode_mark(Decoder& decoder, Op op, uint8_t flags, DecodedRequest& request) {
  if (op == Op::kLink) {
    request.link = ChainLink{.chain = decoder.u32(), .place = decoder.u32(), .is_last = read_bool(decoder)};
    if (!is_valid_link(request.view())) decoder.fail();
    if (!read_bool(decoder)) return;
  }
  if (op == Op::kMixedRun || op == Op::kLink) {
    request.mixed_run = MixedRun{.firm_commands = decoder.u16()};
    if (!is_valid_mixed_run(request.view())) decoder.fail();
    return;
  }
  request.is_run = op == Op::kRun;
  if (!request.is_run) request.offer = decoder.varint();
  const bool is_valid =
      request.is_run ? is_valid_run(request, flags) : request.offer != 0 && may_use_offer(request.commands);
  if (!is_valid) decoder.fail();
}

// Decodes a request without its size field.
Status decode_request(std::string_view body, DecodedRequest& request) {
  Decoder decoder(body);
  request.commands.clear();
  request.session = {};
  const uint8_t flags = decoder.u8();
  request.version = kFlagsVersions[flags];
  request.all_or_nothing = (flags & kAllOrNothing) != 0;
  if ((flags & kHasSession) != 0) {
    request.session.client = decoder.u64();
    request.session.sequence = decoder.varint();
  }
  request.keyspace = {};
  if ((flags & kHasKeyspace) != 0) {
    request.keyspace = read_keyspace(decoder);
    if (request.keyspace.is_default()) decoder.fail();
  }
  request.branches = {};
  if ((flags & kHasBranches) != 0) {
    request.branches.compares = static_cast<uint32_t>(decoder.count());
    request.branches.otherwise = static_cast<uint32_t>(decoder.count());
    if (!request.branches.any()) decoder.fail();
  }
  request.trace.reset();
  if ((flags & kHasTrace) != 0) request.trace = read_trace(decoder);
  const uint64_t count = decoder.count();
  if (count > kCommandsPerRequestMax + 2) return too_many_commands(count, kCommandsPerRequestMax);
  if (request.commands.capacity() > kCommandsKept) [[unlikely]]
    request.commands = std::vector<Command>();
  request.commands.resize(count);
  request.has_scripts = request.is_run = false;
  request.offer = 0;
  request.mixed_run.reset();
  request.link.reset();
  for (Command& command : request.commands) {
    const uint8_t op = decoder.u8();
    request.version = std::max(request.version, kOperationVersions[op]);
    if (is_mark(static_cast<Op>(op)) && &command == &request.commands.back()) {
      request.commands.pop_back();
      decode_mark(decoder, static_cast<Op>(op), flags, request);
      break;
    }
    FLUX_RETURN_IF_ERROR(decode_command(decoder, op, command));
    if (!decoder.ok()) break;
    if (is_of_scripts(command)) request.has_scripts = true;
    if (op == static_cast<uint8_t>(Op::kLook) || op == static_cast<uint8_t>(Op::kRestore)) {
      request.version = std::max(request.version, inner_version_of(command));
    }
  }
  if (request.has_scripts != ((flags & kHasScripts) != 0)) decoder.fail();
  if (!fits(request.branches, request.commands)) decoder.fail();
  request.origin.reset();
  if ((flags & kHasOrigin) != 0) {
    request.origin = read_origin(decoder, flags);
  } else if ((flags & kOriginIsBlind) != 0) {
    decoder.fail();
  }
  return decoder.finish("a request");
}

}  // namespace

WriteRequest for_version_1(WriteRequest request, std::vector<Command>& memory) {
  memory.assign(request.commands.begin(), request.commands.end());
  for (Command& command : memory) {
    auto* const guard = std::get_if<Compare>(&command);
    if (guard != nullptr && guard->condition == Condition::kIfAbsentSince) guard->condition = Condition::kIfAbsent;
  }
  request.commands = memory;
  return request;
}

bool read_bool(Decoder& decoder) {
  const uint8_t value = decoder.u8();
  if (value > 1) decoder.fail();
  return value == 1;
}

void append_keyspace(Encoder& encoder, KeyspaceRef keyspace) {
  encoder.id(keyspace.id);
  encoder.u8(static_cast<uint8_t>(keyspace.kind));
}

void append_trace(Encoder& encoder, const TraceContext& trace) {
  encoder.raw({reinterpret_cast<const char*>(trace.trace.data()), trace.trace.size()});
  encoder.u64(trace.span);
}

TraceContext read_trace(Decoder& decoder) {
  TraceContext trace;
  const std::string_view id = decoder.raw(trace.trace.size());
  std::copy(id.begin(), id.end(), trace.trace.begin());
  trace.span = decoder.u64();
  return trace;
}

std::optional<TraceContext> trace_of(std::string_view request) {
  if (request.size() <= kSizeBytes || (static_cast<uint8_t>(request[kSizeBytes]) & kHasTrace) == 0) return std::nullopt;
  DecodedRequest decoded;
  return take_request(request, decoded).ok() ? decoded.trace : std::nullopt;
}

KeyspaceRef read_keyspace(Decoder& decoder) {
  const auto id = decoder.id<KeyspaceId>();
  const auto kind = static_cast<KeyspaceKind>(decoder.u8());
  const bool known = kind == KeyspaceKind::kHash || kind == KeyspaceKind::kRange;
  const KeyspaceRef keyspace{.id = id, .kind = kind};
  if (!known || id == KeyspaceId() || id > kKeyspaceIdMax || (keyspace.is_default() && keyspace != KeyspaceRef())) {
    decoder.fail();
    return {};
  }
  return keyspace;
}

Status append_request(std::string& out, const WriteRequest& request) {
  if (request.commands.empty()) return Status(ErrorCode::kInvalidArgument, "a request has no command");
  if (request.commands.size() > kCommandsPerRequestMax) [[unlikely]] {
    const size_t count = count_without_frame(request.commands);
    if (count > kCommandsPerRequestMax) return too_many_commands(count, kCommandsPerRequestMax);
  }
  if (!fits(request.branches, request.commands)) {
    return Status(ErrorCode::kInvalidArgument, "the comparisons of a transaction are not its first commands");
  }
  if (request.mixed_run && !is_valid_mixed_run(request)) return invalid_argument("the request cannot be a mixed run");
  if (request.link && !is_valid_link(request)) return invalid_argument("the request cannot be a link of a chain");
  const size_t start = out.size();
  Encoder encoder(out);
  encoder.u32(0);
  const bool in_session = request.session.client != 0;
  const bool elsewhere = !request.keyspace.is_default();
  encoder.u8(static_cast<uint8_t>((request.all_or_nothing ? kAllOrNothing : 0) | (in_session ? kHasSession : 0) |
                                  (elsewhere ? kHasKeyspace : 0) | (request.branches.any() ? kHasBranches : 0) |
                                  (request.trace ? kHasTrace : 0)));
  if (in_session) {
    encoder.u64(request.session.client);
    encoder.varint(request.session.sequence);
  }
  if (elsewhere) append_keyspace(encoder, request.keyspace);
  if (request.branches.any()) {
    encoder.varint(request.branches.compares);
    encoder.varint(request.branches.otherwise);
  }
  if (request.trace) append_trace(encoder, *request.trace);
  const bool has_offer = request.offer != 0 && may_use_offer(request.commands);
  encoder.varint(request.commands.size() + (has_offer || request.mixed_run || request.link ? 1 : 0));
  Status status;
  for (const Command& command : request.commands) {
    status = check_limits(command);
    if (is_of_scripts(command)) {
      out[start + kSizeBytes] |= static_cast<char>(kHasScripts);
      if (in_session) status = invalid_argument("a script cannot run in a session");
    }
    if (!status.ok()) break;
    encode_command(encoder, command);
    if (const size_t bytes = out.size() - start;
        bytes > kLargeRequestBytesMax &&
        (bytes > kLargeRequestBytesMax + kTxnWrapperBytes || !std::holds_alternative<TxnStep>(command))) {
      status = too_many_bytes(kLargeRequestBytesMax);
      break;
    }
  }
  if (!status.ok()) {
    out.resize(start);
    return status;
  }
  if (has_offer) encoder.u8(static_cast<uint8_t>(Op::kOffer)), encoder.varint(request.offer);
  if (request.mixed_run || request.link) append_mark(encoder, request);
  put_fixed_at(out.data() + start, static_cast<uint32_t>(out.size() - start - kSizeBytes));
  return {};
}

void append_bare_command(std::string& out, const Command& command) {
  Encoder encoder(out);
  encode_command(encoder, command);
}

Status decode_bare_commands(std::string_view bytes, std::vector<Command>& commands) {
  Decoder decoder(bytes);
  while (decoder.remaining() > 0) FLUX_RETURN_IF_ERROR(decode_command(decoder, decoder.u8(), commands.emplace_back()));
  return decoder.finish("a list of commands");
}

RunEncoder::RunEncoder(KeyspaceRef keyspace) {
  bytes_.reserve(1_KiB);
  Encoder encoder(bytes_);
  encoder.u32(0);
  encoder.u8(keyspace.is_default() ? 0 : kHasKeyspace);
  if (!keyspace.is_default()) append_keyspace(encoder, keyspace);
  count_at_ = bytes_.size();
  encoder.u8(0);
}

bool RunEncoder::add(const Command& command) {
  static_assert(kBytesMax <= std::min(kKeyBytesMax, kValueBytesMax), "no command of a run exceeds a limit");
  if (count_ == kCommandsMax) return false;
  const size_t before = bytes_.size();
  Encoder encoder(bytes_);
  encode_command(encoder, command);
  if (bytes_.size() > kBytesMax) return bytes_.resize(before), false;
  ++count_;
  return true;
}

std::string RunEncoder::finish() && {
  static_assert(kCommandsMax + 1 < 128, "the count has one byte");
  if (count_ > 1) bytes_.push_back(static_cast<char>(Op::kRun));
  bytes_[count_at_] = static_cast<char>(count_ > 1 ? count_ + 1 : 1);
  put_fixed_at(bytes_.data(), static_cast<uint32_t>(bytes_.size() - kSizeBytes));
  return std::move(bytes_);
}

WithOrigin::WithOrigin(std::string_view request, const Origin& origin) : middle(request.substr(kSizeBytes + 1)) {
  Encoder(tail).u32(static_cast<uint32_t>(origin.node.value()));
  Encoder(tail).u64(origin.number);
  const auto flags = static_cast<uint8_t>(request[kSizeBytes]);
  FLUX_CHECK((flags & kHasOrigin) == 0);
  Encoder(head).u32(static_cast<uint32_t>(request.size() + tail.size() - kSizeBytes));
  Encoder(head).u8(static_cast<uint8_t>(flags | kHasOrigin | (origin.sees_log ? 0 : kOriginIsBlind)));
}

void append_with_origin(std::string& out, std::string_view request, const Origin& origin) {
  const WithOrigin pieces(request, origin);
  out.append(pieces.head).append(pieces.middle).append(pieces.tail);
}

std::optional<Origin> take_origin(std::string_view& bytes) {
  Decoder decoder(bytes);
  const std::string_view request = decoder.raw(decoder.u32());
  bytes = decoder.ok() ? decoder.raw(decoder.remaining()) : std::string_view();
  const uint8_t flags = request.empty() ? 0 : static_cast<uint8_t>(request.front());
  if ((flags & kHasOrigin) == 0 || request.size() < kOriginBytes) return std::nullopt;
  Decoder origin(request.substr(request.size() - kOriginBytes));
  return read_origin(origin, flags);
}

bool erases_only(std::span<const Command> commands) {
  return std::all_of(commands.begin(), commands.end(), [](const Command& command) {
    if (const auto* operation = std::get_if<Operation>(&command)) return !operation->has(Operation::kGrows);
    return std::holds_alternative<Delete>(command) || std::holds_alternative<DeleteAll>(command) ||
           std::holds_alternative<SetExpiry>(command) ||  // it changes no value, and may delete the key
           std::holds_alternative<Compare>(command) || std::holds_alternative<DeleteRange>(command) ||
           std::holds_alternative<ExpireDue>(command) || std::holds_alternative<Look>(command) ||
           std::holds_alternative<HashDelete>(command) ||
           std::holds_alternative<OpenSession>(command) ||  // it is small, and deletes may need one
           std::holds_alternative<CloseSession>(command) || std::holds_alternative<Control>(command) ||
           std::holds_alternative<ShardChange>(command) || is_of_scripts(command) ||
           std::holds_alternative<UseKeyspace>(command) ||
           (std::holds_alternative<TxnStep>(command) && !std::get<TxnStep>(command).grows);
  });
}

bool is_for_clients(const Command& command) {
  return std::visit(
      Overloaded{
          [](const DeleteRange&) { return false; },
          [](const ExpireDue&) { return false; },
          [](const Effects&) { return false; },
          [](const Load&) { return false; },
          [](const Control&) { return false; },
          [](const ShardChange&) { return false; },
          [](const TxnStep&) { return false; },
          [](const OpenSession& c) { return c.opened == WallMillis(0); },  // the node that takes the request sets it
          [](const auto&) { return true; },
      },
      command);
}

Status take_request(std::string_view& bytes, DecodedRequest& request) {
  Decoder decoder(bytes);
  const std::string_view body = decoder.raw(decoder.u32());
  if (!decoder.ok()) return Status(ErrorCode::kCorruption, "the bytes end inside a request");
  bytes = decoder.raw(decoder.remaining());
  return decode_request(body, request);
}

Status decode_one_request(std::string_view bytes, DecodedRequest& request) {
  FLUX_RETURN_IF_ERROR(take_request(bytes, request));
  return bytes.empty() ? Status() : Status(ErrorCode::kCorruption, "there are bytes after the request");
}

Status decode_commands(std::string_view bytes, std::vector<Command>& commands) {
  for (DecodedRequest request; !bytes.empty();) {
    FLUX_RETURN_IF_ERROR(take_request(bytes, request));
    commands.insert(commands.end(), request.commands.begin(), request.commands.end());
  }
  return {};
}

}  // namespace flux::api
