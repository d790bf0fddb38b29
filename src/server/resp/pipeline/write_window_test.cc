// Goal: the connections of a loop have few bytes of writes under way together, and none of them waits for ever.
#include "server/resp/pipeline/write_window.h"

#include <gtest/gtest.h>

#include <deque>

#include "env/testing/fake_net.h"

namespace flux::server::resp {
namespace {

class Window : public ::testing::Test {
 protected:
  Window() {
    for (size_t client = 0; client < 4; ++client) shares.emplace_back(window);
  }
  void TearDown() override {
    for (WriteWindow::Share& share : shares) share.detach();
  }
  void write(size_t client, size_t bytes) {
    WriteWindow::Share& share = shares[client];
    if (!share.admits(bytes)) return share.await(bytes, [this, client, bytes] { write(client, bytes); });
    begun += std::to_string(client);
    share.set_under_way(bytes);
    share.end_turn();
  }
  void answer(size_t client) { shares[client].set_under_way(0), loop.settle(); }

  env::testing::FakeLoop loop;
  WriteWindow window{loop};
  std::deque<WriteWindow::Share> shares;
  std::string begun;
};

TEST_F(Window, large_writes_wait_in_their_order_and_small_ones_pass) {
  for (size_t client = 0; client < 3; ++client) write(client, 20_MiB);
  write(3, 64_KiB);
  EXPECT_EQ(begun, "03");
  shares[0].set_under_way(0);
  write(0, 1_MiB);  // before the next one has used its turn
  loop.settle();
  EXPECT_EQ(begun, "031");
  answer(1);
  answer(2);
  EXPECT_EQ(begun, "03120");
}

TEST_F(Window, writes_that_stall_hold_others_up_only_for_a_while) {
  for (size_t client = 0; client < 3; ++client) write(client, 20_MiB);
  loop.advance(Millis(2'000));
  EXPECT_EQ(begun, "01");
  answer(0);
  EXPECT_EQ(begun, "01") << "the window has subtracted a share that it had forgotten";
  answer(1);
  EXPECT_EQ(begun, "012");
}

TEST_F(Window, a_connection_that_ends_leaves_the_queue_and_frees_its_share) {
  for (size_t client = 0; client < 3; ++client) write(client, 20_MiB);
  shares[1].detach();
  shares[0].detach();
  loop.settle();
  EXPECT_EQ(begun, "02");
}

}  // namespace
}  // namespace flux::server::resp
