#include "types/stream_groups.h"

#include <vector>

namespace flux::types {
namespace {

std::string name_key(std::string_view name) {
  std::string key;
  for (const char byte : name) {
    key.push_back(byte);
    if (byte == '\0') key.push_back('\xFF');
  }
  return key.append({'\0', '\1'});
}

std::string read_name(Decoder& decoder) {
  std::string name;
  while (decoder.ok()) {
    const uint8_t byte = decoder.u8();
    if (byte == 0 && decoder.u8() != 0xFF) break;
    name.push_back(static_cast<char>(byte));
  }
  return name;
}

std::string prefix_of(StreamGroups::Whose whose) {
  return whose.consumer ? name_key(whose.group) + name_key(*whose.consumer) : name_key(whose.group);
}

void read_values(std::string_view bytes, auto&... values) {
  Decoder decoder(bytes);
  FieldReader reader(decoder);
  reader(values...);
}

// Replaces the element that has the key. Returns the values of the old one.
std::optional<std::string> put_values(Tree& tree, std::string key, const auto&... values) {
  std::optional<std::string> old = tree.find(key);
  if (old) tree.remove(*old), old->erase(0, key.size());
  FieldWriter writer(key);
  writer(values...);
  tree.add(key);
  return old;
}

}  // namespace

std::optional<StreamGroup> StreamGroups::find(std::string_view name) const {
  const std::string key = name_key(name);
  const std::optional<std::string> element = groups_.find(key);
  if (!element) return std::nullopt;
  StreamGroup group{.name = name};
  read_values(std::string_view(*element).substr(key.size()), group.last_delivered, group.entries_read);
  return group;
}

void StreamGroups::put(const StreamGroup& group) {
  put_values(groups_, name_key(group.name), group.last_delivered, group.entries_read);
}

void StreamGroups::erase(std::string_view name) {
  for (Tree* const tree : {&groups_, &consumers_, &pending_, &owned_}) tree->erase(tree->span_of(name_key(name)));
}

bool StreamGroups::has_consumer(std::string_view group, std::string_view name) const {
  return consumers_.find(prefix_of({group, name})).has_value();
}

bool StreamGroups::put(const StreamConsumer& consumer) {
  return !put_values(consumers_, prefix_of({consumer.group, consumer.name}), consumer.seen);
}

bool StreamGroups::put(const StreamConsumer& consumer, std::optional<WallMillis> active) {
  if (active == consumer.seen) return put(consumer);
  return !put_values(consumers_, prefix_of({consumer.group, consumer.name}), consumer.seen, active);
}

std::optional<StreamGroups::Times> StreamGroups::times_of(std::string_view group, std::string_view name) const {
  const std::string key = prefix_of({group, name});
  const std::optional<std::string> element = consumers_.find(key);
  if (!element) return std::nullopt;
  Decoder decoder(std::string_view(*element).substr(key.size()));
  const auto seen = decoder.id<WallMillis>();
  Times times{.seen = seen, .active = seen};
  if (decoder.remaining() > 0) times.active.reset(), read_values(decoder.raw(decoder.remaining()), times.active);
  return times;
}

void StreamGroups::erase_consumer(std::string_view group, std::string_view name) {
  std::vector<StreamId> ids;
  visit_pending(pending_of({group, name}), true,
                [&](const StreamPending& each) { return ids.push_back(each.id), true; });
  for (const StreamId id : ids) erase_pending(group, id);
  consumers_.erase(consumers_.span_of(prefix_of({group, name})));
}

std::optional<StreamPending> StreamGroups::find_pending(std::string_view group, StreamId id) const {
  const std::string key = name_key(group) + id.key();
  const std::optional<std::string> element = pending_.find(key);
  if (!element) return std::nullopt;
  StreamPending pending{.group = group, .id = id};
  read_values(std::string_view(*element).substr(key.size()), pending.consumer, pending.delivered, pending.deliveries);
  pending.consumer = consumer_ = pending.consumer;
  return pending;
}

void StreamGroups::put(const StreamPending& pending) {
  const std::string id = pending.id.key();
  const std::optional<std::string> old =
      put_values(pending_, name_key(pending.group) + id, pending.consumer, pending.delivered, pending.deliveries);
  if (old) {
    const Whose owner{pending.group, Decoder(*old).bytes()};
    if (owner.consumer == pending.consumer && owns(owner, id)) return;
    disown(owner, id);
  }
  owned_.add(prefix_of({pending.group, pending.consumer}) + id);
}

void StreamGroups::release(std::string_view group, StreamId id, uint64_t deliveries, std::optional<uint64_t> turn) {
  const std::string turn_key = name_key(group).append(2, '\0');
  uint64_t last_turn = 0;
  if (const std::optional<std::string> element = owned_.find(turn_key))
    read_values(std::string_view(*element).substr(turn_key.size()), last_turn);
  const WallMillis time(turn.value_or(std::min(last_turn + 1, StreamPending::kTurnMax)));
  if (time.value() > last_turn) put_values(owned_, turn_key, time.value());
  const std::optional<std::string> old =
      put_values(pending_, name_key(group) + id.key(), std::string_view(), time, deliveries);
  if (old) disown({group, Decoder(*old).bytes()}, id.key());
}

// A consumer may have the empty name, too.
bool StreamGroups::owns(Whose owner, std::string_view id_key) const {
  return owner.consumer != "" || owned_.find(prefix_of(owner).append(id_key)).has_value();
}

void StreamGroups::disown(Whose owner, std::string_view id_key) {
  if (owns(owner, id_key)) owned_.remove(prefix_of(owner).append(id_key));
}

bool StreamGroups::erase_pending(std::string_view group, StreamId id) {
  const std::string key = name_key(group) + id.key();
  const std::optional<std::string> element = pending_.find(key);
  if (!element) return false;
  pending_.remove(*element);
  disown({group, Decoder(std::string_view(*element).substr(key.size())).bytes()}, id.key());
  return true;
}

Span StreamGroups::pending_of(Whose whose, StreamId first, StreamId last) const {
  const Tree& tree = whose.consumer ? owned_ : pending_;
  const std::string prefix = prefix_of(whose);
  return Span::between(tree.rank(prefix + first.key()), tree.rank(key_after(prefix + last.key())));
}

Span StreamGroups::consumers_of(std::string_view group) const { return consumers_.span_of(name_key(group)); }

void StreamGroups::visit_groups(Span span, absl::FunctionRef<bool(const StreamGroup&)> visit) const {
  for (const std::string_view element : groups_.walk(span)) {
    Decoder decoder(element);
    const std::string name = read_name(decoder);
    StreamGroup group{.name = name};
    read_values(decoder.raw(decoder.remaining()), group.last_delivered, group.entries_read);
    if (!visit(group)) return;
  }
}

void StreamGroups::visit_consumers(Span span, absl::FunctionRef<bool(const StreamConsumer&)> visit) const {
  for (const std::string_view element : consumers_.walk(span)) {
    Decoder decoder(element);
    const std::string group = read_name(decoder), name = read_name(decoder);
    if (!visit({.group = group, .name = name, .seen = decoder.id<WallMillis>()})) return;
  }
}

void StreamGroups::visit_pending(Span span, bool of_consumer,
                                 absl::FunctionRef<bool(const StreamPending&)> visit) const {
  for (const std::string_view element : (of_consumer ? owned_ : pending_).walk(span)) {
    Decoder decoder(element);
    const std::string group = read_name(decoder);
    if (of_consumer) read_name(decoder);
    std::optional pending = StreamPending{.group = group, .id = StreamId::read_key(decoder)};
    if (of_consumer) pending = find_pending(group, pending->id);
    if (!pending) return pages_.fail_as_damaged();
    if (!of_consumer)
      read_values(decoder.raw(decoder.remaining()), pending->consumer, pending->delivered, pending->deliveries);
    if (!visit(*pending)) return;
  }
}

}  // namespace flux::types
