#include "search/vector_field.h"

#include <algorithm>
#include <queue>

#include "base/crc32c.h"
#include "base/portion.h"

namespace flux::search {
namespace {

constexpr size_t kSampleSize = 1'024;
constexpr size_t kLinkedOfSlice = 4;
constexpr size_t kBypassedOfSlice = 32;
constexpr size_t kRecodedOfSlice = 64;
constexpr uint8_t kLinksFormat = 1;

double median_of(std::vector<double>& numbers) {
  std::ranges::nth_element(numbers, numbers.begin() + std::ssize(numbers) / 2);
  return numbers[numbers.size() / 2];
}

// The median of each element. A single huge vector would spoil a mean, and so all codes.
index::Vector centre_of(const std::vector<index::Vector>& vectors) {
  index::Vector centre(vectors.front().size());
  std::vector<double> elements(vectors.size());
  for (size_t i = 0; i < centre.size(); ++i) {
    std::ranges::transform(vectors, elements.begin(), [i](const index::Vector& vector) { return vector[i]; });
    centre[i] = median_of(elements);
  }
  return centre;
}

double spread_around(const index::Vector& centre, const std::vector<index::Vector>& vectors) {
  std::vector<double> distances;
  for (const index::Vector& each : vectors)
    distances.push_back(index::distance(api::DistanceMetric::kL2, centre, each));
  return median_of(distances);
}

// Drops the candidates that cannot be among the nearest ones.
class Shortlist {
 public:
  explicit Shortlist(size_t count) : count_(count) {}

  void add(const Candidate& candidate) {
    if (candidate.bounds.least > limit_) return;
    candidates_.push_back(candidate);
    if (candidate.bounds.most > limit_) return;
    if (mosts_.size() == count_) mosts_.pop();
    mosts_.push(candidate.bounds.most);
    if (mosts_.size() == count_) limit_ = mosts_.top();
  }
  std::vector<Candidate> finish() && {
    std::erase_if(candidates_, [this](const Candidate& each) { return each.bounds.least > limit_; });
    return std::move(candidates_);
  }

