#include "server/resp/keys/index_arguments.h"

#include <absl/strings/ascii.h>
#include <fmt/core.h>

#include <algorithm>

namespace flux::server::resp {

types::Args args_after_index(Arguments arguments) {
  return {arguments[0], arguments[0], arguments.subspan(std::min<size_t>(arguments.size(), 2)), {}, 0};
}

void refuse_option(types::Args& args) {
  args.fail(fmt::format("{} is not supported", absl::AsciiStrToUpper(std::string(shown(args.word())))));
}

types::Words counted_words(types::Args& args) {
  const uint64_t count = args.at_least(0, "a count must be an integer from 0 on");
  if (count > args.left()) args.fail("a count is greater than the number of arguments");
  return args.words(args.ok() ? count : 0);
}

bool skip_option(types::Args& args, std::initializer_list<std::string_view> names, size_t values) {
  const bool is_one = std::ranges::any_of(names, [&](std::string_view name) { return args.option(name, values); });
  if (is_one) args.words(values);
  return is_one;
}

std::vector<index::Part> take_parts(types::Args& args) {
  const types::Words words = counted_words(args);
  std::vector<index::Part> parts;
  for (size_t i = 0; i < words.size(); ++i) {
    const std::string_view path = words[i];
    if (i + 2 < words.size() && types::is_word(words[i + 1], "as")) i += 2;
    parts.push_back({.name = std::string(words[i]), .text = std::string(path)});
  }
  return parts;
}

void send_index_call(Session& session, std::string_view index, const types::Args& args, decltype(IndexCall::what) what,
                     IndexFormatter format) {
  if (!args.ok()) return session.reply_error("ERR " + args.error());
  // Later requests must find the index, or its keys gone, or the cursor further on.
  const bool pauses = std::holds_alternative<CreateIndex>(what) || std::holds_alternative<DropIndex>(what) ||
                      std::holds_alternative<ReadCursor>(what);
  auto done = [pending = session.defer(pauses ? Wait::kIndex : Wait::kNone),
               format = std::move(format)](Result<IndexAnswer> answer) mutable {
    // The connection goes on with its next requests, which it must not do inside this one.
    env::Loop& loop = pending->context().loop;
    loop.post([pending = std::move(pending), format = std::move(format), answer = std::move(answer)]() mutable {
      pending.finish([&](Reply& reply) {
        const std::string& why = answer.ok() ? "" : answer.status().message();
        if (why == kIndexExists || why == kUnknownIndex || why == kUnknownCursor) return reply.error(why);
        answer.ok() ? format(reply, *answer) : reply.error(answer.status());
      });
    });
  };
  SessionContext& context = session.context();
  call_index(IndexServices{context.loop, context.kv, context.admin, nullptr, context.aggregations}, session.principal(),
             {std::string(session.keyspace_name()), std::string(index), std::move(what)}, std::move(done));
}

}  // namespace flux::server::resp
