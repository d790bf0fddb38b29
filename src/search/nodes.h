// Which documents have which vector. Equal vectors share a node, because many copies of one would trap a walk through
// the graph. A node without documents is dead, and comes back to life if its vector does.
//
// Many threads may read at once, while none writes.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <utility>
#include <vector>

#include "search/codes.h"

namespace flux::search {

class Nodes {
 public:
  using Digest = std::pair<uint64_t, uint64_t>;
  static Digest digest_of(const index::Vector& vector);

  size_t size() const { return nodes_.size(); }
  size_t live_count() const { return live_count_; }
  bool is_live(NodeId node) const { return nodes_[node].first != kNoNumber; }
  const Digest& digest(NodeId node) const { return nodes_[node].digest; }
  // A new node is dead.
  NodeId find_or_add(const Digest& digest);
  // The vector will get a new node. REQUIRES: this one is dead.
  void forget(NodeId node) { by_digest_.erase(digest(node)); }

  // The documents that have a node.
  const Bitmap& docs() const { return docs_; }
  // REQUIRES: the document has one.
  NodeId node_of(DocId doc) const { return members_[doc].node; }
  // Whether `is_wanted` holds for a document of the node.
  bool has_doc(NodeId node, auto is_wanted) const {
    DocId doc = nodes_[node].first;
    while (doc != kNoNumber && !is_wanted(doc)) doc = members_[doc].next;
    return doc != kNoNumber;
  }
  // REQUIRES: the document has no node.
  void attach(DocId doc, NodeId node);
  void detach(DocId doc);

  // REQUIRES: the documents that go have no node, and the nodes that go are forgotten.
  void renumber_docs(Renumbering numbers);
  void renumber_nodes(Renumbering numbers);
  size_t bytes() const;

 private:
  struct Node {
    Digest digest;
    DocId first = kNoNumber;
  };
  // The documents of a node are a linked list.
  struct Member {
    NodeId node = kNoNumber;
    DocId previous = kNoNumber;
    DocId next = kNoNumber;
  };

  std::vector<Node> nodes_;
  absl::flat_hash_map<Digest, NodeId> by_digest_;
  std::vector<Member> members_;
  Bitmap docs_;
  size_t live_count_ = 0;
};

}  // namespace flux::search
