// Changes the copy of one master, in sessions of the import. Not thread-safe.
#pragma once

#include <set>
#include <span>

#include "transfer/fetcher.h"
#include "transfer/follower.h"
#include "transfer/translator.h"

namespace flux::transfer {

class CopyWriter {
 public:
  // `setting` must outlive the writer.
  explicit CopyWriter(const FollowerSetting& setting) : setting_(setting), destination_(setting.destination) {}

  // Names a new request.
  Result<api::SessionRef> next_in_session();
  void forget_session() { session_ = {}; }
  // Sends writes of one database as one request. Returns how many have run. kDataLoss: one has failed, and the others
  // may have run.
  Result<size_t> send(std::span<const Translated> writes, api::SessionRef session);

  // Doing these twice does no harm, so no journal needs to name their requests.

  // Deletes the keys of the master, in one database or in all.
  Status clear(std::optional<uint64_t> database, const std::stop_token& stop);
  // Makes the keys what they were at the source. A value of several pieces is missing while it loads. Returns whether
  // something was left out; without --skip-unsupported that is kPrecondition, and nothing changes.
  Result<bool> replace(uint64_t database, std::span<const Fetched> values, const std::stop_token& stop);

 private:
  Status leave_out(const Fetched& value, const rdb::Loss& loss);
  Status send_all(std::vector<Translated> writes, const std::stop_token& stop);
  Status load(uint64_t database, std::span<const Fetched* const> values);

  const FollowerSetting& setting_;
  Destination& destination_;
  api::SessionRef session_;  // the newest request
  MonoTime session_opened_;
  ctrl::Config routes_;
  MonoTime routes_due_;
  std::set<std::string> told_losses_;
};

}  // namespace flux::transfer
