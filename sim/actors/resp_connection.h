// An actor's connection to the RESP door of some node, or of the gateway. The calls block, and never repeat a command
// unless they say so. Every command gets a reply: an error UNKNOWN if none has come, and NOTSENT without a connection.
#pragma once

#include "actors/socket.h"
#include "history/resp_reply.h"

namespace flux::sim {

using history::RespReply;
using Words = std::vector<std::string>;
using Replies = std::vector<RespReply>;

inline bool is_error(const RespReply& reply) { return reply.type == RespReply::Type::kError; }
inline bool is_null(const RespReply& reply) { return reply.type == RespReply::Type::kNull; }
// The command may have run, or may still run.
inline bool is_unknown(const RespReply& reply) { return is_error(reply) && reply.text.starts_with("UNKNOWN"); }
// The cluster could not judge the command now. This includes is_unknown().
bool is_refusal(const RespReply& reply);
// The texts of an array's items.
std::set<std::string> texts_of(const RespReply& reply);

class RespConnection {
 public:
  // Each new connection first sends `greeting`.
  RespConnection(Actor& actor, Rng rng, std::vector<Words> greeting = {});

  RespReply ask(const Words& command) { return ask_all({command}).front(); }
  // Sends the commands as a pipeline. After a refusal, and now and then, the next ones go to another node.
  Replies ask_all(const std::vector<Words>& commands);
  // The same, but the commands leave one by one, each after a pause of up to `pause_max`.
  Replies trickle(const std::vector<Words>& commands, Micros pause_max);
  // Repeats the command until it is not refused: see Actor::insist().
  RespReply insist(const Words& command);
  // The two halves of ask_all(). send() returns false if there is no connection.
  bool send(const std::vector<Words>& commands);
  Replies receive(size_t count, Micros patience);
  void stop_reading(Micros time) { socket_.stop_reading(time); }
  void hang_up();
  void stay_at_node() { roams_ = false; }

  // Gets the pushes of RESP3 that lie before a reply, and null when the connection ends.
  std::function<void(const RespReply*)> on_push;

 private:
  bool connect();

  Actor& actor_;
  Rng rng_;
  const std::vector<Words> greeting_;
  const Micros patience_;
  Socket socket_;
  bool roams_ = true;
};

}  // namespace flux::sim
