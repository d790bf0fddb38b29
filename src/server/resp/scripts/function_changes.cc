#include "server/resp/scripts/function_changes.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>

#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

// For the top level of one library, as in Redis, and for all libraries of a payload.
constexpr Micros kLibraryLoadTimeMax = Millis(500);
constexpr Micros kPayloadLoadTimeMax = Millis(3'000);
// A change begins again if another one came first, but not after this time.
constexpr Micros kLibraryChangeTimeMax = Millis(10'000);
// The changes that are under way at one node. Each counts with its argument and an overhead.
constexpr size_t kLibraryChangesBytesMax = 64_MiB;
constexpr size_t kLibraryChangeOverheadBytes = 16_KiB;

// One change: it runs the new libraries, reads the stored ones, and writes the result unless they have changed since.
class LibraryChanger : public std::enable_shared_from_this<LibraryChanger> {
 public:
  LibraryChanger(SessionContext& context, api::LibraryChange change, api::CallDone done)
      : context_(context), change_(std::move(change)), done_(std::move(done)) {}

  void begin() {
    const ProcessControl& process = context_.controls.process;
    if ((context_.controls.library_change_bytes += cost()) > kLibraryChangesBytesMax) {
      return end({ErrorCode::kOverloaded, "too many libraries are being changed at once"});
    }
    if (!change_.loads() && !change_.restores()) return attempt();
    if (Status status = process.check_memory ? process.check_memory() : Status(); !status.ok()) return end(status);
    if (process.script_thread == nullptr) return end({ErrorCode::kUnsupported, "this node runs no scripts"});
    process.script_thread->submit(
        context_.loop, [this, &loop = context_.loop] { run_libraries(loop); }, [] {},
        [self = shared_from_this()] { self->added_.ok() ? self->attempt() : self->end(self->added_.status()); });
  }

 private:
  size_t cost() const { return change_.argument.size() + kLibraryChangeOverheadBytes; }

  // Runs on the script thread, so that a slow library holds up no loop.
  void run_libraries(env::Loop& clock) {
    const MonoTime last = std::min(clock.precise_now() + kPayloadLoadTimeMax, deadline_);
    added_ = new_libraries_of(change_, [&]() -> LoadLimit {
      const MonoTime until = std::min(clock.precise_now() + kLibraryLoadTimeMax, last);
      return [&clock, until] { return clock.precise_now() > until; };
    });
    // The same library would fail again, so clients must not be told to repeat the request.
    if (added_.status().code() == ErrorCode::kTimeout) added_ = invalid_argument(added_.status().message());
  }

  void attempt() {
    if (context_.loop.now() > deadline_) {
      return end({ErrorCode::kOverloaded, "the libraries kept changing; nothing was done"});
    }
    context_.functions.read(context_.loop, CatalogPtr(CatalogPtr(), context_.catalog),
                            [self = shared_from_this()](const Result<FunctionCache::Copy>& copy) {
                              const Status status = copy.ok() ? self->write_after(*copy) : copy.status();
                              if (!status.ok()) self->end(status);
                            });
  }

  Status write_after(const FunctionCache::Copy& copy) {
    FLUX_TRY(const FunctionSet next, copy.functions->after(change_, *added_));
    const bool only_adds = next.includes(*copy.functions);
    // This may be the repetition of a change whose answer was lost, and whose wait is not over.
    if (only_adds && copy.functions->includes(next)) return end_at(copy.settled_at), Status();
    FLUX_RETURN_IF_ERROR(check_version_reached(kVersion2, context_.admin.cluster_version()));
    const std::string value = next.encode();
    if (value.size() > api::kLibrariesBytesMax) {
      return {ErrorCode::kTooLarge, fmt::format("all libraries may have {} bytes", api::kLibrariesBytesMax)};
    }
    const api::Command commands[] = {api::unchanged(api::kLibrariesKey, copy.version),
                                     api::Put{.key = api::kLibrariesKey, .value = value}};
    context_.catalog->write({.commands = commands, .keyspace = api::kLibrariesKeyspace, .branches = {.compares = 1}},
                            [self = shared_from_this(), only_adds, settled_at = copy.settled_at](
                                const api::WriteReply& reply) { self->on_written(reply, only_adds, settled_at); });
    return {};
  }

  // A door that misses a function reads the catalog, so a new function waits only for an earlier change, which
  // may have deleted one of the same name.
  void on_written(const api::WriteReply& reply, bool only_adds, MonoTime settled_at) {
    if (!reply.status.ok()) return end(reply.status);
    if (!reply.results.front().applied) return attempt();
    if (const api::CommandResult& put = reply.results.back(); put.code != ErrorCode::kOk) {
      return end({put.code, put.value});
    }
    if (!only_adds) settled_at = context_.loop.precise_now() + kFunctionLeaseWait;
    context_.functions.note_written(reply.position.version, settled_at);
    end_at(settled_at);
  }

  void end_at(MonoTime when) {
    if (when <= context_.loop.now()) return end({});
    context_.loop.call_at(when, [self = shared_from_this()] { self->end({}); });
  }

  void end(const Status& status) {
    context_.controls.library_change_bytes -= cost();
    if (!status.ok()) return done_(status);
    done_(change_.loads() ? added_->begin()->first : std::string());
  }

  SessionContext& context_;
  const api::LibraryChange change_;
  api::CallDone done_;
  const MonoTime deadline_ = context_.loop.now() + kLibraryChangeTimeMax;
  Result<LibrariesByName> added_ = LibrariesByName();
};

}  // namespace

void change_libraries(SessionContext& context, api::LibraryChange change, api::CallDone done) {
  std::make_shared<LibraryChanger>(context, std::move(change), std::move(done))->begin();
}

}  // namespace flux::server::resp
