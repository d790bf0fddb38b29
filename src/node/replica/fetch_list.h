// What one fetch of a ReadAhead reads: the keys that requests name, and rehearsals for all else that a slow disk has.
//
// Owned by one worker; not thread-safe.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "kv/rehearsal.h"
#include "node/replica/txn_host.h"

namespace flux::node {

class FetchList {
 public:
  // Both must outlive the list.
  FetchList(TxnHost& host, kv::StateMachine& state_machine)
      : host_(host), state_machine_(state_machine), engine_(state_machine.engine()) {}

  // Asks the engine which of its reads are slow, for the next additions. Returns whether any are.
  bool look_at_disk();

  // A list that is full ignores what is added.
  void add_read(api::KeyspaceRef keyspace, const api::GetRequest& get);
  void add_keys(api::KeyspaceRef keyspace, const api::Command& command);
  void add_write(api::KeyspaceRef keyspace, const api::Command& command);
  // `request` has scripts. It is decoded from `bytes`, and has `head` (see WriteWaiter::script_head).
  void add_scripts(std::string_view bytes, const api::SharedText& head, const api::DecodedRequest& request);
  void add_step(const kv::Step& step);

  size_t keys() const { return key_ends_.size(); }
  size_t rehearsals() const { return rehearsals_.size(); }
  bool is_full() const;
  void clear();
  // Empties the list; see engine::Engine::fetch().
  bool fetch(absl::AnyInvocable<void()> done);

 private:
  void add_key(api::KeyspaceRef keyspace, std::string_view key);
  void add_encoded_key(std::string_view key);
  // Adds the keys of a command, or a rehearsal that reads them.
  void add_command(api::KeyspaceRef keyspace, const api::Command& command);
  void add_rows(api::KeyspaceRef keyspace, const api::Command& command);
  void add_wanted(std::span<const kv::WantedKey> keys);
  void add_patched_parts(std::string_view effects);
  // Whether the parts of a key are worth a rehearsal.
  bool may_wait_for_parts(std::string_view encoded_key);
  bool may_rehearse() const;
  kv::LendEnvironment environment();

  TxnHost& host_;
  kv::StateMachine& state_machine_;
  engine::Engine& engine_;
  bool are_keys_slow_ = false;
  bool are_parts_slow_ = false;
  bool are_rows_slow_ = false;  // of indexes

  std::string key_bytes_;  // of encoded keys
  std::vector<size_t> key_ends_;
  std::vector<kv::Rehearsal> rehearsals_;
  std::vector<std::string_view> views_;  // memory that is reused
};

}  // namespace flux::node
