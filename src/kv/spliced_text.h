// A text that takes the splices of a document (types::String::note_splices()), without moving its bytes for each.
#pragma once

#include <deque>
#include <string>
#include <string_view>
#include <vector>

namespace flux::kv {

class SplicedText {
 public:
  explicit SplicedText(std::string text) { reset(std::move(text)); }

  // Apply the edits of one change, or take them back. False if they are malformed.
  bool redo(std::string_view edits);
  bool undo(std::string_view edits);
  std::string join() const;

 private:
  void reset(std::string text);
  bool splice(size_t offset, size_t removed, std::string_view added);
  // Returns the place of the piece that begins at the offset, which it cuts if there is none.
  size_t cut_at(size_t offset);

  std::deque<std::string> kept_;
  std::vector<std::string_view> pieces_;
  size_t size_ = 0;
};

}  // namespace flux::kv
