#include "api/feed.h"

namespace flux::api {

Result<std::vector<Change>> read_changes(std::string_view bytes) {
  std::vector<Change> changes;
  Decoder decoder(bytes);
  FieldReader reader(decoder);
  while (decoder.ok() && decoder.remaining() > 0) reader(changes.emplace_back());
  FLUX_RETURN_IF_ERROR(decoder.finish("the changes of a feed"));
  return changes;
}

std::vector<Change> steps_of(const Change& change) {
  if (change.steps.empty()) return {change};
  std::vector<Change> steps = read_changes(change.steps).value();  // this process has encoded them
  for (Change& step : steps) step.key = change.key;
  return steps;
}

Status append_changes_of(std::string_view prefix, std::string_view changes, std::string& out) {
  Decoder decoder(changes);
  FieldReader reader(decoder);
  while (decoder.ok() && decoder.remaining() > 0) {
    const size_t begin = changes.size() - decoder.remaining();
    Change change;
    reader(change);
    const bool has_key = change.kind != ChangeKind::kClear && change.kind != ChangeKind::kTake;
    if (has_key && !decoded_key(change.key).starts_with(prefix)) continue;
    if (decoder.ok()) out.append(changes.substr(begin, changes.size() - decoder.remaining() - begin));
  }
  return decoder.finish("the changes of a feed");
}

std::string_view event_of(const Change& change) {
  const bool is_gone = change.kind == ChangeKind::kDelete;
  switch (change.cause) {
    case ChangeCause::kRename:
      return is_gone ? "rename_from" : "rename_to";
    case ChangeCause::kExpiry:
      return "expired";
    case ChangeCause::kHashDelete:
      return "hdel";
    case ChangeCause::kOperation:
      return change.event.substr(std::min<size_t>(change.event.size(), 1));
    default:
      break;
  }
  if (change.kind == ChangeKind::kClear || change.kind == ChangeKind::kTake) return {};
  if (is_gone) return "del";
  switch (change.cause) {
    case ChangeCause::kIncrement:
      return "incrby";
    case ChangeCause::kIncrementFloat:
      return "incrbyfloat";
    case ChangeCause::kAppend:
      return "append";
    case ChangeCause::kSetRange:
      return "setrange";
    case ChangeCause::kSetExpiry:
      return change.deadline ? "expire" : "persist";
    case ChangeCause::kCopy:
      return "copy_to";
    case ChangeCause::kHashPut:
      return "hset";
    case ChangeCause::kHashIncrement:
      return "hincrby";
    case ChangeCause::kHashIncrementFloat:
      return "hincrbyfloat";
    case ChangeCause::kSetBits:
      return "setbit";
    case ChangeCause::kRestore:
      return "restore";
    default:
      return "set";
  }
}

}  // namespace flux::api
