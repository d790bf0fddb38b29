// An RDB file on its way into a cluster. The first pass looks at all of it, and the second one loads it.
#pragma once

#include <absl/functional/function_ref.h>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "rdb/file_reader.h"
#include "transfer/destination.h"
#include "transfer/events.h"
#include "transfer/libraries.h"
#include "transfer/mapped_file.h"

namespace flux::transfer {

// One piece must not hold the loop of a node for long.
inline constexpr rdb::PieceLimits kPieceLimits{.bytes = 1_MiB, .elements = 4'000};
inline constexpr rdb::PieceLimits kCheckLimits{.bytes = 1_MiB, .has_contents = false};

struct Survey {
  struct Lost {
    uint64_t keys = 0;
    std::vector<std::string> examples;
  };
  std::map<uint64_t, uint64_t> keys;   // that come, by database
  uint64_t expired = 0;                // keys
  uint64_t left_out = 0;               // keys of other databases
  std::map<std::string, Lost> losses;  // by rdb::Loss::what
  std::set<std::string> notes;
  Libraries libraries;

  void add(const Survey& other);
  void add_loss(const std::string& what, std::string_view key);
  uint64_t key_count() const;
  std::set<uint64_t> databases() const;
  // A line for each kind of loss.
  std::string losses_text() const;
  // kUnsupported, with that text, if there are losses.
  Status check_whole() const;
  // kPermissionDenied, as if the server refused its stream, if only that server can read some documents.
  Status check_needs_no_scan() const;
  // The keys and parts that do not come. Each line begins with a line end.
  std::string rest_text() const;
  boost::json::object facts(const DatabaseMap& map) const;
  void show_dry_run(const tool::Common& common, const DatabaseMap& map) const;
};

class Snapshot {
 public:
  // Keys whose deadline is not after `now` do not come. `databases` must outlive the snapshot.
  static Result<Snapshot> read(std::string path, const DatabaseMap& databases, WallMillis now);

  const Survey& survey() const { return survey_; }
  uint64_t checksum() const { return checksum_; }
  uint64_t database_of_stream() const { return database_of_stream_; }
  // The keys of the file, whether they come or not.
  uint64_t size() const { return comes_.size(); }

  // Loads the keys after the first `skipped`. `note` learns now and then how many are done, and its error ends the
  // load.
  Status load(Destination& destination, uint64_t skipped, absl::FunctionRef<Status(uint64_t done)> note) const;

 private:
  Snapshot(std::string path, const DatabaseMap& databases, WallMillis now)
      : path_(std::move(path)), databases_(&databases), now_(now) {}
  Status look_at_all();
  Status look_at_key(rdb::FileReader& reader, const rdb::Item& key);

  std::string path_;
  const DatabaseMap* databases_;
  WallMillis now_;
  std::shared_ptr<MappedFile> file_;  // the server may replace the file under its name meanwhile
  Survey survey_;
  uint64_t checksum_ = 0;
  uint64_t database_of_stream_ = 0;
  std::vector<bool> comes_;  // for each key
};

}  // namespace flux::transfer
