#include "server/index_groups.h"

#include <fmt/core.h>

#include <algorithm>

#include "api/key_text.h"
#include "api/limits.h"
#include "base/crc32c.h"
#include "base/probe.h"
#include "index/terms.h"
#include "search/search.h"
#include "server/index_messages.h"

namespace flux::server {
namespace {

constexpr Micros kIndexPatience = Millis(5'000);
constexpr Micros kAdvancingBuildPatience = Millis(60'000);
constexpr Micros kRoundPauseMax = Millis(100);

struct VerifyCursor {
  GroupId group;  // kNoGroup: the groups are done
  std::string place;
  uint64_t of_group = 0;    // the signature of what the group has served so far; only with a place
  uint64_t of_earlier = 0;  // the sum of those of the earlier groups
  static void fields(auto& self, auto& io) {
    io(or_none(self.group, kNoGroup), self.place, self.of_group, self.of_earlier);
  }
};

// The bounds that two ranges share cancel out. So ranges that have each key of a keyspace once have its signature.
uint64_t signature_of(const index::Ranges& ranges) {
  uint64_t sum = 0;
  for (const api::KeyRange& range : ranges) sum += uint64_t{crc32c(range.end)} - crc32c(range.start);
  return sum;
}

// Returns the cursor after a page of a group. `next` is the group after that one.
Result<VerifyCursor> advance(const VerifyCursor& at, const index::GroupAnswer& page, GroupId next,
                             api::KeyspaceRef keyspace) {
  const Status has_moved(ErrorCode::kPrecondition, "a shard has moved meanwhile; begin again, without a cursor");
  const uint64_t served = signature_of(page.served);
  if (!at.place.empty() && served != at.of_group) return has_moved;
  if (!page.cursor.empty()) return VerifyCursor{at.group, page.cursor, served, at.of_earlier};
  if (next == kNoGroup && at.of_earlier + served != signature_of({api::keyspace_range(keyspace)})) return has_moved;
  return VerifyCursor{next, {}, 0, at.of_earlier + served};
}

bool serve_each_key_once(const std::vector<index::GroupAnswer>& answers, api::KeyspaceRef keyspace) {
  std::vector<api::KeyRange> ranges;
  for (const index::GroupAnswer& answer : answers) std::ranges::copy(answer.served, std::back_inserter(ranges));
  std::ranges::sort(ranges, {}, &api::KeyRange::start);
  api::KeyRange left = api::keyspace_range(keyspace);
  for (const api::KeyRange& range : ranges) {
    if (std::exchange(left.start, range.end) != range.start) return false;
  }
  return left.start == left.end;
}

// An empty cursor stands for the end.
std::string earlier(const std::string& one, const std::string& other) {
  return one.empty() || other.empty() ? one + other : std::min(one, other);
}

// The cursor of the result is the earliest one.
index::GroupAnswer merged(std::vector<index::GroupAnswer> answers) {
  index::GroupAnswer all{.is_built = true};
  for (index::GroupAnswer& answer : answers) {
    all.is_built = all.is_built && answer.is_built;
    all.built_percent += answer.built_percent;
    all.total += answer.total;
    all.bad += answer.bad;
    std::ranges::move(answer.matches, std::back_inserter(all.matches));
    std::ranges::move(answer.faults, std::back_inserter(all.faults));
    std::ranges::move(answer.served, std::back_inserter(all.served));
    all.cursor = earlier(all.cursor, answer.cursor);
    all.derived.add(answer.derived);
  }
  all.served = index::unite(std::move(all.served));
  all.built_percent /= std::max<size_t>(answers.size(), 1);
  std::ranges::sort(all.matches, {}, [](const index::Match& match) { return std::tie(match.rank, match.key); });
  return all;
}

}  // namespace

struct IndexGroups::Round {
  std::string question;
  Done done;
  MonoTime began;
  GroupId only = kNoGroup;  // kNoGroup: all groups are asked
  bool takes_unbuilt = false;
  std::vector<index::GroupAnswer> answers = {};
  size_t unanswered = 0;
  uint64_t progress = 0;
  MonoTime advanced = began;  // when the build of a derived index was last seen to advance
  Status failure = {};
};

void IndexGroups::ask(const std::shared_ptr<Round>& round) {
  if (!admin_.indexes()->contains(index_.id)) return round->done(Status(ErrorCode::kNotFound, "the index was dropped"));
  const std::vector<GroupId> groups =
      round->only == kNoGroup ? admin_.groups_of(index_.keyspace) : std::vector{round->only};
  round->answers.clear();
  round->failure = {};
  round->unanswered = groups.size();
  if (groups.empty()) return end_round(round);
  for (const GroupId group : groups) {
    kv_.read({.what = api::IndexRequest{group, round->question}, .keyspace = index_.keyspace},
             [self = shared_from_this(), round](const api::ReadReply& reply) {
               Result<index::GroupAnswer> answer =
                   reply.status.ok() ? read_fields<index::GroupAnswer>(reply.items.empty() ? "" : reply.items[0].value,
                                                                       "the answer about an index")
                                     : reply.status;
               // Other groups have the keys of one that is gone.
               if (answer.status().code() == ErrorCode::kNotFound) answer = index::GroupAnswer{.is_built = true};
               answer.ok() ? round->answers.push_back(*std::move(answer)) : void(round->failure = answer.status());
               if (--round->unanswered == 0) self->end_round(round);
             });
  }
}

void IndexGroups::end_round(const std::shared_ptr<Round>& round) {
  Status obstacle = round->failure;
  if (!obstacle.ok() && obstacle.code() != ErrorCode::kOverloaded) return round->done(obstacle);
  if (obstacle.ok() && round->only == kNoGroup && !serve_each_key_once(round->answers, index_.keyspace)) {
    FLUX_PROBE("a search meets a shard between two groups");
    obstacle = {ErrorCode::kUnavailable, "a shard is being handed over; see 'fluxctl plan list'"};
  }
  index::GroupAnswer all = merged(std::move(round->answers));
  if (std::exchange(round->progress, all.derived.progress) != all.derived.progress) round->advanced = loop_.now();
  const Micros waited = loop_.now() - round->began;
  const bool is_late = loop_.now() - round->advanced >= kIndexPatience || waited >= kAdvancingBuildPatience;
  // Some clients number their new keys by the count of an index.
  const bool takes_unbuilt = round->takes_unbuilt && (is_late || !all.derived.is_rebuilding);
  if (obstacle.ok() && (all.is_built || takes_unbuilt)) return round->done(std::move(all));
  if (obstacle.ok()) obstacle = index_is_being_built(all);
  if (is_late) return round->done(obstacle);
  loop_.call_after(std::min(waited / 2 + Millis(1), kRoundPauseMax),
                   [self = shared_from_this(), round] { self->ask(round); });
}

// A first round sums what the scores need, so that they do not depend on the sharding.
void IndexGroups::look_up(const index::Lookup& lookup, Done done) {
  if (!index_.is_derived() || lookup.derived.statistics || admin_.groups_of(index_.keyspace).size() <= 1 ||
      !search::question_of(lookup).needs_statistics())
    return find_matches(lookup, std::move(done));
  find_matches(
      {.condition = lookup.condition, .derived = {.only_counts_words = true}},
      [self = shared_from_this(), lookup = lookup, done = std::move(done)](Result<index::GroupAnswer> all) mutable {
        if (!all.ok()) return done(std::move(all));
        lookup.derived.statistics = std::move(all->derived.statistics);
        self->find_matches(lookup, std::move(done));
      });
}

void IndexGroups::find_matches(const index::Lookup& lookup, Done done) {
  auto cut = [nearest = lookup.condition.nearest_count(), limit = lookup.limit, statistics = lookup.derived.statistics,
              done = std::move(done)](Result<index::GroupAnswer> all) mutable {
    if (!all.ok()) return done(std::move(all));
    if (statistics) all->derived.statistics = *std::move(statistics);
    index::keep_first(nearest, limit, all->matches, all->total);
    size_t bytes = 0;
    for (const index::Match& match : all->matches) bytes += match.bytes();
    if (bytes > api::kReadBytesMax) return done(index::too_many_matches());
    done(std::move(all));
  };
  ask(std::make_shared<Round>(Round{.question = write_fields(index::GroupQuestion{index_.id, lookup}),
                                    .done = std::move(cut),
                                    .began = loop_.now(),
                                    .takes_unbuilt = lookup.takes_unbuilt}));
}

void IndexGroups::find_repeated(const std::string& cursor, Done done) {
  list_repeated(cursor, std::nullopt, std::move(done));
}

// The groups answer at different times, so a value that passes from one key to another may be seen at both. A value is
// suspected as long as every pass sees it twice, and counts when two passes in a row see it at the same keys.
void IndexGroups::list_repeated(const std::string& cursor, std::optional<Suspects> before, Done done) {
  auto compare = [self = shared_from_this(), cursor, before = std::move(before),
                  done = std::move(done)](Result<index::GroupAnswer> all) mutable {
    if (!all.ok()) return done(std::move(all));
    if (before) all->cursor = earlier(all->cursor, before->end);
    const std::vector<index::Match> values = std::exchange(all->matches, {});
    Suspects now{.end = all->cursor};
    for (size_t i = 1; i < values.size() && (now.end.empty() || values[i].rank < now.end); ++i) {
      const std::string& term = values[i].rank;
      if (term != values[i - 1].rank || (before && !before->faults.contains(term))) continue;
      const auto [fault, is_new] = now.faults.try_emplace(
          term, fmt::format("{} and {} have the same value of the unique field {}", api::key_text(values[i - 1].key),
                            api::key_text(values[i].key), self->index_.schema.at(index::place_of(term)).name));
      if (is_new && before && before->faults.at(term) == fault->second) all->faults.push_back(fault->second);
    }
    if (now.faults.empty() || !all->faults.empty()) return done(std::move(all));
    self->list_repeated(cursor, std::move(now), std::move(done));
  };
  ask(std::make_shared<Round>(
      Round{.question = write_fields(index::GroupQuestion{index_.id, index::ListUnique{cursor}}),
            .done = std::move(compare),
            .began = loop_.now()}));
}

void IndexGroups::verify(std::string_view cursor, Done done) {
  const auto group_after = [self = shared_from_this()](GroupId last) {
    GroupId next = kNoGroup;
    for (const GroupId each : self->admin_.groups_of(self->index_.keyspace)) {
      if (each > last && (next == kNoGroup || each < next)) next = each;
    }
    return next;
  };
  const Result<VerifyCursor> at =
      cursor.empty() ? VerifyCursor{group_after(kControlGroup), {}} : read_fields<VerifyCursor>(cursor, "a cursor");
  if (!at.ok()) return done(invalid_argument("the cursor is malformed"));
  auto go_on = [group_after, at = *at, keyspace = index_.keyspace,
                done = std::move(done)](Result<index::GroupAnswer> page) mutable {
    if (!page.ok() || (at.group == kNoGroup && page->cursor.empty())) return done(std::move(page));
    const Result<VerifyCursor> next = at.group == kNoGroup ? VerifyCursor{kNoGroup, page->cursor}
                                                           : advance(at, *page, group_after(at.group), keyspace);
    if (!next.ok()) return done(next.status());
    page->cursor = write_fields(*next);
    done(std::move(page));
  };
  if (at->group == kNoGroup) return find_repeated(at->place, std::move(go_on));
  ask(std::make_shared<Round>(Round{.question = write_fields(index::GroupQuestion{index_.id, index::Audit{at->place}}),
                                    .done = std::move(go_on),
                                    .began = loop_.now(),
                                    .only = at->group}));
}

void turn_page(index::Lookup& lookup, const index::GroupAnswer& page) {
  lookup.after = page.matches.back().rank;
  if (!page.derived.statistics.holders.empty()) lookup.derived.statistics = page.derived.statistics;
}

Status index_is_being_built(const index::GroupAnswer& answer) {
  const std::string why = answer.faults.empty() ? "" : ", and " + answer.faults.front();
  return {ErrorCode::kTimeout, fmt::format("the index is being built; {} % are done{}", answer.built_percent, why)};
}

}  // namespace flux::server
