//   element of the tree  escaped key | State
//   escaped key          the key with 00 FF for each 00 | 00 01
#include "types/etcd/history.h"

#include <vector>

#include "base/portion.h"

namespace flux::types::etcd {
namespace {

// The work of one page, or of one piece of freeing.
constexpr size_t kPageKeysMax = 4'000;
constexpr size_t kVisitedPartsMax = 8'000;
constexpr size_t kVisitedBytesMax = 8_MiB;
constexpr size_t kEventPageBytes = 1_MiB;
constexpr size_t kFreedEventsMax = 200;
// The old states of one key that a list steps over before it seeks.
constexpr size_t kStepsBeforeSeek = 8;
// Head::bytes counts so much for each part besides its key and value.
constexpr size_t kPartOverheadBytes = 48;

constexpr std::string_view kTerminator{"\0\1", 2};

// Keeps the order, and no result begins with another. A longer text than any key is cut, which keeps its place.
std::string escaped(std::string_view key) {
  std::string out;
  out.reserve(std::min(key.size(), kKeyBytesMax) + 48);
  key = key.substr(0, kKeyBytesMax + 1);
  for (size_t zero = key.find('\0'); zero != std::string_view::npos; zero = key.find('\0')) {
    out.append(key.substr(0, zero + 1)) += '\xFF';
    key.remove_prefix(zero + 1);
  }
  out.append(key).append(kTerminator);
  return out;
}

// Moves the escaped key at the beginning of `bytes` to `key`.
void take_key(std::string_view& bytes, std::string& key) {
  key.clear();
  for (bool goes_on = true; goes_on;) {
    const size_t zero = std::min(bytes.find('\0'), bytes.size());
    goes_on = zero + 1 < bytes.size() && bytes[zero + 1] == '\xFF';
    key += bytes.substr(0, goes_on ? zero + 1 : zero);
    bytes.remove_prefix(std::min(zero + 2, bytes.size()));
  }
}

// Empty: there is no bound.
std::string escaped_end(Range range) {
  return range.is_open() ? std::string() : range.is_single() ? key_after(escaped(range.key)) : escaped(range.end);
}

std::string element_of(std::string_view key, const State& state) {
  std::string element = escaped(key);
  append_fields(element, state);
  return element;
}

Name event_name(Moment at) { return std::move(Name(Tag::kEvent).moment(at)); }
Name old_name(std::string_view key, Moment until) { return std::move(Name(Tag::kOld).raw(escaped(key)).moment(until)); }

}  // namespace

// --- The present -----------------------------------------------------------------------------------------------------

Span History::span_of(Range range) const {
  const std::string end = escaped_end(range);
  return Span::between(tree_.rank(escaped(range.key)), end.empty() ? tree_.size() : tree_.rank(end));
}

std::optional<State> History::find(std::string_view key) const {
  const std::string prefix = escaped(key);
  const std::optional<std::string> element = tree_.find(prefix);
  if (!element) return std::nullopt;
  return parts_.decode<State>(std::string_view(*element).substr(prefix.size()));
}

void History::visit(Range range, absl::FunctionRef<bool(std::string_view, const State&)> visit) const {
  if (range.is_single()) {
    if (const std::optional<State> state = find(range.key)) visit(range.key, *state);
    return;
  }
  std::string key;
  for (std::string_view element : tree_.walk(span_of(range))) {
    take_key(element, key);
    if (!visit(key, parts_.decode<State>(element))) return;
  }
}

std::optional<std::string_view> History::value_at(Moment put) const {
  if (!parts_.get(event_name(put).bytes(), event_bytes_)) return std::nullopt;
  return parts_.decode<Event>(event_bytes_).value;
}

// --- Changes ---------------------------------------------------------------------------------------------------------

void History::record(Moment at, const Event& event) {
  std::string bytes;
  bytes.reserve(event.key.size() + event.value.size() + 64);
  append_fields(bytes, event);
  parts_.put(event_name(at).bytes(), bytes);
  ++head_.events;
  head_.bytes += event.key.size() + event.value.size() + kPartOverheadBytes;
  if (event.previous) {
    parts_.put(old_name(event.key, at).bytes(), write_fields(*event.previous));
    head_.bytes += event.key.size() + kPartOverheadBytes;
  }
  const int64_t old_lease = event.previous ? event.previous->lease : 0;
  if (old_lease == event.lease) return;
  if (old_lease != 0) parts_.erase(Name(Tag::kAttached).lease(old_lease).raw(event.key).bytes());
  if (event.lease != 0) parts_.put(Name(Tag::kAttached).lease(event.lease).raw(event.key).bytes(), {});
}

void History::store(Moment at, const Event& event) {
  record(at, event);
  const State state{at, event.created, event.version, event.lease, static_cast<uint32_t>(event.value.size())};
  if (!event.previous) {
    tree_.add(element_of(event.key, state));
  } else if (event.is_deletion()) {
    tree_.remove(element_of(event.key, *event.previous));
  } else {
    tree_.replace(element_of(event.key, *event.previous), element_of(event.key, state));
  }
  head_.keys = tree_.size();
}

void History::put(std::string_view key, std::string_view value, int64_t lease, const std::optional<State>& old) {
  store(now(), {.key = key,
                .created = old ? old->created : now().revision,
                .version = old ? old->version + 1 : 1,
                .lease = lease,
                .previous = old,
                .value = value});
  ++sub_;
}

uint64_t History::erase(Range range) {
  const Span span = span_of(range);
  std::string key;
  for (std::string_view element : tree_.walk(span)) {
    take_key(element, key);
    record(now(), {.key = key, .previous = parts_.decode<State>(element)});
    ++sub_;
  }
  tree_.erase(span);
  head_.keys = tree_.size();
  return span.count;
}

void History::end_revision() {
  head_.revision = revision();
  sub_ = 0;
}

void History::import(Moment at, Event event) {
  if (value_at(at)) return;
  event.previous = find(event.key);
  if (event.previous ? event.previous->at < at : !event.is_deletion()) store(at, event);
}

// --- The past --------------------------------------------------------------------------------------------------------

void History::add_entry(KeyPage& page, std::string_view key, const State& state, bool with_value) const {
  const Entry entry{.key = key, .state = state, .value = with_value ? value_at(state.at) : std::nullopt};
  if (with_value && !entry.value) parts_.fail_as_damaged();
  append_fields(page.entries, entry);
}

// The state that held before a moment is the first of its key that ended at that moment or later.
std::optional<std::string> History::add_old_states(std::string_view low, std::string_view high, Moment before,
                                                   States& states) const {
  const std::string to =
      high.empty() ? key_after(Name(Tag::kOld).bytes()) : std::string(Name(Tag::kOld).raw(high).bytes());
  std::optional<std::string> from(Name(Tag::kOld).raw(low).bytes()), stopped_at;
  std::string present, key;  // the name up to its moment, and the key in it
  bool is_decided = false;
  size_t visited = 0;
  while (from) {
    size_t steps = 0;
    parts_.walk(*std::exchange(from, std::nullopt), to, [&](std::string_view name, std::string_view value) {
      const std::string_view prefix = name.substr(0, name.size() - Name::kMomentBytes);
      if (prefix != present) {
        std::string_view rest = prefix.substr(1);
        take_key(rest, key);
        if (visited >= portion(kVisitedPartsMax, 4)) return stopped_at = key, false;
        present = prefix, is_decided = false, steps = 0;
      }
      ++visited;
      if (!is_decided && before <= Name::moment_of(name)) {
        is_decided = true;
        if (const auto state = parts_.decode<State>(value); state.at < before) states.emplace(key, state);
      }
      if (++steps < kStepsBeforeSeek) return true;
      from = is_decided ? key_after(present) : std::string(old_name(key, before).bytes());
      return false;
    });
  }
  return stopped_at;
}

KeyPage History::list(Range range, Moment before, Bounds bounds) const {
  KeyPage page{.before = before, .now = now()};
  const uint64_t keys_max = std::min<uint64_t>(bounds.keys, portion(kPageKeysMax, 2));
  uint64_t taken = 0;
  const auto take = [&](std::string_view key, const State& state) {
    if (taken == keys_max || page.entries.size() >= bounds.bytes) return page.resume = key, false;
    return add_entry(page, key, state, bounds.values), ++taken, true;
  };
  if (before >= now()) return visit(range, take), page;

  States states;
  std::optional<std::string> stop;  // neither the tree nor the old states are read from this key on
  uint64_t visited = 0;
  size_t key_bytes = 0;
  visit(range, [&](std::string_view key, const State& state) {
    if (visited++ == keys_max || key_bytes >= bounds.bytes) return stop = key, false;
    if (state.at < before) states.emplace_hint(states.end(), key, state);
    return key_bytes += key.size(), true;
  });
  const std::string high = stop ? escaped(*stop) : escaped_end(range);
  if (std::optional<std::string> sooner = add_old_states(escaped(range.key), high, before, states)) stop = sooner;
  page.resume = stop;
  for (const auto& [key, state] : states) {
    if ((stop && key >= *stop) || !take(key, state)) break;
  }
  return page;
}

EventPage History::events(const ReadEvents& read) const {
  EventPage page{.next = std::max(read.from, std::min(read.until, now()))};
  size_t visited = 0, visited_bytes = 0, whole_bytes = 0;
  int64_t revision = read.from.revision;
  const auto take = [&](std::string_view name, std::string_view bytes) {
    const Moment at = Name::moment_of(name);
    if (std::exchange(revision, at.revision) != at.revision) whole_bytes = page.events.size();
    if (visited++ >= portion(kVisitedPartsMax, 4) || visited_bytes >= kVisitedBytesMax ||
        page.events.size() >= portion(kEventPageBytes)) {
      page.next = revision == read.from.revision ? at : Moment{revision, 0};
      if (page.next.sub == 0) page.events.resize(whole_bytes);
      return false;
    }
    visited_bytes += bytes.size();
    DatedEvent dated{.at = at, .event = parts_.decode<Event>(bytes)};
    if (!read.range.contains(dated.event.key)) return true;
    if (!read.values) dated.event.value = {};
    std::optional<State>& previous = dated.event.previous;
    // A watcher learns the state of the revision before, also of a key that one transaction puts and deletes.
    if (read.previous_values && previous && previous->at.revision == at.revision) {
      const bool is_kept = parts_.get(event_name(previous->at).bytes(), event_bytes_);
      previous = is_kept ? parts_.decode<Event>(event_bytes_).previous : std::nullopt;
    }
    if (read.previous_values && previous) dated.previous_value = value_at(previous->at);
    append_fields(page.events, dated);
    return true;
  };
  const Name low = event_name(read.from), high = event_name(page.next);
  parts_.walk(low.bytes(), high.bytes(), take);
  return page;
}

// Watchers may begin at the horizon, so its deletions stay until it moves on.
void History::raise_horizon(int64_t revision) {
  if (revision <= head_.horizon) return;
  head_.free_next = std::min(head_.free_next, Moment{head_.horizon, 0});
  head_.horizon = revision;
}

void History::free_some() {
  if (!head_.has_history_to_free()) return;
  struct Passed {
    Moment at;
    std::string key;
    std::optional<State> previous;
    bool is_deletion;
  };
  std::vector<Passed> passed;
  size_t bytes = 0;
  const Name low = event_name(head_.free_next), high = event_name(Moment::after(head_.horizon));
  head_.free_next = Moment::after(head_.horizon);
  parts_.walk(low.bytes(), high.bytes(), [&](std::string_view name, std::string_view value) {
    const Moment at = Name::moment_of(name);
    if (passed.size() == kFreedEventsMax || bytes >= kVisitedBytesMax) return head_.free_next = at, false;
    const auto event = parts_.decode<Event>(value);
    passed.push_back({at, std::string(event.key), event.previous, event.is_deletion()});
    return bytes += value.size(), true;
  });
  const auto erase_event = [this](Moment at, size_t size) {
    parts_.erase(event_name(at).bytes());
    --head_.events;
    head_.bytes -= size + kPartOverheadBytes;
  };
  for (const Passed& each : passed) {
    if (each.previous && each.at >= head_.free_passed) {
      erase_event(each.previous->at, each.key.size() + each.previous->size);
      parts_.erase(old_name(each.key, each.at).bytes());
      head_.bytes -= each.key.size() + kPartOverheadBytes;
    }
    if (each.is_deletion && each.at.revision < head_.horizon) erase_event(each.at, each.key.size());
  }
  head_.free_passed = std::max(head_.free_passed, head_.free_next);
}

}  // namespace flux::types::etcd
