#include "backup/verify.h"

#include <fmt/core.h>

#include <algorithm>

#include "backup/base_file.h"
#include "backup/replay.h"

namespace flux::backup {
namespace {

constexpr size_t kProblemsShownMax = 100;

class Verifier {
 public:
  Verifier(const Repository& repository, Inventory inventory)
      : repository_(repository), inventory_(std::move(inventory)), bases_(inventory_.history.bases) {}

  Result<Verified> run(const std::optional<WorkspaceOptions>& replay) {
    for (const Start& last : inventory_.start.last_cuts) FLUX_RETURN_IF_ERROR(check_links(last.link, last.cut.link));
    FLUX_RETURN_IF_ERROR(check_links(oldest_link(), inventory_.newest));
    uint64_t bytes = 0;
    for (const Base& base : bases_) bytes += base.bytes;
    Meter meter("checking bases", bytes);
    for (const Base& base : bases_) FLUX_RETURN_IF_ERROR(note(check_base(base, meter)));
    if (!replay || result_.problems > 0) return std::move(result_);
    for (const Start& last : inventory_.start.last_cuts) {
      FLUX_RETURN_IF_ERROR(note(Replay::run(repository_, inventory_, {.cut = last.cut.link}, *replay).status()));
      result_.replayed += last.bases.size();
    }
    // The first base of every group is replayed in one pass over the log, the second ones in the next, and so on.
    std::map<api::GroupLife, size_t> seen;
    std::vector<std::vector<Stretch>> passes;
    for (auto base = bases_.begin(); base != bases_.end(); ++base) {
      if (base->began < inventory_.start.link) continue;
      const size_t pass = seen[base->life]++;
      passes.resize(std::max(passes.size(), pass + 1));
      const auto next = std::ranges::find(base + 1, bases_.end(), base->lineage, &Base::lineage);
      passes[pass].push_back({.base = &*base, .next = next != bases_.end() ? &*next : nullptr});
    }
    for (const std::vector<Stretch>& pass : passes) FLUX_RETURN_IF_ERROR(note(replay_pass(pass, *replay)));
    return std::move(result_);
  }

 private:
  struct Stretch {
    const Base* base;
    const Base* next;  // null: it is the newest one of its lineage
  };

  // Records damage. Returns other errors.
  Status note(const Status& status) {
    if (!is_damage(status)) return status;
    if (++result_.problems <= kProblemsShownMax) result_.first_problems.push_back(status.message());
    return {};
  }

  // No cut needs the links before the first base. An agent that has lost all objects goes on with its numbers.
  LinkNumber oldest_link() const {
    LinkNumber oldest = inventory_.damage.empty() ? inventory_.newest : LinkNumber();
    for (const Base& base : bases_) oldest = std::min(oldest, base.began);
    return std::max({oldest, inventory_.start.link, LinkNumber(1)});
  }

  Status check_links(LinkNumber first, LinkNumber last) {
    Meter meter("checking the log", 0);
    std::string previous;
    const auto check = [&](LinkNumber number, const Result<Repository::StoredLink>& link) -> Status {
      const std::string before = std::exchange(previous, link.ok() ? link->fingerprint : "");
      if (!link.ok()) return note(link.status());
      ++result_.links;
      uint64_t bytes = 0;
      for (const Run& run : link->runs) bytes += run.entries.size();
      meter.add_step(bytes, last.value() + 1 - first.value());
      // An agent leaves the fingerprint out if it could not read the link before.
      if (!before.empty() && !link->previous.empty() && before != link->previous) {
        return note(
            {ErrorCode::kCorruption, fmt::format("object {} does not follow the one before it", link_name(number))});
      }
      if (!link->cut || inventory_.span_of(number) == nullptr) return {};
      ++result_.cuts;
      return note(check_cut(number, *link->cut));
    };
    return repository_.for_each_link(first, last, check);
  }

  Status check_cut(LinkNumber number, const api::Cut& cut) const {
    for (const auto& [life, last] : cut.last) {
      const Base* const base = inventory_.base_for(life, number);
      if (base != nullptr && base->last.index <= last.index) continue;
      return {ErrorCode::kCorruption,
              fmt::format("the cut of {} has no base of group {}", link_name(number), life.group)};
    }
    return {};
  }

