#include "history/list_append.h"

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>
#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <span>
#include <utility>

#include "base/check.h"
#include "history/precedence_graph.h"

namespace flux::history {
namespace {

// Messages show the end of a list only, because reads of a key differ there.
constexpr size_t kElementsShown = 6;

std::string list_text(std::span<const uint64_t> list) {
  std::string text = list.size() > kElementsShown ? fmt::format("({} more)", list.size() - kElementsShown) : "";
  for (const uint64_t element : list.last(std::min(list.size(), kElementsShown))) {
    text += fmt::format("{}{}", text.empty() ? "" : " ", element);
  }
  return "[" + text + "]";
}

std::string seconds_text(int64_t us) { return fmt::format("{:.6f}", static_cast<double>(us) / 1e6); }

class ListChecker {
 public:
  explicit ListChecker(const std::vector<ListTransaction>& history)
      : history_(history), took_effect_(history.size()), graph_(history.size()) {}

  ListVerdict check() {
    for (Node each = 0; each < history_.size(); ++each) {
      if (!collect(each)) return verdict_;
    }
    for (const Key& key : keys_) {
      if (!check_order(key) || !check_prefixes(key)) return verdict_;
    }
    for (const Key& key : keys_) {
      if (!check_unseen(key)) return verdict_;
      add_dependencies(key);
    }
    add_real_time();
    add_connection_order();
    explain(graph_.find_cycle());
    return verdict_;
  }

 private:
  using Node = PrecedenceGraph::Node;  // an index into the history
  struct Append {
    Node writer = 0;
    size_t key = 0;
    uint64_t follows = 0;  // the writer's previous append to the key; 0: none
    bool is_seen = false;
  };
  struct Read {
    Node reader = 0;
    std::span<const uint64_t> list;
    size_t before = 0;  // the length of the list before the reader's own appends
  };
  struct Key {
    std::string_view name;
    size_t index = 0;
    std::vector<uint64_t> appended;
    std::vector<Read> reads;
    Read longest;
  };
  // Why one transaction precedes another.
  struct Reason {
    enum class Type : uint8_t { kRealTime, kConnection, kWriteWrite, kWriteRead, kReadWrite } type = Type::kRealTime;
    uint64_t element = 0;  // appended by the first transaction for kWriteRead, otherwise by the second
  };

  // Returns false, so that a check can end with it.
  bool report(Anomaly anomaly, std::string sentence, std::initializer_list<Node> witnesses) {
    verdict_ = {.anomaly = anomaly, .explanation = std::move(sentence)};
    absl::flat_hash_set<Node> shown;
    for (const Node each : witnesses) {
      if (shown.insert(each).second) verdict_.explanation += "\n  " + to_text(history_[each]);
    }
    return false;
  }

  Key& key_named(std::string_view name) {
    const auto [found, is_new] = key_index_.try_emplace(name, keys_.size());
    if (is_new) keys_.push_back({.name = name, .index = keys_.size()});
    return keys_[found->second];
  }

  Node writer_of(uint64_t element) const { return appends_.at(element).writer; }

  // Files the steps of a transaction under their keys, and checks its reads against its own earlier steps.
  bool collect(Node node) {
    const ListTransaction& transaction = history_[node];
    took_effect_[node] = transaction.outcome == Outcome::kOk;
    struct Own {
      std::vector<uint64_t> appended;
      std::optional<size_t> before;
    };
    absl::flat_hash_map<size_t, Own> own_by_key;
    for (const ListStep& step : transaction.steps) {
      Key& key = key_named(step.key);
      Own& own = own_by_key[key.index];
      if (!step.is_read()) {
        const Append append{
            .writer = node, .key = key.index, .follows = own.appended.empty() ? 0 : own.appended.back()};
        const bool is_unique = appends_.emplace(step.appended, append).second;
        FLUX_CHECK(is_unique, "two steps append {}", step.appended);
        key.appended.push_back(step.appended);
        own.appended.push_back(step.appended);
        continue;
      }
      if (transaction.outcome != Outcome::kOk) continue;
      const std::span<const uint64_t> list = step.seen;
      if (list.size() < own.appended.size() || !std::ranges::equal(list.last(own.appended.size()), own.appended)) {
        return report(Anomaly::kInternal, fmt::format("a read of {} does not end with its own appends", key.name),
                      {node});
      }
      const Read read{.reader = node, .list = list, .before = list.size() - own.appended.size()};
      if (own.before.value_or(read.before) != read.before) {
        return report(Anomaly::kInternal, fmt::format("{} changed between two reads of a transaction", key.name),
                      {node});
      }
      own.before = read.before;
      key.reads.push_back(read);
      if (list.size() > key.longest.list.size()) key.longest = read;
    }
    return true;
  }

