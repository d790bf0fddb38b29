#include "backup/loader.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>

#include "api/key_text.h"
#include "api/request_codec.h"
#include "base/portion.h"
#include "kv/snapshot_store.h"

namespace flux::backup {
namespace {

// Small enough that the requests of clients wait only milliseconds behind a batch.
constexpr size_t kBatchBytes = 256_KiB;
constexpr size_t kBatchKeysMax = 4'000;
// The loads of one request share a record of a feed, which gives each string with its zeros.
constexpr size_t kBatchZerosMax = 4_MiB;
constexpr size_t kBatchesUnderWayMax = 8;
constexpr size_t kUnderWayBytes = 24_MiB;
constexpr size_t kPieceBytes = 80_KiB;  // at most 10,000 fields
// A piece with an element that the log cannot take goes in fragments.
constexpr size_t kFragmentBytes = 4_MiB;
constexpr size_t kLoadOverheadBytes = 256;
constexpr int kBrokenMax = 10;

// A small piece has as many elements as a node should apply at once. Large ones mostly wait for the disks.
size_t pieces_under_way_max(size_t bytes) {
  return bytes < 512_KiB ? 2 : std::max<size_t>(2, kUnderWayBytes / std::max<size_t>(bytes, 1_MiB));
}

// Leaves the long rows of zeros out of the pieces of a string, so that a sparse bitmap costs what its bits do.
class Gaps {
 public:
  // Takes the zeros from both ends of a piece. Returns the number of all that are before the rest, which may be empty.
  uint32_t cut(std::string_view& piece, bool is_last) {
    const size_t first = zeros_at_front(piece);
    if (first == piece.size() && !is_last) return zeros_ += std::exchange(piece, {}).size(), 0;
    const size_t before = first >= kGapBytesMin ? first : 0;
    const size_t last = is_last ? 0 : piece.size() - 1 - piece.find_last_not_of('\0');
    const size_t after = last >= kGapBytesMin ? last : 0;
    piece = piece.substr(before, piece.size() - before - after);
    return static_cast<uint32_t>(std::exchange(zeros_, after) + before);
  }

 private:
  static constexpr size_t kGapBytesMin = 512;
  static size_t zeros_at_front(std::string_view bytes) {
    static constexpr std::array<char, kGapBytesMin> kZeros{};
    size_t count = 0;
    while (bytes.substr(count).starts_with(std::string_view(kZeros.data(), kZeros.size()))) count += kZeros.size();
    return std::min(bytes.find_first_not_of('\0', count), bytes.size());
  }

