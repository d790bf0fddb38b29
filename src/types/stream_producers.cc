#include "types/stream_producers.h"

#include <bit>

#include "types/xxh3.h"

namespace flux::types {
namespace {

// More than one, so that expired names go faster than new ones come.
constexpr int kExpiriesPerAdd = 4;

std::string sized(std::string_view text) { return write_fields(text); }

// The elements of one name in the three trees.
struct ProducedElements {
  explicit ProducedElements(const StreamProduced& of)
      : by_name(sized(of.producer) + sized(of.name) + of.id.key()),
        by_producer(sized(of.producer) + of.id.key() + sized(of.name)),
        by_age(of.id.key() + sized(of.producer) + sized(of.name)) {}
  std::string by_name, by_producer, by_age;
};

// The results of these two point into the element.
StreamProduced read_by_producer(std::string_view element) {
  Decoder decoder(element);
  const std::string_view producer = decoder.bytes();
  const StreamId id = StreamId::read_key(decoder);
  return {.producer = producer, .name = decoder.bytes(), .id = id};
}

StreamProduced read_by_age(std::string_view element) {
  Decoder decoder(element);
  const StreamId id = StreamId::read_key(decoder);
  return {.producer = decoder.bytes(), .name = decoder.bytes(), .id = id};
}

std::string name_of_version_3(std::span<const std::string_view> pairs) {
  std::string name;
  for (const uint64_t seed : {0U, 1U}) {
    uint64_t sum = 0;
    for (size_t i = 0; i + 1 < pairs.size(); i += 2) sum += xxh3(pairs[i + 1], xxh3(pairs[i], seed));
    Encoder(name).u64(sum);
  }
  return name;
}

}  // namespace

std::string automatic_name(std::span<const std::string_view> pairs, ClusterVersion version) {
  if (version < kVersion4) return name_of_version_3(pairs);
  Hash128 sum, parity;
  for (size_t i = 0; i + 1 < pairs.size(); i += 2) {
    std::string size;
    Encoder(size).u64(pairs[i].size());
    const Hash128 pair = xxh3_128({pairs[i], size, pairs[i + 1]});
    sum = {sum.low + pair.low, sum.high + pair.high};
    parity = {parity.low ^ pair.low, parity.high ^ pair.high};
  }
  std::string name;
  Encoder(name).u64(sum.low ^ std::rotl(parity.high, 1));
  Encoder(name).u64(sum.high ^ std::rotl(parity.low, 1));
  return name;
}

std::optional<StreamProducing> StreamProducers::state() const {
  const std::string key = sized({});
  const std::optional<std::string> element = by_name_.find(key);
  if (!element) return std::nullopt;
  return pages_.context().take(
      read_fields<StreamProducing>(std::string_view(*element).substr(key.size()), "the producers of a stream"));
}

void StreamProducers::put(const StreamProducing& state) {
  by_name_.erase(by_name_.span_of(sized({})));
  by_name_.add(sized({}) + write_fields(state));
}

std::optional<StreamId> StreamProducers::find(std::string_view producer, std::string_view name) const {
  const std::string key = sized(producer) + sized(name);
  const std::optional<std::string> element = by_name_.find(key);
  if (!element) return std::nullopt;
  return StreamId::of_key(std::string_view(*element).substr(key.size()));
}

void StreamProducers::put(const StreamProduced& produced) {
  const ProducedElements elements(produced);
  by_name_.add(elements.by_name);
  by_producer_.add(elements.by_producer);
  by_age_.add(elements.by_age);
}

void StreamProducers::erase(const StreamProduced& produced) {
  if (!pages_.context().ok()) return;
  const ProducedElements elements(produced);
  by_name_.remove(elements.by_name);
  by_producer_.remove(elements.by_producer);
  by_age_.remove(elements.by_age);
}

void StreamProducers::add(const StreamProduced& produced, const StreamProducing& state, WallMillis now) {
  if (const std::optional<StreamId> old = find(produced.producer, produced.name))
    erase({produced.producer, produced.name, *old});
  for (int i = 0; i < kExpiriesPerAdd && by_age_.size() > 0; ++i) {
    const std::string oldest = by_age_.at(0);
    if (state.keeps(StreamId::of_key(oldest), now)) break;
    erase(read_by_age(oldest));
  }
  if (const Span own = by_producer_.span_of(sized(produced.producer)); own.count > 0 && own.count >= state.names_max)
    erase(read_by_producer(by_producer_.at(own.first)));
  put(produced);
}

void StreamProducers::clear() {
  by_name_.erase(Span::between(by_name_.span_of(sized({})).count, by_name_.size()));
  for (Tree* const tree : {&by_producer_, &by_age_}) tree->erase({0, tree->size()});
}

void StreamProducers::visit(Span span, absl::FunctionRef<bool(const StreamProduced&)> visit) const {
  for (const std::string_view element : by_producer_.walk(span)) {
    if (!visit(read_by_producer(element))) return;
  }
}

}  // namespace flux::types
