#include "types/sorted_set.h"

#include <bit>

#include "base/text.h"
#include "types/answer.h"
#include "types/args.h"

namespace flux::types {
namespace {

constexpr uint64_t kSignBit = uint64_t{1} << 63;

uint64_t ordered_bits(double score) {
  const auto bits = std::bit_cast<uint64_t>(score == 0 ? 0.0 : score);
  return (bits & kSignBit) != 0 ? ~bits : bits | kSignBit;
}

std::string big_endian(uint64_t bits) {
  std::string bytes;
  Encoder(bytes).u64(__builtin_bswap64(bits));
  return bytes;
}

}  // namespace

SortedSet::SortedSet(Context& context, std::string_view encoded_key, const Record* record)
    : Collection(context, encoded_key, record) {
  const std::string_view state = stored_state();
  if (state.empty()) return;
  is_indexed_ = state.front() != 0;
  index_.load(state.substr(1));
}

std::string SortedSet::element_of(Scored scored) {
  return big_endian(ordered_bits(scored.score)).append(scored.member);
}

Scored SortedSet::scored_of(std::string_view element) {
  if (element.size() < kScoreBytes) return {};
  const uint64_t bits = __builtin_bswap64(get_fixed_at<uint64_t>(element.data()));
  return {element.substr(kScoreBytes), std::bit_cast<double>((bits & kSignBit) != 0 ? bits & ~kSignBit : ~bits)};
}

std::optional<double> SortedSet::score_of(std::string_view member) const {
  if (is_indexed_) {
    const std::optional<Item> item = index_.find(member).item;
    return item ? std::optional(scored_of(item->bytes).score) : std::nullopt;
  }
  const uint32_t place = index_.place_of(member);
  for (Tree::Walk walk(order_, {0, size()}, Direction::kForward); !walk.is_done(); walk.step()) {
    if (index_.has_name(walk.item(), member, place)) return scored_of(walk.item().bytes).score;
  }
  return std::nullopt;
}

Span SortedSet::span_of(ScoreBound low, ScoreBound high) const {
  return Span::between(order_.rank(big_endian(ordered_bits(low.score) + (low.is_open ? 1 : 0))),
                       order_.rank(big_endian(ordered_bits(high.score) + (high.is_open ? 0 : 1))));
}

Span SortedSet::span_of(MemberBound low, MemberBound high) const {
  return Span::between(rank_of(low, false), rank_of(high, true));
}

uint64_t SortedSet::rank_of(MemberBound bound, bool is_high) const {
  using enum MemberBound::Kind;
  if (bound.kind == kLowest || size() == 0) return 0;
  if (bound.kind == kHighest) return size();
  std::string member(bound.member);
  if ((bound.kind == kClosed) == is_high) member.push_back('\0');
  const double first = scored_of(order_.at(0)).score;
  if (first == scored_of(order_.at(size() - 1)).score) return rank_of({member, first});
  // With several scores the answer is right if the members ascend all the same.
  uint64_t low = 0, high = size();
  while (low < high) {
    const uint64_t middle = low + (high - low) / 2;
    scored_of(order_.at(middle)).member < member ? low = middle + 1 : high = middle;
  }
  return low;
}

void SortedSet::visit(Span span, Direction direction, Visitor visit) const {
  for (const std::string_view element : order_.walk(span, direction)) visit(scored_of(element));
}

uint32_t SortedSet::visit_from(uint32_t place, Visitor take) const {
  if (!is_indexed_) return visit({0, size()}, Direction::kForward, take), 0;
  std::string buffer;
  return index_.visit_bucket(place, [&](Item item) { take(scored_of(pages.element_of(item, buffer))); });
}

void SortedSet::set(Scored scored, std::optional<double> old) {
  const Buckets::Slot slot =
      is_indexed_ ? index_.find(scored.member) : Buckets::Slot{.place = index_.place_of(scored.member)};
  if (old) order_.remove(element_of({scored.member, *old}));
  const std::string element = element_of(scored);
  const Item item = order_.add(element, slot.place);
  if (is_indexed_) index_.put(slot, item);
  if (!is_indexed_ && size() > kIndexedFrom) index_all();
  if (is_heard()) note(api::HashEdit::Kind::kSet, scored.member, score_text(scored.score));
}

void SortedSet::index_all() {
  is_indexed_ = true;
  std::string buffer;
  for (Tree::Walk walk(order_, {0, size()}, Direction::kForward); !walk.is_done(); walk.step()) {
    index_.put(index_.find(scored_of(pages.element_of(walk.item(), buffer)).member), walk.item());
  }
}

bool SortedSet::remove(std::string_view member) {
  const std::optional<double> score = score_of(member);
  if (!score) return false;
  if (is_indexed_) index_.erase(index_.find(member));
  order_.remove(element_of({member, *score}));
  note(api::HashEdit::Kind::kDelete, member);
  return true;
}

void SortedSet::erase(Span span) {
  if (is_indexed_ || is_heard()) {
    visit(span, Direction::kForward, [&](Scored each) {
      if (is_indexed_) index_.erase(index_.find(each.member));
      note(api::HashEdit::Kind::kDelete, each.member);
    });
  }
  order_.erase(span);
}

std::string SortedSet::export_piece(std::string_view cursor, size_t bytes, std::string& contents) {
  const auto append = [&](Scored each) {
    Encoder(contents).bytes(each.member), Encoder(contents).bytes(score_text(each.score));
  };
  auto place = static_cast<uint32_t>(parse_integer(cursor).value_or(0));
  do place = visit_from(place, append);
  while (place != 0 && contents.size() <= bytes);
  return place != 0 ? std::to_string(place) : std::string();
}

void SortedSet::import_piece(std::string_view contents) {
  const api::Strings strings = read_piece(contents, 2);
  for (size_t i = 0; i < strings.size(); i += 2) {
    const std::optional<double> score = parse_score(strings[i + 1]);
    if (!score) return context().fail(invalid_argument("a score is no number"));
    set({strings[i], *score}, score_of(strings[i]));
  }
}

// An index always has parts.
std::optional<Record> SortedSet::finish() {
  const uint64_t count = size();
  const Page::Items items = is_indexed_ ? Page::Items::kAny : Page::Items::kScoredNumbers;
  pages.flush(items);
  if (count == 0) return std::nullopt;
  return make_record(kType, count, pages.has_parts() ? write_fields(is_indexed_) + index_.state() : std::string(),
                     items);
}

}  // namespace flux::types
