// Helpers that the handlers of several types of values share.
#pragma once

#include <string_view>

#include "api/elements.h"
#include "commands/call.h"

namespace flux::commands {

inline void write_one(Call& call, const api::Command& command, WriteFormatter format) {
  call.write(std::span(&command, 1), format);
}
inline void query_key(Call& call, std::string_view key, const api::Query& query, ReadFormatter format,
                      int64_t extra = 0) {
  call.read({.what = api::GetRequest{.keys = {&key, 1}, .query = query}}, format, extra);
}

inline void format_ok(Reply& reply, const api::WriteReply&, int64_t) { reply.ok(); }
// If the first command has failed, replies with its error and returns true.
bool reply_if_failed(Reply& reply, const api::WriteReply& answer);
// These reply with the integer, or the value, of the first result, or with its error.
void format_integer(Reply& reply, const api::WriteReply& answer, int64_t);
void format_value(Reply& reply, const api::WriteReply& answer, int64_t);

// Replies with the value of the first item, or with null.
void format_get(Reply& reply, const api::ReadReply& answer, int64_t);
// The first of encoded api::Numbers; nothing if it is null or missing.
std::optional<int64_t> first_number(std::string_view numbers);
// Replies with the number that a query has found, or else with `otherwise`.
void format_number(Reply& reply, const api::ReadReply& answer, int64_t otherwise);

// Carries out a command of src/types.
void call_row(Call& call, const types::Row& row, Arguments arguments);
// Replies with a types::Answer.
void write_answer(Reply& reply, std::string_view answer);

}  // namespace flux::commands
