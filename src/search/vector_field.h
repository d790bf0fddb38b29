// The vectors of one field in all documents. The field only proposes documents: true vectors decide among them.
//
// A new vector is found at once, by a scan of the codes that are not linked yet. tidy() links them later.
//
// Many threads may read at once, while none writes.
#pragma once

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "search/graph.h"
#include "search/nodes.h"
#include "types/work_meter.h"

namespace flux::search {

struct Candidate {
  DocId doc;
  Bounds bounds;
};

class VectorField {
 public:
  explicit VectorField(const api::VectorOptions& options) : options_(options), codes_(options, {}), graph_(options) {}

  // REQUIRES: the document has no vector, and this one has the dimensions of the field.
  void add(DocId doc, const index::Vector& vector);
  void remove(DocId doc) { nodes_.detach(doc); }
  void renumber(Renumbering numbers) { nodes_.renumber_docs(numbers); }
  const Nodes& nodes() const { return nodes_; }

  // REQUIRES for these two: all allowed documents are among nodes().docs().
  // Passes each allowed document to `visit`, in order.
  void scan(const index::Vector& origin, const Bitmap& allowed, types::WorkMeter& meter,
            absl::FunctionRef<void(const Candidate&)> visit) const;
  // Returns at least `count` allowed documents, or all. Without a graph, the nearest ones are among them for certain.
  std::vector<Candidate> nearest(const index::Vector& origin, size_t count, size_t breadth, const Bitmap& allowed,
                                 types::WorkMeter& meter) const;

  // Does about a millisecond of the work that is due: removes dead nodes, moves the centre, or links nodes.
  // `read` returns the present vector of a document, or an empty one.
  bool needs_tidying() const;
  using ReadVector = absl::FunctionRef<Result<index::Vector>(DocId)>;
  Status tidy(ReadVector read);
  size_t unlinked_count() const { return options_.has_graph ? nodes_.size() - graph_.size() : 0; }
  size_t linked_count() const { return graph_.size(); }
  size_t bytes() const;

  // The links name vectors by their digests, and no document. So they cannot be wrong, however old they are.
  //
  //   links  1 | options | centre | the number of nodes | the digest of each (16) | graph | CRC32C of all that (4)
  std::string save_links() const;
  // Returns false, and changes nothing, if the bytes are damaged or have other options. tidy() removes the nodes whose
  // vectors have not been added by then. REQUIRES: no vector was added.
  bool load_links(std::string_view bytes);

 private:
  struct Sweep {
    Bitmap doomed;
    NodeId next = 0;
  };
  struct Recoding {
    Codes codes;
    NodeId next = 0;  // the nodes before this one have their new codes
  };

  bool is_sweep_due() const;
  bool is_centre_due() const;
  void begin_sweep();
  void go_on(Sweep& sweep);
  std::vector<index::Vector> sample() const;
  void take_first_centre();
  void check_centre();
  Status go_on(Recoding& recoding, ReadVector read);
  std::optional<std::vector<Graph::Neighbour>> walk(Codes::Code origin, size_t count, size_t breadth,
                                                    const Bitmap& allowed, types::WorkMeter& meter) const;

  const api::VectorOptions options_;
  Nodes nodes_;
  Codes codes_;
  Graph graph_;
  std::variant<std::monostate, Sweep, Recoding> job_;
  size_t unchecked_count_ = 0;  // of nodes that came to life after the last look at the centre
  bool has_holes_ = false;      // the graph may have loaded nodes that have no code
};

}  // namespace flux::search
