// A RESP session whose client, store and loop the test plays.
#pragma once

#include <gtest/gtest.h>

#include <deque>

#include "api/read_codec.h"
#include "server/resp/nodes/deliveries.h"
#include "server/resp/pubsub/key_events.h"
#include "server/resp/session.h"
#include "server/testing/fake_admin.h"

namespace flux::server::resp {

class TestLoop final : public env::Loop {
 public:
  MonoTime now() const override { return time; }
  MonoTime precise_now() const override { return now(); }
  WallMillis wall_now() const override { return WallMillis(1); }
  void post(env::Task task) override { tasks.push_back(std::move(task)); }
  env::TimerId call_at(MonoTime, env::Task task) override {
    if (keeps_timer) newest_timer = std::move(task);
    return env::TimerId(1);
  }
  void cancel(env::TimerId) override {}
  void set_turn_end(env::Task) override {}
  void run() {
    for (; !tasks.empty(); tasks.pop_front()) tasks.front()();
  }
  std::deque<env::Task> tasks;
  bool keeps_timer = false;
  env::Task newest_timer;  // only the test runs it
  MonoTime time = MonoTime(Micros(1));
};

// A stream for which the test writes the input and reads the output.
class TestStream final : public env::Stream {
 public:
  struct State {
    std::string out;
    std::string held;
    bool paused = false;
    bool closing = false;
    size_t unsent = 0;
    size_t flushed = 0;  // the size of `out` at the last wrote()
    env::StreamHandler* handler = nullptr;
  };
  explicit TestStream(State& state) : state_(state) {}
  void set_handler(env::StreamHandler* handler) override { state_.handler = handler; }
  std::string& outbox() override { return state_.out; }
  void wrote() override { state_.flushed = state_.out.size(); }
  size_t unsent_bytes() const override { return state_.unsent; }
  void pause_reading() override { state_.paused = true; }
  void resume_reading() override { state_.paused = false; }
  void close_after_flush() override { state_.closing = true; }
  std::string peer_address() const override { return "p"; }
  std::string local_address() const override { return "l"; }

 private:
  State& state_;
};

// Holds requests until the test answers them, in any order.
class HeldService final : public api::KvService {
 public:
  void write(const api::WriteRequest& request, api::WriteDone done) override {
    last_durability = request.durability;
    if (request.mixed_run) mixed_runs.emplace_back(request.commands.size(), request.mixed_run->firm_commands);
    links += request.link ? std::to_string(request.link->place) + (request.link->is_last ? "." : "") : "-";
    last_level = request.cross_group;
    write_calls += request.may_join_run ? 'j' : 'w';
    writes.push_back(std::move(done));
  }
  void send_runs() override { write_calls += 's'; }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    last_after = to_long_text(request.after);
    const auto* get = std::get_if<api::GetRequest>(&request.what);
    if (get != nullptr) last_keys.assign(get->keys.begin(), get->keys.end());
    if (get != nullptr) all_keys.push_back(last_keys);
    last_queries.clear();
    for (const api::Query& query : get != nullptr ? get->run : std::span<const api::Query>()) {
      last_queries.emplace_back(query.aspect, query.arguments);
    }
    last_keyspace = request.keyspace;
    last_consistency = request.consistency;
    reads.push_back(std::move(done));
  }
  api::CrossGroup level = api::CrossGroup::kDefault;
  api::CrossGroup cross_group() const override { return level; }
  std::optional<GroupId> one_group;
  std::optional<GroupId> only_group() const override { return one_group; }
  int group_offset = 0;
  std::optional<GroupId> group_for_run(api::KeyspaceRef, std::string_view key) const override {
    return knows_groups ? std::optional(GroupId(static_cast<uint8_t>(key.front() + group_offset))) : std::nullopt;
  }
  // The versions of answers ascend by default, as those of a group do.
  void answer_write(size_t i, bool applied = true, uint64_t version = 0) {
    api::WriteReply reply;
    reply.results.emplace_back().applied = applied;
    reply.position.version = Version(version != 0 ? version : i + 1);
    std::exchange(writes.at(i), nullptr)(std::move(reply));
  }
  void answer_write_at(size_t i, std::string_view positions) {
    api::WriteReply reply{.parts = ReadLevel::parse("session=" + std::string(positions))->after};
    reply.results.emplace_back().applied = true;
    std::exchange(writes.at(i), nullptr)(std::move(reply));
  }
  void answer_copies(size_t i, uint64_t copies, bool are_enough, Status status = {}) {
    const api::Item item{.found = are_enough};
    std::exchange(reads.at(i), nullptr)({.status = std::move(status), .items = std::span(&item, 1), .count = copies});
  }
  void answer_read(size_t i, std::string_view value) {
    const api::Item item{.found = true, .key = {}, .value = value, .version = {}, .deadline = {}};
    std::exchange(reads.at(i), nullptr)({.status = {}, .items = std::span(&item, 1)});
  }
  std::vector<api::WriteDone> writes;
  std::vector<api::ReadDone> reads;
  std::vector<std::pair<size_t, size_t>> mixed_runs;  // their commands, and the firm ones
  std::vector<std::string> last_keys;                 // of the newest read
  std::vector<std::vector<std::string>> all_keys;
  std::vector<std::pair<api::Aspect, std::string>> last_queries;  // of a run
  std::string links;  // for each write its place in its chain, with a dot after the last one; or '-'
  api::CrossGroup last_level = api::CrossGroup::kDefault;
  std::string write_calls;    // w: a write; j: one that may join a run; s: send_runs()
  bool knows_groups = false;  // each first letter of a key has one
  api::KeyspaceRef last_keyspace;
  std::string last_after;
  ReplicationMode last_durability = ReplicationMode::kAsync;
  api::Consistency last_consistency = api::Consistency::kDefault;
};

class NoDoor final : public DoorView {
  DoorStats stats() const override { return {}; }
  void visit_sessions(env::Loop&, Visit, env::Task done) override { done(); }
};

class SessionTest : public ::testing::Test {
 public:
  SessionTest() : session(new Session(context, std::make_unique<TestStream>(stream), 1, [] {})) {}
  ~SessionTest() override {
    if (stream.handler != nullptr) stream.handler->on_closed(dummy, Status());
    if (session != nullptr) session->detach();
  }
  // Passes bytes from the client, after those that were held back earlier.
  void feed(std::string_view bytes) {
    stream.held += bytes;
    const size_t consumed = stream.handler->on_data(dummy, stream.held);
    stream.held.erase(0, consumed);
  }
  void resume() {
    loop.run();
    if (!stream.paused) feed("");
  }
  std::string taken() { return std::exchange(stream.out, {}); }

  TestLoop loop;
  HeldService kv;
  testing::FakeAdmin admin{loop};
  std::vector<Setting> settings;
  LoopStats stats;
  NoDoor door;
  Controls controls{{&loop}};
  PubSub pubsub{{&loop}};
  KeyEvents key_events{{.loop = &loop, .kv = &kv, .admin = &admin}, pubsub};
  OneServer server{loop, door, {}, pubsub, key_events};
  SessionContext context{.loop = loop,
                         .kv = kv,
                         .admin = admin,
                         .settings = settings,
                         .stats = stats,
                         .door = door,
                         .controls = controls,
                         .pubsub = pubsub,
                         .key_events = key_events,
                         .deliveries = &deliveries};
  Deliveries deliveries{context, server, {}};
  TestStream::State stream, dummy_state;
  TestStream dummy{dummy_state};
  SessionPtr session;
};

}  // namespace flux::server::resp
