// fluxkv.v1.KV/Watch: the changes of a keyspace as a stream.
#include "acl/commands.h"
#include "api/elements.h"
#include "server/change_json.h"
#include "server/element_edits.h"
#include "server/grpc/convert.h"
#include "server/grpc/services.h"
#include "server/open_feed.h"
#include "server/prefix_filter.h"

namespace flux::server::grpc {
namespace {

struct Watch {
  rpc::CallPtr call;
  std::string keyspace;  // its name
  api::KeyspaceRef ref;
  std::string prefix;
  std::unique_ptr<api::FeedStream> stream = {};
  Version told = {};          // the last resolved version that the client knows
  env::TimerId silence = {};  // ends the call if the node hears nothing from the groups

  ~Watch() { call->loop().cancel(silence); }
};

// The right to read all of these keys may be taken away at any time.
bool may_read(const Watch& watch) {
  static const acl::CommandId kWatch = acl::find_command("flux.watch");
  static const acl::CommandId kSelect = acl::find_command("select");
  const std::string_view prefix = watch.prefix;
  const std::string_view database = watch.ref.is_default() ? api::kDefaultKeyspaceName : watch.keyspace;
  return (watch.ref.is_default() || may(*watch.call, {.command = kSelect, .first_argument = watch.keyspace})) &&
         may(*watch.call, {.command = kWatch,
                           .database = database,
                           .keys = {&prefix, 1},
                           .access = acl::kReads,
                           .are_prefixes = true});
}

void set_element_edit(proto::ElementEdit& out, const ElementEdit& edit) {
  out.mutable_op()->assign(edit.op);
  if (edit.member) out.mutable_member()->assign(*edit.member);
  if (edit.score) out.mutable_score()->assign(*edit.score);
  out.set_index(edit.index.value_or(0));
  out.set_count(edit.count.value_or(0));
  if (edit.value) out.mutable_value()->assign(*edit.value);
  if (edit.id) out.mutable_id()->assign(*edit.id);
  for (size_t i = 1; i < edit.pairs.size(); i += 2) {
    proto::Field& pair = *out.add_pairs();
    pair.mutable_name()->assign(edit.pairs[i - 1]);
    pair.mutable_value()->assign(edit.pairs[i]);
  }
}

void add_change(proto::WatchResponse& response, const api::Change& change, api::KeyspaceRef keyspace) {
  proto::Change& out = *response.add_changes();
  const auto set = [](std::string* to, std::string_view bytes) { to->assign(bytes); };
  out.set_version(change.version.value());
  if (change.kind == api::ChangeKind::kClear) {
    out.set_op(proto::Change::OP_CLEAR);
    const ClearedRange range = cleared_range(change, keyspace);
    out.set_first_slot(range.first_slot);
    out.set_last_slot(range.last_slot);
    set(out.mutable_start(), range.start);
    set(out.mutable_end(), range.end);
    return;
  }
  out.set_op(change.kind == api::ChangeKind::kSet      ? proto::Change::OP_SET
             : change.kind == api::ChangeKind::kRead   ? proto::Change::OP_READ
             : change.kind == api::ChangeKind::kDelete ? proto::Change::OP_DELETE
                                                       : proto::Change::OP_EXPIRE);
  if (change.kind != api::ChangeKind::kRead) set(out.mutable_cause(), api::event_of(change));
  set(out.mutable_key(), api::decoded_key(change.key));
  set(out.mutable_value(), change.value);
  if (change.old_value) set(out.mutable_old_value(), *change.old_value);
  out.set_previous(change.previous.value());
  if (change.deadline) out.set_expires_ms(change.deadline->value());
  out.set_omitted_bytes(change.omitted_bytes);
  if (change.type == api::ValueType::kString) return;
  const api::HashChange listed = edits_of(change);
  set(out.mutable_type(), api::name_of(change.type));
  out.set_whole(listed.is_whole);
  out.set_unlisted(listed.is_unlisted);
  for (const api::HashEdit& edit : listed.edits) {
    if (change.type != api::ValueType::kHash) {
      set_element_edit(*out.add_elements(), element_edit_of(change.type, edit));
      continue;
    }
    proto::Field& field = *out.add_fields();
    set(field.mutable_name(), edit.name);
    if (edit.kind == api::HashEdit::Kind::kSet) set(field.mutable_value(), edit.value);
  }
}

void read_on(const std::shared_ptr<Watch>& watch) {
  watch->silence =
      watch->call->loop().call_after(kFeedSilenceMax, [call = watch->call] { fail(*call, feed_is_silent()); });
  // The stream belongs to the watch, so it must not keep it.
  watch->stream->next([weak = std::weak_ptr(watch)](const api::FeedBatch& batch) {
    const std::shared_ptr<Watch> self = weak.lock();
    if (self == nullptr) return;
    self->call->loop().cancel(self->silence);
    if (!self->call->is_open() || !may_read(*self)) return;
    if (!batch.status.ok()) return fail(*self->call, batch.status);
    proto::WatchResponse response;
    const PrefixFilter filter(self->ref, self->prefix);
    for (const api::Change& each : batch.changes) {
      if (const std::optional<api::Change> change = filter.narrow(each)) add_change(response, *change, self->ref);
    }
    if (response.changes_size() == 0 && !batch.has_gap && batch.resolved == self->told) return read_on(self);
    self->told = batch.resolved;
    response.set_resolved(batch.resolved.value());
    response.set_gap(batch.has_gap);
    if (batch.timeline) response.set_timeline(*batch.timeline);
    send(*self->call, response);
    self->call->when_writable([self] { read_on(self); });
  });
}

void watch_keys(const proto::WatchRequest& request, const LoopServices& services, const rpc::CallPtr& call) {
  const Result<api::KeyspaceRef> keyspace = keyspace_of(request.keyspace(), *services.admin);
  if (!keyspace.ok()) return fail(*call, keyspace.status());
  const auto watch = std::make_shared<Watch>();
  watch->call = call;
  watch->keyspace = request.keyspace();
  watch->ref = *keyspace;
  watch->prefix = request.prefix();
  if (!may_read(*watch)) return;
  // The watch lives as long as the call.
  call->when_cancelled([kept = std::shared_ptr<Watch>(watch)]() mutable { kept.reset(); });
  const std::string name = request.keyspace().empty() ? std::string(api::kDefaultKeyspaceName) : request.keyspace();
  const std::optional<Version> after = request.has_after() ? std::optional(Version(request.after())) : std::nullopt;
  const FeedPlace place{.keyspace = name,
                        .after = after,
                        .with_snapshot = request.snapshot(),
                        .prefix = request.prefix(),
                        .by = context_of(*call).principal->client(),
                        .timeline = after && request.has_timeline() ? std::optional(request.timeline()) : std::nullopt};
  open_feed(services, place, [watch](Result<std::unique_ptr<api::FeedStream>> stream) {
    if (!stream.ok()) return fail(*watch->call, stream.status());
    watch->stream = std::move(stream).value();
    read_on(watch);
  });
}

}  // namespace

void add_watch_method(Methods& methods, const LoopServices& services) {
  methods.add("/fluxkv.v1.KV/Watch", {"flux.watch", line_of_request(), kAddsNothing}, method(services, watch_keys));
}

}  // namespace flux::server::grpc