  // Checks the elements of the longest read. All other reads must be prefixes of it, so they need no such check.
  bool check_order(const Key& key) {
    const Node reader = key.longest.reader;
    uint64_t previous = 0;
    for (const uint64_t element : key.longest.list) {
      const auto has = [&](std::string_view what) { return fmt::format("{} has {}{}", key.name, element, what); };
      const auto found = appends_.find(element);
      if (found == appends_.end() || found->second.key != key.index) {
        return report(Anomaly::kInvented, has(", which nobody appended to it"), {reader});
      }
      Append& append = found->second;
      if (std::exchange(append.is_seen, true)) return report(Anomaly::kDoubled, has(" twice"), {append.writer, reader});
      if (history_[append.writer].outcome == Outcome::kFailed) {
        return report(Anomaly::kRefused, has(", whose transaction was refused"), {append.writer, reader});
      }
      if (append.follows != 0 && append.follows != previous) {
        return report(Anomaly::kInternal, has(fmt::format(", but not directly after {}", append.follows)),
                      {append.writer, reader});
      }
      took_effect_[append.writer] = true;
      previous = element;
    }
    return true;
  }

  bool check_prefixes(const Key& key) {
    for (const Read& read : key.reads) {
      const auto [here, there] = std::ranges::mismatch(read.list, key.longest.list);
      if (here != read.list.end()) {
        return report(Anomaly::kDiverged,
                      fmt::format("element {} of {} is {} in one read and {} in another", here - read.list.begin() + 1,
                                  key.name, *here, *there),
                      {read.reader, key.longest.reader});
      }
      // The graph cannot show this, because it has no edge from a transaction to itself.
      if (read.before > 0 && writer_of(read.list[read.before - 1]) == read.reader) {
        return report(Anomaly::kInternal, fmt::format("a read of {} has an append that follows it", key.name),
                      {read.reader});
      }
    }
    return true;
  }

  // A lost append is a cycle too, but it deserves a plainer message.
  bool check_unseen(const Key& key) {
    if (key.reads.empty()) return true;
    const auto called = [this](const Read& read) { return history_[read.reader].called_us; };
    const Read& last = *std::ranges::max_element(key.reads, {}, called);
    for (const uint64_t element : key.appended) {
      const Append& append = appends_.at(element);
      const ListTransaction& writer = history_[append.writer];
      if (append.is_seen || writer.outcome != Outcome::kOk || writer.returned_us >= called(last)) continue;
      return report(Anomaly::kLost, fmt::format("the acknowledged append of {} to {} is lost", element, key.name),
                    {append.writer, last.reader});
    }
    return true;
  }

  void add_edge(Node from, Node to, Reason reason) {
    graph_.add({.from = from, .to = to, .label = static_cast<uint32_t>(reasons_.size())});
    reasons_.push_back(reason);
  }

  void add_dependencies(const Key& key) {
    const std::span<const uint64_t> order = key.longest.list;
    for (size_t i = 1; i < order.size(); ++i) {
      add_edge(writer_of(order[i - 1]), writer_of(order[i]), {Reason::Type::kWriteWrite, order[i]});
    }
    std::vector<Node> readers_of_all;
    for (const Read& read : key.reads) {
      if (read.before > 0) {
        const uint64_t last = order[read.before - 1];
        add_edge(writer_of(last), read.reader, {Reason::Type::kWriteRead, last});
      }
      if (read.before == order.size()) {
        readers_of_all.push_back(read.reader);
      } else {
        add_edge(read.reader, writer_of(order[read.before]), {Reason::Type::kReadWrite, order[read.before]});
      }
    }
    add_unseen_appends(key, readers_of_all);
  }

  // An append that took effect, but is in no read, follows the whole longest read and everybody who read all of that.
  // The order among such appends is not known.
  void add_unseen_appends(const Key& key, const std::vector<Node>& readers) {
    std::vector<uint64_t> unseen;
    absl::flat_hash_map<Node, uint64_t> unseen_of;
    for (const uint64_t element : key.appended) {
      const Append& append = appends_.at(element);
      if (append.is_seen || !took_effect_[append.writer]) continue;
      unseen.push_back(element);
      unseen_of.emplace(append.writer, element);
    }
    if (unseen.empty()) return;
    const auto precedes_unseen = [&](Node from, Reason::Type type) {
      for (const uint64_t element : unseen) add_edge(from, writer_of(element), {type, element});
    };
    if (!key.longest.list.empty()) precedes_unseen(writer_of(key.longest.list.back()), Reason::Type::kWriteWrite);
    const Node junction = graph_.add_junction();
    precedes_unseen(junction, Reason::Type::kReadWrite);
    // Through the junction, a reader with an unseen append would precede itself. So the first such reader gets its own
    // edges. A second one makes a cycle with the first, and one edge shows that.
    std::optional<Node> first;
    for (const Node reader : readers) {
      if (!unseen_of.contains(reader)) {
        graph_.add({.from = reader, .to = junction});
      } else if (first) {
        add_edge(reader, *first, {Reason::Type::kReadWrite, unseen_of.at(*first)});
      } else {
        first = reader;
        precedes_unseen(reader, Reason::Type::kReadWrite);
      }
    }
  }

