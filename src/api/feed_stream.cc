#include "api/feed_stream.h"

#include <utility>

namespace flux::api {
namespace {

class GapsBetweenTimelines final : public FeedStream {
 public:
  GapsBetweenTimelines(std::unique_ptr<FeedStream> stream, std::optional<uint64_t> timeline)
      : stream_(std::move(stream)), timeline_(timeline) {}

  void next(TakeBatch done) override {
    done_ = std::move(done);
    stream_->next([this](const FeedBatch& batch) { take(batch); });
  }
  uint64_t catch_up() override { return stream_->catch_up(); }

 private:
  void take(const FeedBatch& batch) {
    if (!timeline_) timeline_ = batch.timeline;
    if (batch.timeline == timeline_) return std::exchange(done_, nullptr)(batch);
    FeedBatch marked = batch;
    if (batch.timeline) {
      marked.has_gap = true;
      timeline_ = batch.timeline;
    }
    marked.timeline = timeline_;
    std::exchange(done_, nullptr)(marked);
  }

  const std::unique_ptr<FeedStream> stream_;
  std::optional<uint64_t> timeline_;  // the last one that was known
  TakeBatch done_;
};

}  // namespace

std::unique_ptr<FeedStream> with_gaps_between_timelines(std::unique_ptr<FeedStream> stream,
                                                        std::optional<uint64_t> timeline) {
  return std::make_unique<GapsBetweenTimelines>(std::move(stream), timeline);
}

}  // namespace flux::api
