#include "kv/snapshot_store.h"

#include "types/value.h"

namespace flux::kv {
namespace {

// Exporting reads only parts.
class SnapshotStore final : public types::Store {
 public:
  explicit SnapshotStore(const engine::Snapshot& snapshot) : snapshot_(snapshot) {}

  Result<bool> get_part(std::string_view part_key, std::string& value) override {
    return snapshot_.get(engine::Family::kParts, part_key, value);
  }
  Status walk_parts(std::string_view low, std::string_view high, PartVisitor visit) override {
    const auto part = snapshot_.iterate(engine::Family::kParts, low, high);
    while (part->valid() && visit(part->key(), part->value())) part->next();
    return part->status();
  }
  bool is_heard() const override { return false; }

 private:
  [[noreturn]] static void refuse() {
    FLUX_CHECK(false, "a snapshot only has parts to read");
    __builtin_unreachable();
  }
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

}  // namespace

Status export_pieces(const engine::Snapshot& snapshot, std::string_view encoded_key, const Record& record, size_t bytes,
                     PieceVisitor take) {
  SnapshotStore store(snapshot);
  types::Context context{.store = store, .now = {}};
  for (std::string cursor;;) {
    std::string contents;
    cursor = types::Value::open(record.type, context, encoded_key, &record)->export_piece(cursor, bytes, contents);
    if (!context.ok() || !take(contents, cursor.empty()) || cursor.empty()) return context.failure;
  }
}

}  // namespace flux::kv
