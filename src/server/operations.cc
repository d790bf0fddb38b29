#include "server/operations.h"

#include <fmt/core.h>

#include <algorithm>
#include <tuple>

#include "admin/operations.h"
#include "server/change_json.h"
#include "server/dry_run.h"
#include "server/etcd_operations.h"
#include "server/gather_facts.h"

namespace flux::server {
namespace {

using OperatorCall = OperatorRow::Call;
using OperatorDone = OperatorRow::Done;
using admin::Nothing;

// --- What all nodes tell ---------------------------------------------------------------------------------------------

// Calls add(view, node's name, its details) for each node, and then finish(view).
template <typename View>
void collect(const OperatorCall& call, const api::SurveyRequest& wanted, OperatorDone done, const auto& add,
             const auto& finish) {
  call.services.admin->survey(wanted,
                              [=, done = std::move(done)](const Status& status, const api::Survey* survey) mutable {
                                if (survey == nullptr) return done(status);
                                View view;
                                for (const api::NodeAnswer& node : survey->nodes)
                                  node.report&& node.report->details ? add(view, node.name, *node.report->details)
                                                                     : view.missing_nodes.push_back(node.name);
                                finish(view);
                                done(admin::to_json(std::move(view)));
                              });
}

void list_audit(const OperatorCall& call, const Nothing&, OperatorDone done) {
  const auto add = [](admin::AuditStream& all, const std::string& node, const api::NodeDetails& details) {
    for (const api::AuditEvent& event : details.audit) all.events.push_back({node, event});
  };
  collect<admin::AuditStream>(call, {.audit = true}, std::move(done), add, [](admin::AuditStream& all) {
    constexpr size_t kEventsMax = 1'000;
    std::multimap<WallMillis, admin::AuditStream::Line, std::greater<>> sorted;
    for (auto& line : std::exchange(all.events, {})) sorted.emplace(line.event.at, line);
    for (auto each = sorted.begin(); each != sorted.end() && all.events.size() < kEventsMax; ++each)
      all.events.push_back(std::move(each->second));
  });
}

void list_settings(const OperatorCall& call, const Nothing&, OperatorDone done) {
  using Row = admin::SettingList::Row;
  const auto add = [](admin::SettingList& all, const std::string& node, const api::NodeDetails& details) {
    for (const api::SettingState& state : details.settings) all.settings.push_back({state, {node}});
  };
  collect<admin::SettingList>(call, {.settings = true}, std::move(done), add, [](admin::SettingList& all) {
    std::map<std::string, std::map<std::string, Row>> by_name;
    for (const Row& row : std::exchange(all.settings, {}))
      by_name[row.state.name]
          .try_emplace(write_fields(row.state), Row{row.state, {}})
          .first->second.nodes.push_back(row.nodes[0]);
    for (auto& [name, rows] : by_name) {
      const bool differs = rows.begin()->second.state.value != rows.rbegin()->second.state.value;
      for (auto& [state, row] : rows) all.settings.emplace_back(std::move(row)).differs = differs;
    }
  });
}

void list_busy_keys(const OperatorCall& call, const Nothing&, OperatorDone done) {
  call.services.admin->cluster_part(
      {}, 0, 0, [call, done = std::move(done)](const Result<api::ClusterView>& view) mutable {
        if (!view.ok()) return done(view.status());
        const auto sums = std::make_shared<std::map<std::pair<KeyspaceId, std::string>, uint64_t>>();
        const auto add = [sums](admin::BusyKeyList&, const std::string&, const api::NodeDetails& details) {
          for (const api::BusyKey& key : details.busy_keys) (*sums)[{key.keyspace, key.key}] += key.requests_per_second;
        };
        collect<admin::BusyKeyList>(
            call, {.busy_keys = true}, std::move(done), add,
            [sums, keyspaces = view->keyspaces](admin::BusyKeyList& all) {
              constexpr size_t kKeysMax = 32;
              for (const auto& [key, rate] : *sums) {
                const auto keyspace = std::ranges::find(keyspaces, key.first, &api::KeyspaceView::id);
                if (keyspace != keyspaces.end()) all.keys.push_back({keyspace->name, key.second, rate});
              }
              std::ranges::sort(all.keys, std::greater<>(), &admin::BusyKeyList::Key::requests_per_second);
              all.keys.resize(std::min(all.keys.size(), kKeysMax));
            });
      });
}

void list_quotas(const OperatorCall& call, const Nothing&, OperatorDone done) {
  const api::AdminService& admin = *call.services.admin;
  if (!admin.keyspace(api::kDefaultKeyspaceName))
    return done(Status(ErrorCode::kUnavailable, "this node does not know the cluster yet"));
  done(admin::to_json(admin::QuotaList{admin.quotas()}));
}

void can_stop(const OperatorCall& call, const admin::StopQuestion& asked, OperatorDone done) {
  gather_stop_verdict(*call.services.admin, asked.node,
                      [done = std::move(done)](const Result<doctor::StopVerdict>& verdict) mutable {
                        verdict.ok() ? done(admin::to_json(admin::StopAnswer{verdict->waits_for, verdict->pauses}))
                                     : done(verdict.status());
                      });
}

// --- Users -----------------------------------------------------------------------------------------------------------

void list_users(const OperatorCall& call, const Nothing&, OperatorDone done) {
  boost::json::array users;
  for (const auto table = call.services.access->table(); const auto& [name, account] : table->all()) {
    acl::Rules rules = account->rules();
    boost::json::object user{
        {"on", rules.on}, {"needs_password", !rules.nopass}, {"passwords", rules.passwords.size()}};
    rules.passwords.clear();
    add_bytes(user, "name", name);
    add_bytes(user, "rules", rules.text());
    users.push_back(std::move(user));
  }
  done(boost::json::object{{"users", std::move(users)}});
}

Result<boost::json::object> done_with(const Status& status) {
  FLUX_RETURN_IF_ERROR(status);
  return boost::json::object{{"ok", true}};
}

template <access::Access::Exists exists>
void edit_user(const OperatorCall& call, const admin::UserEdit& edit, OperatorDone done) {
  const auto is_blank = [](unsigned char c) { return c <= ' ' || c == 0x7F; };
  if (exists == access::Access::Exists::kNo && std::ranges::any_of(edit.name, is_blank))
    return done(invalid_argument("the name of a user may have no spaces and no control characters"));
  // This node may not have seen yet that the user was created or removed.
  call.services.admin->catch_up([call, edit, done = std::move(done)](const Status& current) mutable {
    if (!current.ok()) return done(current);
    call.services.access->change_user(
        *call.services.loop, *call.services.admin, call.by, edit.name, edit.rules,
        [done = std::move(done)](const Status& status) mutable { done(done_with(status)); }, exists);
  });
}

void remove_user(const OperatorCall& call, const admin::UserName& user, OperatorDone done) {
  if (user.name == api::kDefaultUser) return done(invalid_argument("the user 'default' cannot be removed"));
  call.services.admin->catch_up([call, user, done = std::move(done)](const Status& current) mutable {
    if (!current.ok()) return done(current);
    call.services.access->remove_users(
        *call.services.loop, *call.services.admin, call.by, {user.name},
        [done = std::move(done)](const Result<size_t>& count) mutable {
          done(done_with(count.ok() && *count == 0 ? Status(ErrorCode::kNotFound, "there is no such user")
                                                   : count.status()));
        });
  });
}

void test_user(const OperatorCall& call, const admin::UserTest& test, OperatorDone done) {
  const std::vector<std::string_view> words(test.command.begin(), test.command.end());
  const auto users = call.services.access->table();
  const commands::Table* const table = call.services.all_commands;
  Result<std::string> denial = dry_run(table != nullptr ? *table : commands::data_table(), *users, test.name, words);
  if (!denial.ok()) return done(denial.status());
  if (denial->empty() && !users->find(test.name)->rules().on) *denial = "The rules allow it, but this user is off";
  done(admin::to_json(admin::UserVerdict{.allowed = denial->empty(), .reason = *denial}));
}

template <typename Request, auto handler>
OperatorRow operator_row(std::string_view method, std::string_view path, std::string_view grpc_method, Policy policy,
                         std::string_view summary, boost::json::object (*answer_schema)() = nullptr) {
  const auto run = [](const OperatorCall& call, std::string_view text, OperatorDone done) {
    if (call.services.access == nullptr) return done(Status(ErrorCode::kUnsupported, "ask a node"));
    const Result<Request> request = admin::parse_request<Request>(text);
    request.ok() ? handler(call, *request, std::move(done)) : done(request.status());
  };
  return {method, path, grpc_method, policy, summary, admin::schema_of<Request>, answer_schema, run};
}

}  // namespace

std::span<const OperatorRow> operator_rows() {
  using admin::schema_of;
  using Exists = access::Access::Exists;
  static const OperatorRow kRows[] = {
      operator_row<Nothing, list_audit>(
          "GET", "/cluster/audit", "ListAudit", {"acl|log", counted_line("ACL LOG"), kAddsNothing},
          "The newest lines of the audit streams of all nodes", schema_of<admin::AuditStream>),
      operator_row<Nothing, list_settings>(
          "GET", "/cluster/settings", "ListSettings", {"config|get", kNoLine, kAddsNothing},
          "The settings of all nodes, and where their values come from", schema_of<admin::SettingList>),
      operator_row<Nothing, list_quotas>("GET", "/cluster/quotas", "ListQuotas", {"info", kNoLine, kAddsNothing},
                                         "The quotas of keyspaces, and their use", schema_of<admin::QuotaList>),
      operator_row<Nothing, list_busy_keys>(
          "GET", "/cluster/busy-keys", "ListBusyKeys", {"monitor", counted_line("debug/busy-keys"), kAddsNothing},
          "The most requested keys; the nodes count for 15 seconds after each call", schema_of<admin::BusyKeyList>),
      operator_row<admin::StopQuestion, can_stop>(
          "GET", "/cluster/can-stop", "CanStop", {"info", kNoLine, kAddsNothing},
          "Whether the cluster serves all requests without a node", schema_of<admin::StopAnswer>),
      operator_row<Nothing, list_etcd_stores>("GET", "/cluster/etcd", "ListEtcdStores", {"info", kNoLine, kAddsNothing},
                                              "The etcd stores, and their clients at each node",
                                              schema_of<admin::EtcdStoreList>),
      operator_row<admin::EtcdQuestion, show_etcd_store>(
          "GET", "/cluster/etcd/contents", "ShowEtcdStore", {kAdministration, counted_line("etcd/keys"), kAddsNothing},
          "Some keys of an etcd store, without their values, and its first leases", schema_of<admin::EtcdContents>),
      operator_row<admin::EtcdStoreName, bump_etcd_revision>(
          "POST", "/etcd/bump", "BumpEtcdRevision", {kAdministration, line_of_request("etcd/bump"), kAddsNothing},
          "Raises the revision of an etcd store, and compacts there", schema_of<admin::EtcdStore>),
      operator_row<Nothing, list_users>("GET", "/users", "ListUsers",
                                        {"acl|list", counted_line("ACL LIST"), kAddsNothing},
                                        "The users and their rules, without their secrets"),
      operator_row<admin::UserEdit, edit_user<Exists::kNo>>(
          "POST", "/users/create", "CreateUser", {"acl|setuser", line_of_request(), kAddsNothing}, "Creates a user"),
      operator_row<admin::UserEdit, edit_user<Exists::kYes>>("POST", "/users/change", "ChangeUser",
                                                             {"acl|setuser", line_of_request(), kAddsNothing},
                                                             "Adds rules to those of a user"),
      operator_row<admin::UserName, remove_user>("POST", "/users/remove", "RemoveUser",
                                                 {"acl|deluser", line_of_request(), kAddsNothing}, "Removes a user"),
      operator_row<admin::UserTest, test_user>("POST", "/users/test", "TestUser", {"acl|dryrun", kNoLine, kAddsNothing},
                                               "Whether a user may run a command", schema_of<admin::UserVerdict>),
  };
  return kRows;
}

}  // namespace flux::server
