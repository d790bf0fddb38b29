// The commands of RedisBloom for Bloom filters (docs/guides/bloom-filters.md).
#include <algorithm>
#include <optional>

#include "types/bloom.h"
#include "types/row.h"

namespace flux::types {
namespace {

constexpr uint64_t kBloomCapacityMax = uint64_t{1} << 30;
constexpr uint32_t kBloomExpansionMax = 32'768;
constexpr double kBloomErrorMax = 0.25;  // a higher one is lowered to this
constexpr size_t kBloomChunkBytesMax = 1_MiB;

// The rows from the first to the last one that answers with booleans, and that of BF.INFO.
constexpr uint16_t kFirstBloomTest = 251;
constexpr uint16_t kLastBloomTest = 255;
constexpr uint16_t kBloomInfoRow = 256;

struct BloomSettings {
  double error = 0.01;
  uint64_t capacity = 100;
  uint32_t expansion = 2;
  bool scales = true;
  static void fields(auto& self, auto& io) { io(self.error, self.capacity, self.expansion, self.scales); }

  void take_error(Args& args) {
    error = args.score("bad error rate");
    if (!(error > 0 && error < 1)) args.fail("error rate must be in the range (0.000000, 1.000000)");
  }
  void take_capacity(Args& args) {
    capacity = static_cast<uint64_t>(args.integer("bad capacity"));
    if (capacity < 1 || capacity > kBloomCapacityMax) args.fail("capacity must be in the range [1, 1073741824]");
  }
  void take_expansion(Args& args) {
    if (args.done()) args.fail("no expansion");
    const int64_t given = args.integer("bad expansion");
    if (given < 0 || given > kBloomExpansionMax) args.fail("expansion must be in the range [0, 32768]");
    expansion = static_cast<uint32_t>(given);
  }

  void create(Keys& keys, Bloom& bloom) const {
    const bool grows = scales && expansion > 0;
    BloomShape shape{.options = grows ? BloomShape::kScaling : BloomShape::kNotScaling, .expansion = expansion};
    keys.check(shape.add_layer(capacity, std::min(error, kBloomErrorMax) / (grows ? 2 : 1)));
    shape.is_valid() ? bloom.create(std::move(shape)) : keys.fail("could not create filter");
  }
};

// Null after an error.
Bloom* open_existing_bloom(Keys& keys) {
  auto& bloom = keys.open<Bloom>(0);
  if (!bloom.exists()) keys.fail("not found");
  return keys.ok() ? &bloom : nullptr;
}

struct BloomReserve {
  BloomSettings settings;
  static void fields(auto& self, auto& io) { io(self.settings); }
  static BloomReserve parse(Args& args) {
    BloomSettings settings;
    args.key(), settings.take_error(args), settings.take_capacity(args);
    bool has_expansion = false;
    while (args.ok() && !args.done()) {
      if (args.option("nonscaling")) {
        settings.scales = false;
      } else {
        args.option("expansion") ? settings.take_expansion(args) : args.fail();
        has_expansion = settings.expansion > 0;
      }
    }
    if (has_expansion && !settings.scales) args.fail("Nonscaling filters cannot expand");
    return {settings};
  }
  void run(Keys& keys, Answer& answer) const {
    auto& bloom = keys.open<Bloom>(0);
    if (bloom.exists()) return keys.fail("item exists");
    settings.create(keys, bloom);
    keys.save(bloom, "bf.reserve");
    answer.ok();
  }
};

struct BloomInsert {
  Words items;
  std::optional<BloomSettings> settings = {};  // none: the filter must exist
  bool is_single = false;                      // the answer is no array
  static void fields(auto& self, auto& io) { io(self.items, self.is_single, self.settings); }
  static BloomInsert parse_one(Args& args) {
    return args.key(), BloomInsert{.items = args.rest(), .settings = BloomSettings(), .is_single = true};
  }
  static BloomInsert parse_many(Args& args) {
    return args.key(), BloomInsert{.items = args.rest(), .settings = BloomSettings()};
  }
  static BloomInsert parse(Args& args) {
    args.key();
    BloomSettings settings;
    bool creates = true, has_sizes = false;
    while (args.ok() && !args.option("items", 1)) {
      if (args.option("error", 1)) {
        has_sizes = true, settings.take_error(args);
      } else if (args.option("capacity", 1)) {
        has_sizes = true, settings.take_capacity(args);
      } else if (args.option("expansion", 1)) {
        settings.take_expansion(args);
      } else if (args.option("nocreate")) {
        creates = false;
      } else if (args.option("nonscaling")) {
        settings.scales = false;
      } else {
        args.left() <= 1 ? args.fail_arity() : args.fail("Unknown argument received");
      }
    }
    if (!creates && has_sizes) args.fail("NOCREATE cannot be used with CAPACITY or ERROR");
    return {.items = args.rest(), .settings = creates ? std::optional(settings) : std::nullopt};
  }
  uint64_t elements() const { return items.size(); }
  auto& named() { return items; }

