#include "node/group_reads.h"

#include <algorithm>
#include <vector>

#include "api/dropped_keyspace.h"
#include "base/fields.h"
#include "base/planted.h"
#include "base/probe.h"
#include "client/split.h"

namespace flux::node {
namespace {

// After so many rounds a read takes locks.
constexpr int kSnapshotRoundsMax = 2;

// Adds to the answer for all groups what one of them says, except for its keys.
void merge(api::ReadReply& all, std::vector<api::Position>& positions, const api::ReadReply& part) {
  positions.insert(positions.end(), part.positions().begin(), part.positions().end());
  all.parts = positions;
  if (!part.status.ok()) all.status = part.status;
  all.count += part.count;
  all.clock = std::max(all.clock, part.clock);
  if (part.position.version > all.position.version) all.position = part.position;
  all.position.config = {};  // alone, it must not let other groups serve a read
  const bool is_first = all.served == api::Consistency::kDefault;
  all.age = is_first ? part.age : all.age && part.age ? std::max(all.age, part.age) : std::nullopt;
  if (is_first || part.served != api::Consistency::kLinearizable) all.served = part.served;
}

bool is_unchanged(const api::Item& first, const api::Item& second) {
  if (is_planted("mget_is_not_checked")) return true;
  return first.found == second.found && (!first.found || first.version == second.version);
}

}  // namespace

void GroupReads::get_from_many(const api::ReadRequest& request, MonoTime deadline, api::ReadDone done) {
  const auto& get = std::get<api::GetRequest>(request.what);
  Result<std::vector<client::ReadPart>> parts = client::split_get(routes_(), request.keyspace, get);
  if (!parts.ok()) return answer_later(loop_, std::move(done), parts.status());
  if (parts->empty()) return answer_later(loop_, std::move(done), Status());
  FLUX_PROBE("a read concerns several groups");
  struct Gather {
    std::vector<std::unique_ptr<api::OwnedReadReply>> replies;
    std::vector<api::Item> items;
    std::vector<api::Position> positions;
    std::shared_ptr<api::SharedValues> shared;
    api::ReadReply reply;
    size_t left;
    api::ReadDone done;
  };
  auto gather = std::make_shared<Gather>();
  gather->items.resize(get.keys.size());
  gather->left = parts->size();
  gather->done = std::move(done);
  std::vector<std::pair<GroupId, WaitingRead>> reads;
  for (client::ReadPart& part : *parts) {
    auto back = [gather, places = std::move(part.places)](const api::ReadReply& answer) {
      merge(gather->reply, gather->positions, answer);
      gather->replies.push_back(std::make_unique<api::OwnedReadReply>(answer));
      const api::ReadReply& owned = gather->replies.back()->view();
      for (size_t i = 0; i < places.size() && i < owned.items.size(); ++i) gather->items[places[i]] = owned.items[i];
      if (owned.shared != nullptr && gather->shared == nullptr) gather->shared = std::make_shared<api::SharedValues>();
      if (owned.shared != nullptr) gather->shared->add(*owned.shared);
      if (--gather->left > 0) return;
      gather->reply.items = gather->items;
      gather->reply.shared = gather->shared;
      gather->done(gather->reply);
    };
    api::ReadRequest piece = request;
    piece.what = api::GetRequest{.keys = part.keys, .values = get.values, .query = get.query};
    reads.emplace_back(part.group, WaitingRead(piece, std::move(back), deadline));
  }
  for (auto& [group, read] : reads) routing_.send(group, std::move(read));
}

// A page has keys of one group only. If the range continues in another group, the next page begins there.
void GroupReads::scan(const api::ReadRequest& request, MonoTime deadline, api::ReadDone done) {
  api::ScanRequest scan = std::get<api::ScanRequest>(request.what);
  const api::KeyRange range = api::within(request.keyspace, scan.start, scan.end);
  const client::RoutingMap::Run* const run = range.empty() ? nullptr : routes_().run_at(range.start);
  // Every key of a keyspace has an owner, so without one the range is empty.
  if (run == nullptr) return answer_later(loop_, std::move(done), {});
  const bool cut = run->end < range.end;
  scan.start = range.start;
  scan.end = cut ? run->end : range.end;
  auto back = [boundary = cut ? run->end : std::string(), done = std::move(done)](const api::ReadReply& page) mutable {
    if (!page.status.ok() || !page.scan_resume.empty() || boundary.empty()) return done(page);
    api::ReadReply more = page;
    more.scan_resume = boundary;
    done(more);
  };
  api::ReadRequest piece = request;
  piece.what = scan;
  routing_.send(run->group, WaitingRead(piece, std::move(back), deadline));
}

void GroupReads::count(const api::ReadRequest& request, MonoTime deadline, api::ReadDone done) {
  struct Gather {
    api::ReadReply reply;
    size_t left;
    api::ReadDone done;
    std::vector<api::Position> positions = {};
  };
  const std::vector<GroupId> groups = routes_().groups_of(request.keyspace);
  auto gather = std::make_shared<Gather>(Gather{.reply = {}, .left = groups.size(), .done = std::move(done)});
  for (const GroupId group : groups) {
    auto back = [gather](const api::ReadReply& answer) {
      merge(gather->reply, gather->positions, answer);
      if (--gather->left == 0) gather->done(gather->reply);
    };
    WaitingRead part(request, std::move(back), deadline);
    part.bound = group;
    routing_.send(group, std::move(part));
  }
}

// Asks a random group first, and all groups in turn if it has no key.
void GroupReads::random_key(api::ReadRequest request, size_t tried, MonoTime deadline, api::ReadDone done) {
  if (request.consistency == api::Consistency::kSession) {
    request.consistency = api::Consistency::kLinearizable;  // the positions are gone before the next try
    request.after = {};
  }
  const std::vector<GroupId> groups = routes_().groups_of(request.keyspace);
  if (groups.empty()) return answer_later(loop_, std::move(done), api::dropped_keyspace());
  GroupId group = groups[rng_.below(groups.size())];
  if (tried > 0) group = groups[(tried - 1) % groups.size()];
  const bool last = tried >= groups.size();
  auto back = [this, alive = lifetime_.watch(), request, tried, last, deadline,
               done = std::move(done)](const api::ReadReply& answer) mutable {
    if (!answer.status.ok() || !answer.items.empty() || last || !*alive || routes_().empty()) return done(answer);
    random_key(request, tried + 1, deadline, std::move(done));
  };
  routing_.send(group, WaitingRead(request, std::move(back), deadline));
}

// All keys were current at the end of the first step, if the second finds each of them unlocked and unchanged.
struct GroupReads::SnapshotRead {
  struct Part : client::ReadPart {
    std::unique_ptr<api::OwnedReadReply> first = nullptr;
    api::Position checked_at = {};
  };
  explicit SnapshotRead(WaitingRead whole) : read(std::move(whole)) {}

