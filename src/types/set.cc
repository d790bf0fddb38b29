#include "types/set.h"

#include <algorithm>

#include "base/text.h"

namespace flux::types {

Set::Set(Context& context, std::string_view encoded_key, const Record* record)
    : Collection(context, encoded_key, record) {
  members_.load(stored_state());
}

bool Set::add(std::string_view member) {
  const Buckets::Slot slot = members_.find(member);
  if (slot.item) return false;
  std::string cut;
  members_.put(slot, pages.keep(member, {.bytes_max = kWholeBytesMax}, slot.place, cut));
  ++size_;
  note(api::HashEdit::Kind::kSet, member);
  return true;
}

void Set::fill(const Names& members) {
  const std::vector<bool> is_new = members_.fill(members);
  std::string cut;
  for (size_t i = 0; i < members.size(); ++i) {
    if (!is_new[i]) continue;
    pages.keep(members[i], {.bytes_max = kWholeBytesMax}, 0, cut);
    ++size_;
    note(api::HashEdit::Kind::kSet, members[i]);
  }
}

bool Set::remove(std::string_view member) {
  const Buckets::Slot slot = members_.find(member);
  if (!slot.item) return false;
  pages.release(*slot.item);
  members_.erase(slot);
  --size_;
  note(api::HashEdit::Kind::kDelete, member);
  return true;
}

uint32_t Set::visit_bucket(uint32_t place, Visitor visit) const {
  std::string buffer;
  return members_.visit_bucket(place, [&](Item item) { visit(pages.element_of(item, buffer)); });
}

std::vector<int64_t> Set::integers() const {
  std::vector<int64_t> numbers;
  bool are_all = size_ <= kSortedMax;
  for (uint32_t place = 0; are_all;) {
    place = members_.visit_bucket(place, [&](Item item) {
      const std::optional<int64_t> number = are_all && !item.is_cut ? parse_integer(item.bytes) : std::nullopt;
      number ? numbers.push_back(*number) : void(are_all = false);
    });
    if (place == 0) break;
  }
  if (!are_all) return {};
  std::ranges::sort(numbers);
  return numbers;
}

uint32_t Set::visit_from(uint32_t place, Visitor visit) const {
  const std::vector<int64_t> numbers = place == 0 ? integers() : std::vector<int64_t>();
  for (const int64_t number : numbers) visit(std::to_string(number));
  return numbers.empty() ? visit_bucket(place, visit) : 0;
}

void Set::visit_all(Visitor visit) const {
  for (uint32_t place = visit_from(0, visit); place != 0;) place = visit_bucket(place, visit);
}

std::string Set::draw(Rng& rng) const {
  std::string buffer;
  return std::string(pages.element_of(members_.draw(rng, size_), buffer));
}

std::string_view Set::encoding() const { return integers().empty() ? "hashtable" : "intset"; }

std::string Set::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  auto place = static_cast<uint32_t>(parse_integer(cursor).value_or(0));
  do place = visit_from(place, [&](std::string_view member) { Encoder(contents).bytes(member); });
  while (place != 0 && contents.size() <= bytes);
  return place != 0 ? std::to_string(place) : std::string();
}

void Set::import_piece(std::string_view contents) {
  for (const std::string_view member : read_piece(contents, 1)) add(member);
}

std::optional<Record> Set::finish() {
  // Redis needs much more memory for a larger set, so speed matters more there.
  const Page::Items items = size_ <= kSortedMax ? Page::Items::kNumbers : Page::Items::kAny;
  pages.flush(items);
  if (size_ == 0) return std::nullopt;
  return make_record(kType, size_, pages.has_parts() ? members_.state() : std::string(), items);
}

}  // namespace flux::types
