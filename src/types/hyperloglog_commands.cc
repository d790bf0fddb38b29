// The commands on HyperLogLogs, which are strings.
#include "types/byte_string.h"
#include "types/hyperloglog.h"
#include "types/row.h"

namespace flux::types {
namespace {

// No valid one is so long that it would be cut.
std::string sketch_bytes(const String& string) { return string.read(0, 3 * HyperLogLog::kRegisters); }

// A key that does not exist has an empty one.
HyperLogLog open_sketch(Keys& keys, size_t place) {
  String& string = keys.open<String>(place);
  if (!string.exists()) return {};
  std::string bytes = sketch_bytes(string);
  const HyperLogLog::Form form = HyperLogLog::form_of(bytes);
  if (form == HyperLogLog::Form::kValid) return HyperLogLog(std::move(bytes));
  keys.fail_with(form == HyperLogLog::Form::kDamaged ? "INVALIDOBJ Corrupted HLL object detected"
                                                     : "WRONGTYPE Key is not a valid HyperLogLog string value.");
  return {};
}

void save_sketch(Keys& keys, HyperLogLog& sketch) {
  sketch.forget_count();
  String& string = keys.open<String>(0);
  string.assign(sketch.bytes());
  keys.save(string, "pfadd");
}

struct Union {
  explicit Union(Keys& keys) {
    constexpr size_t kSketchesMax = 10'000;
    for (size_t i = 0; i < keys.size() && keys.allows(keys.size(), kSketchesMax); ++i) {
      const HyperLogLog sketch = open_sketch(keys, i);
      sketch.merge_into(registers);
      has_dense = has_dense || sketch.is_dense();
    }
  }
  HyperLogLog::Registers registers{};
  bool has_dense = false;
};

struct SketchAdd {
  Words added;
  static void fields(auto& self, auto& io) { io(self.added); }
  static SketchAdd parse(Args& args) { return args.key(), SketchAdd{args.rest()}; }
  uint64_t elements() const { return 1; }  // it writes the whole string
  void run(Keys& keys, Answer& answer) const {
    HyperLogLog sketch = open_sketch(keys, 0);
    const bool has_changed = sketch.add(added) || !keys.type(0);
    if (has_changed) save_sketch(keys, sketch);
    answer.integer(has_changed ? 1 : 0);
  }
};

struct SketchCount : NoFields {
  void run(Keys& keys, Answer& answer) const {
    const std::optional<uint64_t> known =
        keys.size() == 1 ? HyperLogLog::known_count(sketch_bytes(keys.open<String>(0))) : std::nullopt;
    answer.integer(known ? *known : HyperLogLog::estimate(Union(keys).registers));
  }
};

struct SketchMerge : NoFields {
  void run(Keys& keys, Answer& answer) const {
    const Union all(keys);
    HyperLogLog sketch = open_sketch(keys, 0);
    if (all.has_dense) sketch.assign_dense(all.registers);  // the union includes the destination
    for (size_t i = 0; !all.has_dense && i < all.registers.size(); ++i) {
      if (all.registers[i] > 0) sketch.raise(i, all.registers[i]);
    }
    save_sketch(keys, sketch);
    answer.ok();
  }
};

}  // namespace

Rows hyperloglog_rows() {
  constexpr ClusterVersion v2 = kVersion2;
  return {
      row<SketchAdd>(v2, 150, "pfadd", -2, kOneKey, kGrows, kSome, "Adds elements to a HyperLogLog.",
                     "key [element ...]"),
      row<SketchCount, parse_keys<SketchCount>>(v2, 151, "pfcount", -2, kAllKeys, kReads, kAll,
                                                "Estimates how many different elements HyperLogLogs have.", "key ..."),
      row<SketchMerge, parse_keys<SketchMerge>>(v2, 152, "pfmerge", -2, kAllKeys, kGrows, kAll,
                                                "Stores the union of HyperLogLogs.", "destination [key ...]"),
  };
}

}  // namespace flux::types
