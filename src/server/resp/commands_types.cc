// The commands that src/types declares.
#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include "base/text.h"
#include "base/thread_rng.h"
#include "server/resp/formatters.h"
#include "server/resp/session.h"
#include "types/call.h"
#include "types/table.h"

namespace flux::server::resp {
namespace {

using types::AnswerKind;

void write_next(Reply& reply, Decoder& answer, int depth) {
  const types::AnswerToken token = types::read_token(answer);
  const auto count = static_cast<size_t>(token.number);
  const bool is_resp3 = reply.protocol() >= 3;
  bool nests = false;
  if (token.kind >= AnswerKind::kArray && (depth > types::kAnswerDepthMax || count > answer.remaining()))
    return answer.fail(), reply.null();
  switch (token.kind) {
    case AnswerKind::kNull:
      return reply.null();
    case AnswerKind::kNullArray:
      return reply.null_array();
    case AnswerKind::kInteger:
      return reply.integer(token.number);
    case AnswerKind::kString:
      return reply.bulk(token.text);
    case AnswerKind::kStatus:
      return reply.simple(token.text);
    case AnswerKind::kDouble:
      return reply.real(token.text);
    case AnswerKind::kError:
      return reply.error(token.text);
    case AnswerKind::kArray:
      reply.array(count);
      break;
    case AnswerKind::kSet:
      reply.set(count);
      break;
    case AnswerKind::kMap:
      reply.map(count);
      break;
    case AnswerKind::kPairs:
      nests = is_resp3;
      reply.array(nests ? count : 2 * count);
      break;
    case AnswerKind::kMapOrPairs:
      nests = !is_resp3;
      nests ? reply.array(count) : reply.map(count);
      break;
  }
  for (size_t i = 0; i < count; ++i) {
    if (nests) reply.array(2);
    write_next(reply, answer, depth + 1);
    if (token.kind >= AnswerKind::kMap) write_next(reply, answer, depth + 1);
  }
}

}  // namespace

void call_row(Call& call, const types::Row& row, Arguments arguments) {
  const types::Parsed parsed = types::parse(row, arguments, call.wall_now(), thread_rng().next());
  if (!parsed.error.empty()) return call.reply_error("ERR " + parsed.error);
  Session* const session = call.session();
  if (session != nullptr && !session->has_version_2()) {
    const ClusterVersion version = session->context().admin.cluster_version();
    const Status reached = check_version_reached(row.version, version);
    // A node that is starting does not know the version yet. Its leader does.
    if (!reached.ok() && !session->context().admin.groups_of(session->keyspace()).empty()) {
      return call.answer([&](Reply& reply) { reply.error(reached); });
    }
  }
  if (parsed.blocking && session != nullptr) return session->blocking().begin(*session, row, arguments);
  if (parsed.writes() || session == nullptr) {
    return write_one(call, parsed.operation(), [](Reply& reply, const api::WriteReply& answer, int64_t) {
      if (!reply_if_failed(reply, answer)) write_answer(reply, answer.results.front().value);
    });
  }
  const std::string query = types::query_of(parsed.operation());
  call.read({.what = api::GetRequest{.keys = parsed.keys, .query = {api::Aspect::kOperation, query}}},
            [](Reply& reply, const api::ReadReply& answer, int64_t) {
              write_answer(reply, answer.items.empty() ? "" : answer.items.front().value);
            });
}

void write_answer(Reply& reply, std::string_view answer) {
  Decoder decoder(answer);
  write_next(reply, decoder, 0);
}

void cmd_of_row(Call& call, Arguments arguments) { call_row(call, *call.command().row, arguments); }

void cmd_of_subrows(Call& call, Arguments arguments) {
  const std::string_view name = call.command().name;
  const std::string prefix = std::string(name) + '|', upper = absl::AsciiStrToUpper(std::string(name));
  const std::string whole = prefix + lower(arguments[1].substr(0, kShownBytesMax));
  const types::Row* const row = types::row_of_call(arguments);
  const bool is_help = equals_ignoring_case(arguments[1], "help");
  if (row == nullptr && !is_help) {
    return call.reply_error(fmt::format("ERR unknown subcommand '{}'. Try {} HELP.", shown(arguments[1]), upper));
  }
  if (!types::fits_arity(is_help ? 2 : row->arity, arguments)) {
    return call.reply_error(fmt::format("ERR wrong number of arguments for '{}' command", whole));
  }
  if (!is_help) return call_row(call, *row, arguments);
  std::vector<std::string> lines = {upper + " <subcommand> <key> [<argument> ...]. Subcommands are:"};
  for (const types::Row& each : types::table()) {
    if (!each.name.starts_with(prefix)) continue;
    lines.push_back(
        fmt::format("{}: {}", absl::AsciiStrToUpper(std::string(each.name.substr(prefix.size()))), each.summary));
  }
  call.answer([&](Reply& reply) {
    reply.array(lines.size());
    for (const std::string& line : lines) reply.simple(line);
  });
}

}  // namespace flux::server::resp
