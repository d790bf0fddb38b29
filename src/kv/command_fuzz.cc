// Feeds any bytes to the decoders of entries and forwarded requests. Whatever can be decoded must encode to one form,
// which decodes to the same value. No command of a client may stop a state machine.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "api/read_codec.h"
#include "engine/memory/memory_engine.h"
#include "kv/entry_codec.h"
#include "kv/state_machine.h"
#include "types/table.h"

namespace {

using namespace flux;
using namespace flux::kv;

// Encodes one request; empty if it exceeds the limits for clients.
std::string spell(const api::DecodedRequest& request) {
  std::string out;
  const Status status = api::append_request(
      out, {.commands = request.commands, .all_or_nothing = request.all_or_nothing, .session = request.session});
  if (!status.ok()) return {};
  if (!request.origin) return out;
  std::string with_origin;
  api::append_with_origin(with_origin, out, *request.origin);
  return with_origin;
}

void round_trip(const api::DecodedRequest& request) {
  const std::string spelled = spell(request);
  if (spelled.empty()) return;
  FLUX_CHECK(api::check_request(spelled).ok());
  std::string entry;
  begin_entry(entry);
  entry += spelled;
  EntryReader reader(entry);
  api::DecodedRequest again;
  FLUX_CHECK(reader.next(again).ok());
  FLUX_CHECK(reader.done());
  FLUX_CHECK(again.commands.size() == request.commands.size());
  FLUX_CHECK(spell(again) == spelled);
  std::string_view left = spelled;
  FLUX_CHECK(api::take_origin(left) == request.origin);
  FLUX_CHECK(left.empty());
}

// Commands on bits and hashes, and queries, have encodings of their own inside. They are decoded only here.
void apply_to_some_keys(const api::DecodedRequest& request) {
  constexpr size_t kCommandsMax = 4;  // each may write the largest value
  const std::string long_field = "\1f\x50" + std::string(0x50, 'v');
  std::vector<api::Command> commands = {api::Put{.key = "a", .value = "text"},
                                        api::HashPut{.key = "b", .pairs = "\1f\1v"},
                                        api::HashPut{.key = "c", .pairs = long_field}};
  for (const api::Command& command :
       std::span(request.commands).first(std::min(request.commands.size(), kCommandsMax))) {
    const auto* const operation = std::get_if<api::Operation>(&command);
    if (operation != nullptr ? types::check(*operation).ok() : api::is_for_clients(command))
      commands.push_back(command);
  }
  std::string entry;
  begin_entry(entry);
  if (!api::append_request(entry, {.commands = commands, .keyspace = request.keyspace}).ok()) return;
  stamp_entry(entry, version_at(WallMillis(1000)));
  const auto memory = engine::make_memory_engine({});
  StateMachine machine(GroupId(1), *memory);
  FLUX_CHECK(machine.load().ok());
  const Entry first{
      .index = Index(1), .term = Term(1), .type = EntryType::kCommand, .data = SharedBytes(std::move(entry))};
  FLUX_CHECK(machine.apply(first, nullptr).ok());
  FLUX_CHECK(machine.write_changes().ok());
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  static_cast<void>(api::check_request(bytes).ok());
  EntryReader reader(bytes);
  api::DecodedRequest request;
  if (api::decode_one_request(bytes, request).ok()) apply_to_some_keys(request);
  if (reader.status().ok()) {
    while (!reader.done() && reader.next(request).ok()) round_trip(request);
  }
  api::WriteReply reply;
  if (!api::decode_results(bytes, reply).ok()) return 0;
  api::OwnedReadReply().assign(reply.results);
  std::string spelled;
  api::encode_results(spelled, reply);
  api::WriteReply again;
  FLUX_CHECK(api::decode_results(spelled, again).ok());
  std::string once_more;
  api::encode_results(once_more, again);
  FLUX_CHECK(once_more == spelled);
  return 0;
}
