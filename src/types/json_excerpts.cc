#include "types/json_excerpts.h"

#include "types/byte_string.h"

namespace flux::types::json {
namespace {

// The bytes [first, end) of the document, with the text that makes them a document of their own.
struct Frame {
  size_t first = 0;
  size_t end = 0;
  std::string opening = {};
  std::string closing = {};
  size_t levels = 0;           // of the arrays and objects around it
  size_t last_bracket_at = 0;  // in `opening`

  // Whether all of an excerpt's own bytes are children of the innermost array or object. If they close that one and
  // open another, the children behind the frame have another parent, too.
  bool holds_children(std::string_view excerpt) const {
    return check(excerpt.substr(last_bracket_at, excerpt.size() - last_bracket_at - (levels - 1))).ok();
  }
};

// Widens the frame to the ends of the links that it cuts. Where it begins or ends at a comma, a null stands for the
// child on the other side of it.
void widen(Frame& frame, const Branch& branch, size_t offset) {
  const std::string_view null = branch.is_object ? R"("\u0000":null)" : "null";
  for (const Link& link : branch.links) {
    const size_t end = offset + link.bytes;
    if (offset < frame.first && frame.first < end) frame.first = offset;
    if (offset < frame.end && frame.end < end) frame.end = end;
    if (frame.first == end) frame.opening += null;
    if (frame.end == offset) frame.closing.insert(0, null);
    offset = end + 1;
  }
}

// Nothing if the frame is not between the brackets of the branch, whose label begins at the offset.
std::optional<Frame> frame_in(Parts& parts, Link link, size_t offset, Frame frame) {
  if (!link.is_branch() || frame.first <= offset || frame.end >= offset + link.bytes) return std::nullopt;
  const Branch branch = parts.read_branch(link);
  offset += branch.label.size() + 1;
  if (frame.first < offset || frame.levels >= kDepthMax) return std::nullopt;
  frame.opening += branch.label + (branch.is_object ? '{' : '[');
  frame.closing.insert(0, branch.is_object ? "}" : "]");
  frame.last_bracket_at = frame.opening.size() - 1;
  ++frame.levels;
  for (size_t at = offset; const Link& child : branch.links) {
    if (at < frame.first && frame.end < at + child.bytes) {
      if (std::optional<Frame> inner = frame_in(parts, child, at, frame)) return inner;
    }
    at += child.bytes + 1;
  }
  widen(frame, branch, offset);
  return frame;
}

}  // namespace

std::optional<Excerpts> excerpts_of(Parts& parts, std::string_view edits) {
  const std::vector<Splice> splices = read_splices(edits).value_or(std::vector<Splice>());
  size_t end = 0;
  for (const Splice& splice : splices) {
    if (splice.offset < end) return std::nullopt;
    end = splice.offset + splice.added.size();
  }
  if (splices.empty()) return std::nullopt;
  if (end == 0) return Excerpts{.before = "[]", .after = "[]"};  // nothing has changed
  const std::optional<Frame> frame = frame_in(parts, parts.root(), 0, {.first = splices.front().offset, .end = end});
  if (!frame || frame->end - frame->first > std::max<size_t>(parts.root().bytes / 4, 4 * kLeafBytes))
    return std::nullopt;
  const std::string text = parts.text_of(parts.root(), frame->first, frame->end);
  if (text.size() != frame->end - frame->first) return std::nullopt;
  Excerpts excerpts{.before = frame->opening, .after = frame->opening + text + frame->closing};
  size_t at = 0;
  for (const Splice& splice : splices) {
    excerpts.before.append(text, at, splice.offset - frame->first - at).append(splice.removed);
    at = splice.offset - frame->first + splice.added.size();
  }
  excerpts.before.append(text, at).append(frame->closing);
  if (!frame->holds_children(excerpts.before) || !frame->holds_children(excerpts.after)) return std::nullopt;
  return excerpts;
}

}  // namespace flux::types::json
