// Feeds any bytes to the etcd door of a real store. No input may stop the state machine, or damage the store. By its
// first byte, an input is the bytes of a connection, or commands for the store, each with a number and a size.
#include "engine/memory/memory_engine.h"
#include "env/testing/fake_net.h"
#include "kv/entry_codec.h"
#include "kv/state_machine.h"
#include "server/etcd/door.h"
#include "server/testing/fake_admin.h"
#include "types/etcd/sending.h"

namespace {

using namespace flux;
namespace store = types::etcd;

// A state machine whose entries commit at once.
class OneReplica final : public api::KvService {
 public:
  explicit OneReplica(env::Loop& loop) : loop_(loop) {
    FLUX_CHECK(machine_.load().ok());
    const std::string upgrade = kv::encode(kv::SetVersion{kVersion4});
    const api::Command command = api::ShardChange{.bytes = upgrade};
    apply({.commands = {&command, 1}});
  }

  void write(const api::WriteRequest& request, api::WriteDone done) override {
    loop_.post([reply = apply(request), done = std::move(done)]() mutable { done(std::move(reply)); });
  }
  void read(const api::ReadRequest& request, api::ReadDone done) override {
    if (std::get<api::GetRequest>(request.what).query.aspect == api::Aspect::kAwait) return;
    auto outcome = std::make_unique<kv::ReadOutcome>();
    machine_.read(request, {}, rng_, *outcome);
    FLUX_CHECK(outcome->status.code() != ErrorCode::kCorruption, "{}", outcome->status.to_string());
    std::string answer(outcome->items.empty() ? "" : outcome->items.front().value);
    loop_.post([status = outcome->status, answer = std::move(answer), done = std::move(done)]() mutable {
      const api::Item item{.found = true, .value = answer};
      done({.status = status, .items = {&item, 1}});
    });
  }

 private:
  api::WriteReply apply(const api::WriteRequest& request) {
    std::string bytes;
    kv::begin_entry(bytes);
    if (Status status = api::append_request(bytes, request); !status.ok()) return {.status = std::move(status)};
    const Index index = machine_.applied().index + 1;
    kv::stamp_entry(bytes, version_at(WallMillis(index.value())));
    const Entry entry{
        .index = index, .term = Term(1), .type = EntryType::kCommand, .data = SharedBytes(std::move(bytes))};
    std::vector<api::WriteReply> replies;
    FLUX_CHECK(machine_.apply(entry, &replies).ok());
    FLUX_CHECK(machine_.write_changes().ok());
    return replies.at(0);
  }

  env::Loop& loop_;
  const std::unique_ptr<engine::Engine> engine_ = engine::make_memory_engine({});
  kv::StateMachine machine_{GroupId(1), *engine_};
  Rng rng_{1};
};

class RunsAtOnce final : public env::Executor {
  void submit(env::Loop& reply_to, env::Task write, env::Task sync, env::Task done) override {
    if (write) write();
    if (sync) sync();
    reply_to.post(std::move(done));
  }
};

void give_to_store(std::string_view bytes, api::KvService& kv) {
  constexpr int kCommands = store::Free::kNumber - store::ReadHead::kNumber + 1;
  for (Decoder in(bytes); in.remaining() > 0;) {
    const auto number = static_cast<uint16_t>(store::ReadHead::kNumber + in.u8() % kCommands);
    const store::Encoded command{number, std::string(in.bytes())};
    if (!in.ok()) return;
    store::send(kv, command, {}, [](const Result<std::string_view>&, const api::Position&) {});
  }
}

}  // namespace

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer names it
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size < 1 || size > 100'000) return 0;
  const std::string_view bytes(reinterpret_cast<const char*>(data + 1), size - 1);
  env::testing::FakeLoop loop;
  env::testing::FakeNetwork network;
  server::testing::FakeAdmin admin(loop);
  OneReplica replica(loop);
  RunsAtOnce hashing;
  const auto door = server::etcd::Door::open({{.loop = &loop, .kv = &replica, .admin = &admin}},
                                             {.keyspace = "default", .hashing = &hashing});
  FLUX_CHECK(door->serve(network, {}, false).ok());
  if (data[0] == 'S') {
    give_to_store(bytes, replica);
  } else {
    const auto wire = network.dial();
    wire->give_in_pieces(bytes, data[0], data[0] % 64 * (data[0] % 64));
    wire->hang_up();
  }
  loop.advance(Millis(3'000));  // the shortest leases end
  const store::Encoded all = store::Encoded::of({}, store::ReadKeys{.range = store::Range::all()});
  store::send(replica, all, {}, [](const Result<std::string_view>& answer, const api::Position&) {
    FLUX_CHECK(answer.ok() && store::read_reply(*answer).ok());
  });
  loop.settle();
  return 0;
}