  // The returns form a chain of junctions in the order of time. A transaction leads to its own return, and follows the
  // last return before its call. That takes three edges for each transaction, however many run at once.
  void add_real_time() {
    std::vector<std::pair<int64_t, Node>> returns;
    for (Node each = 0; each < history_.size(); ++each) {
      if (history_[each].outcome == Outcome::kOk) returns.emplace_back(history_[each].returned_us, each);
    }
    std::ranges::sort(returns);
    std::vector<Node> junctions;
    for (const auto& [when, each] : returns) {
      const Node junction = graph_.add_junction();
      graph_.add({.from = each, .to = junction});
      if (!junctions.empty()) graph_.add({.from = junctions.back(), .to = junction});
      junctions.push_back(junction);
    }
    for (Node each = 0; each < history_.size(); ++each) {
      if (!took_effect_[each]) continue;
      const auto later = std::ranges::lower_bound(returns, std::pair(history_[each].called_us, Node{0}));
      const auto earlier = static_cast<size_t>(later - returns.begin());
      if (earlier > 0) add_edge(junctions[earlier - 1], each, {});
    }
  }

  void add_connection_order() {
    absl::flat_hash_map<uint64_t, Node> by_number;
    for (Node each = 0; each < history_.size(); ++each) by_number.emplace(history_[each].number, each);
    for (Node each = 0; each < history_.size(); ++each) {
      const uint64_t follows = history_[each].follows;
      if (follows != 0 && took_effect_[each]) add_edge(by_number.at(follows), each, {Reason::Type::kConnection});
    }
  }

  std::string reason_text(const PrecedenceGraph::Edge& edge) const {
    const auto [type, element] = reasons_[edge.label];
    const uint64_t to = history_[edge.to].number;
    if (type == Reason::Type::kRealTime) return fmt::format("real time: it returned before #{} was called", to);
    if (type == Reason::Type::kConnection) return fmt::format("connection: it was sent before #{}", to);
    const std::string_view key = keys_[appends_.at(element).key].name;
    if (type == Reason::Type::kWriteRead) return fmt::format("write-read: #{} read its {} in {}", to, element, key);
    if (type == Reason::Type::kWriteWrite) {
      return fmt::format("write-write: it appended to {} before #{} appended {}", key, to, element);
    }
    return fmt::format("read-write: it read {} before #{} appended {}", key, to, element);
  }

  void explain(const std::vector<PrecedenceGraph::Edge>& cycle) {
    if (cycle.empty()) return;
    std::string text = fmt::format("each of these {} transactions must precede the next, in a cycle", cycle.size());
    for (const PrecedenceGraph::Edge& edge : cycle) {
      text += fmt::format("\n  {}\n    {}", to_text(history_[edge.from]), reason_text(edge));
    }
    verdict_ = {.anomaly = Anomaly::kCycle, .explanation = std::move(text)};
  }

  const std::vector<ListTransaction>& history_;
  std::vector<bool> took_effect_;  // by transaction: it was acknowledged, or a read has one of its appends
  std::vector<Key> keys_;          // in the order of first use, so that a history always gets the same verdict
  absl::flat_hash_map<std::string_view, size_t> key_index_;
  absl::flat_hash_map<uint64_t, Append> appends_;  // by element
  PrecedenceGraph graph_;
  std::vector<Reason> reasons_;  // by the label of an edge
  ListVerdict verdict_;
};

}  // namespace

ListVerdict check_list_appends(const std::vector<ListTransaction>& history) { return ListChecker(history).check(); }

std::string to_text(const ListTransaction& transaction) {
  const Outcome outcome = transaction.outcome;
  std::string text = fmt::format("#{} client {} {}..{} {}{}:", transaction.number, transaction.client,
                                 seconds_text(transaction.called_us),
                                 outcome == Outcome::kUnknown ? "unknown" : seconds_text(transaction.returned_us),
                                 outcome == Outcome::kFailed ? "refused " : "", transaction.how);
  for (const ListStep& step : transaction.steps) {
    text += &step == transaction.steps.data() ? " " : ", ";
    text += step.is_read() ? "read " + step.key : fmt::format("append {} {}", step.key, step.appended);
    if (step.is_read() && outcome == Outcome::kOk) text += " " + list_text(step.seen);
  }
  return text;
}

}  // namespace flux::history
