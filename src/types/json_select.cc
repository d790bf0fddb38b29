// Follows the simple paths of json.h through the parts of a document.
#include <algorithm>

#include "base/overloaded.h"
#include "types/json_parts.h"

namespace flux::types::json {
namespace {

class Selection {
 public:
  Selection(Parts& parts, const Path& path, absl::FunctionRef<void(std::string_view)> take)
      : parts_(parts), path_(path), take_(take) {}

  // The branch is a value that the steps before `step` have reached.
  void follow(const Branch& branch, size_t step) {
    if (step == path_.steps.size()) {
      const std::string text = parts_.text_of(branch.link());
      scanned_bytes_ += text.size();
      if (text.size() == branch.link().bytes) take_(std::string_view(text).substr(branch.label.size()));
      return;
    }
    std::visit(Overloaded{[&](const std::string& name) { follow_name(branch, step, name); },
                          [&](int64_t place) { follow_place(branch, step, place); },
                          [&](Path::Any any) {
                            for (const Link& link : branch.links) enter(branch, link, step, any);
                          }},
               path_.steps[step]);
  }
  size_t scanned_bytes() const { return scanned_bytes_; }

 private:
  using Choice = decltype(Path::steps)::value_type;

  void follow_name(const Branch& object, size_t step, const std::string& name) {
    if (!object.is_object) return;
    const auto numbers = parts_.find_name(object.number, name);
    for (const Link& link : object.links) {
      if (std::ranges::contains(numbers, link.number)) enter(object, link, step, name);
    }
  }

  void follow_place(const Branch& array, size_t step, int64_t place) {
    if (array.is_object) return;
    if (place < 0) {
      for (const Link& link : array.links) place += static_cast<int64_t>(link.size());
    }
    for (const Link& link : array.links) {
      if (place >= 0 && place < static_cast<int64_t>(link.size())) return enter(array, link, step, place);
      if (place >= 0) place -= static_cast<int64_t>(link.size());
    }
  }

  // `choice` stands for the step, among the children of the link.
  void enter(const Branch& parent, Link link, size_t step, const Choice& choice) {
    if (link.is_branch()) {
      const Branch child = parts_.read_branch(link);
      const auto* const name = std::get_if<std::string>(&choice);
      if (child.link() == link && (name == nullptr || text_of(child.name()) == *name)) follow(child, step + 1);
      return;
    }
    const std::string text = parent.enclose(parts_.read_leaf(link));
    scanned_bytes_ += text.size();
    Path rest{.steps = {path_.steps.begin() + static_cast<ptrdiff_t>(step), path_.steps.end()},
              .joins_namesakes = path_.joins_namesakes};
    rest.steps.front() = choice;
    for (const std::string_view value : select(text, rest)) take_(value);
  }

  Parts& parts_;
  const Path& path_;
  const absl::FunctionRef<void(std::string_view)> take_;
  size_t scanned_bytes_ = 0;
};

}  // namespace

size_t select(Parts& parts, const Path& path, absl::FunctionRef<void(std::string_view)> take) {
  Selection selection(parts, path, take);
  selection.follow(parts.read_branch(parts.root()), 0);
  return selection.scanned_bytes();
}

}  // namespace flux::types::json
