#include "server/index_calls.h"

#include <absl/strings/numbers.h>
#include <fmt/core.h>

#include <algorithm>
#include <memory>

#include "acl/commands.h"
#include "api/rate_refusal.h"
#include "server/aggregations.h"
#include "server/find_keyspace.h"
#include "server/index_groups.h"
#include "server/index_lookups.h"
#include "server/paced_kv.h"
#include "types/json.h"

namespace flux::server {
namespace {

constexpr Micros kBuildWait = Millis(1'000);
constexpr Micros kBuildPause = Millis(10);
// Up to this offset, the groups also return the documents that are skipped. That saves a round.
constexpr uint64_t kNearOffsetMax = 100;
constexpr uint64_t kDeletedOfRequest = 1'000;

// One call at a node. Its steps under way keep it alive.
class IndexJob : public std::enable_shared_from_this<IndexJob> {
 public:
  IndexJob(const IndexServices& services, access::Principal principal, IndexCall call, IndexDone done)
      : loop_(services.loop),
        kv_(services.kv),
        admin_(services.admin),
        aggregations_(services.aggregations),
        principal_(std::move(principal)),
        call_(std::move(call)),
        done_(std::move(done)) {}

  void start() {
    if (Status status = begin(); !status.ok()) done_(std::move(status));
  }

 private:
  using Found = index::GroupAnswer;

  Status begin() {
    if (admin_.indexes() == nullptr) return {ErrorCode::kUnsupported, "this server has no indexes"};
    if (call_.keyspace.empty()) call_.keyspace = api::kDefaultKeyspaceName;
    if (call_.keyspace != api::kDefaultKeyspaceName)
      FLUX_RETURN_IF_ERROR(
          principal_.check({.command = acl::find_command("select"), .first_argument = call_.keyspace}));
    FLUX_RETURN_IF_ERROR(principal_.check({.command = command(), .database = call_.keyspace}));
    FLUX_TRY(keyspace_, find_keyspace(admin_, call_.keyspace));
    if (const auto* const create = std::get_if<CreateIndex>(&call_.what)) return begin_create(*create);
    // Another node may have answered a change that this one has yet to learn.
    const bool is_search =
        (std::holds_alternative<SearchIndex>(call_.what) || std::holds_alternative<AggregateIndex>(call_.what)) &&
        find_index();
    if (!is_search && !std::exchange(has_caught_up_, true)) {
      // Without a controller, what this node knows is the best answer.
      return admin_.catch_up([self = shared_from_this()](const Status&) { self->start(); }), Status();
    }
    if (std::holds_alternative<ListIndexes>(call_.what)) return list(), Status();
    if (!find_index()) return {ErrorCode::kNotFound, std::string(kUnknownIndex)};
    FLUX_RETURN_IF_ERROR(check_rights(groups_->index()));
    if (const auto* const search = std::get_if<SearchIndex>(&call_.what)) return begin_search(*search);
    if (std::holds_alternative<AggregateIndex>(call_.what) || std::holds_alternative<ReadCursor>(call_.what))
      return aggregate();
    if (const auto* const verify = std::get_if<VerifyIndex>(&call_.what)) {
      const std::string_view all_keys;  // its cursor may name any of them
      FLUX_RETURN_IF_ERROR(principal_.check(
          {.command = command(), .database = call_.keyspace, .keys = {&all_keys, 1}, .are_prefixes = true}));
      groups_->verify(verify->cursor, then(&IndexJob::answer));
    } else if (const auto* const drop = std::get_if<DropIndex>(&call_.what)) {
      drop->deletes_keys ? delete_keys() : drop_index({});
    } else {
      groups_->look_up({.condition = index::Condition::all(), .takes_unbuilt = true}, then(&IndexJob::describe));
    }
    return {};
  }

  acl::CommandId command() const {
    constexpr std::string_view kNames[] = {"ft.create", "ft.dropindex", "ft._list",     "ft.info",
                                           "ft.search", "ft.search",    "ft.aggregate", "ft.cursor"};
    static_assert(std::size(kNames) == std::variant_size_v<decltype(call_.what)>);
    return acl::find_command(kNames[call_.what.index()]);
  }

  Status check_rights(const api::IndexDefinition& index) {
    const std::vector<std::string_view> prefixes(index.prefixes.begin(), index.prefixes.end());
    return principal_.check({.command = command(), .database = call_.keyspace, .keys = prefixes, .are_prefixes = true});
  }

  bool find_index() {
    const std::shared_ptr<const api::IndexDefinitions> indexes = admin_.indexes();
    for (const auto& [id, index] : *indexes) {
      if (index.keyspace != keyspace_ || index.name != call_.name) continue;
      groups_ = std::make_shared<IndexGroups>(loop_, kv_, admin_, index);
      return true;
    }
    return false;
  }

  // Goes on with `next`, unless the groups fail. If the index was dropped, another one may have its name.
  IndexGroups::Done then(void (IndexJob::*next)(Found)) {
    return [self = shared_from_this(), next](Result<Found> found) {
      if (found.ok()) return ((*self).*next)(*std::move(found));
      const bool is_creation = std::holds_alternative<CreateIndex>(self->call_.what);
      found.status().code() == ErrorCode::kNotFound && !is_creation ? self->start() : self->done_(found.status());
    };
  }

  void answer(Found found) { done_(IndexAnswer{{groups_->index()}, std::move(found)}); }

  void describe(Found found) {
    if (groups_->index().is_unchecked) {
      found.is_built = false;
      found.built_percent = std::min<uint64_t>(found.built_percent, 99);
    }
    answer(std::move(found));
  }

  void list() {
    IndexAnswer all;
    const std::shared_ptr<const api::IndexDefinitions> indexes = admin_.indexes();
    for (const auto& each : *indexes) {
      const api::IndexDefinition& index = each.second;
      if (index.keyspace == keyspace_ && principal_.passes([&] { return check_rights(index); }))
        all.indexes.push_back(index);
    }
    std::ranges::sort(all.indexes, {}, &api::IndexDefinition::name);
    done_(std::move(all));
  }

  // --- Searching ---

  Status begin_search(const SearchIndex& search) {
    FLUX_TRY(lookup_, lookup_of(search, groups_->index()));
    if (std::ranges::contains(lookup_.condition.nodes, index::Condition::Kind::kDerived, &index::Condition::Node::kind))
      FLUX_RETURN_IF_ERROR(check_version_reached(kVersion4, admin_.cluster_version()));
    uint64_t offset = search.offset;
    if (const index::Nearest* const nearest = lookup_.condition.nearest()) {
      // Each page finds the nearest keys anew, so its cursor is an offset.
      if (!search.cursor.empty() && !absl::SimpleAtoi(search.cursor, &offset))
        return invalid_argument("the cursor is malformed");
      offset = std::min<uint64_t>(offset, nearest->count);
      if (std::min<uint64_t>(offset + search.limit, nearest->count) > index::kMatchesMax)
        return invalid_argument(fmt::format("a search may return the {} nearest keys", index::kMatchesMax));
    }
    return search_from(offset), Status();
  }

  void search_from(uint64_t offset) {
    const SearchIndex& search = std::get<SearchIndex>(call_.what);
    offset_ = search.limit == 0 ? 0 : offset;
    const bool is_near = lookup_.condition.nearest() != nullptr ||
                         (offset_ <= kNearOffsetMax && offset_ + search.limit <= index::kMatchesMax);
    lookup_.limit = std::min<uint64_t>(offset_ + (is_near ? search.limit : 0), index::kMatchesMax);
    lookup_.wants_documents = is_near && search.wants_documents;
    groups_->look_up(lookup_, then(is_near ? &IndexJob::take_page : &IndexJob::skip_page));
  }

  void skip_page(Found found) {
    if (found.matches.size() < lookup_.limit) return found.matches.clear(), answer(std::move(found));
    turn_page(lookup_, found);
    search_from(offset_ - lookup_.limit);
  }

  void take_page(Found found) {
    std::vector<index::Match>& matches = found.matches;
    if (!matches.empty() && matches.size() == lookup_.limit && found.total > matches.size()) {
      turn_page(lookup_, found);
      found.cursor = lookup_.condition.nearest() != nullptr ? std::to_string(matches.size())
                                                            : cursor_of(lookup_, groups_->index());
    }
    matches.erase(matches.begin(), matches.begin() + static_cast<ptrdiff_t>(std::min<size_t>(offset_, matches.size())));
    answer(std::move(found));
  }

  Status aggregate() {
    if (aggregations_ == nullptr) return {ErrorCode::kUnsupported, "this door has no aggregations"};
    if (const auto* const call = std::get_if<AggregateIndex>(&call_.what))
      return aggregations_->begin(loop_, groups_, *call, then(&IndexJob::answer)), Status();
    aggregations_->read(loop_, {groups_->index().id, std::get<ReadCursor>(call_.what)},
                        [self = shared_from_this()](Result<Found> rows) {
                          rows.ok() ? self->answer(*std::move(rows)) : self->done_(rows.status());
                        });
    return {};
  }

  // --- Creating ---

  Status begin_create(const CreateIndex& create) {
    api::IndexDefinition index{0, keyspace_, call_.name, create.source, create.prefixes, create.schema};
    if (index.prefixes.empty()) index.prefixes.emplace_back();
    if (!create.words.language.empty()) index.language = create.words.language;
    index.stop_words = create.words.stop_words;
    index.is_unchecked = index.has_unique_field();
    index.takes_large_documents = index.source == api::IndexSource::kJson && admin_.cluster_version() >= kVersion4;
    FLUX_RETURN_IF_ERROR(index.check());
    for (const api::IndexField& field : index.schema) {
      if (index.source != api::IndexSource::kJson) break;
      if (Status status = types::json::Path::parse(field.path).status(); !status.ok())
        return std::move(status).with(field.name);
    }
    FLUX_RETURN_IF_ERROR(check_rights(index));
    FLUX_RETURN_IF_ERROR(check_version_reached(index.version_needed(), admin_.cluster_version()));
    admin_.change_indexes(std::move(index), [self = shared_from_this()](const Status& status) {
      if (status.code() == ErrorCode::kAlreadyExists) return self->join_creation();
      if (!status.ok()) return self->done_(status);
      if (!self->find_index())
        return self->done_(Status(ErrorCode::kOutcomeUnknown, "this node does not know the new index"));
      self->build_until_ = self->loop_.now() + kBuildWait;
      self->await_build();
    });
    return {};
  }

  // The node that has begun a unique index may have died before it had compared the values.
  void join_creation() {
    has_joined_ = find_index() && groups_->index().is_unchecked &&
                  principal_.passes([&] { return check_rights(groups_->index()); });
    has_joined_ ? await_build() : done_(already_exists());
  }
  static Status already_exists() { return {ErrorCode::kAlreadyExists, std::string(kIndexExists)}; }

  void await_build() {
    groups_->look_up({.condition = index::Condition::none(), .takes_unbuilt = true},
                     [self = shared_from_this()](Result<Found> found) { self->on_progress(std::move(found)); });
  }

  void on_progress(Result<Found> found) {
    if (!groups_->index().has_unique_field()) {
      if (!found.ok()) return answer({});
      if (found->is_built || loop_.now() >= build_until_) return answer(*std::move(found));
    } else {
      if (!found.ok()) return give_up(found.status());
      if (found->is_built) return check_unique({});
      if (!found->faults.empty()) return give_up({ErrorCode::kOutOfMemory, found->faults.front()});
    }
    loop_.call_after(kBuildPause, [self = shared_from_this()] { self->await_build(); });
  }

  void check_unique(const std::string& cursor) {
    groups_->find_repeated(cursor, [self = shared_from_this()](Result<Found> found) {
      if (!found.ok()) return self->give_up(found.status());
      if (!found->faults.empty()) return self->drop_index({ErrorCode::kPrecondition, found->faults.front()});
      found->cursor.empty() ? self->confirm(*std::move(found)) : self->check_unique(found->cursor);
    });
  }

  void confirm(Found found) {
    admin_.change_indexes(api::CheckedIndex{groups_->index().id},
                          [self = shared_from_this(), found = std::move(found)](const Status& status) {
                            if (!status.ok()) return self->done_(status);
                            self->has_joined_ ? self->done_(already_exists()) : self->answer(found);
                          });
  }

  // The call that has begun the index may yet succeed.
  void give_up(Status why) { has_joined_ ? done_(std::move(why)) : drop_index(std::move(why)); }

  // --- Dropping ---

  // `why`: the error of a creation that is taken back.
  void drop_index(Status why) {
    admin_.change_indexes(groups_->index().id, [self = shared_from_this(), why = std::move(why)](const Status& status) {
      if (why.ok()) return status.ok() ? self->answer({}) : self->done_(status);
      if (status.ok()) return self->done_(Status(why.code(), why.message() + "; the index was not created"));
      self->done_(Status(ErrorCode::kOutcomeUnknown, why.message() + "; the index may still exist, so drop it"));
    });
  }

  // A key that is written meanwhile may stay.
  void delete_keys() {
    lookup_.condition = index::Condition::all();
    lookup_.limit = index::kMatchesMax;
    lookup_.only_lists = true;
    groups_->look_up(lookup_, then(&IndexJob::delete_page));
  }

  void delete_page(Found found) {
    if (found.matches.empty()) return drop_index({});
    lookup_.after = found.matches.back().rank;
    doomed_ = std::move(found.matches);
    delete_some();
  }

  void delete_some() {
    if (doomed_.empty()) return delete_keys();
    std::vector<api::Command> commands;
    for (size_t bytes = 0; commands.size() < std::min<size_t>(doomed_.size(), kDeletedOfRequest) && bytes < 1_MiB;) {
      const std::string& key = doomed_[doomed_.size() - 1 - commands.size()].key;
      commands.emplace_back(api::Delete{.key = key});
      bytes += key.size();
    }
    kv_.write({.commands = commands, .keyspace = keyspace_, .cross_group = api::CrossGroup::kSplit},
              [self = shared_from_this(), count = commands.size()](const api::WriteReply& reply) {
                self->doomed_.resize(self->doomed_.size() - count);
                reply.status.ok() ? self->delete_some() : self->done_(reply.status);
              });
  }

  env::Loop& loop_;
  api::KvService& kv_;
  api::AdminService& admin_;
  Aggregations* const aggregations_;
  access::Principal principal_;
  IndexCall call_;
  IndexDone done_;
  api::KeyspaceRef keyspace_;
  bool has_caught_up_ = false;
  bool has_joined_ = false;  // the creation of an index that another call has begun
  std::shared_ptr<IndexGroups> groups_;
  index::Lookup lookup_;
  uint64_t offset_ = 0;  // the matches after lookup_.after that are still to be skipped
  MonoTime build_until_;
  std::vector<index::Match> doomed_;
};

// Drops the options that have no effect, because a node of cluster version 3 could not read them.
void simplify(IndexCall& call, ClusterVersion version) {
  auto* const create = std::get_if<CreateIndex>(&call.what);
  if (create != nullptr && !api::IndexDefinition{.schema = create->schema}.is_derived()) {
    create->words = {};
    for (api::IndexField& field : create->schema)
      field.has_no_stems = field.is_sortable = field.is_unnormalized = field.has_suffix_trie = false;
  }
  if (auto* const search = std::get_if<SearchIndex>(&call.what); search != nullptr && version < kVersion4)
    search->text = {};
}

}  // namespace

void call_index(const IndexServices& services, const access::Principal& principal, IndexCall call, IndexDone done) {
  env::Loop& loop = services.loop;
  const auto* const drop = std::get_if<DropIndex>(&call.what);
  if (drop != nullptr || std::holds_alternative<CreateIndex>(call.what)) {
    const std::string details =
        fmt::format("{}{} in keyspace {}", call.name, drop != nullptr && drop->deletes_keys ? " DD" : "",
                    call.keyspace.empty() ? api::kDefaultKeyspaceName : call.keyspace);
    done = with_audit(principal.audit(drop != nullptr ? "FT.DROPINDEX" : "FT.CREATE", details), std::move(done));
  }
  if (principal.caller() == nullptr) {
    simplify(call, kNewestVersion);
    api::TrafficGate* const traffic = services.traffic;
    const auto keyspace = services.admin.keyspace(call.keyspace.empty() ? api::kDefaultKeyspaceName : call.keyspace);
    api::RateLimit* const limit = keyspace && traffic != nullptr ? traffic->limit_of(keyspace->id) : nullptr;
    const Micros wait = limit != nullptr ? limit->reserve(1, loop.now(), PacedKv::kWaitMax) : Micros(0);
    if (wait > PacedKv::kWaitMax) return done(api::rate_refusal());
    const auto job = std::make_shared<IndexJob>(services, principal, std::move(call), std::move(done));
    return wait == Micros(0) ? job->start() : void(loop.call_after(wait, [job] { job->start(); }));
  }
  simplify(call, services.admin.cluster_version());
  const std::string bytes = write_fields(call);
  principal.caller()->services().relay->send(
      {.words = {kRelayedIndexCall, bytes}}, [done = std::move(done)](const Result<std::string_view>& answer) mutable {
        done(answer.ok() ? read_fields<IndexAnswer>(*answer, "the answer about an index") : answer.status());
      });
}

void call_index(const LoopServices& services, const access::Principal& principal, IndexCall call, IndexDone done) {
  std::optional<api::TrafficGate> traffic;
  if (services.traffic != nullptr) traffic.emplace(*services.traffic);
  call_index(IndexServices{*services.loop, *services.kv, *services.admin, traffic ? &*traffic : nullptr}, principal,
             std::move(call), std::move(done));
}

}  // namespace flux::server