  Status check_base(const Base& base, Meter& meter) {
    FLUX_TRY(const std::unique_ptr<engine::SnapshotReader> reader, open_base(repository_, base, meter));
    ++result_.bases;
    return reader->verify();
  }

  Status replay_pass(const std::vector<Stretch>& pass, const WorkspaceOptions& options) {
    uint64_t bytes = 0;
    for (const Stretch& stretch : pass) bytes += stretch.base->bytes;
    std::map<const Base*, uint64_t> hashes;  // by the next base
    const auto work = [&](Workspace& workspace) { return replay_in(pass, workspace, bytes, hashes); };
    FLUX_RETURN_IF_ERROR(Workspace::run(options, bytes, work).status());
    result_.replayed += pass.size();
    for (const Stretch& stretch : pass) {
      if (hashes.contains(stretch.next))
        FLUX_RETURN_IF_ERROR(note(compare(*stretch.next, hashes[stretch.next], options)));
    }
    return {};
  }

  Status replay_in(const std::vector<Stretch>& pass, Workspace& workspace, uint64_t bytes,
                   std::map<const Base*, uint64_t>& hashes) const {
    Meter meter("replaying", bytes);
    std::map<Lineage, std::pair<std::unique_ptr<GroupReplay>, const Base*>> groups;  // with the next base
    LinkNumber first = inventory_.newest;
    for (const Stretch& stretch : pass) {
      FLUX_TRY(auto group, GroupReplay::load(repository_, *stretch.base, workspace, meter));
      groups[stretch.base->lineage] = {std::move(group), stretch.next};
      first = std::min(first, stretch.base->began);
    }
    const auto apply = [&](LinkNumber, const Result<Repository::StoredLink>& link) -> Status {
      if (!link.ok()) return link.status();
      for (const Run& run : link->runs) {
        if (!groups.contains(run.lineage)) continue;
        const auto& [group, next] = groups[run.lineage];
        FLUX_RETURN_IF_ERROR(group->apply(run, next != nullptr ? next->last.index : Index(UINT64_MAX)));
        meter.add(run.entries.size());
      }
      uint64_t memory = 0;
      for (auto each = groups.begin(); each != groups.end();) {
        const auto& [group, next] = each->second;
        memory += group->engine().memory_used();
        const bool is_at_next = next != nullptr && group->machine().applied() == next->last;
        if (is_at_next) {
          FLUX_TRY(hashes[next], group->engine().state_hash());
        }
        each = is_at_next ? groups.erase(each) : std::next(each);
      }
      return groups.empty() ? Status(ErrorCode::kCancelled, "") : workspace.check_memory(memory);
    };
    const Status status = repository_.for_each_link(first, inventory_.newest, apply);
    return status.code() == ErrorCode::kCancelled ? Status() : status;
  }

  Status compare(const Base& base, uint64_t hash, const WorkspaceOptions& options) {
    const auto work = [&](Workspace& workspace) -> Status {
      Meter meter("reading a base", base.bytes);
      FLUX_TRY(const auto group, GroupReplay::load(repository_, base, workspace, meter));
      FLUX_TRY(const uint64_t expected, group->engine().state_hash());
      if (hash == expected) return ++result_.compared, Status();
      return {ErrorCode::kCorruption, fmt::format("the log of group {} leads to another state at entry {} than {} has",
                                                  base.life.group, base.last, base_folder(base))};
    };
    return Workspace::run(options, base.bytes, work).status();
  }

  const Repository& repository_;
  const Inventory inventory_;
  const std::vector<Base>& bases_;
  Verified result_;
};

}  // namespace

Result<Verified> verify(const Repository& repository, const std::optional<WorkspaceOptions>& replay) {
  constexpr int kTriesMax = 3;
  for (int tries = 1;; ++tries) {
    FLUX_TRY(const LinkNumber start, read_start(repository));
    FLUX_TRY(Inventory inventory, read_inventory(repository));
    FLUX_TRY(Verified found, Verifier(repository, std::move(inventory)).run(replay));
    FLUX_TRY(const LinkNumber start_now, read_start(repository));
    if (found.problems == 0 || start_now == start) return found;
    if (tries == kTriesMax)
      return Status(ErrorCode::kUnavailable, "objects are pruned faster than they can be checked");
    log::info("objects were pruned during the check -> checking again");
  }
}

}  // namespace flux::backup
