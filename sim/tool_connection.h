// The connection of a backup tool to simulated nodes. The world runs while the tool waits.
#pragma once

#include "backup/connection.h"
#include "node/node.h"
#include "world.h"

namespace flux::sim {

// `Hosts` has up(), loop() and node().
template <typename Hosts>
class ToolConnection final : public backup::Connection {
 public:
  // Runs the world for some time, or until the function returns true.
  using Wait = std::function<void(Micros, const std::function<bool()>&)>;
  ToolConnection(World& world, Hosts& hosts, std::function<size_t()> count, Wait wait, Rng rng)
      : world_(world), hosts_(hosts), count_(std::move(count)), wait_(std::move(wait)), rng_(rng) {}

  // Called before each call. An error is returned in its place.
  std::function<Status(std::string_view request)> before;
  size_t asked = 0;
  bool keeps_to_node = false;  // also if that fails

  Result<std::string> call(api::Tool tool, std::string_view request) override {
    if (before) FLUX_RETURN_IF_ERROR(before(request));
    Result<std::string> answer = call_node(asked % count_(), tool, request);
    if (backup::may_pass(answer.status().code()) && !keeps_to_node) ++asked;
    return answer;
  }
  MonoTime now() override { return world_.now(); }
  WallMillis wall_now() override { return world_.wall_now(); }
  void sleep(Micros time) override {
    const auto is_over = std::make_shared<bool>(false);
    world_.after(time, [is_over] { *is_over = true; });
    wait_(time + Millis(1), [&] { return *is_over; });
  }
  uint64_t entropy() override { return rng_.next(); }
  bool is_thread_safe() const override { return false; }

 private:
  Result<std::string> call_node(size_t i, api::Tool tool, std::string_view request) {
    if (!hosts_.up(i)) return Status(ErrorCode::kUnavailable, "the node is down");
    const auto answer = std::make_shared<std::optional<Result<std::string>>>();
    const auto is_late = std::make_shared<bool>(false);
    world_.at(
        world_.now() + Micros(50), hosts_.loop(i), [&hosts = hosts_, i, tool, bytes = std::string(request), answer] {
          hosts.node(i).admin(0).call(tool, bytes, [answer](Result<std::string> got) { *answer = std::move(got); });
        });
    constexpr Micros kTimeout = Millis(6'000);
    world_.after(kTimeout, [is_late] { *is_late = true; });
    wait_(kTimeout + Millis(1), [&] { return answer->has_value() || *is_late || !hosts_.up(i); });
    return answer->value_or(Status(ErrorCode::kOutcomeUnknown, "the node does not answer"));
  }

  World& world_;
  Hosts& hosts_;
  const std::function<size_t()> count_;
  const Wait wait_;
  Rng rng_;
};

}  // namespace flux::sim
