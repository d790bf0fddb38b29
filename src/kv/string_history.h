// The values that the spread strings of one keyspace have had, as far back as its change feed goes. A change of a few
// bytes is kept as those bytes, and the whole value is made again for whoever reads the change.
//
// The values of a key form chains: a base, which is a whole value, and one step for each change.
//
//   kMeta     "strings/" keyspace (4, BE) | chain (8, BE)                     StringHistory::Chain
//   kChanges  0xFF | 0 (8) | keyspace (4, BE) | chain (8, BE) | step (8, BE)  step 0: the base; then String::edits()
//
// A stored change names its step in place of a value (is_in_history()). Such a change never leaves its group.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "api/feed.h"
#include "engine/engine.h"
#include "kv/change_sink.h"

namespace flux::kv {

// Whether the `value` of a stored change is a StringHistory::Place. Its `omitted_bytes` are the size of the string.
bool is_in_history(const api::Change& change);

// Whether a change has rewritten parts of the old string, which therefore cannot be read any more.
bool is_in_place(const Change& change);

class StringHistory {
 public:
  struct Chain {
    std::string encoded_key;
    Version first;
    Version last;
    uint64_t steps = 0;
    uint64_t bytes = 0;
    static void fields(auto& self, auto& io) {
      io(self.encoded_key, fixed(self.first), fixed(self.last), self.steps, self.bytes);
    }
  };
  struct Place {
    uint64_t chain = 0;
    uint64_t step = 0;
    std::optional<uint64_t> old_size;  // set if undoing the step gives the old value
    bool begins_chain() const { return step == 1; }
    static void fields(auto& self, auto& io) { io(self.chain, self.step, self.old_size); }
  };
  struct Filled {
    std::optional<Version> through;  // the changes now end here
    bool is_lost = false;            // those of that version fit no page
  };

  explicit StringHistory(KeyspaceId keyspace) : keyspace_(keyspace) {}
  Status load(engine::Engine& engine);

  bool empty() const { return chains_.empty(); }
  uint64_t bytes() const { return bytes_; }
  // The bytes of the newest chains, which have begun after a version.
  uint64_t bytes_after(Version version) const;

  // Keeps the new value of a change. No chain goes on while the others have more than `bytes_max`, so forget() can
  // always make room. REQUIRES: the value is a spread string of at most api::kValueBytesMax.
  Place add(Draft& draft, const Change& change, uint64_t bytes_max);
  // Erases the chains that no change after a version needs.
  void forget(Draft& draft, Version through);

  // Gives stored changes their values, and removes those up to `after`. Ends between two versions at about
  // `bytes_wanted`. The changes of one version lose their old values if they have more than `bytes_max`.
  Result<Filled> fill_in(engine::Engine& engine, Version after, size_t bytes_wanted, size_t bytes_max,
                         std::string& changes) const;

 private:
  using Chains = std::map<uint64_t, Chain>;
  // Returns the chain that has the old value of a change, if it may go on; otherwise the end.
  Chains::iterator chain_before(const Change& change, uint64_t bytes_max);
  Chains::iterator begin_chain(Draft& draft, const Change& change);
  void put_step(Draft& draft, Chains::value_type& chain, std::string_view bytes);
  // Appends a change with the values that it has a place for.
  Status append_filled(engine::Engine& engine, api::Change change, bool wants_value, std::string& out) const;
  std::string chain_key(uint64_t chain) const;
  std::string step_key(uint64_t chain, uint64_t step) const;

  KeyspaceId keyspace_;
  Chains chains_;
  std::map<std::string, uint64_t, std::less<>> newest_;  // chain, by encoded key
  uint64_t bytes_ = 0;
};

}  // namespace flux::kv
