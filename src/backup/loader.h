// Sends keys to a cluster, in batches of which several are under way at once. Not thread-safe.
#pragma once

#include <deque>
#include <functional>
#include <future>

#include "backup/target.h"
#include "engine/engine.h"
#include "kv/record_format.h"

namespace flux::backup {

class Loader {
 public:
  // `on_sent` gets the size of each request.
  Loader(const Target& target, api::Load::Mode mode, std::function<void(size_t bytes)> on_sent)
      : target_(target), mode_(mode), on_sent_(std::move(on_sent)) {}

  // From now on, `on_kept` is called with the encoded key or the place of each load that the cluster has left out
  // because it has the key. REQUIRES: Target::can_read_keys(), and this is a restore into a live cluster.
  void tell_kept(std::function<void(std::string_view)> on_kept) { on_kept_ = std::move(on_kept); }

  // The key and its record are those of `snapshot`, and need to be valid only during the call.
  Status add(api::KeyspaceRef keyspace, const engine::Snapshot& snapshot, std::string_view encoded_key,
             const kv::Record& record) {
    return add_as(api::decoded_key(encoded_key), keyspace, snapshot, encoded_key, record);
  }
  // The same, but the value gets another key.
  Status add_as(std::string_view key, api::KeyspaceRef keyspace, const engine::Snapshot& snapshot,
                std::string_view encoded_key, const kv::Record& record);
  // Passes the value of a key to `take`, piece by piece, until that returns false. It may be called again.
  using PieceVisitor =
      absl::FunctionRef<bool(api::ValueType type, std::string_view contents, bool is_last, bool is_document)>;
  using Pieces = absl::FunctionRef<Status(PieceVisitor take)>;
  // Adds a key from elsewhere. `place` is what loaded_through() will return for it.
  Status add(api::KeyspaceRef keyspace, std::string_view key, std::optional<WallMillis> deadline,
             std::string_view place, Pieces pieces);
  // Waits until the cluster has all keys so far.
  Status drain();

  // The cluster has the keys that were added up to this one. Empty: none yet.
  const std::string& loaded_through() const { return loaded_through_; }
  uint64_t count(api::Load::Outcome outcome) const { return counts_.contains(outcome) ? counts_.at(outcome) : 0; }

 private:
  struct Answer {
    api::LoadCounts counts;
    std::vector<std::string> kept;  // only for on_kept_
  };
  struct Batch {
    std::string last_key;
    std::future<Result<Answer>> answer;
  };

  struct SentPiece {
    std::shared_ptr<const std::string> request;
    bool may_overtake = false;
    std::future<Result<api::LoadCounts>> answer;
  };

  Status gather(api::Load load, std::string_view encoded_key);
  Status use_keyspace(api::KeyspaceRef keyspace);
  Status add_pieces(api::Load load, std::string_view encoded_key, Pieces pieces);
  // Sends one piece. Returns kStaged, or the outcome of the piece that has ended the value; after the last piece, that.
  Result<api::Load::Outcome> send_piece(const api::Load& load);
  Result<api::Load::Outcome> await_oldest_piece(bool& was_early);
  std::future<Result<api::LoadCounts>> write_later(std::shared_ptr<const std::string> request) const;
  std::launch launch() const;
  Status send_gathered();
  // `keys`: empty, or one for each load.
  Result<Answer> write_batch(std::string_view request, std::vector<std::string> keys) const;
  Status await_oldest();

  const Target& target_;
  const api::Load::Mode mode_;
  const std::function<void(size_t)> on_sent_;
  std::function<void(std::string_view)> on_kept_;
  api::KeyspaceRef keyspace_;
  std::vector<api::Command> gathered_;
  std::vector<std::string> gathered_keys_;  // encoded; only for on_kept_
  std::string bytes_;  // of their keys and values. Invariant: it is not reallocated while gathered_ points into it
  size_t gathered_zeros_ = 0;  // that their strings have beside those bytes
  std::string last_key_;
  std::deque<Batch> under_way_;
  std::deque<SentPiece> pieces_;  // of the current value
  std::string loaded_through_;
  api::LoadCounts counts_;
};

}  // namespace flux::backup
