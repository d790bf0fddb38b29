// Turns the commands in the stream of a master into writes. The handlers of src/commands parse them. Not thread-safe.
#pragma once

#include <string>

#include "commands/program.h"
#include "transfer/destination.h"
#include "transfer/source.h"

namespace flux::transfer {

struct Translated {
  enum class Kind : uint8_t {
    kNothing,
    kSelect,     // of `database`
    kWrite,      // to one keyspace
    kWideWrite,  // to two keyspaces, or after reads of keys that it does not name
    kFlush,      // of the selected database
    kFlushAll,
    kFunction,  // the libraries have changed
  };
  Kind kind = Kind::kNothing;
  uint64_t database = 0;
  std::string request = {};                     // encoded, for both kinds of writes
  GroupId lane = {};                            // see sort_into_lanes()
  std::optional<uint64_t> other_database = {};  // of a write to two keyspaces
};

// The keys that a write names. With two databases, each name counts in both.
Result<KeysByDatabase> keys_of(const Translated& write);
// The database that a MOVE or a COPY names.
std::optional<uint64_t> other_database_of(commands::Arguments words);

class Translator final : private commands::ProgramCall {
 public:
  // The arguments must outlive the translator.
  Translator(Destination& destination, const Master& master) : destination_(destination), master_(master) {}

  // kUnsupported: FluxKV has no such command, or not these options. REQUIRES: there is a word.
  Result<Translated> translate(uint64_t database, commands::Arguments words);

 private:
  Result<Translated> translate_write(commands::Arguments words);
  Result<Translated> translate_to_other_database(commands::Arguments words, uint64_t other);

  void add_step(std::span<const api::Command> commands, const commands::StepFormat& format) override;
  void answer(absl::FunctionRef<void(commands::Reply&)> write) override;
  api::KeyspaceRef keyspace() const override { return {}; }
  std::string_view keyspace_name() const override { return keyspace_name_; }
  WallMillis wall_now() const override { return backup::system_wall_now(); }
  bool may_select(std::string_view) override { return true; }
  Result<api::KeyspaceRef> find_keyspace(std::string_view) override { return other_keyspace_; }

  Destination& destination_;
  const Master& master_;
  // The state of the current command.
  uint64_t database_ = 0;
  std::string keyspace_name_;  // as the source would have it
  api::KeyspaceRef other_keyspace_;
  Translated result_;
  Status failure_;
};

}  // namespace flux::transfer
