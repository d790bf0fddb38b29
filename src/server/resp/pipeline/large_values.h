// The large values that the clients of one loop have yet to read. Replies with the same value share its bytes, and the
// node's budget counts them once.
//
// Belongs to that loop.
#pragma once

#include <memory>
#include <vector>

#include "api/kv_service.h"
#include "base/byte_budget.h"

namespace flux::server::resp {

class LargeValues {
 public:
  struct Held {
    explicit Held(ByteBudget* budget) : share(budget) {}
    std::shared_ptr<const api::SharedValues> memory;
    api::Item item;  // points into `memory`
    ByteShare share;
  };

  // Returns the held value that equals the only one of an answer, if there is one.
  std::shared_ptr<const Held> find(const api::ReadReply& answer) {
    std::erase_if(held_, [](const auto& each) { return each.expired(); });
    for (const std::weak_ptr<const Held>& each : held_) {
      std::shared_ptr<const Held> other = each.lock();
      const auto is_equal = [&](const api::Item& item) {
        return other->item.version == item.version && other->item.value == item.value;
      };
      if (answer.items.size() == 1 && is_equal(answer.items.front())) return other;
    }
    return nullptr;
  }

  // Returns the value of an answer with one item, or an equal one that is held already. Null for other answers.
  std::shared_ptr<const Held> hold(const api::ReadReply& answer, ByteBudget* budget) {
    if (answer.items.size() != 1 || !answer.shared->has(answer.items.front().value)) return nullptr;
    const api::Item& item = answer.items.front();
    if (std::shared_ptr<const Held> other = find(answer)) return other;
    auto held = std::make_shared<Held>(budget);
    held->memory = answer.shared;
    held->item = item;
    held->share.set(item.value.size());
    held_.push_back(held);
    return held;
  }

 private:
  std::vector<std::weak_ptr<const Held>> held_;
};

}  // namespace flux::server::resp
