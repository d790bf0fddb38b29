// An operator who flushes a keyspace by mistake, once or twice, and undoes that. The keys of the last flush must come
// back, except for one that the application has written again; that one must be named.
#include "actors/archive.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kFlushedKeyspace = "flushed";

class Undoer final : public Actor {
 public:
  Undoer(Stage& stage, Archive& archive, Rng rng) : Actor(stage, Role::kClient, rng), archive_(archive) {}

 private:
  void prepare() override {
    insist("a keyspace to flush",
           [this] { return change(api::CreateKeyspace{.name = kFlushedKeyspace, .shards = 2}).ok(); });
    client_.insist({"set", "earlier", "old"});
  }

  void step() override {
    if (!rest(Millis(3'000), Millis(50'000)) || std::exchange(has_flushed_, true)) return;
    began_ = now();
    if (rng_.chance(0.5) && (is_error(client_.ask({"flushdb"})) || !rest(Millis(0), Millis(4'000)))) return;
    if (is_error(client_.ask({"mset", "a", "old", "b", "old", "jobs", "old"}))) return;
    if (is_error(client_.ask({"flushdb"})) || is_error(client_.ask({"rpush", "jobs", "new"}))) return;
    rest(Millis(0), Millis(5'000));
    const auto undone =
        archive_.restore(connection_, {.is_whole = false, .keyspace = kFlushedKeyspace, .until_flush = true});
    stage_.world.say("a flush is undone: {}", undone.status().to_string());
    if (cluster_.flushes().may_follow(began_)) return;  // then the last flush may be another's
    if (!undone.ok() && !is_excused(undone.status()))
      report("a flush cannot be undone: " + undone.status().to_string());
    if (!undone.ok() || undone->is_partial) return;
    is_undone_ = true;
    const auto& named = undone->differences.first;
    if (named.size() == 1 && named[0].key == "jobs") return;
    report(fmt::format("the undo of a flush does not name the key that it has left out: {} stored, {} kept, {} named",
                       undone->stored, undone->kept, named.size()));
  }

  void audit() override {
    if (!is_undone_) return;
    FLUX_PROBE("check: a flush is undone");
    const std::string found = history::to_text(client_.insist({"mget", "a", "b"})) +
                              history::to_text(client_.insist({"lrange", "jobs", "0", "-1"}));
    if (found != "[old, old][new]" && !cluster_.flushes().may_follow(began_))
      report("after the undo of a flush, the keys have " + found);
  }

  Archive& archive_;
  ToolConnection<Cluster> connection_ = connect_tool();
  RespConnection client_{*this, rng_.fork(), {{"select", kFlushedKeyspace}}};
  MonoTime began_;
  bool has_flushed_ = false;
  bool is_undone_ = false;
};

}  // namespace

void add_undoer(Stage& stage, Archive& archive, Rng rng, Actors& actors) {
  actors.push_back(std::make_unique<Undoer>(stage, archive, rng));
}

}  // namespace flux::sim
