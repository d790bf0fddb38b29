#include "main/ctl/talk.h"

#include "base/text.h"
#include "history/command.h"
#include "history/script.h"

namespace flux::main::ctl {
namespace {

using history::Kind;
using history::Operation;
using history::Outcome;

std::vector<std::string> request_of(const Operation& operation) {
  switch (operation.kind) {
    case Kind::kGet:
      return {"GET", operation.key};
    case Kind::kSet:
      return {"SET", operation.key, operation.argument};
    case Kind::kSetNx:
      return {"SETNX", operation.key, operation.argument};
    case Kind::kGetSet:
      return {"GETSET", operation.key, operation.argument};
    case Kind::kDelete:
      return {"DEL", operation.key};
    case Kind::kAdd:
      return {"INCRBY", operation.key, operation.argument};
    case Kind::kAppend:
      return {"APPEND", operation.key, operation.argument};
    default:
      break;  // there is no such command
  }
  return {};
}

// Sets the outcome and the result of the operation from an answer. An error that begins with UNKNOWN is indeterminate;
// every other error is definite.
void take_answer(Operation& operation, const RespReply& answer) {
  switch (answer.type) {
    case RespReply::Type::kError:
      operation.outcome = answer.text.starts_with("UNKNOWN") ? Outcome::kUnknown : Outcome::kFailed;
      return;
    case RespReply::Type::kInteger:
      operation.result = std::to_string(answer.integer);
      break;
    case RespReply::Type::kBulk:
      operation.result = answer.text;
      break;
    default:
      break;
  }
  operation.outcome = Outcome::kOk;
}

class RespTalker final : public Talker {
 public:
  RespTalker(std::shared_ptr<env::Network> network, const std::vector<env::Address>& servers, uint64_t first,
             Micros timeout, Login login, std::optional<Rng> programs)
      : network_(std::move(network)),
        servers_(servers),
        next_(first),
        timeout_(timeout),
        login_(std::move(login)),
        programs_(programs) {}

  bool connected() override {
    if (connection_ != nullptr) return true;
    Result<std::unique_ptr<RespClient>> connection =
        RespClient::connect(*network_, servers_[next_++ % servers_.size()], timeout_, login_);
    if (connection.ok()) connection_ = std::move(connection).value();
    return connection_ != nullptr;
  }
  void ask(Operation& operation) override {
    const Result<RespReply> answer = call(operation);
    if (answer.ok()) return take_answer(operation, *answer);
    operation.outcome = Outcome::kUnknown;
    connection_.reset();  // a late answer must not be taken for that of the next request
  }

 private:
  Result<RespReply> call(const Operation& operation) {
    if (!programs_) return connection_->call(request_of(operation));
    if (operation.kind == Kind::kAdd && programs_->chance(0.3)) return add_if_unchanged(operation);
    const bool has_choice = operation.kind == Kind::kAdd || operation.kind == Kind::kGet;
    const bool is_script = operation.kind >= Kind::kLock || (has_choice && programs_->chance(0.3));
    if (!is_script) return connection_->call(request_of(operation));
    const uint64_t slow_count = programs_->chance(0.03) ? 1'000'000 : 0;
    return connection_->call(
        history::eval_of(operation.kind, operation.key, operation.argument, *programs_, slow_count));
  }

  // Adds with WATCH and MULTI. A conflict counts as an error.
  Result<RespReply> add_if_unchanged(const Operation& operation) {
    using Type = RespReply::Type;
    FLUX_TRY(const RespReply watched, connection_->call({"WATCH", operation.key}));
    FLUX_TRY(const RespReply value, connection_->call({"GET", operation.key}));
    if (watched.type == Type::kError || value.type == Type::kError) {
      FLUX_RETURN_IF_ERROR(connection_->call({"UNWATCH"}).status());
      return RespReply{.type = Type::kError};
    }
    const int64_t sum = parse_integer(value.text).value_or(0) + parse_integer(operation.argument).value_or(0);
    FLUX_RETURN_IF_ERROR(connection_->call({"MULTI"}).status());
    FLUX_RETURN_IF_ERROR(connection_->call({"SET", operation.key, std::to_string(sum)}).status());
    FLUX_TRY(const RespReply done, connection_->call({"EXEC"}));
    if (done.type == Type::kArray && done.items.size() == 1) return RespReply{.type = Type::kInteger, .integer = sum};
    return RespReply{.type = Type::kError, .text = done.text};
  }

  const std::shared_ptr<env::Network> network_;
  const std::vector<env::Address>& servers_;
  uint64_t next_;
  const Micros timeout_;
  const Login login_;
  std::optional<Rng> programs_;
  std::unique_ptr<RespClient> connection_;
};

Outcome outcome_of(const Status& status) {
  if (status.ok()) return Outcome::kOk;
  return is_indeterminate(status.code()) ? Outcome::kUnknown : Outcome::kFailed;
}

class WireTalker final : public Talker {
 public:
  explicit WireTalker(std::shared_ptr<client::BlockingClient> client) : client_(std::move(client)) {}

  bool connected() override { return true; }
  void ask(Operation& operation) override {
    if (operation.kind == Kind::kGet) {
      Result<std::optional<std::string>> value = client_->get(operation.key);
      operation.outcome = outcome_of(value.status());
      if (value.ok()) operation.result = std::move(value).value();
      return;
    }
    const api::Command command = history::command_of(operation.kind, operation.key, operation.argument);
    const api::WriteReply reply = client_->write({.commands = std::span(&command, 1)});
    operation.outcome = outcome_of(reply.status);
    if (!reply.status.ok()) return;
    if (reply.results.at(0).code != ErrorCode::kOk) {
      operation.outcome = Outcome::kFailed;
    } else {
      operation.result = history::result_of(operation.kind, reply.results[0]);
    }
  }

 private:
  const std::shared_ptr<client::BlockingClient> client_;
};

}  // namespace

std::unique_ptr<Talker> make_resp_talker(std::shared_ptr<env::Network> network,
                                         const std::vector<env::Address>& servers, uint64_t first, Micros timeout,
                                         const Login& login, std::optional<Rng> programs) {
  return std::make_unique<RespTalker>(std::move(network), servers, first, timeout, login, programs);
}

std::unique_ptr<Talker> make_wire_talker(std::shared_ptr<client::BlockingClient> client) {
  return std::make_unique<WireTalker>(std::move(client));
}

}  // namespace flux::main::ctl
