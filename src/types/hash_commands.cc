// The commands on hashes that came after cluster version 1. The older ones are in server/resp/commands_hash.cc.
#include <set>

#include "types/hash.h"
#include "types/row.h"

namespace flux::types {
namespace {

struct HashGetDelete {
  Words names;
  static void fields(auto& self, auto& io) { io(self.names); }
  static HashGetDelete parse(Args& args) {
    args.key();
    if (!args.option("fields")) args.fail();
    const auto count = static_cast<uint64_t>(args.integer());
    if (count != args.left()) args.fail("numfields should be greater than 0 and match the provided number of fields");
    return {args.rest()};
  }
  void run(Keys& keys, Answer& answer) const {
    Hash& hash = keys.open<Hash>(0);
    // A hash has no undo, so the whole answer comes first.
    std::set<std::string_view> found;
    answer.array(names.size());
    for (const std::string_view name : names) {
      const std::optional<std::string_view> value = keys.take(hash.get(name));
      value&& found.insert(name).second ? answer.string(*value) : answer.null();
    }
    if (found.empty() || !keys.ok()) return;
    for (const std::string_view name : found) keys.take(hash.erase(name));
    keys.save(hash, "hdel");
  }
};

}  // namespace

Rows hash_rows() {
  return {row<HashGetDelete>(kVersion2, 1, "hgetdel", -5, kOneKey, kFrees, kAll,
                             "Returns fields of a hash and deletes them.")};
}

}  // namespace flux::types