  size_t zeros_ = 0;  // that no piece has told yet
};

Status check_restoring(const api::LoadCounts& counts) {
  if (!counts.contains(api::Load::Outcome::kNotRestoring)) return {};
  return {ErrorCode::kPrecondition, "another program has ended or cancelled the restore"};
}

}  // namespace

Status Loader::add_as(std::string_view key, api::KeyspaceRef keyspace, const engine::Snapshot& snapshot,
                      std::string_view encoded_key, const kv::Record& record) {
  FLUX_RETURN_IF_ERROR(use_keyspace(keyspace));
  // A hash whose fields are all over must not replace a key. The clock of the group decides, as for other keys.
  std::optional<WallMillis> deadline = record.deadline;
  if (record.last_field_deadline != types::kNever && record.last_field_deadline <= target_.connection().wall_now()) {
    deadline = std::min(deadline.value_or(types::kNever), record.last_field_deadline);
  }
  const api::Load load{.key = key,
                       .mode = mode_,
                       .type = record.type,
                       .version = mode_ == api::Load::Mode::kExact ? record.version : Version(),
                       .deadline = deadline,
                       .contents = record.packed_string(),
                       .is_document = record.is_document && target_.version() >= kVersion4};
  if (record.is_packed_string()) return gather(load, encoded_key);
  return add_pieces(load, encoded_key, [&](PieceVisitor take) {
    return kv::export_pieces(snapshot, encoded_key, record, portion(kPieceBytes, 1_KiB),
                             [&](std::string_view contents, bool is_last) {
                               return take(record.type, contents, is_last, record.is_document);
                             });
  });
}

Status Loader::add(api::KeyspaceRef keyspace, std::string_view key, std::optional<WallMillis> deadline,
                   std::string_view place, Pieces pieces) {
  FLUX_RETURN_IF_ERROR(use_keyspace(keyspace));
  return add_pieces({.key = key, .mode = mode_, .deadline = deadline}, place, pieces);
}

Status Loader::use_keyspace(api::KeyspaceRef keyspace) {
  if (keyspace != keyspace_) FLUX_RETURN_IF_ERROR(send_gathered());
  keyspace_ = keyspace;
  return {};
}

Status Loader::gather(api::Load load, std::string_view encoded_key) {
  const size_t size = load.key.size() + load.contents.size();
  if (bytes_.size() + size > kBatchBytes || gathered_.size() == portion(kBatchKeysMax, 5) ||
      gathered_zeros_ + load.zeros > kBatchZerosMax)
    FLUX_RETURN_IF_ERROR(send_gathered());
  gathered_zeros_ += load.zeros;
  if (gathered_.empty()) bytes_.reserve(std::max(size, kBatchBytes));
  const auto keep = [this](std::string_view text) {
    return std::string_view(bytes_.append(text)).substr(bytes_.size() - text.size());
  };
  load.key = keep(load.key);
  load.contents = keep(load.contents);
  gathered_.emplace_back(load);
  if (on_kept_) gathered_keys_.emplace_back(encoded_key);
  last_key_ = encoded_key;
  return {};
}

Status Loader::add_pieces(api::Load load, std::string_view encoded_key, Pieces pieces) {
  using enum api::Load::Outcome;
  for (int broken = 0; broken < kBrokenMax; ++broken) {
    Result<api::Load::Outcome> outcome = kStaged;
    std::optional<Status> gathered;
    Gaps gaps;
    bool is_first = true;
    const auto send = [&](api::ValueType type, std::string_view contents, bool is_last, bool is_document) {
      load.type = type;
      const bool fits_log = load.key.size() + contents.size() + kLoadOverheadBytes <= api::kRequestBytesMax;
      const bool is_whole = std::exchange(is_first, false) && is_last;
      uint32_t zeros = 0;
      if (type == api::ValueType::kString && !is_whole && target_.version() >= kVersion4) {
        zeros = gaps.cut(contents, is_last);
        if (contents.empty() && !is_last) return true;
      }
      do {
        load.contents = fits_log ? contents : contents.substr(0, kFragmentBytes);
        contents.remove_prefix(load.contents.size());
        load.is_fragment = !contents.empty();
        load.zeros = load.is_fragment ? 0 : zeros;
        load.is_last = is_last && !load.is_fragment;
        load.is_document = is_document && load.is_last && load.zeros == 0 && target_.version() >= kVersion4;
        if (load.piece == 0 && (!load.is_last || load.zeros != 0)) load.attempt = target_.connection().entropy();
        if (load.piece == 0 && load.is_last) return gathered = gather(load, encoded_key), false;
        outcome = send_piece(load);
        ++load.piece;
        if (!outcome.ok() || *outcome != kStaged) return false;
      } while (load.is_fragment);
      return true;
    };
    load.piece = 0;
    const Status passed = pieces(send);
    pieces_.clear();
    FLUX_RETURN_IF_ERROR(passed);
    if (gathered) return *gathered;
    if (!outcome.ok()) return outcome.status();
    if (*outcome == kBroken) continue;
    ++counts_[*outcome];
    if (*outcome == kKept && on_kept_) on_kept_(encoded_key);
    // Keys before it may still be gathered.
    if (gathered_.empty() && under_way_.empty()) loaded_through_ = encoded_key;
    return {};
  }
  return {ErrorCode::kUnavailable,
          fmt::format("the pieces of key {} get lost again and again", api::key_text(load.key))};
}

Result<api::Load::Outcome> Loader::send_piece(const api::Load& load) {
  const api::Command command = load;
  std::string request;
  FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = {&command, 1}, .keyspace = keyspace_}));
  on_sent_(request.size());
  const auto bytes = std::make_shared<const std::string>(std::move(request));
  pieces_.push_back({bytes, !pieces_.empty(), write_later(bytes)});
  Result<api::Load::Outcome> outcome = api::Load::Outcome::kStaged;
  size_t left_max = load.is_last ? 0 : pieces_under_way_max(bytes->size()) - 1;
  while (outcome.ok() && *outcome == api::Load::Outcome::kStaged && pieces_.size() > left_max) {
    bool was_early = false;
    outcome = await_oldest_piece(was_early);
    if (was_early) left_max = 0;  // so are all pieces after it
  }
  return outcome;
}

