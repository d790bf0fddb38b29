// Goal: the real loop and files follow the contracts of env/*.h. Sockets: sim/network_contract_test.cc.
#include <arpa/inet.h>
#include <fcntl.h>
#include <gtest/gtest.h>
#include <netdb.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <functional>
#include <future>
#include <optional>
#include <thread>

#include "env/net.h"
#include "env/posix/epoll_loop.h"
#include "env/posix/posix_fs.h"
#include "env/posix/resolver.h"
#include "env/posix/tcp_network.h"
#include "env/posix/thread_executor.h"

namespace flux::env {
namespace {

struct TempDir {
  TempDir() {
    char pattern[] = "/tmp/fluxkv-test-XXXXXX";
    path = ::mkdtemp(pattern);
  }
  ~TempDir() { std::filesystem::remove_all(path); }
  std::string path;
};

// Only for such a name is the last answer forgotten. The flag keeps the question away from DNS.
TEST(Resolver, a_name_that_does_not_exist_is_no_failure_of_the_service) {
  EXPECT_EQ(look_up_now("name", AI_NUMERICHOST).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(look_up_now("127.0.0.1", AI_NUMERICHOST).value().size(), 1U);
}

TEST(PosixFs, writes_what_it_reads) {
  const TempDir dir;
  PosixFs fs;
  ASSERT_TRUE(fs.create_dirs(dir.path + "/a/b").ok());
  auto file = fs.open(dir.path + "/a/b/f", OpenMode::kCreate);
  ASSERT_TRUE(file.ok());
  EXPECT_TRUE((*file)->write_at(5, "hello").ok());
  EXPECT_TRUE((*file)->sync().ok());
  EXPECT_EQ((*file)->size().value(), 10u);
  EXPECT_EQ((*file)->read_at(5, 100).value(), "hello");
  EXPECT_EQ(fs.open(dir.path + "/a/b/f", OpenMode::kCreate).status().code(), ErrorCode::kAlreadyExists);
  EXPECT_EQ(fs.open(dir.path + "/none", OpenMode::kRead).status().code(), ErrorCode::kNotFound);
  EXPECT_EQ(fs.list(dir.path + "/a").value(), std::vector<std::string>{"b"});
}

TEST(PosixFs, atomic_write_replaces_and_leaves_nothing_behind) {
  const TempDir dir;
  PosixFs fs;
  ASSERT_TRUE(write_file_atomically(fs, dir.path, "f", "one").ok());
  ASSERT_TRUE(write_file_atomically(fs, dir.path, "f", "two").ok());
  EXPECT_EQ(read_file(fs, dir.path + "/f", 10).value(), "two");
  EXPECT_EQ(fs.list(dir.path).value(), std::vector<std::string>{"f"});
  EXPECT_EQ(read_file(fs, dir.path + "/f", 2).status().code(), ErrorCode::kCorruption);
}

TEST(PosixFs, a_directory_has_one_owner) {
  const TempDir dir;
  PosixFs fs;
  auto lock = fs.lock_dir(dir.path);
  ASSERT_TRUE(lock.ok());
  EXPECT_EQ(fs.lock_dir(dir.path).status().code(), ErrorCode::kPrecondition);
  lock = Status(ErrorCode::kNotFound, "released");
  EXPECT_TRUE(fs.lock_dir(dir.path).ok());
}

TEST(Address, parses_what_people_type) {
  EXPECT_EQ(Address::parse("127.0.0.1:6379").value(), (Address{"127.0.0.1", 6379}));
  EXPECT_EQ(Address::parse("[::1]:1").value(), (Address{"::1", 1}));
  EXPECT_EQ(Address::parse("node-1.example:0").value().to_string(), "node-1.example:0");
  for (const char* bad : {"", "host", ":1", "host:", "host:65536", "host:-1", "host:1x", "::1:80"}) {
    EXPECT_EQ(Address::parse(bad).status().code(), ErrorCode::kInvalidArgument) << bad;
  }
}

TEST(EpollLoop, a_task_posted_during_a_turn_runs_in_the_next) {
  EpollLoop loop;
  std::string story;
  loop.set_turn_end([&] { story += "|"; });
  loop.post([&] {
    story += "a";
    loop.post([&] {
      story += "b";
      loop.stop();
    });
  });
  loop.run();
  EXPECT_EQ(story, "a|b|");
}

// Both loops sleep between the bursts, so a lost wake-up ends the exchange.
TEST(EpollLoop, loops_that_gather_wake_ups_lose_no_task_and_keep_their_order) {
  constexpr int kTasks = 30'000, kBurst = 3;
  std::array<EpollLoop, 2> loops;
  int done = 0;
  std::function<void(size_t, int)> send_burst = [&](size_t to, int first) {
    if (first == kTasks) return loops[0].stop(), loops[1].stop();
    for (int number = first; number < first + kBurst; ++number) {
      loops[to].post([&, to, number] {
        EXPECT_EQ(done++, number);
        if (done % kBurst == 0) send_burst(1 - to, done);
      });
    }
  };
  for (EpollLoop& loop : loops) {
    loop.gather_wake_ups();
    loop.call_after(Millis(40'000), [&loop] { loop.stop(); });
  }
  send_burst(0, 0);
  std::thread other([&] { loops[1].run(); });
  loops[0].run();
  other.join();
  EXPECT_EQ(done, kTasks);
}

TEST(EpollLoop, timers_run_in_order_and_can_be_cancelled) {
  EpollLoop loop;
  std::string story;
  loop.call_after(Millis(3), [&] { story += "3"; });
  loop.call_after(Millis(1), [&] { story += "1"; });
  const TimerId never = loop.call_after(Millis(2), [&] { story += "2"; });
  loop.cancel(never);
  loop.call_after(Millis(5), [&] { loop.stop(); });
  loop.run();
  EXPECT_EQ(story, "13");
}

TEST(TcpNetwork, listens_on_all_addresses_of_a_host) {
  EpollLoop loop;
  TcpNetwork network;
  int accepted = 0;
  const auto on_accept = [&](Loop&, const std::unique_ptr<Stream>&) {
    if (++accepted == 2) loop.stop();
  };
  // No host name means all addresses of the machine: 0.0.0.0 and ::.
  const auto listener = network.listen({&loop}, {.host = "", .port = 0}, {}, on_accept).value();
  const int probe = ::socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (probe < 0) GTEST_SKIP() << "this machine has no IPv6";
  ::close(probe);
  std::vector<std::unique_ptr<Stream>> clients;
  for (const char* host : {"127.0.0.1", "::1"}) {
    network.connect(loop, {.host = host, .port = listener->local().port}, {}, Millis(5'000),
                    [&, host](Result<std::unique_ptr<Stream>> stream) {
                      if (!stream.ok()) ADD_FAILURE() << host << ": " << stream.status().to_string();
                      if (stream.ok()) clients.push_back(std::move(stream).value());
                    });
  }
  loop.call_after(Millis(5'000), [&] { loop.stop(); });
  loop.run();
  EXPECT_EQ(accepted, 2);
}

TEST(TcpNetwork, a_host_that_is_looked_up_too_late_is_an_error) {
  EpollLoop loop;
  TcpNetwork network;
  std::optional<Status> outcome;
  network.connect(loop, {.host = "localhost", .port = 1}, {}, Micros(0), [&](Result<std::unique_ptr<Stream>> stream) {
    outcome = stream.status();
    loop.stop();
  });
  loop.run();
  ASSERT_TRUE(outcome.has_value());
  EXPECT_EQ(outcome->code(), ErrorCode::kUnavailable);
}

// The descriptors of the process are used up for a while.
TEST(TcpNetwork, accepts_again_after_it_could_not) {
#ifdef __has_feature
#if __has_feature(address_sanitizer)
  GTEST_SKIP() << "UndefinedBehaviorSanitizer needs a descriptor of its own to check the type of an object";
#endif
#endif
  EpollLoop loop;
  TcpNetwork network;
  bool accepted = false;
  const auto on_accept = [&](Loop&, const std::unique_ptr<Stream>&) {
    accepted = true;
    loop.stop();
  };
  const auto listener = network.listen({&loop}, {.host = "127.0.0.1", .port = 0}, {}, on_accept).value();
  const int client = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(listener->local().port);
  to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  rlimit usual{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &usual), 0);
  const rlimit few{.rlim_cur = 64, .rlim_max = usual.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &few), 0);
  std::vector<int> taken;
  for (int fd = 0; (fd = ::open("/dev/null", O_RDONLY | O_CLOEXEC)) >= 0;) taken.push_back(fd);
  EXPECT_EQ(::connect(client, reinterpret_cast<const sockaddr*>(&to), sizeof(to)), 0) << "the system takes it";
  loop.call_after(Millis(50), [&] {
    EXPECT_FALSE(accepted);
    for (const int fd : taken) ::close(fd);
    ::setrlimit(RLIMIT_NOFILE, &usual);
  });
  loop.call_after(Millis(10'000), [&] { loop.stop(); });
  loop.run();
  EXPECT_TRUE(accepted);
  ::close(client);
}

TEST(Executor, runs_write_then_sync_then_answers_on_the_loop) {
  EpollLoop loop;
  ThreadExecutor executor("test");
  std::string story;
  const std::thread::id here = std::this_thread::get_id();
  executor.submit(
      loop, [&] { story += "w"; }, [&] { story += "s"; },
      [&] {
        EXPECT_EQ(std::this_thread::get_id(), here);
        story += "d";
        loop.stop();
      });
  loop.run();
  EXPECT_EQ(story, "wsd");
}

}  // namespace
}  // namespace flux::env
