#include "search/nodes.h"

#include "types/xxh3.h"

namespace flux::search {

Nodes::Digest Nodes::digest_of(const index::Vector& vector) {
  const types::Hash128 hash =
      types::xxh3_128({std::string_view(reinterpret_cast<const char*>(vector.data()), vector.size() * sizeof(double))});
  return {hash.low, hash.high};
}

NodeId Nodes::find_or_add(const Digest& digest) {
  const auto [found, is_new] = by_digest_.try_emplace(digest, static_cast<NodeId>(size()));
  if (is_new) nodes_.push_back({digest});
  return found->second;
}

void Nodes::attach(DocId doc, NodeId node) {
  members_.resize(std::max<size_t>(members_.size(), doc + 1));
  const DocId next = std::exchange(nodes_[node].first, doc);
  members_[doc] = {.node = node, .next = next};
  next == kNoNumber ? void(++live_count_) : void(members_[next].previous = doc);
  docs_.add(doc);
}

void Nodes::detach(DocId doc) {
  if (!docs_.has(doc)) return;
  docs_.remove(doc);
  const Member member = std::exchange(members_[doc], {});
  (member.previous == kNoNumber ? nodes_[member.node].first : members_[member.previous].next) = member.next;
  if (member.next != kNoNumber) members_[member.next].previous = member.previous;
  if (!is_live(member.node)) --live_count_;
}

void Nodes::renumber_docs(Renumbering numbers) {
  const auto change = [numbers](DocId& doc) { doc = doc == kNoNumber ? doc : numbers[doc]; };
  renumber(members_, numbers);
  for (Member& member : members_) change(member.previous), change(member.next);
  for (Node& node : nodes_) change(node.first);
  docs_.renumber(numbers);
}

void Nodes::renumber_nodes(Renumbering numbers) {
  renumber(nodes_, numbers);
  for (auto& [digest, node] : by_digest_) node = numbers[node];
  by_digest_.rehash(0);
  docs_.for_each([&](DocId doc) { return members_[doc].node = numbers[members_[doc].node], true; });
}

size_t Nodes::bytes() const {
  return nodes_.size() * sizeof(Node) + by_digest_.capacity() * sizeof(*by_digest_.begin()) +
         members_.size() * sizeof(Member) + docs_.bytes();
}

}  // namespace flux::search