  WaitingRead read;
  std::vector<std::string_view> keys;
  std::vector<Part> parts;
  size_t unanswered = 0;
  int rounds = 0;
  bool has_changed = false;
  Status failure;
  api::ReadReply newest;  // of the checks, without views
};

void GroupReads::read_snapshot(WaitingRead read) { begin_round(std::make_shared<SnapshotRead>(std::move(read))); }

void GroupReads::begin_round(const std::shared_ptr<SnapshotRead>& snapshot) {
  api::ReadRequest request = snapshot->read.view(snapshot->keys);
  const api::GetRequest get = std::get<api::GetRequest>(request.what);
  Result<std::vector<client::ReadPart>> parts = client::split_get(routes_(), request.keyspace, get);
  if (!parts.ok() || parts->empty()) return answer_later(loop_, std::move(snapshot->read.done), parts.status());
  ++snapshot->rounds;
  snapshot->has_changed = false;
  snapshot->parts.clear();
  for (client::ReadPart& part : *parts) snapshot->parts.push_back({std::move(part)});
  snapshot->unanswered = snapshot->parts.size();
  request.consistency = api::Consistency::kStale;
  for (SnapshotRead::Part& part : snapshot->parts) {
    request.what = api::GetRequest{.keys = part.keys, .values = get.values, .query = get.query};
    auto done = [this, alive = lifetime_.watch(), snapshot, &part](const api::ReadReply& reply) {
      part.first = std::make_unique<api::OwnedReadReply>(reply);
      // An error may come from old data. A part that a move has split again has no single version.
      if (!reply.status.ok() || !reply.parts.empty()) snapshot->has_changed = true;
      if (--snapshot->unanswered > 0) return;
      if (*alive) snapshot->has_changed ? end_round(snapshot) : check_round(snapshot);
    };
    routing_.send(part.group, WaitingRead(request, std::move(done), snapshot->read.deadline));
  }
}

void GroupReads::check_round(const std::shared_ptr<SnapshotRead>& snapshot) {
  snapshot->unanswered = snapshot->parts.size();
  for (SnapshotRead::Part& part : snapshot->parts) {
    const std::string since = write_fields(part.first->view().position.version);
    auto done = [this, alive = lifetime_.watch(), snapshot, &part](const api::ReadReply& reply) {
      if (!reply.status.ok() && reply.status.code() != ErrorCode::kCrossShard) snapshot->failure = reply.status;
      if (!reply.status.ok() || !reply.parts.empty() ||
          !std::ranges::equal(part.first->view().items, reply.items, is_unchanged)) {
        snapshot->has_changed = true;
      }
      part.checked_at = reply.position;
      api::ReadReply& newest = snapshot->newest;
      newest.clock = std::max(newest.clock, reply.clock);
      newest.served = std::max(newest.served, reply.served);
      if (reply.position.version >= newest.position.version) newest.position = reply.position;
      if (--snapshot->unanswered == 0 && *alive) end_round(snapshot);
    };
    routing_.send(part.group,
                  WaitingRead({.what = api::GetRequest{.keys = part.keys, .query = {api::Aspect::kVersionSince, since}},
                               .keyspace = snapshot->read.keyspace(),
                               .consistency = snapshot->read.consistency},
                              std::move(done), snapshot->read.deadline));
  }
}

void GroupReads::end_round(const std::shared_ptr<SnapshotRead>& snapshot) {
  if (!snapshot->failure.ok()) return snapshot->read.done({.status = snapshot->failure});
  if (snapshot->has_changed) {
    FLUX_PROBE("a key changes between the two steps of a read");
    // In another turn, because the callback of a part is running.
    return loop_.post(lifetime_.guard([this, snapshot] {
      snapshot->rounds < kSnapshotRoundsMax ? begin_round(snapshot)
                                            : routing_.read_as_program(std::move(snapshot->read));
    }));
  }
  std::vector<api::Item> items(std::get<api::GetRequest>(snapshot->read.view(snapshot->keys).what).keys.size());
  std::vector<api::Position> positions;
  for (const SnapshotRead::Part& part : snapshot->parts) {
    for (size_t i = 0; i < part.places.size(); ++i) items[part.places[i]] = part.first->view().items[i];
    positions.push_back(part.checked_at);
  }
  api::ReadReply reply = snapshot->newest;
  reply.items = items;
  reply.parts = positions;
  reply.position.config = {};  // alone, it must not let other groups serve a read
  reply.age = Millis(0);
  snapshot->read.done(reply);
}

}  // namespace flux::node
