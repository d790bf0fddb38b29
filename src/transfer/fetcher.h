// Reads whole keys from a master, with DUMP, or with JSON.GET where a dump cannot be read. It connects when it is first
// used, and again after an error. Not thread-safe.
#pragma once

#include <optional>
#include <span>

#include "base/hlc.h"
#include "rdb/pieces.h"
#include "transfer/source.h"

namespace flux::transfer {

struct Fetched {
  std::string key;
  std::optional<std::string> payload = {};  // of DUMP; nullopt: the key does not exist
  std::optional<WallMillis> deadline = {};
  StreamPlace place = {};  // the value has all commands before it, and no later one. Only with Place::kExact

  // Passes on the pieces of the value. Returns what FluxKV has no place for. REQUIRES: there is a payload.
  rdb::Loss read(rdb::PieceLimits limits, rdb::PieceVisitor visit) const;
};

class Fetcher {
 public:
  enum class Place : uint8_t { kAny, kExact };
  using Names = std::vector<std::string>;

  // The arguments must outlive the fetcher.
  Fetcher(const Source& source, const Master& master) : source_(source), master_(master) {}

  // Returns the connection, with this database selected. It is valid until a call of the fetcher fails.
  Result<tool::RespClient*> server(uint64_t database = 0);
  // Asks the master for the keys of a command. kPrecondition: it refuses that question.
  Result<Names> keys_named_by(std::span<const std::string_view> words);
  // Passes the keys to `take`, a few MiB at a time, or one larger value.
  Status fetch(uint64_t database, Names keys, Place place, absl::FunctionRef<Status(std::span<const Fetched>)> take);

 private:
  // As COMMAND INFO has them. `first` is 0 if they depend on the arguments.
  struct KeyPositions {
    int64_t first = 0;
    int64_t last = 0;
    int64_t step = 1;
  };

  Result<Names> ask_for_keys(std::span<const std::string_view> words);
  Result<KeyPositions> positions_of(const std::string& command);
  // `command` reads one value.
  Result<std::vector<Fetched>> fetch_first(uint64_t database, std::span<const std::string> keys, Place place,
                                           std::string_view command);
  Status fetch_texts(uint64_t database, std::span<Fetched> values, Place place);
  Result<size_t> count_fitting(std::span<const std::string> keys);
  Status receive_group(std::span<Fetched> group, Place place, std::string_view command);
  uint16_t slot_of(const std::string& key) const;
  template <typename T>
  Result<T> hang_up_after_error(Result<T> result);

  const Source& source_;
  const Master& master_;
  std::unique_ptr<tool::RespClient> server_;
  uint64_t database_ = 0;      // that is selected
  bool has_deadlines_ = true;  // the master has PEXPIRETIME
  std::map<std::string, KeyPositions> positions_;
};

}  // namespace flux::transfer
