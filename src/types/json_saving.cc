#include "types/json_saving.h"

#include <algorithm>
#include <ranges>

#include "base/probe.h"

namespace flux::types::json {
namespace {

// Is told the old text and the new one from their beginning to their end.
class Comparison {
 public:
  void add(std::string_view old_bytes, std::string_view new_bytes) {
    old_ += old_bytes;
    new_ += new_bytes;
  }
  // Both texts go on with the same bytes.
  void skip(size_t bytes) {
    if (old_ != new_) add_splice();
    offset_ += new_.size() + bytes;
    old_.clear();
    new_.clear();
  }
  std::vector<Splice> take() { return std::move(splices_); }

 private:
  void add_splice() {
    const auto first = static_cast<size_t>(std::ranges::mismatch(old_, new_).in1 - old_.begin());
    std::string_view removed = std::string_view(old_).substr(first), added = std::string_view(new_).substr(first);
    const auto last = static_cast<size_t>(
        std::mismatch(removed.rbegin(), removed.rend(), added.rbegin(), added.rend()).first - removed.rbegin());
    removed.remove_suffix(last);
    added.remove_suffix(last);
    splices_.push_back({.offset = offset_ + first, .removed = std::string(removed), .added = std::string(added)});
  }

  size_t offset_ = 0;  // of `new_` in the new text
  std::string old_;
  std::string new_;
  std::vector<Splice> splices_;
};

class Saving {
 public:
  Saving(Document& document, Parts& parts) : document_(document), parts_(parts) {}

  // Returns the new link of a branch.
  Link save(const Children& children) {
    Branch branch{
        .number = children.branch.number, .is_object = children.branch.is_object, .label = children.branch.label};
    branch.links.reserve(children.sections.size() + 1);
    comparison_.skip(branch.label.size() + 1);
    bool had_any = false, has_any = false;
    for (const Section& section : children.sections) {
      const bool had = section.link.number != 0, has = section.size() > 0;
      if (!document_.budget().ok()) return {};
      comparison_.add(had && had_any ? "," : "", has && has_any ? "," : "");
      save(section, branch);
      had_any = had_any || had;
      has_any = has_any || has;
    }
    comparison_.skip(1);
    return branch.links == children.branch.links ? branch.link() : parts_.put_branch(branch);
  }
  std::vector<Splice> take_splices() { return comparison_.take(); }

 private:
  void save(const Section& section, Branch& parent) {
    if (!section.is_read) return keep(section.link, parent);
    if (!section.nodes.empty() && section.nodes.front().is_branch()) return save_child(section.nodes.front(), parent);
    std::string text = document_.write_children(section.nodes);
    if (!section.text.empty() && text == section.text) return keep(section.link, parent);
    // Many children may share one large value.
    if ((written_bytes_ += text.size()) > api::kValueBytesMax) document_.budget().fail(text_too_large());
    if (!document_.budget().ok()) return;
    const bool was_dropped = section.text.empty() && section.link.number != 0;
    comparison_.add(was_dropped ? parts_.text_of(section.link) : section.text, text);
    // New members are in sections of their own, so a section with as many children as before has the same names.
    if (section.link.children > 0 && section.link.children == section.nodes.size())
      return parts_.replace_values(parent, section.link, std::move(text));
    parts_.replace(parent, section.link, text);
  }

  void keep(Link link, Branch& parent) {
    comparison_.skip(link.bytes);
    parent.links.push_back(link);
  }

  void save_child(const Node& child, Branch& parent) {
    const Link link = save(*child.children);
    if (link.bytes > kLeafBytes / 2 || !document_.budget().ok()) return parent.links.push_back(link);
    FLUX_PROBE("a branch of a document shrinks into a leaf");
    parts_.replace(parent, link, parts_.text_of(link));
  }

  Document& document_;
  Parts& parts_;
  Comparison comparison_;
  size_t written_bytes_ = 0;
};

}  // namespace

std::vector<Splice> save_changes(Document& document, Parts& parts) {
  Saving saving(document, parts);
  if (saving.save(*document.root().children).bytes > api::kValueBytesMax) document.budget().fail(text_too_large());
  return saving.take_splices();
}

}  // namespace flux::types::json
