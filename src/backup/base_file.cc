#include "backup/base_file.h"

#include <fmt/core.h>

namespace flux::backup {
namespace {

// For one thread, which reads in order. No read crosses the end of a piece, because pieces end with frames.
class BaseFile final : public env::File {
 public:
  BaseFile(const Repository& repository, const Base& base, Meter& meter)
      : repository_(repository), base_(base), meter_(meter) {}

  Status read_at(uint64_t offset, size_t size, std::string& out) const override {
    if (offset < begin_) begin_ = 0, piece_.clear(), next_ = {};
    while (offset >= end() && end() < base_.bytes) FLUX_RETURN_IF_ERROR(advance());
    out.assign(piece_, std::min<uint64_t>(offset - begin_, piece_.size()), size);
    return {};
  }
  Result<uint64_t> size() const override { return base_.bytes; }
  Status write_at(uint64_t, std::string_view) override { return read_only(); }
  Status sync() override { return read_only(); }
  Status truncate(uint64_t) override { return read_only(); }

 private:
  static Status read_only() { return {ErrorCode::kUnsupported, "a base cannot be changed"}; }
  uint64_t end() const { return begin_ + piece_.size(); }

  void fetch_next() const {
    next_ = std::async(repository_.launch(), [this, name = piece_name(base_, end())] { return repository_.get(name); });
  }
  Status advance() const {
    if (!next_.valid()) fetch_next();
    FLUX_TRY(std::string piece, next_.get());
    if (piece.empty()) return {ErrorCode::kCorruption, fmt::format("object {} is empty", piece_name(base_, end()))};
    begin_ = end();
    piece_ = std::move(piece);
    meter_.add(piece_.size());
    if (end() < base_.bytes) fetch_next();
    return {};
  }

  const Repository& repository_;
  const Base base_;
  Meter& meter_;
  mutable uint64_t begin_ = 0;  // the offset of piece_
  mutable std::string piece_;
  mutable std::future<Result<std::string>> next_;
};

}  // namespace

Result<std::unique_ptr<engine::SnapshotReader>> open_base(const Repository& repository, const Base& base,
                                                          Meter& meter) {
  return engine::SnapshotReader::open_unverified(std::make_unique<BaseFile>(repository, base, meter),
                                                 base_folder(base));
}

}  // namespace flux::backup
