#include "server/resp/databases.h"

#include <fmt/core.h>

#include <algorithm>
#include <memory>

#include "base/text.h"
#include "lua/script_calls.h"
#include "server/resp/session.h"

namespace flux::server::resp {
namespace {

constexpr Micros kCreationTimeout = std::chrono::seconds(5);
constexpr Micros kCreationPause = std::chrono::milliseconds(20);

struct DatabaseCreation {
  Session& session;
  std::string name;
  MonoTime until;
  absl::AnyInvocable<void(const Status&)> done;

  bool is_known() const { return session.context().admin.keyspace(name).has_value(); }

  static void attempt(const std::shared_ptr<DatabaseCreation>& creation) {
    if (creation->is_known()) return creation->done({});
    if (RelayLink* const relay = relay_of(creation->session)) {
      return relay->send({.subscriber = 0, .words = {"select", creation->name}},
                         [creation](const Result<std::string_view>& answer) { go_on(creation, answer.status()); });
    }
    creation->session.context().admin.change_cluster(
        {.request = api::CreateKeyspace{.name = creation->name}, .expected = {}},
        with_audit(creation->session.principal().audit("keyspace/create", creation->name),
                   [creation](const api::ClusterReply& reply) { go_on(creation, reply.status); }));
  }
  static void go_on(const std::shared_ptr<DatabaseCreation>& creation, const Status& created) {
    if (creation->is_known()) return creation->done({});
    // Another connection may have created it, and this node may not know of it yet.
    const ErrorCode code = created.code();
    const bool again = code == ErrorCode::kOk || code == ErrorCode::kAlreadyExists || code == ErrorCode::kUnavailable;
    env::Loop& loop = creation->session.context().loop;
    if (again && loop.now() < creation->until)
      return void(loop.call_after(kCreationPause, [creation] { attempt(creation); }));
    creation->done(created.ok() ? Status(ErrorCode::kTimeout, "this node does not know it yet") : created);
  }
};

bool lacks_database(Session& session, std::string_view database) {
  if (!is_numbered_database(database) || owners_for(session) != nullptr) return false;
  const std::string_view name = commands::keyspace_name(database);
  return name != api::kDefaultKeyspaceName && !session.context().admin.keyspace(name) && session.may_select(database);
}

}  // namespace

void create_database(Session& session, std::string name, absl::AnyInvocable<void(const Status&)> done) {
  DatabaseCreation::attempt(std::make_shared<DatabaseCreation>(
      DatabaseCreation{session, std::move(name), session.context().loop.now() + kCreationTimeout, std::move(done)}));
}

bool Session::may_select(std::string_view database) {
  return account() != nullptr && commands::may_select(account()->user, database);
}

Result<api::KeyspaceRef> Session::find_keyspace(std::string_view name) {
  if (owners_for(*this) != nullptr) return invalid_argument("another database is not allowed in cluster mode");
  const std::optional<api::KeyspaceRef> found = context_.admin.keyspace(name);
  if (!found) return Status(ErrorCode::kNotFound, "no such keyspace");
  if (!has_version(kVersion2)) return check_version_reached(kVersion2, context_.admin.cluster_version());
  return *found;
}

// A SELECT that is not queued creates its database by itself, and reports a failure.
bool Preparation::must_create_database(Session& session, Arguments arguments) {
  if (std::exchange(has_prepared_, false) || (session.command().selects && !session.is_queuing())) return false;
  const std::optional<std::string_view> database = database_named_by(session.command(), arguments);
  if (!database) return false;
  std::vector<std::string> lacking;
  if (lacks_database(session, *database)) lacking.emplace_back(*database);
  if (session.command().name == "swapdb" && lacks_database(session, arguments[2])) lacking.emplace_back(arguments[2]);
  if (lacking.empty()) return false;
  create_databases(session, Pause(session, Wait::kDatabase), std::move(lacking));
  return true;
}

std::vector<std::string> lacking_databases_in(Session& session, Arguments call) {
  std::vector<std::string> lacking;
  const auto has_at = [&](size_t place, std::string_view word) {
    return call[place].size() == word.size() && equals_ignoring_case(call[place], word);
  };
  // The key of a MOVE may be among the script's keys instead.
  for (size_t at = 4; at < call.size(); ++at) {
    if (call[at].size() > 2) continue;
    const bool is_named =
        has_at(at - 1, "select") || has_at(at - 1, "db") || has_at(at - 1, "move") || has_at(at - 2, "move");
    if (is_named && lacks_database(session, call[at]) && !std::ranges::contains(lacking, call[at]))
      lacking.emplace_back(call[at]);
  }
  return lacking;
}

std::vector<std::string> lacking_databases(Session& session, std::string_view text,
                                           std::span<const std::string_view> selections,
                                           std::vector<std::string> of_call) {
  std::vector<std::string> lacking;
  if (!of_call.empty() && !lua::find_calls(text)) lacking = std::move(of_call);
  for (int number = 1; !selections.empty() && is_numbered_database(std::to_string(number)); ++number) {
    std::string database = std::to_string(number);
    const auto may_be_it = [&](std::string_view each) { return each.empty() || each == database; };
    if (std::ranges::any_of(selections, may_be_it) && lacks_database(session, database))
      lacking.push_back(std::move(database));
  }
  return lacking;
}

std::vector<std::string> lacking_databases(Session& session, const ScriptText* script,
                                           std::vector<std::string> of_call) {
  if (script == nullptr) return {};
  return lacking_databases(session, script->text, script->selections, std::move(of_call));
}

void Preparation::create_databases(Session& session, Pause pause, std::vector<std::string> databases) {
  if (databases.empty()) {
    return session.context().loop.post([this, pause = std::move(pause)]() mutable {
      has_prepared_ = true;
      pause.end();
    });
  }
  std::string name(commands::keyspace_name(databases.back()));
  databases.pop_back();
  create_database(session, std::move(name),
                  [this, &session, pause = std::move(pause), databases](const Status& status) mutable {
                    create_databases(session, std::move(pause), status.ok() ? databases : std::vector<std::string>());
                  });
}

}  // namespace flux::server::resp
