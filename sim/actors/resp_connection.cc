#include "actors/resp_connection.h"

#include <absl/strings/str_join.h>

#include <algorithm>

namespace flux::sim {
namespace {

RespReply made_error(std::string text) {
  return {.type = RespReply::Type::kError, .text = std::move(text), .items = {}};
}

}  // namespace

bool is_refusal(const RespReply& reply) {
  constexpr std::string_view kOfCommands[] = {"ERR ",     "WRONGTYPE ", "NOGROUP ",    "BUSYGROUP ",
                                              "BUSYKEY ", "CROSSSLOT ", "INVALIDOBJ ", "NOPERM "};
  // A node that has just joined does not know yet that clients need no login, and so takes only small commands.
  if (reply.text.starts_with("ERR Protocol error: unauthenticated")) return true;
  if (reply.text.find("did not end in time (--request-timeout)") != std::string::npos) return true;
  if (reply.text.starts_with("ERR the clients of this node have too many bytes under way")) return true;
  // A newer command or option works once the upgrade is finalized.
  if (is_error(reply) && reply.text.find("needs cluster version") != std::string::npos) return true;
  return is_error(reply) &&
         std::ranges::none_of(kOfCommands, [&](std::string_view code) { return reply.text.starts_with(code); });
}

std::set<std::string> texts_of(const RespReply& reply) {
  std::set<std::string> texts;
  for (const RespReply& item : reply.items) texts.insert(item.text);
  return texts;
}

RespConnection::RespConnection(Actor& actor, Rng rng, std::vector<Words> greeting)
    : actor_(actor),
      rng_(rng),
      greeting_(std::move(greeting)),
      patience_(Millis(rng_.between(1'000, 8'000))),
      socket_(actor) {}

Replies RespConnection::ask_all(const std::vector<Words>& commands) {
  if (roams_ && rng_.chance(0.03)) hang_up();
  if (!send(commands)) return Replies(commands.size(), made_error("NOTSENT there is no connection"));
  Replies replies = receive(commands.size(), patience_);
  if (roams_ && is_refusal(replies.back())) hang_up();
  return replies;
}

Replies RespConnection::trickle(const std::vector<Words>& commands, Micros pause_max) {
  size_t sent = 0;
  while (sent < commands.size() && (sent == 0 || socket_.is_open()) && send({commands[sent]})) {
    ++sent;
    actor_.sleep(Micros(rng_.below(static_cast<uint64_t>(pause_max.count()))));
  }
  Replies replies = receive(sent, patience_);
  replies.resize(commands.size(), made_error("NOTSENT there is no connection"));
  return replies;
}

RespReply RespConnection::insist(const Words& command) {
  RespReply reply = made_error("NOTSENT the run is over");
  actor_.insist("an answer to " + absl::StrJoin(command, " "), [&] { return !is_refusal(reply = ask(command)); });
  return reply;
}

bool RespConnection::connect() {
  hang_up();
  if (!socket_.open(actor_.stage().cluster.draw_door(actor_.stage().draw_host(rng_)))) return false;
  if (greeting_.empty()) return true;
  if (!send(greeting_) || std::ranges::any_of(receive(greeting_.size(), patience_), is_error)) hang_up();
  return socket_.is_open();
}

bool RespConnection::send(const std::vector<Words>& commands) {
  if (actor_.is_cancelled() || (!socket_.is_open() && !connect())) return false;
  std::string bytes;
  for (const Words& words : commands) {
    bytes += fmt::format("*{}\r\n", words.size());
    for (const std::string& word : words) bytes += fmt::format("${}\r\n{}\r\n", word.size(), word);
  }
  socket_.send(std::move(bytes));
  return true;
}

Replies RespConnection::receive(size_t count, Micros patience) {
  const MonoTime until = actor_.stage().world.now() + patience;
  Replies replies;
  while (replies.size() < count) {
    RespReply reply;
    const size_t taken = history::parse_reply(socket_.received(), reply);
    if (taken == 0 && socket_.await_more(until)) continue;
    if (taken == 0) break;
    socket_.received().erase(0, taken);
    if (reply.type == RespReply::Type::kInvalid) actor_.report("a reply is not RESP: " + history::to_text(reply));
    if (is_error(reply) && reply.text.starts_with("NOAUTH") && !actor_.stage().features.has(Feature::kUsers))
      actor_.report("a cluster without passwords asks for one");
    reply.type == RespReply::Type::kPush ? on_push(&reply) : replies.push_back(std::move(reply));
  }
  if (replies.size() < count) hang_up();
  replies.resize(count, made_error("UNKNOWN no reply has come"));
  return replies;
}

void RespConnection::hang_up() {
  socket_.close();
  if (on_push) on_push(nullptr);
}

}  // namespace flux::sim
