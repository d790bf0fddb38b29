// fluxkv.v1.Migration (proto/fluxkv/v1/migration.proto).
#include <fluxkv/v1/migration.pb.h>

#include <algorithm>
#include <memory>

#include <deque>
#include "acl/commands.h"

#include "api/elements.h"
#include "api/key_text.h"
#include "api/limits.h"
#include "api/slot.h"
#include "server/grpc/convert.h"
#include "server/grpc/services.h"
#include "server/listing.h"

namespace flux::server::grpc {
namespace {

using rpc::Call;
using rpc::CallPtr;

struct SlotScan {
  CallPtr call;
  api::KvService& kv;
  ListRequest list;
  std::deque<std::string> collections;  // the keys of the last page whose contents are not sent yet
};

// The value of `item` is that of api::Aspect::kContents.
void send_contents(Call& call, std::string_view key, const api::Item& item, WallMillis clock) {
  proto::KeyValue message;
  message.set_key(key.data(), key.size());
  set_item(message, item, clock);
  if (item.type == api::ValueType::kString) return send(call, message);
  message.clear_value();
  message.set_type(std::string(api::name_of(item.type)));
  for (Decoder contents(item.value); contents.remaining() > 0;) {
    if (item.type == api::ValueType::kHash) {
      proto::Field& field = *message.add_fields();
      field.mutable_name()->assign(contents.bytes());
      field.mutable_value()->assign(contents.bytes());
    } else {
      message.add_elements()->assign(contents.bytes());
    }
  }
  send(call, message);
}

void read_slots_page(const std::shared_ptr<SlotScan>& scan);

// Sends the collections of a page one by one, and goes on with the next page.
void finish_slots_page(const std::shared_ptr<SlotScan>& scan) {
  if (scan->collections.empty()) {
    if (scan->list.cursor.empty()) return scan->call->finish();
    return scan->call->when_writable([scan] { read_slots_page(scan); });
  }
  const std::string_view key = scan->collections.front();
  api::ReadRequest read{.what = api::GetRequest{.keys = {&key, 1}, .query = {api::Aspect::kContents}}};
  scan->list.level.set_in(read);
  scan->kv.read(read, [scan, key](const api::ReadReply& reply) {
    if (!reply.status.ok()) return fail(*scan->call, reply.status.with(api::key_text(key)));
    if (reply.items[0].found) send_contents(*scan->call, key, reply.items[0], reply.clock);
    scan->collections.pop_front();
    scan->call->when_writable([scan] { finish_slots_page(scan); });
  });
}

Result<api::ValueType> collection_type_named(std::string_view name) {
  using enum api::ValueType;
  for (const api::ValueType type : {kHash, kList, kSet, kSortedSet, kStream}) {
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
  return api::Command(
      api::Restore{.key = item.key(), .type = type, .contents = contents, .expiry = expiry, .replace = true});
}

void read_slots_page(const std::shared_ptr<SlotScan>& scan) {
  // The user may have lost this right since the page before.
  static const acl::CommandId kScanCommand = acl::find_command("flux.scan");
  const std::string_view all;
  if (!may(*scan->call, {.command = kScanCommand, .keys = {&all, 1}, .access = acl::kReads, .are_prefixes = true}))
    return;
  list_page(
      scan->kv, scan->list,
      [scan](const api::Item& item, WallMillis clock) {
        if (item.type == api::ValueType::kString) {
          send_contents(*scan->call, item.key, item, clock);
        } else {
          scan->collections.emplace_back(item.key);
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
    is_writing_ = true;
    services_.kv->write(request, [this, kept = CallPtr(&call_), size = items_.size()](const api::WriteReply& reply) {
      is_writing_ = false;
      if (!reply.status.ok()) return fail(call_, reply.status);
      for (const api::CommandResult& result : reply.results) {
        if (result.code != ErrorCode::kOk) return fail(call_, Status(result.code, result.value));
      }
      count_ += size;
      if (!items_.empty() || ended_) write();
      call_.resume_messages();
    });
    items_.clear();
    bytes_ = 0;
  }

  const LoopServices& services_;
  Call& call_;  // owns this object
  std::vector<proto::KeyValue> items_;
  size_t bytes_ = 0;
  uint64_t count_ = 0;
  bool is_writing_ = false;
  bool ended_ = false;
};

}  // namespace

void add_migration_methods(rpc::Methods& methods, const LoopServices& services) {
  methods.emplace("/fluxkv.v1.Migration/Scan", method(services, scan_slots));
  methods.emplace("/fluxkv.v1.Migration/BatchSet", rpc::Method{.take = nullptr, .receive = [&services](Call& call) {
                                                                 return std::make_unique<BatchSet>(services, call);
                                                               }});
}

}  // namespace flux::server::grpc
