// Types shared by consensus, the write-ahead log and the node: log entries, and the hard state of a replica.
#pragma once

#include "base/bytes.h"
#include "base/types.h"

namespace flux {

// Numbers are stored on disk and sent to peers: never change or reuse them.
enum class EntryType : uint8_t {
  kNoop = 0,     // empty; the first entry of every term
  kCommand = 1,  // for the state machine
  kConfig = 2,   // a change of membership
};

// Identifies an entry. If two logs hold the same EntryId, they are equal up to that entry (Log Matching, Raft paper,
// Figure 3). Written index^term in logs and traces.
struct EntryId {
  Index index;
  Term term;
  static void fields(auto& self, auto& io) { io(self.index, self.term); }
  bool operator==(const EntryId&) const = default;
};

struct Entry {
  Index index;
  Term term;
  EntryType type = EntryType::kNoop;
  SharedBytes data;

  EntryId id() const { return {.index = index, .term = term}; }
  bool operator==(const Entry&) const = default;
};

// The term and the vote. They must be durable before a vote, an append or an answer to either leaves the node (Raft
// paper, Figure 2).
struct HardState {
  Term term;
  NodeId vote;  // kNobody if it has not voted in `term`
  bool operator==(const HardState&) const = default;
};

}  // namespace flux

template <>
struct fmt::formatter<flux::EntryId> {
  constexpr auto parse(fmt::format_parse_context& context) { return context.begin(); }
  template <typename Context>
  auto format(const flux::EntryId& id, Context& context) const {
    context.advance_to(fmt::formatter<flux::Index>().format(id.index, context));
    auto out = context.out();
    *out++ = '^';
    context.advance_to(out);
    return fmt::formatter<flux::Term>().format(id.term, context);
  }
};