std::future<Result<api::LoadCounts>> Loader::write_later(std::shared_ptr<const std::string> request) const {
  return std::async(launch(), [this, bytes = std::move(request)] { return target_.write(*bytes); });
}

std::launch Loader::launch() const {
  return target_.connection().is_thread_safe() ? std::launch::async : std::launch::deferred;
}

Result<api::Load::Outcome> Loader::await_oldest_piece(bool& was_early) {
  SentPiece piece = std::move(pieces_.front());
  pieces_.pop_front();
  FLUX_TRY(api::LoadCounts counts, piece.answer.get());
  // A piece that comes too early changes nothing. Its turn has come now.
  was_early = piece.may_overtake && counts.contains(api::Load::Outcome::kBroken);
  if (was_early) {
    FLUX_TRY(counts, target_.write(*piece.request));
  }
  FLUX_RETURN_IF_ERROR(check_restoring(counts));
  if (counts.size() != 1) return Status(ErrorCode::kCorruption, "a node has answered a piece without its outcome");
  return counts.begin()->first;
}

Status Loader::send_gathered() {
  if (gathered_.empty()) return {};
  std::string request;
  FLUX_RETURN_IF_ERROR(api::append_request(request, {.commands = gathered_, .keyspace = keyspace_}));
  gathered_.clear();
  bytes_.clear();
  gathered_zeros_ = 0;
  on_sent_(request.size());
  const size_t batches_max = std::clamp<size_t>(kUnderWayBytes / request.size(), 2, kBatchesUnderWayMax);
  while (under_way_.size() >= batches_max) FLUX_RETURN_IF_ERROR(await_oldest());
  auto write = [this, request = std::move(request), keys = std::exchange(gathered_keys_, {})]() mutable {
    return write_batch(request, std::move(keys));
  };
  under_way_.push_back({last_key_, std::async(launch(), std::move(write))});
  return {};
}

Result<Loader::Answer> Loader::write_batch(std::string_view request, std::vector<std::string> keys) const {
  Answer answer;
  if (keys.empty()) {
    FLUX_TRY(answer.counts, target_.write(request));
    return answer;
  }
  FLUX_TRY(const api::LoadOutcomes outcomes, target_.write_each(request));
  if (outcomes.size() != keys.size()) return Status(ErrorCode::kCorruption, "a node has not answered for each key");
  for (size_t i = 0; i < keys.size(); ++i) {
    ++answer.counts[outcomes[i]];
    if (outcomes[i] == api::Load::Outcome::kKept) answer.kept.push_back(std::move(keys[i]));
  }
  return answer;
}

Status Loader::await_oldest() {
  Batch batch = std::move(under_way_.front());
  under_way_.pop_front();
  FLUX_TRY(const Answer answer, batch.answer.get());
  FLUX_RETURN_IF_ERROR(check_restoring(answer.counts));
  for (const auto& [outcome, count] : answer.counts) counts_[outcome] += count;
  for (const std::string& key : answer.kept) on_kept_(key);
  loaded_through_ = std::move(batch.last_key);
  return {};
}

Status Loader::drain() {
  FLUX_RETURN_IF_ERROR(send_gathered());
  while (!under_way_.empty()) FLUX_RETURN_IF_ERROR(await_oldest());
  return {};
}

}  // namespace flux::backup
