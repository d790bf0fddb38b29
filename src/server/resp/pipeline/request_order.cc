#include "server/resp/pipeline/request_order.h"

#include "types/table.h"

namespace flux::server::resp {
namespace {

// A few bytes ask for thousands of keys, so a pipeline of such requests runs in parts.
constexpr int kWalksMax = 16;

}  // namespace

Touch touch_of(const Command& command, Arguments arguments) {
  if (command.publishes()) return {.is_message = true};
  Touch touch{.effect = command.effect,
              .walks = command.effect == Effect::kRead && command.first_key == 0,
              .wakes = command.wakes_waiters};
  // A call that only reads is sent as a read, although its command may write.
  const bool may_only_read = command.row != nullptr && command.row->reach != nullptr && command.takes(arguments);
  if (may_only_read && !types::parse(*command.row, arguments, {}, 0).writes()) return {.effect = Effect::kRead};
  // MOVE also writes the key in another database.
  if (command.first_key == 0 || command.has_movable_keys || command.may_need_preparing() ||
      (touch.effect != Effect::kReadValue && touch.effect != Effect::kWrite))
    return touch;
  const auto size = static_cast<int>(arguments.size());
  const int last = command.last_key < 0 ? size + command.last_key : command.last_key;
  touch.has_one_key = command.first_key < size && last < command.first_key + command.key_step;
  return touch;
}

Wait RequestOrder::wait_of(const Touch& touch, bool orders_groups) const {
  if (touch.effect == Effect::kNone) return Wait::kNone;
  if (touch.effect == Effect::kWrite) {
    if (reads_ > 0) return Wait::kEarlierReads;
    return touch.reads_afterwards && writes_ > 0 ? Wait::kEarlierWrites : Wait::kNone;
  }
  if (writes_ > 0) return Wait::kEarlierWrites;
  const bool has_too_many = (touch.walks && walks_ >= kWalksMax) || (orders_groups && reads_ > 0);
  return has_too_many ? Wait::kEarlierReads : Wait::kNone;
}

}  // namespace flux::server::resp
