// The functions with which the commands FT.* read their arguments and send their calls.
#pragma once

#include <absl/functional/any_invocable.h>

#include <initializer_list>
#include <string_view>

#include "server/index_calls.h"
#include "server/resp/session.h"
#include "types/args.h"

namespace flux::server::resp {

inline constexpr Rules kAsksIndex = kAfterWrites.with(InMulti::kUnsupported);

// The arguments after the name of the index.
types::Args args_after_index(Arguments arguments);
// Fails with the next word.
void refuse_option(types::Args& args);
// Takes a count, and so many words.
types::Words counted_words(types::Args& args);
// Takes one of the options with its values, if it comes next.
bool skip_option(types::Args& args, std::initializer_list<std::string_view> names, size_t values = 0);
// Takes a count, and fields or paths that may be followed by AS and a name.
std::vector<index::Part> take_parts(types::Args& args);

// Replies with the error of `args` instead, if it has one.
using IndexFormatter = absl::AnyInvocable<void(Reply& reply, const IndexAnswer& answer) const>;
void send_index_call(Session& session, std::string_view index, const types::Args& args, decltype(IndexCall::what) what,
                     IndexFormatter format);

}  // namespace flux::server::resp
