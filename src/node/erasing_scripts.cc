#include "node/erasing_scripts.h"

#include <algorithm>
#include <functional>

#include "api/request_codec.h"

namespace flux::node {
namespace {

class ErasingStore final : public api::ScriptStore {
 public:
  ErasingStore(api::ScriptStore& store, const Admission& admission, bool lacks_disk, const QuotaAccounts& accounts)
      : store_(store), admission_(admission), lacks_disk_(lacks_disk), accounts_(accounts) {}
  const Status& refusal() const { return refusal_; }

  api::WriteReply run(std::span<const api::Command> commands) override {
    if (refusal_.ok())
      refusal_ = check_quotas(accounts_, keyspace(), commands, std::bind_front(&ErasingStore::exists, this), drains_);
    has_added_ = has_added_ || !api::erases_only(commands);
    if (lacks_disk_ && !api::erases_only(commands)) {
      refusal_ = {ErrorCode::kNoSpace,
                  "no space left on the disk of the log, except for a reserve: the script would add data, so it has "
                  "written nothing"};
    }
    if (!refusal_.ok()) return {.status = refusal_};
    api::WriteReply reply = store_.run(commands);
    for (size_t i = 0; !has_added_ && i < std::min(commands.size(), reply.results.size()); ++i)
      drains_ = drains_ || (takes_away(commands[i]) && reply.results[i].applied);
    return reply;
  }
  bool must_stop() override { return !refusal_.ok() || store_.must_stop(); }
  bool is_out_of_memory() const override { return lacks_disk_ ? admission_.over_memory() : store_.is_out_of_memory(); }

  Status for_each_key(std::string_view from, absl::FunctionRef<bool(std::string_view key)> visit) override {
    return store_.for_each_key(from, visit);
  }
  void abort(std::string_view why) override { store_.abort(why); }
  api::KeyspaceRef keyspace() const override { return store_.keyspace(); }
  std::optional<api::KeyspaceRef> find_keyspace(std::string_view name) override { return store_.find_keyspace(name); }
  std::optional<uint64_t> random_seed() const override { return store_.random_seed(); }
  WallMillis wall_now() const override { return store_.wall_now(); }
  api::CommitCopies commit_copies() const override { return store_.commit_copies(); }
  bool is_rehearsal() const override { return store_.is_rehearsal(); }

 private:
  bool exists(api::KeyspaceRef of, std::string_view key) const {
    if (of != keyspace()) return false;
    const api::Command look = api::Compare{.key = key};
    const api::WriteReply reply = store_.run({&look, 1});
    return !reply.status.ok() || reply.results.front().applied;  // an error has ended the script for its own reason
  }

  api::ScriptStore& store_;
  const Admission& admission_;
  const bool lacks_disk_;
  const QuotaAccounts& accounts_;
  Status refusal_;
  bool has_added_ = false;
  bool drains_ = false;  // see check_quotas()
};

class SpaceGuard final : public api::ScriptEngine {
 public:
  SpaceGuard(std::unique_ptr<api::ScriptEngine> engine, const Admission& admission)
      : engine_(std::move(engine)), admission_(admission) {}

  Status run(const api::Script& script, api::ScriptStore& store, api::CommandResult& result) override {
    // The store says whether its group may grow. If not, the cause is this node's memory, or else some disk.
    const bool lacks_disk = store.is_out_of_memory() && (admission_.is_disk_short() || !admission_.over_memory());
    const QuotaAccounts& accounts = accounts_.get();
    if (!lacks_disk && accounts.empty()) return engine_->run(script, store, result);
    ErasingStore erasing(store, admission_, lacks_disk, accounts);
    const Status status = engine_->run(script, erasing, result);
    return erasing.refusal().ok() ? status : erasing.refusal();
  }
  bool may_use_other_keys(const api::Script& script) override { return engine_->may_use_other_keys(script); }

 private:
  const std::unique_ptr<api::ScriptEngine> engine_;
  const Admission& admission_;
  Published<QuotaAccounts>::Reader accounts_{admission_.quotas().accounts};
};

}  // namespace

std::unique_ptr<api::ScriptEngine> guard_space(std::unique_ptr<api::ScriptEngine> engine, const Admission& admission) {
  return std::make_unique<SpaceGuard>(std::move(engine), admission);
}

}  // namespace flux::node
