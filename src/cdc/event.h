// One line of a stream: a change, or a mark between changes (docs/formats/stream.md).
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/hlc.h"
#include "base/status.h"

namespace flux::cdc {

// A place in a stream, as GET /watch names it: a version, or a place among the keys that the stream begins with. Empty:
// the beginning of everything.
using Place = std::string;

// Reads a version; 0: the text is none.
Version parse_version(std::string_view text);
// The version up to which a stream that stands at this place is complete. While it reads the keys: the version after
// which the changes follow them.
Version version_of(std::string_view place);
// Whether the place is among the keys.
bool is_among_keys(std::string_view place);
// The place from which all keys are read, and then the changes after `place`.
Place with_all_keys(std::string_view place);
// Whether a place is before the first of all keys.
bool is_before_all_keys(std::string_view place);

// A field of a hash.
struct Field {
  std::string name;
  std::optional<std::string> value;  // nullopt: the field is deleted
};

// An edit of a list, a set, a sorted set or a stream.
struct Element {
  std::string op;
  std::string name;    // a member, or the id of an entry
  std::string value;   // an element of a list, a score, or the pairs of an entry as JSON
  uint64_t index = 0;  // in a list
  uint64_t count = 0;  // of the elements that "trim" removes from a list
};

struct Event {
  // "set", "del", "expire", "read", "clear", "complete": as in a feed. "gap": changes are missing, and all keys follow.
  // "progress", "resolved": marks; see `place`.
  std::string op;
  std::string cause;
  std::string keyspace;
  std::string key;
  std::string causes;  // of the commands of one request, with commas between them; empty: there was only `cause`
  std::string type;    // op "set" and "read": as TYPE names it; otherwise empty
  std::optional<std::string> value;          // nullopt for a string: the value was too large
  std::optional<std::vector<Field>> fields;  // nullopt for a hash: they are not listed
  // Nullopt for another collection: its edits are not listed.
  std::optional<std::vector<Element>> elements;
  bool is_whole = false;  // the collection was empty before these edits
  std::string edits;      // `whole`, and `fields` or `elements`, as a JSON object
  std::string id;         // the same for each delivery of the change
  std::string key_hash;   // 16 bytes; those of the id
  Version version;
  Version previous;  // 0: the key is new
  Version as_of;     // op "read": the key was so at this version
  std::string time;  // "2026-01-31T12:00:00.123Z"
  std::string expires;
  // op "clear"
  uint32_t first_slot = 0;
  uint32_t last_slot = 0;
  bool has_slots = false;  // otherwise the range is `start` to `end`
  std::string start;
  std::string end;
  // A mark: everything up to here was delivered, and a stream can go on from here. Later changes may be before the
  // mark; they come again then.
  Place place;
};

// kCorruption: the line is none of a stream.
Result<Event> parse_event(std::string_view line);

// For a sink that cannot take a whole change: the line without its old value, or without all values and edits.
// REQUIRES: parse_event() accepts the line.
std::string without_old_value(std::string_view line);
std::string without_values(std::string_view line);

// Marks have a form that is recognised without parsing.
std::string mark_line(std::string_view op, std::string_view place, std::string_view keyspace, std::string_view time);
// The place of a mark; nullopt: the line is none.
std::optional<std::string_view> place_in(std::string_view line);
std::string gap_line(std::string_view keyspace);

}  // namespace flux::cdc
