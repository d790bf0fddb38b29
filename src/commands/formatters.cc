#include "commands/formatters.h"

namespace flux::commands {

bool reply_if_failed(Reply& reply, const api::WriteReply& answer) {
  const api::CommandResult& result = answer.results.front();
  if (result.code == ErrorCode::kOk) return false;
  reply.error(Status(result.code, result.value));
  return true;
}

void format_integer(Reply& reply, const api::WriteReply& answer, int64_t) {
  if (!reply_if_failed(reply, answer)) reply.integer(answer.results.front().integer);
}

void format_value(Reply& reply, const api::WriteReply& answer, int64_t) {
  if (reply_if_failed(reply, answer)) return;
  const api::CommandResult& result = answer.results.front();
  result.had_value ? reply.bulk(result.value) : reply.null();
}

void format_get(Reply& reply, const api::ReadReply& answer, int64_t) {
  const api::Item& item = answer.items.front();
  item.found ? reply.bulk(item.value) : reply.null();
}

std::optional<int64_t> first_number(std::string_view numbers) {
  if (numbers.empty()) return std::nullopt;
  const Result<api::Numbers> all = read_fields<api::Numbers>(numbers, "the numbers of an answer");
  return all.ok() && !all->empty() ? all->front() : std::nullopt;
}

void format_number(Reply& reply, const api::ReadReply& answer, int64_t otherwise) {
  reply.integer(first_number(answer.items.front().value).value_or(otherwise));
}

}  // namespace flux::commands
