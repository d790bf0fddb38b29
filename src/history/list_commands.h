// The steps of a list transaction as commands of the store, and their replies as elements.
//
// The end of a key's name says how the store keeps the list, so that a step needs nothing but its key. An element is a
// decimal number, padding if the list is large, and a semicolon.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "history/list_append.h"
#include "history/resp_reply.h"

namespace flux::history {

// A list with padding exceeds 16 KiB, the largest value that the store keeps in one piece, from this length on.
inline constexpr size_t kLargeListLength = 9;

// `is_string`: APPEND and GET are used instead of RPUSH and LRANGE.
std::string list_key(std::string_view prefix, size_t number, bool is_string, bool is_padded);
bool is_padded_key(std::string_view key);

std::vector<std::string> command_of(const ListStep& step);
// An EVAL that runs the steps, and returns an array of their replies. It declares the keys of the first `declared`
// steps, and takes the others from ARGV.
std::vector<std::string> eval_of(std::span<const ListStep> steps, size_t declared);

// The elements in the reply to a read of `key`; nullopt if the reply is not a sequence of whole, undamaged elements.
std::optional<std::vector<uint64_t>> elements_of(std::string_view key, const RespReply& reply);

}  // namespace flux::history
