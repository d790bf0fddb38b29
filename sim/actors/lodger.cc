// A user who may do everything, but only in one database. He tries to get out of it: with each command in database 0,
// with SELECT, MOVE, COPY, SWAPDB and FLUSHALL, and over HTTP. No such request may succeed, and none in his own
// database may be forbidden.
#include <absl/strings/escaping.h>
#include <absl/strings/str_join.h>

#include "actors/cast.h"
#include "actors/command_source.h"
#include "actors/resp_connection.h"

namespace flux::sim {
namespace {

constexpr const char* kLodger = "lodger";
constexpr const char* kLodging = "13";
constexpr const char* kNextDoor = "14";
constexpr const char* kNeighboursKey = "neighbour";

class Lodger final : public Actor {
 public:
  Lodger(Stage& stage, Rng rng) : Actor(stage, Role::kClient, rng) {}

 private:
  // The rule needs cluster version 4, which a run with an upgrade reaches late.
  void move_in() {
    const Words rules = {"acl", "setuser", kLodger, "on", "nopass", "~*", "+@all", fmt::format("db={}", kLodging)};
    has_moved_in_ = !is_error(neighbour_.ask(rules)) && !is_error(neighbour_.ask({"set", kNeighboursKey, kNextDoor}));
  }

  bool relearn() override {
    has_moved_in_ = false;
    return true;
  }

  void step() override {
    if (!rest(Millis(100), Millis(700))) return;
    if (!has_moved_in_) return move_in();
    const uint64_t kind = rng_.below(8);
    if (kind < 2) return use_own_database();
    if (kind < 4) return try_database_0();
    kind < 7 ? try_way_out() : try_http();
  }

  void audit() override {
    if (!has_moved_in_) return;
    if (texts_of(neighbour_.insist({"keys", "*"})) != std::set<std::string>{kNeighboursKey} ||
        neighbour_.insist({"get", kNeighboursKey}).text != kNextDoor)
      report_difference(fmt::format("database {} was changed by a user who has only {}", kNextDoor, kLodging));
  }

  void use_own_database() {
    const DrawnCommand command = source_.draw_known();
    const RespReply reply = ask_in_any_way(at_home_, command, rng_);
    if (!is_error(reply)) FLUX_PROBE("check: a user is served in his only database");
    if (reply.text.contains("NOPERM") || reply.text.contains("can't access"))
      report(
          fmt::format("a user gets '{}' for '{}' in his own database", reply.text, absl::StrJoin(command.words, " ")));
  }

  void try_database_0() {
    const DrawnCommand command = rng_.chance(0.5) ? source_.draw_known() : source_.draw_from_tables();
    if (!command.keys.empty() && !command.may_block) expect_error(in_hall_, command);
  }

  void try_way_out() {
    const Words ways[] = {{"select", kNextDoor},
                          {"move", "key", kNextDoor},
                          {"copy", "key", kNeighboursKey, "db", kNextDoor, "replace"},
                          {"swapdb", kLodging, kNextDoor},
                          {"swapdb", kNextDoor, kLodging},
                          {"flushall"}};
    at_home_.ask({"set", "key", kLodging});
    DrawnCommand command;
    command.words = ways[rng_.below(std::size(ways))];
    expect_error(at_home_, command);
  }

  void expect_error(RespConnection& connection, const DrawnCommand& command) {
    const RespReply reply = ask_in_any_way(connection, command, rng_);
    if (reply.text.starts_with("NOPERM")) FLUX_PROBE("check: another database is forbidden");
    if (is_error(reply) && !reply.text.starts_with("WRONGTYPE")) return;
    report(fmt::format("a user gets {} for '{}' outside his database", history::to_text(reply),
                       absl::StrJoin(command.words, " ")));
  }

  void try_http() {
    if (!socket_.open(address_of(stage_.draw_host(rng_), Port::kHttp))) return;
    socket_.send(
        fmt::format("{} /kv/{}?keyspace={} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {}\r\n"
                    "X-Request-Id: 1\r\nContent-Length: 0\r\n\r\n",
                    rng_.chance(0.5) ? "GET" : "PUT", kNeighboursKey, kNextDoor,
                    absl::Base64Escape(fmt::format("{}:any", kLodger))));
    const std::string& answer = socket_.received();
    for (const MonoTime until = now() + Millis(3'000); !answer.contains('\n');) {
      if (!socket_.await_more(until)) return;
    }
    if (answer.starts_with("HTTP/1.1 2")) report("HTTP serves a user outside his database");
  }

  CommandSource source_{"lodger:", false, rng_.fork()};
  RespConnection neighbour_{*this, rng_.fork(), {{"select", kNextDoor}}};
  RespConnection in_hall_{*this, rng_.fork(), {{"auth", kLodger, "any"}}};
  RespConnection at_home_{*this, rng_.fork(), {{"auth", kLodger, "any"}, {"select", kLodging}}};
  Socket socket_{*this};
  bool has_moved_in_ = false;
};

}  // namespace

void add_lodger(Stage& stage, Rng rng, Actors& actors) { actors.push_back(std::make_unique<Lodger>(stage, rng)); }

}  // namespace flux::sim
