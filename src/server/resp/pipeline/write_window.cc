#include "server/resp/pipeline/write_window.h"

#include "base/probe.h"

namespace flux::server::resp {
namespace {

// The queue of a group holds this from three nodes and a gateway.
constexpr size_t kWindowBytes = 16_MiB;
constexpr Micros kEpoch = Millis(2'000);

}  // namespace

bool WriteWindow::is_full() const { return bytes_ >= waiting_budget(kWindowBytes); }

void WriteWindow::serve_waiting() {
  while (!waiting_.empty() && !is_full()) {
    Share& share = *waiting_.front();
    waiting_.pop_front();
    share.turn_bytes_ = std::max(share.awaited_bytes_, Share::small_bytes());
    share.add_up();
    loop_.post(std::exchange(share.task_, nullptr));
  }
  if (waiting_.empty() && epoch_timer_ != env::TimerId()) loop_.cancel(std::exchange(epoch_timer_, {}));
  if (waiting_.empty() || epoch_timer_ != env::TimerId()) return;
  epoch_timer_ = loop_.call_after(kEpoch, [this] {
    epoch_timer_ = {};
    ++epoch_;
    bytes_ = 0;
    serve_waiting();
  });
}

bool WriteWindow::Share::begin_turn() {
  if (turn_bytes_ != 0) return true;
  if (window_.is_full() || !window_.waiting_.empty()) return false;
  turn_bytes_ = small_bytes();
  return true;
}

void WriteWindow::Share::await(size_t bytes, env::Task task) {
  FLUX_PROBE("a write waits for those of other clients");
  awaited_bytes_ = bytes;
  task_ = std::move(task);
  place_ = window_.waiting_.insert(window_.waiting_.end(), this);
  window_.serve_waiting();
}

void WriteWindow::Share::add_up() {
  if (std::exchange(epoch_, window_.epoch_) == window_.epoch_) window_.bytes_ -= counted_;
  counted_ = (under_way_ > small_bytes() ? under_way_ : 0) + turn_bytes_;
  window_.bytes_ += counted_;
}

void WriteWindow::Share::count() {
  if (is_detached_) return;
  add_up();
  window_.serve_waiting();
}

void WriteWindow::Share::detach() {
  if (is_detached_) return;
  const env::Task dropped = std::exchange(task_, nullptr);
  if (dropped != nullptr) window_.waiting_.erase(place_);
  under_way_ = turn_bytes_ = 0;
  count();
  is_detached_ = true;
}

}  // namespace flux::server::resp
