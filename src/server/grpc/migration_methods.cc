// fluxkv.v1.Migration (proto/fluxkv/v1/migration.proto).
#include <fluxkv/v1/migration.pb.h>
#include <fmt/core.h>

#include <algorithm>
#include <deque>
#include <map>
#include <memory>

#include "acl/commands.h"
#include "api/elements.h"
#include "api/key_text.h"
#include "api/limits.h"
#include "api/slot.h"
#include "base/entropy.h"
#include "server/grpc/convert.h"
#include "server/grpc/services.h"
#include "server/listing.h"

namespace flux::server::grpc {
namespace {

using rpc::Call;
using rpc::CallPtr;

// A value that changes while its pieces are read begins anew, so many times.
constexpr int kPieceAttemptsMax = 3;

// A value that is too large for one read.
struct Pieces {
  std::string cursor;
  uint32_t next = 0;
  Version version;  // of the value, at its first piece
  int attempts = 0;
};

struct SlotScan {
  CallPtr call;
  api::KvService& kv;
  ListRequest list;
  std::deque<std::string> unsent;     // the keys of the last page whose values the page has not had
  std::optional<Pieces> pieces = {};  // of the first of them
};

// The value of `item` is that of api::Aspect::kContents, or a piece of it.
proto::KeyValue message_of(std::string_view key, const api::Item& item, WallMillis clock) {
  proto::KeyValue message;
  message.set_key(key.data(), key.size());
  set_item(message, item, clock);
  if (item.type == api::ValueType::kString) return message;
  message.clear_value();
  message.set_type(std::string(api::name_of(item.type)));
  for (Decoder contents(item.value); contents.remaining() > 0;) {
    const std::string_view text = contents.bytes();
    if (item.type != api::ValueType::kHash) {
      message.add_elements()->assign(text);
    } else if (contents.remaining() > 0) {
      proto::Field& field = *message.add_fields();
      field.mutable_name()->assign(text);
      field.mutable_value()->assign(contents.bytes());
    } else {
      Decoder times(text);
      for (proto::Field& field : *message.mutable_fields()) field.set_expires_ms(times.varint());
    }
  }
  return message;
}

// Returns whether the scan is done with the key.
Result<bool> send_piece(SlotScan& scan, std::string_view key, const api::ReadReply& reply) {
  Pieces& pieces = *scan.pieces;
  if (reply.status.ok() && !reply.items[0].found) return true;
  FLUX_RETURN_IF_ERROR(reply.status);
  api::Item item = reply.items[0];
  if (pieces.next > 0 && item.version != pieces.version) {
    pieces = {.attempts = pieces.attempts + 1};
    if (pieces.attempts < kPieceAttemptsMax) return false;
    return Status(ErrorCode::kPrecondition, "the large value keeps changing; stop its writers and scan its slot again");
  }
  Decoder answer(item.value);
  pieces.cursor = answer.bytes();
  pieces.version = item.version;
  item.value = answer.raw(answer.remaining());
  proto::KeyValue message = message_of(key, item, reply.clock);
  message.set_piece(pieces.next++);
  message.set_has_more(!pieces.cursor.empty());
  send(*scan.call, message);
  return pieces.cursor.empty();
}

Result<bool> send_value(SlotScan& scan, std::string_view key, const api::ReadReply& reply) {
  // FLUX.SCAN shows only the values of strings.
  if (reply.status.ok() && reply.items[0].found && reply.items[0].type != api::ValueType::kString) {
    FLUX_RETURN_IF_ERROR(
        context_of(*scan.call)
            .principal->check(
                {.command = acl::find_command("dump"), .database = api::kDefaultKeyspaceName, .keys = {&key, 1}}));
  }
  if (scan.pieces) return send_piece(scan, key, reply);
  if (reply.status.code() == ErrorCode::kTooLarge) return scan.pieces.emplace(), false;
  FLUX_RETURN_IF_ERROR(reply.status);
  if (reply.items[0].found) send(*scan.call, message_of(key, reply.items[0], reply.clock));
  return true;
}

void read_slots_page(const std::shared_ptr<SlotScan>& scan);

// Sends the unsent values of a page one by one, and goes on with the next page.
void finish_slots_page(const std::shared_ptr<SlotScan>& scan) {
  if (scan->unsent.empty()) {
    if (scan->list.cursor.empty()) return scan->call->finish();
    return scan->call->when_writable([scan] { read_slots_page(scan); });
  }
  const std::string_view key = scan->unsent.front();
  const api::Query query =
      scan->pieces ? api::Query{api::Aspect::kPiece, scan->pieces->cursor} : api::Query{api::Aspect::kContents};
  api::ReadRequest read{.what = api::GetRequest{.keys = {&key, 1}, .query = query}};
  scan->list.level.set_in(read);
  scan->kv.read(read, [scan, key](const api::ReadReply& reply) {
    const Result<bool> is_sent = send_value(*scan, key, reply);
    if (!is_sent.ok()) return fail(*scan->call, is_sent.status().with(api::key_text(key)));
    if (*is_sent) scan->unsent.pop_front(), scan->pieces.reset();
    scan->call->when_writable([scan] { finish_slots_page(scan); });
  });
}

Result<api::ValueType> collection_type_named(std::string_view name) {
  using enum api::ValueType;
  for (const api::ValueType type : {kHash, kList, kSet, kSortedSet, kStream, kBloom}) {
    if (name == api::name_of(type)) return type;
  }
  return invalid_argument("a key has an unknown type");
}

// The command points into `item` and `contents`.
Result<api::Command> command_to_set(const proto::KeyValue& item, std::string& contents) {
  FLUX_TRY(const api::Expiry expiry, expiry_of(item.ttl_ms(), false));
  if (item.type().empty()) return api::Command(api::Put{.key = item.key(), .value = item.value(), .expiry = expiry});
  FLUX_TRY(const api::ValueType type, collection_type_named(item.type()));
  if (type == api::ValueType::kHash ? !item.elements().empty() : !item.fields().empty()) {
    return invalid_argument("a hash must have only fields, and another collection only elements");
  }
  Encoder out(contents);
  for (const proto::Field& field : item.fields()) out.bytes(field.name()), out.bytes(field.value());
  for (const std::string& element : item.elements()) out.bytes(element);
  if (std::ranges::any_of(item.fields(), [](const proto::Field& field) { return field.expires_ms() != 0; })) {
    std::string times;
    for (const proto::Field& field : item.fields()) Encoder(times).varint(field.expires_ms());
    out.bytes(times);
  }
  return api::Command(
      api::Restore{.key = item.key(), .type = type, .contents = contents, .expiry = expiry, .replace = true});
}

// Turns the command that would set a whole key into that of one piece.
api::Load as_piece(const api::Command& whole, const proto::KeyValue& item, uint64_t attempt, WallMillis now) {
  const auto* const restore = std::get_if<api::Restore>(&whole);
  return {.key = item.key(),
          .mode = api::Load::Mode::kReplace,
          .type = restore != nullptr ? restore->type : api::ValueType::kString,
          .is_last = !item.has_more(),
          .piece = item.piece(),
          .attempt = attempt,
          .deadline = item.ttl_ms() != 0 ? std::optional(now + item.ttl_ms()) : std::nullopt,
          .contents = restore != nullptr ? restore->contents : item.value()};
}

// A leader holds a piece neither to a quota nor to a unique index, because a restore sends the same command.
// `value_bytes`: of this piece and the earlier ones.
Status check_piece(const api::AdminService& admin, const api::Load& piece, uint64_t value_bytes) {
  for (const api::QuotaUse& quota : admin.quotas()) {
    if (quota.keyspace != api::kDefaultKeyspaceName) continue;
    const bool is_full = quota.is_full() && !quota.evicts;
    if (!is_full && (quota.limit.bytes == 0 || value_bytes <= quota.limit.bytes)) continue;
    return {ErrorCode::kOutOfMemory, fmt::format("the quota of keyspace {0} has no room for the value; delete keys, or "
                                                 "raise it with 'fluxctl quota set {0}'",
                                                 quota.keyspace)};
  }
  for (const auto indexes = admin.indexes(); const auto& [id, index] : *indexes) {
    const api::ValueType indexed =
        index.source == api::IndexSource::kHash ? api::ValueType::kHash : api::ValueType::kString;
    const bool is_covered = index.keyspace.is_default() && index.has_prefix_of(piece.key);
    if (piece.type != indexed || !is_covered || !index.has_unique_field()) continue;
    return {
        ErrorCode::kPrecondition,
        fmt::format(
            "the unique index {} covers the key {}, so it cannot come in pieces; send it whole, or with HSET or SET",
            api::key_text(index.name), api::key_text(piece.key))};
  }
  return {};
}

void read_slots_page(const std::shared_ptr<SlotScan>& scan) {
  // The user may have lost this right since the page before.
  static const acl::CommandId kScanCommand = acl::find_command("flux.scan");
  const std::string_view all;
  if (!may(*scan->call, {.command = kScanCommand,
                         .database = api::kDefaultKeyspaceName,
                         .keys = {&all, 1},
                         .access = acl::kReads,
                         .are_prefixes = true}))
    return;
  list_page(
      scan->kv, scan->list,
      [scan](const api::Item& item, WallMillis clock) {
        if (item.type == api::ValueType::kString && item.omitted_bytes == 0) {
          send(*scan->call, message_of(item.key, item, clock));
        } else {
          scan->unsent.emplace_back(item.key);
        }
        return item.key.size() + item.value.size();
      },
      [scan](const Result<std::string>& cursor) {
        if (!cursor.ok()) return fail(*scan->call, cursor.status());
        scan->list.cursor = *cursor;
        finish_slots_page(scan);
      });
}

void scan_slots(const proto::MigrationScanRequest& request, const LoopServices& services, const CallPtr& call) {
  const uint32_t end = request.hash_end() == 0 ? api::kSlotCount : request.hash_end();
  if (end > api::kSlotCount || request.hash_start() >= end) {
    return fail(*call, Status(ErrorCode::kInvalidArgument,
                              "hash_start must be less than hash_end, and hash_end at most 16384"));
  }
  context_of(*call).line.add_details(fmt::format("slots {} to {}, by Migration.Scan", request.hash_start(), end - 1));
  read_slots_page(std::make_shared<SlotScan>(
      SlotScan{.call = call,
               .kv = *services.kv,
               .list = {.range = {.start = api::slot_start(static_cast<uint16_t>(request.hash_start())),
                                  .end = api::slot_start(static_cast<uint16_t>(end))},
                        .keys_max = api::kScanKeysMax}}));
}

// Writes the keys of a stream in requests of many keys. The client can send more while one of them is under way.
class BatchSet final : public rpc::Receiver {
 public:
  BatchSet(const LoopServices& services, Call& call) : services_(services), call_(call) {
    context_of(call).is_stream = true;
    context_of(call).line.add_details("by Migration.BatchSet");
  }

