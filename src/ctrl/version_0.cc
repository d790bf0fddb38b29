#include "ctrl/version_0.h"

#include <string>
#include <vector>

namespace flux::ctrl {
namespace {

constexpr uint8_t kAddNodeNumber = 8;
constexpr uint8_t kAnnounceNodeNumber = 20;

// Copies a document field by field, and gives its node records the layout of version 1.
class Transcoder {
 public:
  explicit Transcoder(std::string_view bytes) : in_(bytes), out_(1, static_cast<char>(kFormat)) {
    if (in_.u8() != kFormat) in_.fail();
  }

  template <typename T>
  T read() {
    T value{};
    FieldReader reader(in_);
    reader(value);
    return value;
  }
  void write(const auto& value) { append_fields(out_, value); }
  template <typename T>
  T copy() {
    T value = read<T>();
    write(value);
    return value;
  }
  void copy_node_record() {
    api::NodeRecord record{.id = read<NodeId>(), .name = read<std::string>()};
    for (const auto protocol :
         {api::protocol::kPeer, api::protocol::kResp, api::protocol::kHttp, api::protocol::kWire}) {
      if (const std::string_view address = in_.bytes(); !address.empty()) record.addresses.emplace(protocol, address);
    }
    write(record);
  }
  bool ok() const { return in_.ok(); }
  // Copies the rest as it is.
  Result<std::string> finish(std::string_view what) {
    out_.append(in_.raw(in_.remaining()));
    FLUX_RETURN_IF_ERROR(in_.finish(what));
    return std::move(out_);
  }

 private:
  Decoder in_;
  std::string out_;
};

Result<std::string> transcode_delta(std::string_view bytes) {
  Transcoder delta(bytes);
  delta.copy<ConfigNum>();
  for (auto nodes = delta.copy<uint64_t>(); nodes > 0 && delta.ok(); --nodes) {
    delta.copy_node_record();
    delta.copy<NodeState>();
    delta.copy<uint32_t>();  // cores
    delta.copy<bool>();      // announced
  }
  return delta.finish("a configuration of version 0");
}

// Copies the fields before the body of a command. Returns whether the body begins with a node record.
bool copy_command_head(Transcoder& command) {
  command.copy<ConfigNum>();
  const auto number = command.copy<uint8_t>();
  return number == kAddNodeNumber || number == kAnnounceNodeNumber;
}

}  // namespace

Result<Command> decode_version_0_command(std::string_view bytes) {
  Transcoder transcoder(bytes);
  if (copy_command_head(transcoder)) transcoder.copy_node_record();
  FLUX_TRY(const std::string transcoded, transcoder.finish("a controller command of version 0"));
  FLUX_TRY(Command command, decode_command(transcoded));
  if (version_needed(command) == kVersion0) return command;
  return Status(ErrorCode::kCorruption, "version 0 has no such controller command");
}

Result<State> decode_version_0_state(std::string_view bytes) {
  Transcoder state(bytes);
  FLUX_TRY(const std::string oldest, transcode_delta(state.read<std::string_view>()));
  state.write(oldest);
  for (auto deltas = state.copy<uint64_t>(); deltas > 0; --deltas) {
    FLUX_TRY(const std::string delta, transcode_delta(state.read<std::string_view>()));
    state.write(delta);
  }
  FLUX_TRY(const std::string transcoded, state.finish("a controller state of version 0"));
  return decode_state(transcoded);
}

std::optional<ClusterVersion> layout_of_command(std::string_view bytes) {
  if (Transcoder command(bytes); !copy_command_head(command)) return std::nullopt;
  if (decode_command(bytes).ok()) return kVersion1;
  if (decode_version_0_command(bytes).ok()) return kVersion0;
  return std::nullopt;
}

}  // namespace flux::ctrl
