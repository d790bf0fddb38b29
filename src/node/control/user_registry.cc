#include "node/control/user_registry.h"

#include <utility>

#include "api/limits.h"
#include "base/log.h"
#include "node/storage/sealed.h"

namespace flux::node {
namespace {

constexpr std::string_view kMagic = "FLUXUSER";
constexpr std::string_view kName = "users";
constexpr std::string_view kWhat = "the file of users";

}  // namespace

Status UserRegistry::open(std::string default_rules, const Identity& identity) {
  default_rules_ = std::move(default_rules);
  const std::string path = data_dir_ + "/" + std::string(kName);
  FLUX_TRY(const bool exists, fs_.exists(path));
  const std::lock_guard lock(mutex_);
  if (!exists) {
    if (identity.joined) joining_ = identity.node;
    publish(nullptr, identity.joined ? api::kClosedRules : std::string_view(default_rules_));
    return {};
  }
  FLUX_TRY(const std::string bytes, env::read_file(fs_, path, 2 * api::kAllUsersBytesMax));
  FLUX_TRY(const std::string_view body, unseal(kMagic, bytes, kWhat));
  FLUX_TRY(api::Users users, read_fields<api::Users>(body, kWhat));
  publish(std::make_shared<const api::Users>(std::move(users)), default_rules_);
  return {};
}

void UserRegistry::set_cluster_state(const ClusterState& cluster_state) {
  const std::lock_guard lock(mutex_);
  const api::Users& users = *cluster_state.users;
  // While the log of group 0 is applied again, its users are older than those of the file.
  if (stored_ != nullptr && users.revision <= stored_->revision) return;
  if (joining_ != kNobody) {
    const ctrl::Node* const self = cluster_state.config->node(joining_);
    if (self == nullptr || !self->announced) return;
  }
  if (std::exchange(joining_, kNobody) != kNobody || users.revision != 0) save(users);
  publish(cluster_state.users, default_rules_);
}

void UserRegistry::replace_by(const ClusterState& cluster_state) {
  const std::lock_guard lock(mutex_);
  if (stored_ == nullptr || *stored_ == *cluster_state.users) return;
  log::warn("this node knows changes of users that the cluster has lost -> it takes the users of the cluster");
  save(*cluster_state.users);
  publish(cluster_state.users, default_rules_);
}

void UserRegistry::publish(std::shared_ptr<const api::Users> stored, std::string_view default_rules) {
  auto users = std::make_shared<api::Users>(stored != nullptr ? *stored : api::Users());
  users->records.emplace(api::kDefaultUser, api::UserRecord{.rules = std::string(default_rules)});
  stored_ = std::move(stored);
  users_ = std::move(users);
  version_.fetch_add(1, std::memory_order_release);
}

void UserRegistry::save(const api::Users& users) {
  auto result = std::make_shared<Status>();
  executor_.submit(
      loop_,
      [&fs = fs_, dir = data_dir_, bytes = seal(kMagic, write_fields(users)), result] {
        *result = env::write_file_atomically(fs, dir, std::string(kName), bytes);
      },
      [] {},
      [result] {
        if (!result->ok()) log::warn("users could not be saved for the next start: {}", result->to_string());
      });
}

bool UserRegistry::is_joining() const {
  const std::lock_guard lock(mutex_);
  return joining_ != kNobody;
}

std::shared_ptr<const api::Users> UserRegistry::users() const {
  const std::lock_guard lock(mutex_);
  return users_;
}

}  // namespace flux::node
