// Reads of one key each that follow each other in a pipeline, and go to the same group. They travel as one request
// (docs/design/0002-read-write-order.md).
#pragma once

#include <array>
#include <span>
#include <string>

#include "api/kv_service.h"

namespace flux::server::resp {

class ReadRun {
 public:
  static constexpr size_t kReadsMax = 32;

  // The reads get the keyspace and the consistency of `like`.
  ReadRun(GroupId group, const api::ReadRequest& like);
  // REQUIRES: there are fewer than kReadsMax.
  void add(uint64_t slot, std::string_view key, const api::Query& query);

  GroupId group() const { return group_; }
  std::span<const uint64_t> slots() const { return std::span(slots_).first(count_); }

  // A request points into the run and into such memory.
  struct Views {
    std::array<std::string_view, kReadsMax> keys;
    std::array<api::Query, kReadsMax> queries;
  };
  api::ReadRequest whole(Views& views) const;
  api::ReadRequest alone(size_t place, Views& views) const;

 private:
  struct Read {
    uint32_t key_at;
    uint32_t arguments_at;
    uint32_t end;
    api::Aspect aspect;
  };
  void view(size_t place, Views& views) const;

  const GroupId group_;
  const api::ReadRequest like_;  // its keys are gone
  std::string bytes_;            // keys and arguments
  size_t count_ = 0;
  bool has_only_strings_ = true;
  std::array<uint64_t, kReadsMax> slots_;
  std::array<Read, kReadsMax> reads_;
};

}  // namespace flux::server::resp
