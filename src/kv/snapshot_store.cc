#include "kv/snapshot_store.h"

#include "types/value.h"

namespace flux::kv {

Result<bool> SnapshotStore::get_part(std::string_view part_key, std::string& value) {
  return snapshot_.get(engine::Family::kParts, part_key, value);
}

Status SnapshotStore::walk_parts(std::string_view low, std::string_view high, PartVisitor visit) {
  const auto part = snapshot_.iterate(engine::Family::kParts, low, high);
  while (part->valid() && visit(part->key(), part->value())) part->next();
  return part->status();
}

void SnapshotStore::refuse() {
  FLUX_CHECK(false, "a snapshot only has parts to read");
  __builtin_unreachable();
}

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
