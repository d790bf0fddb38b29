#include "types/pages.h"

#include <fmt/core.h>

#include <bit>

namespace flux::types {
namespace {

constexpr size_t kTrailerBytes = kNumberBytes + 8;
constexpr uint32_t kHasSegments = uint32_t{1} << 31;
// A page grows by one item before it is split.
constexpr size_t kPageCapacity = 1'500;

const char* trailer_of(Item cut) {
  static constexpr char kNone[kTrailerBytes] = {};
  return cut.bytes.size() < kTrailerBytes ? kNone : cut.bytes.data() + cut.bytes.size() - kTrailerBytes;
}

}  // namespace

std::string_view Pages::load(const Record& record, const CollectionHead& head) {
  Decoder decoder(head.rest);
  largest_ = decoder.u8();
  if (record.is_spread) {
    adopt(head.body);
    parts_ = decoder.varint();
    next_ = decoder.varint();
    bytes_ = decoder.varint();
  }
  const std::string_view state = decoder.bytes();
  root_.bytes().reserve(decoder.remaining() + 64);
  root_.bytes() = decoder.raw(decoder.remaining());
  had_plain_root_ = !root_.is_packed();
  if (!decoder.ok() || !root_.open()) root_ = {}, fail_as_damaged();
  return state;
}

void Pages::adopt(std::string_view generation) {
  prefix_ = home_of(key_);
  home_bytes_ = prefix_.size();
  prefix_bytes_ = home_bytes_ + generation.size();
  prefix_.resize(prefix_bytes_ + 1 + sizeof(uint64_t));
  generation.copy(prefix_.data() + home_bytes_, generation.size());
}

Pages::Summary Pages::summary_of(const Record& record) {
  const Result<CollectionHead> head = read_head(record);
  if (!head.ok() || head->rest.empty()) return {};
  Decoder decoder(head->rest);
  Summary summary{.element_bytes_max = uint64_t{1} << (decoder.u8() & 31)};
  if (record.is_spread) summary.parts = decoder.varint(), summary.parts_ever = decoder.varint();
  return summary;
}

void Pages::fail_as_damaged() const { context_->fail({ErrorCode::kCorruption, "a page of a collection is damaged"}); }

std::string_view Pages::part_key(uint64_t number) {
  const uint64_t index = number & ~kIndexed;
  const auto bytes = static_cast<unsigned>((std::bit_width(index) + 7) / 8);
  char* next = prefix_.data() + prefix_bytes_;
  *next++ = static_cast<char>(bytes | (number != index ? 0x10U : 0U));
  for (unsigned i = bytes; i-- > 0;) *next++ = static_cast<char>(index >> 8 * i);
  return {prefix_.data(), next};
}

void Pages::get(uint64_t number, std::string& bytes) {
  const bool may_exist = parts_ > 0 && context_->ok();
  if (!may_exist || !context_->take(context_->store.get_part(part_key(number), bytes))) bytes.clear();
}

Pages::Part* Pages::find_known(uint64_t number) {
  for (size_t i = 0; i < first_count_; ++i) {
    if (first_numbers_[i] == number) return &first_known_[i];
  }
  const auto later = later_known_.empty() ? later_known_.end() : later_known_.find(number);
  return later != later_known_.end() ? &later->second : nullptr;
}

Pages::Part& Pages::add_known(uint64_t number) {
  if (first_count_ == first_known_.size()) return later_known_[number];
  first_numbers_[first_count_] = number;
  first_known_[first_count_].is_rest = false;
  return first_known_[first_count_++];
}

Pages::Part& Pages::fetch(uint64_t number) {
  context_->count();
  if (Part* const known = find_known(number)) return *known;
  Part& part = add_known(number);
  if (parts_ > 0) part.page.bytes().reserve(kPageCapacity);
  get(number, part.page.bytes());
  if (!part.page.open()) part.page = {}, fail_as_damaged();
  part.stored_bytes = part.page.bytes().size();
  return part;
}

const Page& Pages::peek(uint64_t number, Page& scratch) {
  if (const Part* const known = find_known(number)) return known->page;
  get(number, scratch.bytes());
  if (!scratch.open()) scratch = {}, fail_as_damaged();
  return scratch;
}

Page& Pages::note_changed(uint64_t number, Part& part) {
  if (!std::exchange(part.is_changed, true)) changed_.emplace_back(number, &part);
  return part.page;
}

Page& Pages::change(uint64_t number) {
  if (number != kRoot) return note_changed(number, fetch(number));
  is_root_changed_ = true;
  return root_;
}

uint64_t Pages::add(Page page) {
  const uint64_t number = next_++;
  has_added_ = true;
  note_changed(number, add_known(number)) = std::move(page);
  return number;
}

std::string Pages::read_bytes(uint64_t number) {
  if (const Part* const known = find_known(number)) return known->page.bytes();
  std::string bytes;
  get(number, bytes);
  return bytes;
}

void Pages::write_bytes(uint64_t number, std::string bytes) {
  context_->count(1 + bytes.size() / WorkMeter::kStepBytes);
  Part* part = find_known(number);
  if (part == nullptr) {
    const size_t stored_bytes = read_bytes(number).size();
    part = &add_known(number);
    part->stored_bytes = stored_bytes;
    part->is_rest = true;
  }
  note_changed(number, *part).bytes() = std::move(bytes);
}

Item Pages::keep(std::string_view element, Cutting cutting, uint32_t place, std::string& buffer) {
  largest_ = std::max(largest_, static_cast<uint8_t>(std::bit_width(element.size())));
  added_bytes_ += element.size();
  if (added_bytes_ > api::kEntryWrittenBytesMax) {
    context_->fail(
        {ErrorCode::kTooLarge, fmt::format("a command stores at most {} MiB", api::kEntryWrittenBytesMax / 1_MiB)});
    return {};
  }
  if (element.size() <= cutting.bytes_max) return {.bytes = element};
  const bool has_segments = context_->needs_segments(element.size());
  // The element may include a score, or the id and the names of an entry.
  if (has_segments && element.size() > context_->limits().element_bytes + 32_KiB) {
    context_->fail(check_string_size(element.size(), context_->limits().element_bytes));
    return {};
  }
  buffer = element.substr(0, cutting.kept);
  buffer.resize(cutting.kept + kNumberBytes);
  put_number(buffer.data() + cutting.kept, next_);
  for (size_t at = cutting.kept, step = has_segments ? kSegmentBytes : element.size(); at < element.size();
       at += step) {
    Page rest;
    rest.bytes() = element.substr(at, step);
    find_known(add(std::move(rest)))->is_rest = true;
  }
  Encoder(buffer).u32(static_cast<uint32_t>(element.size()) | (has_segments ? kHasSegments : 0));
  Encoder(buffer).u32(place);
  return {.bytes = buffer, .is_cut = true};
}

std::string_view Pages::beginning_of(Item item) {
  return item.is_cut ? item.bytes.substr(0, item.bytes.size() - kTrailerBytes) : item.bytes;
}

size_t Pages::size_of(Item item) {
  return item.is_cut ? get_fixed_at<uint32_t>(trailer_of(item) + kNumberBytes) & ~kHasSegments : item.bytes.size();
}

uint32_t Pages::place_of(Item cut) { return get_fixed_at<uint32_t>(trailer_of(cut) + kNumberBytes + 4); }

void Pages::for_each_rest(Item cut, absl::FunctionRef<void(uint64_t, size_t)> visit) {
  uint64_t number = get_number(trailer_of(cut));
  size_t left = size_of(cut) - std::min(size_of(cut), beginning_of(cut).size());
  const bool has_segments = (get_fixed_at<uint32_t>(trailer_of(cut) + kNumberBytes) & kHasSegments) != 0;
  for (; has_segments && left > kSegmentBytes; left -= kSegmentBytes) visit(number++, kSegmentBytes);
  visit(number, left);
}

std::string_view Pages::join(Item cut, std::string& buffer) {
  bool is_first = true;
  std::string segment;
  for_each_rest(cut, [&](uint64_t number, size_t) {
    std::string& bytes = is_first ? buffer : segment;
    const Part* const known = find_known(number);
    known != nullptr ? void(bytes = known->page.bytes()) : get(number, bytes);
    if (std::exchange(is_first, false)) return void(buffer.insert(0, beginning_of(cut)));
    if (!segment.empty()) buffer.reserve(size_of(cut)), buffer += segment;
  });
  if (buffer.size() != size_of(cut)) fail_as_damaged();
  return buffer;
}

int Pages::compare_cut(Item cut, std::string_view key) {
  const std::string_view beginning = beginning_of(cut);
  if (const int order = beginning.compare(key.substr(0, beginning.size())); order != 0) return order;
  std::string buffer;
  return join(cut, buffer).compare(key);
}

void Pages::release(Item item) {
  if (!item.is_cut) return;
  for_each_rest(item, [this](uint64_t number, size_t bytes) {
    Part* part = find_known(number);
    if (part == nullptr) (part = &add_known(number))->stored_bytes = bytes;
    note_changed(number, *part) = {};
  });
}

Page::Items Pages::packable(Page::Items items) const {
  return context_->store.cluster_version() >= kVersion4 ? items : Page::Items::kAny;
}

void Pages::flush(Page::Items items) {
  std::string packed;
  for (const auto& [number, part] : changed_) {
    const std::string& bytes = part->page.bytes();
    const bool was_stored = part->stored_bytes > 0;
    bytes_ += bytes.size() - std::exchange(part->stored_bytes, bytes.size());
    part->is_changed = false;
    if (bytes.empty()) {
      if (was_stored) --parts_, context_->store.erase_part(key_, part_key(number));
      continue;
    }
    if (prefix_.empty()) adopt(context_->store.new_generation());
    if (!was_stored) ++parts_;
    if (!was_stored && (number >= kIndexed || number < kFirstNumber)) ++next_;  // for Summary::parts_ever
    context_->work_bytes += bytes.size();
    packed.clear();
    const bool is_packed = !part->is_rest && part->page.append_packed(packable(items), packed);
    context_->store.put_page(key_, part_key(number), is_packed ? packed : bytes);
    // Pages that have got so much do not resume.
    if (bytes.size() >= kSegmentBytes) std::string().swap(part->page.bytes());
  }
  changed_.clear();
  is_root_changed_ = has_added_ = false;
}

bool Pages::may_resume() const {
  return has_parts() && changed_.empty() && !is_root_changed_ && later_known_.size() <= first_known_.size() &&
         added_bytes_ <= kPageCapacity;
}

void Pages::resume(Context& context, std::string_view encoded_key) {
  context_ = &context;
  key_ = encoded_key;
  largest_ = largest_to_store();
  added_bytes_ = 0;
  had_plain_root_ = true;
  // Commands that keep to a few pages, as those of a queue do, find them again. Others get their memory.
  if (first_count_ <= first_known_.size() / 2) return;
  for (; first_count_ > 0; --first_count_) first_known_[first_count_ - 1].stored_bytes = 0;
  later_known_.clear();
}

uint8_t Pages::largest_to_store() const {
  return std::min(largest_, static_cast<uint8_t>(std::bit_width(bytes_ + root_.bytes().size())));
}

void Pages::append_to_head(std::string& head, std::string_view state, Page::Items items) const {
  head.reserve(head.size() + state.size() + root_.bytes().size() + 24);
  Encoder encoder(head);
  encoder.u8(largest_to_store());
  if (has_parts() || is_shared_) encoder.varint(parts_), encoder.varint(next_), encoder.varint(bytes_);
  encoder.bytes(state);
  if (!root_.append_packed(packable(items), head)) encoder.raw(root_.bytes());
}

}  // namespace flux::types