  void on_message(std::string_view message) override {
    proto::KeyValue& item = items_.emplace_back();
    if (!item.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      return fail(call_, Status(ErrorCode::kInvalidArgument, "a message of the stream is not a KeyValue"));
    }
    bytes_ += message.size();
    // Items gather only while others are being written.
    if (!is_writing_) return write();
    if (bytes_ >= api::kEntryBytesTarget || items_.size() >= kItemsMax) call_.pause_messages();
  }

  void on_end() override {
    ended_ = true;
    if (!is_writing_) write();
  }

 private:
  static constexpr size_t kItemsMax = 1000;

  void write() {
    if (items_.empty()) {
      discard_incomplete();
      proto::BatchSetResponse response;
      response.set_count(count_);
      return answer(call_, response);
    }
    std::vector<api::Command> commands;
    std::deque<std::string> contents;
    for (const proto::KeyValue& item : items_) {
      const Result<api::Command> command = command_to_set(item, contents.emplace_back());
      if (!command.ok()) return fail(call_, command.status());
      commands.push_back(*command);
    }
    api::WriteRequest request{.commands = commands};
    if (!prepare(call_, request, {})) return;
    // The rights are those for the whole key.
    std::vector<bool> are_pieces;
    for (const proto::KeyValue& item : items_) {
      api::Command& command = commands[are_pieces.size()];
      are_pieces.push_back(item.piece() != 0 || item.has_more());
      if (!are_pieces.back()) continue;
      if (item.piece() == 0) attempt_ = random_id(), incomplete_[item.key()] = 0;
      const api::Load piece = as_piece(command, item, attempt_, services_.loop->wall_now());
      const Status fits = check_piece(*services_.admin, piece, incomplete_[item.key()] += piece.contents.size());
      if (!fits.ok()) return discard_incomplete(), fail(call_, fits);
      if (piece.is_last) incomplete_.erase(item.key());
      command = piece;
    }
    is_writing_ = true;
    services_.kv->write(request, [this, kept = CallPtr(&call_), are_pieces](const api::WriteReply& reply) {
      is_writing_ = false;
      if (!reply.status.ok()) return fail(call_, reply.status);
      for (size_t i = 0; i < std::min(reply.results.size(), are_pieces.size()); ++i) {
        const api::CommandResult& result = reply.results[i];
        if (result.code != ErrorCode::kOk) return fail(call_, Status(result.code, result.value));
        const auto outcome =
            are_pieces[i] ? static_cast<api::Load::Outcome>(result.integer) : api::Load::Outcome::kStored;
        if (outcome == api::Load::Outcome::kBroken)
          return fail(call_, invalid_argument("the pieces of a value must follow each other, from 0 on"));
        if (outcome == api::Load::Outcome::kStored) ++count_;
      }
      if (!items_.empty() || ended_) write();
      call_.resume_messages();
    });
    items_.clear();
    bytes_ = 0;
  }