 private:
  const size_t count_;
  std::priority_queue<double> mosts_;  // the lowest upper bounds
  double limit_ = HUGE_VAL;
  std::vector<Candidate> candidates_;
};

}  // namespace

void VectorField::add(DocId doc, const index::Vector& vector) {
  const NodeId node = nodes_.find_or_add(Nodes::digest_of(vector));
  const bool has_code = nodes_.is_live(node);
  nodes_.attach(doc, node);
  if (has_code) return;
  ++unchecked_count_;
  codes_.resize(nodes_.size());
  codes_.put(node, vector);
  if (auto* const recoding = std::get_if<Recoding>(&job_); recoding != nullptr && node < recoding->next)
    recoding->codes.put(node, vector);
  const bool wants_bytes = codes_.centre().empty() && options_.dimensions >= Codes::kByteDimensionsMin;
  if (wants_bytes && nodes_.live_count() >= portion(kSampleSize, 8)) take_first_centre();
}

size_t VectorField::bytes() const {
  const auto* const recoding = std::get_if<Recoding>(&job_);
  return nodes_.bytes() + codes_.bytes() + graph_.bytes() + (recoding != nullptr ? recoding->codes.bytes() : 0);
}

// --- Searching -------------------------------------------------------------------------------------------------------

void VectorField::scan(const index::Vector& origin, const Bitmap& allowed, types::WorkMeter& meter,
                       absl::FunctionRef<void(const Candidate&)> visit) const {
  const std::vector<float> query = codes_.encode(origin);
  allowed.for_each([&](DocId doc) {
    const Codes::Code code = codes_[nodes_.node_of(doc)];
    visit({doc, codes_.bounds(query.data(), code, codes_.remoteness(query.data(), code))});
    return meter.count(1 + options_.dimensions / 1'024);
  });
}

std::vector<Candidate> VectorField::nearest(const index::Vector& origin, size_t count, size_t breadth,
                                            const Bitmap& allowed, types::WorkMeter& meter) const {
  if (count == 0) return {};
  Shortlist shortlist(count);
  const std::vector<float> query = codes_.encode(origin);
  const std::optional<std::vector<Graph::Neighbour>> found = walk(query.data(), count, breadth, allowed, meter);
  if (!found) {
    scan(origin, allowed, meter, [&](const Candidate& each) { shortlist.add(each); });
    return std::move(shortlist).finish();
  }
  const auto add_docs = [&](NodeId node) {
    const Bounds bounds = codes_.bounds(query.data(), codes_[node], codes_.remoteness(query.data(), codes_[node]));
    nodes_.has_doc(node, [&](DocId doc) { return allowed.has(doc) && (shortlist.add({doc, bounds}), false); });
  };
  for (const Graph::Neighbour& each : *found) add_docs(each.node);
  for (auto node = static_cast<NodeId>(graph_.size()); node < nodes_.size() && meter.count(); ++node) {
    if (nodes_.has_doc(node, [&](DocId doc) { return allowed.has(doc); })) add_docs(node);
  }
  return std::move(shortlist).finish();
}

// Returns nothing if a scan is faster. A comparison on a walk takes about twice as long as one in a scan.
std::optional<std::vector<Graph::Neighbour>> VectorField::walk(Codes::Code origin, size_t count, size_t breadth,
                                                               const Bitmap& allowed, types::WorkMeter& meter) const {
  if (graph_.size() == 0 || has_holes_) return std::nullopt;
  const auto is_allowed = [&](NodeId node) {
    return nodes_.has_doc(node, [&](DocId doc) { return allowed.has(doc); });
  };
  const size_t matches = allowed.count(), nodes_of_match = nodes_.size() / std::max<size_t>(matches, 1);
  size_t budget = matches / 2;
  for (breadth = std::max(breadth, count + count / 2 + 1);
       breadth * std::max<size_t>(nodes_of_match, 1) * portion(8) < budget; breadth *= 2) {
    const size_t before = budget;
    std::optional<std::vector<Graph::Neighbour>> found = graph_.search(codes_, origin, breadth, is_allowed, budget);
    if (!meter.count(2 * (before - budget)) || !found || found->size() < breadth) break;
    // If the codes cannot tell the last node from the wanted ones, nearer nodes may be beyond it.
    const auto bounds_of = [&](const Graph::Neighbour& each) {
      return codes_.bounds(origin, codes_[each.node], each.remoteness);
    };
    if (bounds_of(found->back()).least > bounds_of((*found)[count - 1]).guess) return found;
  }
  return std::nullopt;
}

// --- Tidying ---------------------------------------------------------------------------------------------------------

bool VectorField::is_sweep_due() const {
  return has_holes_ || (nodes_.size() - nodes_.live_count()) * 6 > nodes_.size();
}

bool VectorField::is_centre_due() const {
  return !codes_.centre().empty() && nodes_.live_count() > 0 &&
         unchecked_count_ >= std::max(portion(kSampleSize, 8), nodes_.live_count() / 2);
}

bool VectorField::needs_tidying() const {
  return job_.index() != 0 || is_sweep_due() || is_centre_due() || unlinked_count() > 0;
}

Status VectorField::tidy(ReadVector read) {
  if (auto* const recoding = std::get_if<Recoding>(&job_)) return go_on(*recoding, read);
  if (auto* const sweep = std::get_if<Sweep>(&job_)) return go_on(*sweep), Status();
  if (is_sweep_due()) return begin_sweep(), Status();
  if (is_centre_due()) return check_centre(), Status();
  for (size_t left = portion(kLinkedOfSlice); left > 0 && unlinked_count() > 0; --left) {
    graph_.link_next(codes_, nodes_.digest(static_cast<NodeId>(graph_.size())).first,
                     [this](NodeId node) { return nodes_.is_live(node); });
  }
  return {};
}

void VectorField::begin_sweep() {
  Sweep& sweep = job_.emplace<Sweep>();
  size_t linked_count = 0;
  for (NodeId node = 0; node < nodes_.size(); ++node) {
    if (nodes_.is_live(node)) continue;
    nodes_.forget(node);
    sweep.doomed.add(node);
    if (node < graph_.size()) ++linked_count;
  }
  // What is left might fall apart. Linking it anew costs less than the dead nodes have.
  if (2 * linked_count > graph_.size()) graph_ = Graph(options_);
}

void VectorField::go_on(Sweep& sweep) {
  const auto is_doomed = [&sweep](NodeId node) { return sweep.doomed.has(node); };
  for (size_t left = portion(kBypassedOfSlice); sweep.next < graph_.size(); ++sweep.next) {
    if (left == 0) return;
    if (!is_doomed(sweep.next) && graph_.bypass(codes_, sweep.next, is_doomed)) --left;
  }
  std::vector<NodeId> numbers(nodes_.size());
  for (NodeId node = 0, kept = 0; node < numbers.size(); ++node) numbers[node] = is_doomed(node) ? kNoNumber : kept++;
  nodes_.renumber_nodes(numbers);
  codes_.renumber(numbers);
  graph_.renumber(numbers);
  has_holes_ = false;
  job_ = {};
}

// REQUIRES: a node is live.
std::vector<index::Vector> VectorField::sample() const {
  std::vector<index::Vector> vectors;
  const size_t step = nodes_.live_count() / kSampleSize + 1;
  for (NodeId node = 0, live = 0; node < nodes_.size(); ++node) {
    if (nodes_.is_live(node) && live++ % step == 0) vectors.push_back(codes_.decode(node));
  }
  return vectors;
}

// The floats are exact enough to make bytes of them.
void VectorField::take_first_centre() {
  Codes bytes(options_, centre_of(sample()));
  bytes.resize(codes_.size());
  for (NodeId node = 0; node < codes_.size(); ++node) bytes.put(node, codes_);
  codes_ = std::move(bytes);
  unchecked_count_ = 0;
}

// The error of a code grows with its distance from the centre.
void VectorField::check_centre() {
  unchecked_count_ = 0;
  const std::vector<index::Vector> vectors = sample();
  Codes codes(options_, centre_of(vectors));
  if (spread_around(codes_.centre(), vectors) > 4 * spread_around(codes.centre(), vectors))
    job_ = Recoding{std::move(codes)};
}

Status VectorField::go_on(Recoding& recoding, ReadVector read) {
  const size_t end = std::min(nodes_.size(), recoding.next + portion(kRecodedOfSlice));
  recoding.codes.resize(end);
  for (NodeId& node = recoding.next; node < end; ++node) {
    Result<index::Vector> vector = index::Vector();
    nodes_.has_doc(node, [&](DocId doc) { return vector = read(doc), true; });
    FLUX_RETURN_IF_ERROR(vector.status());
    // The key may have changed since the index has seen it.
    Nodes::digest_of(*vector) == nodes_.digest(node) ? recoding.codes.put(node, *vector)
                                                     : recoding.codes.put(node, codes_);
  }
  if (end < nodes_.size()) return {};
  codes_ = std::move(recoding.codes);
  job_ = {};
  unchecked_count_ = std::max(nodes_.size(), kSampleSize);  // the new centre is only as exact as the old codes were
  return {};
}

// --- Saving ----------------------------------------------------------------------------------------------------------

std::string VectorField::save_links() const {
  std::string bytes(1, kLinksFormat);
  append_fields(bytes, options_);
  append_fields(bytes, codes_.centre());
  Encoder out(bytes);
  out.varint(graph_.size());
  for (NodeId node = 0; node < graph_.size(); ++node)
    out.u64(nodes_.digest(node).first), out.u64(nodes_.digest(node).second);
  graph_.write(out);
  out.u32(crc32c(bytes));
  return bytes;
}

bool VectorField::load_links(std::string_view bytes) {
  if (bytes.size() < sizeof(uint32_t)) return false;
  const std::string_view body = bytes.substr(0, bytes.size() - sizeof(uint32_t));
  Decoder in(body);
  if (crc32c(body) != get_fixed_at<uint32_t>(body.data() + body.size()) || in.u8() != kLinksFormat) return false;
  api::VectorOptions options;
  index::Vector centre;
  FieldReader{in}(options, centre);
  if (options != options_ || !options.has_graph || (!centre.empty() && centre.size() != options.dimensions))
    return false;
  Nodes nodes;
  for (size_t count = in.count(sizeof(Nodes::Digest)), node = 0; node < count; ++node) {
    if (nodes.find_or_add(Nodes::Digest{in.u64(), in.u64()}) != node) return false;
  }
  Graph graph(options_);
  graph.read(in, nodes.size());
  if (!in.done()) return false;
  nodes_ = std::move(nodes);
  graph_ = std::move(graph);
  codes_ = Codes(options_, std::move(centre));
  codes_.resize(nodes_.size());
  return has_holes_ = true;
}

}  // namespace flux::search