  void run(Keys& keys, Answer& answer) const {
    auto& bloom = keys.open<Bloom>(0);
    bool has_changed = !bloom.exists();
    if (has_changed) settings ? settings->create(keys, bloom) : keys.fail("not found");
    if (!keys.allows(items.size()) || (is_single && items.size() != 1)) return keys.fail("one item is needed");
    const size_t opened = is_single ? 0 : answer.open(AnswerKind::kArray);
    size_t count = 0;
    for (bool has_room = true; count < items.size() && has_room && keys.ok(); ++count) {
      const Result<bool> is_new = bloom.add(items[count]);
      if (has_room = is_new.ok(); has_room) {
        has_changed = has_changed || *is_new;
        answer.integer(*is_new ? 1 : 0);
      } else {
        is_single ? keys.check(is_new.status()) : answer.text(AnswerKind::kError, "ERR " + is_new.status().message());
      }
    }
    if (!is_single) answer.close(opened, count);
    if (has_changed) keys.save(bloom, "bf.add");
  }
};

template <bool kIsSingle>
struct BloomExists {
  Words items;
  static void fields(auto& self, auto& io) { io(self.items); }
  static BloomExists parse(Args& args) { return args.key(), BloomExists{args.rest()}; }
  uint64_t elements() const { return items.size(); }
  auto& named() { return items; }
  // As in RedisBloom, a key of another type has no items.
  void run(Keys& keys, Answer& answer) const {
    if (!keys.allows(items.size()) || (kIsSingle && items.size() != 1)) return keys.fail("one item is needed");
    Bloom* const bloom = keys.type(0) == Bloom::kType ? &keys.open<Bloom>(0) : nullptr;
    if (!kIsSingle) answer.array(items.size());
    for (const std::string_view item : items)
      answer.integer(bloom != nullptr && keys.ok() && bloom->may_have(item) ? 1 : 0);
  }
};

struct BloomCount : NoFields {
  void run(Keys& keys, Answer& answer) const { answer.integer(keys.open<Bloom>(0).shape().items); }
};

struct BloomInfo {
  static constexpr std::string_view kOptions[] = {"capacity", "size", "filters", "items", "expansion"};
  static constexpr std::string_view kNames[] = {"Capacity", "Size", "Number of filters", "Number of items inserted",
                                                "Expansion rate"};
  std::optional<uint64_t> only;  // the place of a fact
  static void fields(auto& self, auto& io) { io(self.only); }
  static BloomInfo parse(Args& args) {
    args.key();
    if (args.done()) return {};
    for (size_t i = 0; i < std::size(kOptions); ++i) {
      if (args.option(kOptions[i])) return {i};
    }
    return args.fail("Invalid information value"), BloomInfo();
  }
  void run(Keys& keys, Answer& answer) const {
    const Bloom* const bloom = open_existing_bloom(keys);
    if (bloom == nullptr || only >= std::size(kNames)) return keys.fail("Invalid information value");
    const BloomShape& shape = bloom->shape();
    uint64_t capacity = 0;
    for (const BloomLayer& layer : shape.layers) capacity += layer.capacity;
    // The size is that in RedisBloom, which clients compare.
    const std::optional<uint64_t> facts[] = {capacity, shape.bytes() + 32 + 64 * shape.layers.size(),
                                             shape.layers.size(), shape.items,
                                             shape.scales() ? std::optional(shape.expansion) : std::nullopt};
    answer.begin(AnswerKind::kMap, only ? 1 : std::size(facts));
    for (size_t i = 0; i < std::size(facts); ++i) {
      if (only.value_or(i) != i) continue;
      answer.text(AnswerKind::kStatus, kNames[i]);
      facts[i] ? answer.integer(*facts[i]) : answer.null();
    }
  }
};

// The bytes from an offset to the end of its layer; 0 behind the last one.
uint64_t rest_of_layer(const BloomShape& shape, uint64_t offset) {
  for (uint64_t end = 0; const BloomLayer& layer : shape.layers) {
    if (end += layer.bytes; offset < end) return end - offset;
  }
  return 0;
}

// Chunk 1 is the header. Each later one has the offset of its end, plus 1, as its number.
struct BloomScanDump {
  uint64_t after = 0;
  static void fields(auto& self, auto& io) { io(self.after); }
  static BloomScanDump parse(Args& args) {
    return args.key(), BloomScanDump{args.at_least(0, "Second argument must be numeric")};
  }
  void run(Keys& keys, Answer& answer) const {
    Bloom* const bloom = open_existing_bloom(keys);
    if (bloom == nullptr) return;
    answer.array(2);
    if (after == 0) return answer.integer(1), answer.string(bloom->shape().header());
    const size_t size = std::min<uint64_t>(rest_of_layer(bloom->shape(), after - 1), kBloomChunkBytesMax);
    answer.integer(size == 0 ? 0 : after + size);
    answer.string(bloom->read(after - 1, size));
  }
};

struct BloomLoadChunk {
  uint64_t number = 0;
  std::string_view bytes;
  static void fields(auto& self, auto& io) { io(self.number, self.bytes); }
  static BloomLoadChunk parse(Args& args) {
    return args.key(), BloomLoadChunk{args.at_least(0, "Second argument must be numeric"), args.word()};
  }
  void run(Keys& keys, Answer& answer) const {
    auto& bloom = keys.open<Bloom>(0);
    if (!bloom.exists()) {
      std::optional<BloomShape> shape = BloomShape::of_header(bytes);
      if (number != 1 || !shape) return keys.fail(number != 1 ? "not found" : "received bad data");
      bloom.create(*std::move(shape));
      bloom.write(0, {});  // a feed cannot list its items
    } else {
      if (number <= bytes.size()) return keys.fail("received bad data");
      const uint64_t offset = number - bytes.size() - 1, room = rest_of_layer(bloom.shape(), offset);
      if (room == 0) return keys.fail("invalid offset - no link found");
      if (bytes.size() > room) return keys.fail("invalid chunk - Too big for current filter");
      bloom.write(offset, bytes);
    }
    keys.save(bloom, "bf.loadchunk");
    answer.ok();
  }
};

}  // namespace

BloomAnswer bloom_answer_of(uint16_t row_number) {
  if (row_number >= kFirstBloomTest && row_number <= kLastBloomTest) return BloomAnswer::kBooleans;
  return row_number == kBloomInfoRow ? BloomAnswer::kFacts : BloomAnswer::kAsStored;
}

Rows bloom_rows() {
  constexpr ClusterVersion v4 = kVersion4;
  return {
      row<BloomReserve>(v4, 250, "bf.reserve", -4, kOneKey, kGrows, kSmall, "Creates an empty Bloom filter.",
                        "key error_rate capacity [EXPANSION expansion] [NONSCALING]"),
      row<BloomInsert, BloomInsert::parse_one>(v4, kFirstBloomTest, "bf.add", 3, kOneKey, kGrows, kSome,
                                               "Adds an item to a Bloom filter.", "key item"),
      row<BloomInsert, BloomInsert::parse_many>(v4, 252, "bf.madd", -3, kOneKey, kGrows, kSome,
                                                "Adds items to a Bloom filter.", "key item ..."),
      row<BloomInsert>(
          v4, 253, "bf.insert", -4, kOneKey, kGrows, kSome, "Adds items, and says how to create the filter.",
          "key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] ITEMS item ..."),
      row<BloomExists<true>>(v4, 254, "bf.exists", 3, kOneKey, kReads, kSmall,
                             "Says whether a Bloom filter may have an item.", "key item"),
      row<BloomExists<false>>(v4, kLastBloomTest, "bf.mexists", -3, kOneKey, kReads, kSome,
                              "Says which of the items a Bloom filter may have.", "key item ..."),
      row<BloomInfo>(v4, kBloomInfoRow, "bf.info", -2, kOneKey, kReads, kSmall, "Describes a Bloom filter.",
                     "key [CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION]"),
      row<BloomCount, parse_keys<BloomCount>>(v4, 257, "bf.card", 2, kOneKey, kReads, kSmall,
                                              "Counts the items that a Bloom filter has taken for new.", "key"),
      row<BloomScanDump>(v4, 258, "bf.scandump", 3, kOneKey, kReads, kAll, "Returns the next chunk of a Bloom filter.",
                         "key iterator"),
      row<BloomLoadChunk>(v4, 259, "bf.loadchunk", 4, kOneKey, kGrows, kSmall, "Stores a chunk of BF.SCANDUMP.",
                          "key iterator data"),
  };
}

}  // namespace flux::types