  // A key that is deleted during its scan has no last piece. A piece that has expired erases the earlier ones.
  void discard_incomplete() {
    for (const auto& [key, bytes] : std::exchange(incomplete_, {})) {
      const api::Command discard = api::Load{.key = key, .is_last = false, .deadline = WallMillis(0)};
      services_.kv->write({.commands = {&discard, 1}}, [](const api::WriteReply&) {});
    }
  }

  const LoopServices& services_;
  Call& call_;  // owns this object
  std::vector<proto::KeyValue> items_;
  size_t bytes_ = 0;
  uint64_t count_ = 0;
  uint64_t attempt_ = 0;                        // of the newest value that comes in pieces
  std::map<std::string, uint64_t> incomplete_;  // the bytes of the keys whose last pieces have not come
  bool is_writing_ = false;
  bool ended_ = false;
};

}  // namespace

void add_migration_methods(Methods& methods, const LoopServices& services) {
  methods.add("/fluxkv.v1.Migration/Scan", {"flux.scan", counted_line("export/keys"), kAddsNothing},
              method(services, scan_slots));
  const auto receive = [&services](Call& call) { return std::make_unique<BatchSet>(services, call); };
  methods.add("/fluxkv.v1.Migration/BatchSet", {kRightsOfRequest, counted_line("import/keys"), kAddsData},
              {.take = nullptr, .receive = receive});
}

}  // namespace flux::server::grpc
