// The commands that src/types declares.
#include <algorithm>

#include "base/thread_rng.h"
#include "commands/formatters.h"
#include "commands/table.h"
#include "types/bloom.h"
#include "types/call.h"
#include "types/json_answers.h"
#include "types/table.h"

namespace flux::commands {
namespace {

using types::AnswerKind;

void write_next(Reply& reply, Decoder& answer, int depth, bool has_booleans = false) {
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
      return has_booleans ? reply.boolean(token.number != 0) : reply.integer(token.number);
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
    if (!answer.ok() && reply.give_up()) return;
    if (nests) reply.array(2);
    write_next(reply, answer, depth + 1, has_booleans);
    if (token.kind >= AnswerKind::kMap) write_next(reply, answer, depth + 1);
  }
}

// Returns false if the answer is written as it is stored.
bool write_bloom_answer(Reply& reply, types::BloomAnswer kind, std::string_view bytes) {
  Decoder answer(bytes);
  if (kind == types::BloomAnswer::kBooleans) return write_next(reply, answer, 0, true), true;
  if (kind != types::BloomAnswer::kFacts || reply.protocol() >= 3 || types::read_token(answer).number != 1)
    return false;
  types::read_token(answer);
  reply.array(1);
  return write_next(reply, answer, 0), true;
}

// `number` is that of the row.
void write_answer_of(Reply& reply, int64_t number, std::string_view answer) {
  if (write_bloom_answer(reply, types::bloom_answer_of(static_cast<uint16_t>(number)), answer)) return;
  if (reply.protocol() < 3) return write_answer(reply, answer);
  const std::optional<std::string> reshaped = types::answer_for_resp3(static_cast<uint16_t>(number), answer);
  write_answer(reply, reshaped ? std::string_view(*reshaped) : answer);
}

// A write at any path but the root tells about the document, so it needs the right to read.
uint8_t access_of_json_write(Arguments arguments) {
  const bool is_at_root = arguments.size() < 3 || arguments[2] == "$" || arguments[2] == ".";
  return is_at_root ? acl::kWrites : acl::kReads | acl::kWrites;
}

}  // namespace

void call_row(Call& call, const types::Row& row, Arguments arguments) {
  const types::Parsed parsed = types::parse(row, arguments, call.wall_now(), thread_rng().next());
  if (!parsed.error.empty()) return call.reply_error("ERR " + parsed.error);
  const bool is_alone = !call.is_in_program();
  if (is_alone) {
    const Status reached = call.connection()->check_version(types::find_row(parsed.number)->version);
    if (!reached.ok()) return call.answer([&](Reply& reply) { reply.error(reached); });
    if (parsed.blocking) return call.connection()->wait_for_element(row, arguments);
  }
  if (parsed.writes() || !is_alone) {
    const api::Command command = parsed.operation();
    const WriteFormatter format = [](Reply& reply, const api::WriteReply& answer, int64_t number) {
      if (!reply_if_failed(reply, answer)) write_answer_of(reply, number, answer.results.front().value);
    };
    return call.write(std::span(&command, 1), format, parsed.number);
  }
  const std::string query = types::query_of(parsed.operation());
  const ReadFormatter format = [](Reply& reply, const api::ReadReply& answer, int64_t number) {
    write_answer_of(reply, number, answer.items.empty() ? "" : answer.items.front().value);
  };
  call.read({.what = api::GetRequest{.keys = parsed.keys, .query = {api::Aspect::kOperation, query}}}, format,
            parsed.number);
}

void write_answer(Reply& reply, std::string_view answer) {
  Decoder decoder(answer);
  write_next(reply, decoder, 0);
  if (!decoder.done()) reply.give_up();
}

static void cmd_of_row(Call& call, Arguments arguments) { call_row(call, *call.command().row, arguments); }

// A row whose name an older command has is called by the handler of that command.
void add_type_commands(Rows& rows) {
  rows.group = "json";
  rows.add_container("json.debug", kKeyOfSubcommand, kReadsValues, "Describes JSON values.");
  rows.group = "stream";
  rows.add_container("xgroup", kKeyOfSubcommand, kWritesKeys, "Changes the consumer groups of a stream.");
  rows.add_container("xinfo", kKeyOfSubcommand, kReadsValues, "Describes a stream, its groups and their consumers.");
  for (const types::Row& oldest : types::table()) {
    if (std::ranges::count(rows.all, oldest.name, &Command::name) != 0) continue;
    const types::Row& row = oldest.newest();
    rows.group = row.group;
    Command& command =
        rows.add(row.name, row.syntax, row.arity, {row.keys.first, row.keys.last, row.keys.first != 0 ? 1 : 0},
                 row.memory == types::kReads ? kReadsValues : kWritesKeys, cmd_of_row, row.summary,
                 {.only_frees = row.memory == types::kFrees});
    command.row = &oldest;
    if (row.name == "json.set" || row.name == "json.del") command.access = access_of_json_write;
    command.has_movable_keys = row.keys.are_movable;
    command.wakes_waiters =
        command.may_add_data() && (row.group == "list" || row.group == "stream" || row.group == "sorted-set");
  }
}

}  // namespace flux::commands
