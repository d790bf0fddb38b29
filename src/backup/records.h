// The contents of a repository's objects (docs/formats/backup.md). Value types; the order of fields is the format.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "api/backup_calls.h"

namespace flux::backup {

// The place of a link in the chain, from 1.
using LinkNumber = StrongId<struct LinkNumberTag>;

// Bases and entries of a group between which no entry is missing. It has the id of its first base.
using Lineage = StrongId<struct LineageTag>;

// A snapshot file of a group, in pieces.
struct Base {
  api::GroupLife life;
  uint64_t id = 0;  // random
  Lineage lineage;
  EntryId last;
  WallMillis time;
  uint64_t bytes = 0;   // an estimate until it is finished
  LinkNumber began;     // the entries after `last` are in this link and later ones
  LinkNumber finished;  // the cuts of this link and later ones may use the base
  NodeId node;          // which has sent it
  static void fields(auto& self, auto& io) {
    io(self.life, fixed(self.id), fixed(self.lineage), self.last, self.time, self.bytes, self.began, self.finished,
       self.node);
  }
  bool operator==(const Base&) const = default;
};

struct CutPlace {
  LinkNumber link;  // 0: there is no such cut
  WallMillis time;
  static void fields(auto& self, auto& io) { io(self.link, self.time); }
  bool operator==(const CutPlace&) const = default;
};

// Cuts of one timeline whose times ascend, and between which no entry is missing.
struct Span {
  api::TimelineId timeline;
  CutPlace first;
  CutPlace last;
  WallMillis until;          // nothing had changed between the last cut and this time
  bool follows_gap = false;  // an agent should have stored cuts between the span before and this one
  static void fields(auto& self, auto& io) {
    io(fixed(self.timeline), self.first, self.last, self.until, self.follows_gap);
  }
  bool operator==(const Span&) const = default;
};

// A FLUSHALL or FLUSHDB. Its groups have carried it out in the links after `cut_before`, up to `last_link`.
struct Flush {
  WallMillis time;   // the earliest stamp of its entries
  WallMillis until;  // the latest one
  CutPlace cut_before;
  LinkNumber last_link;
  static void fields(auto& self, auto& io) { io(self.time, self.until, self.cut_before, self.last_link); }
  bool operator==(const Flush&) const = default;
};
inline constexpr size_t kFlushesMax = 256;

// The part of a link that seldom changes. Each list has its oldest element first.
struct History {
  std::vector<Base> bases;
  std::vector<Span> spans;  // Progress::span is newer than the last one
  std::vector<Flush> flushes;
  static void fields(auto& self, auto& io) { io(self.bases, self.spans, self.flushes); }
};

// How far the agent has followed a group.
struct Tail {
  Lineage lineage;
  EntryId last;
  std::optional<uint32_t> crc;  // of that entry's data
  // Of the newest base from which the stored log leads here.
  std::optional<WallMillis> base_time;
  uint64_t base_bytes = 0;
  uint64_t log_bytes = 0;  // since then
  static void fields(auto& self, auto& io) {
    io(fixed(self.lineage), self.last, self.crc, self.base_time, self.base_bytes, self.log_bytes);
  }
};

// All that an agent needs to go on.
struct Progress {
  api::TimelineId timeline;
  bool is_continuous = false;  // the agent of the newest cut has meant to store more
  bool is_in_span = false;     // the next cut may join the newest span
  bool has_gap = false;        // the next span follows a gap
  Span span;                   // the newest one
  std::map<api::GroupLife, Tail> tails;
  std::vector<Base> copying;  // the last one is the most urgent
  LinkNumber history_at;      // the newest link with a History
  static void fields(auto& self, auto& io) {
    io(fixed(self.timeline), flags(self.is_continuous, self.is_in_span, self.has_gap), self.span, self.tails,
       self.copying, self.history_at);
  }
};

// Consecutive entries of a group.
struct Run {
  api::GroupLife life;
  Lineage lineage;
  EntryId after;
  std::string entries;  // encoded api::LoggedEntries
  static void fields(auto& self, auto& io) { io(self.life, fixed(self.lineage), self.after, self.entries); }
};

// An object of the chain.
struct Link {
  std::string previous;  // the fingerprint of the link before; empty: there is none, or it was damaged
  Progress progress;     // after this link
  std::optional<History> history;
  std::vector<Run> runs;
  std::optional<api::Cut> cut;  // all its entries are in this link and earlier ones
  static void fields(auto& self, auto& io) { io(self.previous, self.progress, self.history, self.runs, self.cut); }
};

}  // namespace flux::backup
