#include "types/keys.h"
#include "types/open_collections.h"

#include <absl/container/flat_hash_map.h>
#include <fmt/core.h>

namespace flux::types {
namespace {

// The edits of a document that has not changed.
std::string_view empty_splice() {
  using enum api::HashEdit::Kind;
  static const std::string kEdits =
      write_fields(api::HashEdit{kDeleteRange, "0", {}}) + write_fields(api::HashEdit{kInsert, "0", {}});
  return kEdits;
}

}  // namespace

Keys::Keys(Context& context, const Observer& observer, api::KeyspaceRef keyspace, const api::Operation& operation)
    : context_(context), observer_(observer), keyspace_(keyspace), traits_(operation.traits) {
  Decoder names(operation.keys);
  while (names.remaining() > 0 && slots_.size() < api::kCommandsPerRequestMax)
    slots_.push_back({.name = names.bytes()});
  if (!names.done() || slots_.empty()) slots_.resize(1), fail("the keys of an operation are malformed");
  if (slots_.size() == 1) return;
  absl::flat_hash_map<std::string_view, size_t> firsts;
  for (size_t i = 0; i < slots_.size(); ++i) slots_[i].first = firsts.try_emplace(slots_[i].name, i).first->second;
}

Keys::Slot& Keys::slot_at(size_t place) {
  if (place >= size()) fail("an operation has too few keys");
  Slot& slot = slots_[place < size() ? slots_[place].first : 0];
  if (slot.encoded.empty()) api::append_encoded_key(slot.encoded, keyspace_, slot.name);
  return slot;
}

std::optional<Record> Keys::look(Slot& slot) {
  std::optional<Record> record = ok() ? context_.take(context_.store.find(slot.encoded)) : std::nullopt;
  slot.is_known = true;
  if (!record || record->expired_at(now())) return std::nullopt;
  observer_.on_read(slot.encoded, *record);
  slot.type = record->type, slot.version = record->version, slot.deadline = record->deadline;
  return record;
}

std::optional<api::ValueType> Keys::type(size_t place) {
  Slot& slot = slot_at(place);
  if (!slot.is_known) look(slot);
  return slot.type;
}

std::optional<WallMillis> Keys::deadline(size_t place) { return type(place) ? slot_at(place).deadline : std::nullopt; }

Value& Keys::open(size_t place, api::ValueType type) {
  Slot& slot = slot_at(place);
  const bool is_open = slot.value != nullptr;
  if (is_open && opened_[index_of(*slot.value)].type == type) return *slot.value;
  const std::optional<Record> record = is_open ? std::nullopt : look(slot);
  if (is_open || (record && slot.type != type)) return context_.fail(api::wrong_type()), create(place, type);
  OpenCollections* const kept = record && record->is_spread ? context_.store.open_collections() : nullptr;
  std::unique_ptr<Value> value = kept != nullptr ? kept->take(context_, slot.encoded, *record) : nullptr;
  if (value == nullptr) value = Value::open(type, context_, slot.encoded, record ? &*record : nullptr);
  opened_.push_back({.value = std::move(value),
                     .slot = slot.first,
                     .type = type,
                     .is_stored = record.has_value(),
                     .deadline = slot.deadline});
  return *(slot.value = opened_.back().value.get());
}

Value& Keys::create(size_t place, api::ValueType type) {
  const Slot& slot = slot_at(place);
  opened_.push_back({.value = Value::open(type, context_, slot.encoded, nullptr), .slot = slot.first, .type = type});
  return *opened_.back().value;
}

// Commands use their newest values most.
size_t Keys::index_of(const Value& value) const {
  size_t index = opened_.size() - 1;
  while (opened_[index].value.get() != &value) --index;
  return index;
}

void Keys::save(Value& value, std::string_view event, char of_class) {
  constexpr std::string_view kClasses = "$hlsztgd";
  if ((traits_ & api::Operation::kWrites) == 0) return fail("the operation may only read");
  const size_t index = index_of(value);
  const char letter = of_class != 0 ? of_class : kClasses[static_cast<size_t>(opened_[index].type)];
  const std::string& key = slots_[opened_[index].slot].encoded;
  if (key.size() > api::kKeyBytesMax / 4 && opened_[index].type != api::ValueType::kString &&
      home_of(key).size() > kHomeAndNameBytesMax) {
    return context_.fail({ErrorCode::kTooLarge, "the key is too long for a collection"});
  }
  saved_.push_back({.slot = opened_[index].slot, .opened = index, .event = std::string(1, letter).append(event)});
}

void Keys::erase(size_t place, std::string_view event, char of_class) {
  if ((traits_ & api::Operation::kWrites) == 0) return fail("the operation may only read");
  saved_.push_back({.slot = slot_at(place).first, .opened = {}, .event = std::string(1, of_class).append(event)});
}

bool Keys::allows(uint64_t elements, uint64_t most) {
  if (elements > most) {
    context_.fail(
        {ErrorCode::kTooLarge, fmt::format("value is out of range: one command takes at most {} elements", most)});
  }
  return ok();
}

bool Keys::commit(Version version) {
  bool has_changed = false;
  for (const Saved& saved : saved_) has_changed = commit(saved, version) || has_changed;
  OpenCollections* const kept = context_.store.open_collections();
  if (kept != nullptr && ok() && opened_.size() == 1 && opened_.front().is_stored) {
    Opened& only = opened_.front();
    const Slot& slot = slots_[only.slot];
    kept->keep(slot.encoded, only.is_finished ? version : slot.version, only.type, std::move(only.value));
  }
  return has_changed;
}

bool Keys::commit(const Saved& saved, Version version) {
  Opened* const opened = saved.opened ? &opened_[*saved.opened] : nullptr;
  const bool is_first = opened != nullptr && !std::exchange(opened->is_finished, true);
  if (is_first) opened->record = opened->value->finish();
  std::optional<Record> record = opened != nullptr ? opened->record : std::nullopt;
  const std::string& key = slots_[saved.slot].encoded;
  std::optional<Record> old = context_.take(context_.store.find(key));
  if (!ok()) return false;
  // A collection has erased its last parts itself. Looking for them would cross all that it has ever erased.
  if (old && !old->is_string() && opened != nullptr && opened->is_stored && !(record && record->is_spread))
    old->is_spread = false;
  if (record) record->version = version, record->deadline = opened->deadline;
  if (record && record->is_packed_string() && record->expired_at(now())) record.reset();
  if (record) {
    context_.work_bytes += record->counted_bytes();
    context_.store.set_event(saved.event);
    // Without edits, a feed would copy the document again.
    const std::string_view later = record->is_document && record->is_spread ? empty_splice() : std::string_view();
    context_.store.store(key, *record, old, is_first ? opened->value->edits() : later);
    return true;
  }
  if (!old) return false;
  const bool was_live = !old->expired_at(now());
  context_.store.set_event(opened == nullptr || opened->is_stored ? std::string_view(saved.event) : "gdel");
  context_.store.erase(key, *old);
  return was_live;
}

}  // namespace flux::types
