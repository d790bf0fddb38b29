// The events of a stream on disk, between the cluster and the sinks. A sink that is down or slow reads them later.
//
// A journal is a folder of segments: files of JSON lines (docs/formats/stream.md). Each begins with the place from
// which it goes on, and a new one begins only after a mark. Each append ends with a checksum, because a crash may leave
// any part of the last one; it is cut off then, and the cluster sends its events again.
//
// One thread appends. Each reader belongs to one thread.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"
#include "cdc/event.h"
#include "env/fs.h"

namespace flux::cdc {

class Journal {
 public:
  struct Options {
    std::string dir;
    uint64_t bytes_max = 10_GiB;
    uint64_t segment_bytes = 64_MiB;
  };
  class Reader;

  // Creates the folder if there is none. kPrecondition: another process uses it. `fs` must outlive the journal.
  static Result<std::unique_ptr<Journal>> open(env::Fs& fs, Options options);

  // The place of the last mark, from which the stream goes on.
  Place end() const;
  uint64_t bytes() const;
  // The sinks are so far behind that nothing should be appended. The last segment does not count, because it stays when
  // they have everything.
  bool is_full() const;

  // Appends whole lines, each with its end. They are durable when the call returns, and the readers get them.
  // kNoSpace: nothing was added. Any other error is final.
  Status append(std::string_view lines);
  // Forgets everything: the stream goes on from `place`. REQUIRES: there are no readers.
  Status restart(const Place& place);
  // Waits until the journal is not full, or until `interrupt()`.
  void wait_for_room();
  // Ends the waits of all readers, and of wait_for_room(), now and later. Any thread.
  void interrupt();

  // The reader must not outlive the journal. It stands at the end, and keeps everything until it seeks or releases.
  std::unique_ptr<Reader> read();

 private:
  struct Segment {
    std::shared_ptr<env::File> file;
    uint64_t size = 0;
    uint64_t events_end = 0;  // only a checksum is behind it; 0: there are no events
    Place begin;
  };
  Journal(env::Fs& fs, Options options) : fs_(fs), options_(std::move(options)) {}
  std::string path_of(uint64_t number) const;
  // Opens a segment; without a beginning it was about to be created, and is removed.
  Status load(uint64_t number);
  // Finds the end of the last segment.
  Status recover(Segment& segment, uint64_t begin_end);
  Status begin_segment(uint64_t number, const Place& place);
  Status remove_before(uint64_t number);
  // REQUIRES of the next two: mutex_ is held.
  uint64_t sum_of_sizes() const;
  bool has_no_room() const { return sum_of_sizes() - segments_.rbegin()->second.size >= options_.bytes_max; }
  // Deletes the segments that no reader needs.
  void trim();

  env::Fs& fs_;
  const Options options_;
  std::unique_ptr<env::DirLock> lock_;
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  std::map<uint64_t, Segment> segments_;  // never empty after open()
  // The last segment, for the thread that appends.
  uint64_t last_number_ = 0;
  Segment* last_ = nullptr;
  std::vector<Reader*> readers_;
  Place end_;
  bool has_tail_ = false;  // there are lines behind the last mark
  bool interrupted_ = false;
};

class Journal::Reader {
 public:
  ~Reader();
  Reader(const Reader&) = delete;
  Reader& operator=(const Reader&) = delete;

  // Goes to a place, or to the last mark before it. If the journal begins later, returns false and goes to the end.
  Result<bool> seek(const Place& place);
  // The same, but goes to the first event of the journal if it returns false.
  Result<bool> seek_or_rewind(const Place& place);
  // Waits for events and returns up to `lines_max` lines of about `bytes_max` bytes, without their ends. They are valid
  // until the next call. No lines: interrupted.
  Result<std::vector<std::string_view>> next(size_t lines_max, size_t bytes_max);
  // Whether next() would return at once.
  bool has_more() const;
  // The journal may forget what comes before `place`, a mark that next() has returned.
  void release(const Place& place);

 private:
  friend class Journal;
  explicit Reader(Journal& journal) : journal_(journal) {}
  // Goes to a place as seek() does. If it returns false, the caller must set the position.
  Result<bool> find(const Place& place);
  // REQUIRES: the journal's mutex_ is held.
  bool has_unread() const;
  // Waits until there is something to read, and returns the segment. nullopt: interrupted.
  std::optional<Segment> wait_for_lines();

  Journal& journal_;
  uint64_t segment_ = 0;
  uint64_t offset_ = 0;
  std::string bytes_;
  struct Mark {
    Place place;
    uint64_t segment;
  };
  std::deque<Mark> marks_;  // those that were read and not released
  uint64_t needed_ = 0;     // the first segment that must stay
};

}  // namespace flux::cdc
