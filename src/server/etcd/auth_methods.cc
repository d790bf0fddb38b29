// The service Auth. A change edits a copy of the rules and stores that; the store refuses it if the rules were old.
#include <absl/strings/escaping.h>
#include <etcd/services.pb.h>
#include <fmt/format.h>

#include "server/etcd/methods.h"

namespace flux::server::etcd {
namespace {

// Gives the outcome of a judgement that rests on the loop's rules, once the store has confirmed them.
void conclude(const CallPtr& call, rpc::CallStatus status, std::string fields = {}) {
  call->ask(store::ReadHead(), [call, status = std::move(status), fields = std::move(fields)](store::Nothing&) {
    is_ok(status) ? call->answer(fields) : call->fail(status);
  });
}

// Checks the right once more, because the rules may have changed while a password was hashed.
void change_rules(const CallPtr& call, absl::FunctionRef<rpc::CallStatus(Rules&)> edit) {
  if (!call->log_in_as_root()) return;
  Rules rules = call->context().logins.rules();
  if (rpc::CallStatus status = edit(rules); !is_ok(status)) return conclude(call, std::move(status));
  const std::string bytes = write_fields(rules);
  if (bytes.size() > store::kRulesBytesMax)
    return conclude(call, Error{rpc::Code::kResourceExhausted, "users and roles may have 4 MiB together"});
  call->ask(store::SetRules{bytes}, [call](store::Nothing&) { call->answer(); });
}

// Makes a handler of edit(request, rules).
template <typename Request, rpc::CallStatus (*edit)(const Request&, Rules&)>
void handle_change(const CallPtr& call) {
  Request request;
  if (call->parse(request)) change_rules(call, [&](Rules& rules) { return edit(request, rules); });
}

// Makes a handler of edit(request, the hash of its password, rules).
template <typename Request, rpc::CallStatus (*edit)(const Request&, const std::string&, Rules&)>
void handle_change_with_password(const CallPtr& call) {
  Request request;
  if (!call->parse(request)) return;
  const auto store = [call, request](const std::string& hash) {
    change_rules(call, [&](Rules& rules) { return edit(request, hash, rules); });
  };
  Context& context = call->context();
  const bool has_bcrypt = context.services.admin->cluster_version() >= kVersion4;
  if (!request.password().empty() || request.hashedpassword().empty())
    return context.passwords.hash(call->exchange(), request.password(), has_bcrypt, store);
  std::string hash;
  if (has_bcrypt && absl::Base64Unescape(request.hashedpassword(), &hash) && is_bcrypt_hash(hash)) {
    // Each step doubles the time for which one login takes a thread that all doors share.
    constexpr uint64_t kUsualCostMax = 15;
    const uint64_t cost_max = std::max<uint64_t>(kUsualCostMax, context.options.tuning.bcrypt_cost);
    if (bcrypt_cost_of(hash) <= cost_max) return store(hash);
    return call->fail(Error{rpc::Code::kInvalidArgument, "the hashed password has a cost above --etcd-bcrypt-cost"});
  }
  call->fail(Error{rpc::Code::kInvalidArgument, has_bcrypt ? "the hashed password is no hash of bcrypt in base64"
                                                           : "a hashed password needs 'fluxctl upgrade finalize'"});
}

// --- Logins

void handle_enable(const CallPtr& call) {
  change_rules(call, [&entropy = call->context().options.entropy](Rules& rules) -> rpc::CallStatus {
    if (!rules.users.contains(kRoot)) return errors::kNoRootUser;
    if (!rules.users[kRoot].roles.contains(kRoot)) return errors::kNoRootRole;
    if (std::exchange(rules.is_enabled, true)) return {};
    const std::array<uint64_t, 4> secret = {entropy(), entropy(), entropy(), entropy()};
    return rules.secret = fmt::format("{:016x}", fmt::join(secret, "")), rpc::CallStatus();
  });
}

rpc::CallStatus disable(const etcdpb::EmptyRequest&, Rules& rules) {
  return rules.is_enabled = false, rpc::CallStatus();
}

void handle_auth_status(const CallPtr& call) {
  etcdpb::AuthStatusResponse response;
  response.set_enabled(call->context().logins.rules().is_enabled);
  response.set_authrevision(call->context().logins.revision() + 1);
  conclude(call, {}, response.SerializeAsString());
}

std::string hash_of_user(const Rules& rules, const std::string& name) {
  const auto user = rules.users.find(name);
  return user != rules.users.end() ? user->second.hash : "";
}

// The refusal is final once the store has confirmed the loop's rules.
void refuse_login(const CallPtr& call, const std::string& name) {
  call->ask(store::ReadHead(), [call, name](store::Nothing&) {
    const Context& context = call->context();
    access::Client by = context.client_of(call->exchange()->caller());
    by.user = context.logins.rules().users.contains(name) ? name : "";
    if (access::Access* const access = context.services.access)
      access->note_failed_login(context.loop, std::move(by), context.store_text());
    call->fail(errors::kLoginFailed);
  });
}

void handle_authenticate(const CallPtr& call) {
  etcdpb::AuthenticateRequest request;
  if (!call->parse(request)) return;
  Context& context = call->context();
  const Rules& rules = context.logins.rules();
  if (!rules.is_enabled) return conclude(call, errors::kAuthDisabled);
  const std::string hash = hash_of_user(rules, request.name());
  access::Access* const access = context.services.access;
  const std::string& address = call->exchange()->caller().address;
  // The hash stands for the user, so an old password is trusted no longer.
  const access::Credentials given{.user = hash, .secret = request.password()};
  const auto take = [=, name = request.name()](bool is_right) {
    const Logins& logins = call->context().logins;
    // The rules may have changed while the password waited. The store then has the call run again.
    if (!is_right || hash_of_user(logins.rules(), name) != hash) return refuse_login(call, name);
    if (access != nullptr) access->note_login(address, given);
    etcdpb::AuthenticateResponse response;
    response.set_token(logins.make_token(name));
    conclude(call, {}, response.SerializeAsString());
  };
  const auto check = [=] { call->context().passwords.check(call->exchange(), given.secret, hash, take); };
  const std::optional<Micros> wait =
      access != nullptr ? access->take_login_turn(address, given, context.loop.now()) : Micros(0);
  if (!wait) return call->fail(errors::kTooManyRequests);
  *wait == Micros(0) ? check() : void(context.loop.call_after(*wait, context.lifetime.guard(check)));
}

// --- Users

rpc::CallStatus add_user(const etcdpb::AuthUserAddRequest& request, const std::string& hash, Rules& rules) {
  if (request.name().empty()) return errors::kNoUserName;
  const User user{.hash = request.options().no_password() ? "" : hash};
  return rules.users.emplace(request.name(), user).second ? rpc::CallStatus() : errors::kUserExists;
}

rpc::CallStatus change_password(const etcdpb::AuthUserChangePasswordRequest& request, const std::string& hash,
                                Rules& rules) {
  if (!rules.users.contains(request.name())) return errors::kUserNotFound;
  return rules.users[request.name()].hash = hash, rpc::CallStatus();
}

rpc::CallStatus delete_user(const etcdpb::AuthUserRequest& request, Rules& rules) {
  if (rules.is_enabled && request.name() == kRoot) return errors::kInvalidAuthChange;
  return rules.users.erase(request.name()) > 0 ? rpc::CallStatus() : errors::kUserNotFound;
}

rpc::CallStatus grant_role(const etcdpb::AuthUserGrantRoleRequest& request, Rules& rules) {
  if (!rules.users.contains(request.user())) return errors::kUserNotFound;
  if (request.role() != kRoot && !rules.roles.contains(request.role())) return errors::kRoleNotFound;
  return rules.users[request.user()].roles.insert(request.role()), rpc::CallStatus();
}

rpc::CallStatus revoke_role(const etcdpb::AuthUserRevokeRoleRequest& request, Rules& rules) {
  if (rules.is_enabled && request.name() == kRoot && request.role() == kRoot) return errors::kInvalidAuthChange;
  if (!rules.users.contains(request.name())) return errors::kUserNotFound;
  return rules.users[request.name()].roles.erase(request.role()) > 0 ? rpc::CallStatus() : errors::kRoleNotGranted;
}

void handle_user_get(const CallPtr& call) {
  etcdpb::AuthUserRequest request;
  const Rights* const rights = call->parse(request) ? call->log_in() : nullptr;
  if (rights == nullptr || !call->check_right(rights->is_root() || rights->user() == request.name())) return;
  const Rules& rules = call->context().logins.rules();
  if (!rules.users.contains(request.name())) return conclude(call, errors::kUserNotFound);
  etcdpb::AuthRolesResponse response;
  for (const std::string& role : rules.users.at(request.name()).roles) response.add_roles(role);
  conclude(call, {}, response.SerializeAsString());
}

void handle_user_list(const CallPtr& call) {
  etcdpb::AuthUserListResponse response;
  for (const auto& [name, user] : call->context().logins.rules().users) response.add_users(name);
  conclude(call, {}, response.SerializeAsString());
}

// --- Roles

rpc::CallStatus add_role(const etcdpb::AuthRoleAddRequest& request, Rules& rules) {
  if (request.name().empty()) return errors::kNoRoleName;
  return rules.roles.try_emplace(request.name()).second ? rpc::CallStatus() : errors::kRoleExists;
}

rpc::CallStatus delete_role(const etcdpb::AuthRoleRequest& request, Rules& rules) {
  if (rules.is_enabled && request.role() == kRoot) return errors::kInvalidAuthChange;
  if (rules.roles.erase(request.role()) == 0) return errors::kRoleNotFound;
  for (auto& [name, user] : rules.users) user.roles.erase(request.role());
  return {};
}

size_t erase_permission(std::vector<Permission>& permissions, std::string_view key, std::string_view end) {
  return std::erase_if(permissions, [&](const Permission& each) { return each.key == key && each.end == end; });
}

rpc::CallStatus grant_permission(const etcdpb::AuthRoleGrantPermissionRequest& request, Rules& rules) {
  const etcdpb::Permission& wanted = request.perm();
  if (!request.has_perm() || !etcdpb::Permission::Type_IsValid(wanted.permtype())) return errors::kNoPermissionGiven;
  if (!rules.roles.contains(request.name())) return errors::kRoleNotFound;
  std::vector<Permission>& permissions = rules.roles[request.name()];
  erase_permission(permissions, wanted.key(), wanted.range_end());
  permissions.insert(std::ranges::upper_bound(permissions, wanted.key(), {}, &Permission::key),
                     {wanted.key(), wanted.range_end(), static_cast<Use>(wanted.permtype())});
  return {};
}

rpc::CallStatus revoke_permission(const etcdpb::AuthRoleRevokePermissionRequest& request, Rules& rules) {
  if (!rules.roles.contains(request.role())) return errors::kRoleNotFound;
  const size_t erased = erase_permission(rules.roles[request.role()], request.key(), request.range_end());
  return erased > 0 ? rpc::CallStatus() : errors::kPermissionNotGranted;
}

void handle_role_get(const CallPtr& call) {
  etcdpb::AuthRoleRequest request;
  const Rights* const rights = call->parse(request) ? call->log_in() : nullptr;
  if (rights == nullptr || !call->check_right(rights->is_root() || rights->has_role(request.role()))) return;
  const Rules& rules = call->context().logins.rules();
  if (!rules.roles.contains(request.role())) return conclude(call, errors::kRoleNotFound);
  etcdpb::AuthRoleGetResponse response;
  for (const Permission& each : rules.roles.at(request.role())) {
    etcdpb::Permission& permission = *response.add_perm();
    permission.set_permtype(static_cast<etcdpb::Permission::Type>(each.use));
    permission.set_key(each.key);
    permission.set_range_end(each.end);
  }
  conclude(call, {}, response.SerializeAsString());
}

void handle_role_list(const CallPtr& call) {
  etcdpb::AuthRolesResponse response;
  for (const auto& [name, permissions] : call->context().logins.rules().roles) response.add_roles(name);
  conclude(call, {}, response.SerializeAsString());
}

template <typename Request, rpc::CallStatus (*edit)(const Request&, Rules&)>
Method change_method(std::string_view path, std::string_view route, const Policy& policy) {
  return method<Request, etcdpb::HeaderResponse>(path, route, policy, handle_change<Request, edit>);
}

}  // namespace

Methods auth_methods() {
  using namespace etcdpb;  // NOLINT(google-build-using-namespace)
  return {
      method<EmptyRequest, HeaderResponse>("/etcdserverpb.Auth/AuthEnable", "auth/enable",
                                           {kEtcdRoot, line_for_each("etcd auth enable"), kAddsNothing}, handle_enable),
      change_method<EmptyRequest, disable>("/etcdserverpb.Auth/AuthDisable", "auth/disable",
                                           {kEtcdRoot, line_for_each("etcd auth disable"), kAddsNothing}),
      method<EmptyRequest, AuthStatusResponse>("/etcdserverpb.Auth/AuthStatus", "auth/status",
                                               {kNoLogin, kNoLine, kAddsNothing}, handle_auth_status),
      method<AuthenticateRequest, AuthenticateResponse>("/etcdserverpb.Auth/Authenticate", "auth/authenticate",
                                                        {kNoLogin, line_of_request("login"), kAddsNothing},
                                                        handle_authenticate),
      method<AuthUserAddRequest, HeaderResponse>("/etcdserverpb.Auth/UserAdd", "auth/user/add",
                                                 {kEtcdRoot, line_for_each("etcd user add"), kAddsNothing},
                                                 handle_change_with_password<AuthUserAddRequest, add_user>),
      method<AuthUserChangePasswordRequest, HeaderResponse>(
          "/etcdserverpb.Auth/UserChangePassword", "auth/user/changepw",
          {kEtcdRoot, line_for_each("etcd user passwd"), kAddsNothing},
          handle_change_with_password<AuthUserChangePasswordRequest, change_password>),
      change_method<AuthUserRequest, delete_user>("/etcdserverpb.Auth/UserDelete", "auth/user/delete",
                                                  {kEtcdRoot, line_for_each("etcd user delete"), kAddsNothing}),
      change_method<AuthUserGrantRoleRequest, grant_role>(
          "/etcdserverpb.Auth/UserGrantRole", "auth/user/grant",
          {kEtcdRoot, line_for_each("etcd user grant-role"), kAddsNothing}),
      change_method<AuthUserRevokeRoleRequest, revoke_role>(
          "/etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke",
          {kEtcdRoot, line_for_each("etcd user revoke-role"), kAddsNothing}),
      method<AuthUserRequest, AuthRolesResponse>("/etcdserverpb.Auth/UserGet", "auth/user/get",
                                                 {kRightsOfRequest, kNoLine, kAddsNothing}, handle_user_get),
      method<EmptyRequest, AuthUserListResponse>("/etcdserverpb.Auth/UserList", "auth/user/list",
                                                 {kEtcdRoot, kNoLine, kAddsNothing}, handle_user_list),
      change_method<AuthRoleAddRequest, add_role>("/etcdserverpb.Auth/RoleAdd", "auth/role/add",
                                                  {kEtcdRoot, line_for_each("etcd role add"), kAddsNothing}),
      change_method<AuthRoleRequest, delete_role>("/etcdserverpb.Auth/RoleDelete", "auth/role/delete",
                                                  {kEtcdRoot, line_for_each("etcd role delete"), kAddsNothing}),
      change_method<AuthRoleGrantPermissionRequest, grant_permission>(
          "/etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant",
          {kEtcdRoot, line_for_each("etcd role grant-permission"), kAddsNothing}),
      change_method<AuthRoleRevokePermissionRequest, revoke_permission>(
          "/etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke",
          {kEtcdRoot, line_for_each("etcd role revoke-permission"), kAddsNothing}),
      method<AuthRoleRequest, AuthRoleGetResponse>("/etcdserverpb.Auth/RoleGet", "auth/role/get",
                                                   {kRightsOfRequest, kNoLine, kAddsNothing}, handle_role_get),
      method<EmptyRequest, AuthRolesResponse>("/etcdserverpb.Auth/RoleList", "auth/role/list",
                                              {kEtcdRoot, kNoLine, kAddsNothing}, handle_role_list),
  };
}

}  // namespace flux::server::etcd
