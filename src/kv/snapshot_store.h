// Reads collections from a snapshot of an engine.
#pragma once

#include <absl/functional/function_ref.h>

#include <string_view>

#include "engine/engine.h"
#include "kv/record_format.h"
#include "types/store.h"

namespace flux::kv {

// Only reads parts.
class SnapshotStore final : public types::Store {
 public:
  explicit SnapshotStore(const engine::Snapshot& snapshot) : snapshot_(snapshot) {}

  Result<bool> get_part(std::string_view part_key, std::string& value) override;
  Status walk_parts(std::string_view low, std::string_view high, PartVisitor visit) override;
  bool is_heard() const override { return false; }

 private:
  [[noreturn]] static void refuse();
  Result<std::optional<Record>> find(std::string_view) override { refuse(); }
  void store(std::string_view, const Record&, const std::optional<Record>&, std::string_view) override { refuse(); }
  void erase(std::string_view, const Record&) override { refuse(); }
  void set_event(std::string_view) override { refuse(); }
  std::string new_generation() override { refuse(); }
  void put_part(std::string_view, std::string_view, std::string_view) override { refuse(); }
  void put_page(std::string_view, std::string_view, std::string_view) override { refuse(); }
  void erase_part(std::string_view, std::string_view) override { refuse(); }

  const engine::Snapshot& snapshot_;
};

// Passes the contents of a value (types/value.h) to `take` in pieces of about `bytes`, until it returns false.
using PieceVisitor = absl::FunctionRef<bool(std::string_view contents, bool is_last)>;
Status export_pieces(const engine::Snapshot& snapshot, std::string_view encoded_key, const Record& record, size_t bytes,
                     PieceVisitor take);

}  // namespace flux::kv
