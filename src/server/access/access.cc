#include "server/access/access.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/text.h"
#include "server/access/edit.h"
#include "server/access/secret.h"

namespace flux::server::access {
namespace {

constexpr size_t kHashesMax = 32;
constexpr size_t kKnownLoginsMax = 10'000;
constexpr size_t kRefusalsMax = 128;
constexpr size_t kObjectBytesMax = 256;
constexpr Micros kSameRefusal = Millis(60'000);
// Another node may have changed a user, and this one may not know it yet.
constexpr Micros kChangeTimeout = Millis(5'000);
constexpr Micros kChangePause = Millis(20);
constexpr Micros kFirstUsersWaitMax = Millis(5'000);

}  // namespace

struct Access::Login {
  env::Loop* loop;
  Credentials credentials;
  Client client;
  std::string_view way;
  LoggedIn done;
  std::string mark;    // fingerprint()
  AccountPtr account;  // as it was when the check began; null: there is none
  bool fits = false;
};

Access::Access(const api::UserSource& source, env::Executor& hashing, AuditLog* audit)
    : source_(source), hashing_(hashing), audit_(audit), process_key_(random_hex(64)) {}

std::shared_ptr<const UserTable> Access::table() {
  const std::lock_guard lock(mutex_);
  const uint64_t version = source_.version();
  if (table_ == nullptr || version != compiled_) {
    table_ = UserTable::make(*source_.users(), table_.get());
    compiled_ = version;
    known_.clear();
  }
  return table_;
}

Status Access::users_unknown() {
  return {ErrorCode::kUnavailable, "this node has just joined, and does not know the users yet; try again"};
}

// --- Logins ----------------------------------------------------------------------------------------------------------

// A login that has succeeded is recognized only from the same network. Otherwise others could guess without a delay.
std::string Access::fingerprint(std::string_view address, const Credentials& given) const {
  const std::string text = fmt::format("{} {}:{}:{}", network_of(address), given.user.size(), given.user, given.secret);
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned size = 0;
  HMAC(EVP_sha256(), process_key_.data(), static_cast<int>(process_key_.size()),
       reinterpret_cast<const unsigned char*>(text.data()), text.size(), digest.data(), &size);
  return {reinterpret_cast<const char*>(digest.data()), size};
}

void Access::log_in(env::Loop& loop, Credentials credentials, Client client, std::string_view way, LoggedIn done) {
  if (credentials.is_too_long()) return done(wrong_secret());
  auto login = std::make_shared<Login>(Login{.loop = &loop,
                                             .credentials = std::move(credentials),
                                             .client = std::move(client),
                                             .way = way,
                                             .done = std::move(done),
                                             .mark = {},
                                             .account = {}});
  login->mark = fingerprint(login->client.address, login->credentials);
  const std::shared_ptr<const UserTable> users = table();
  {
    std::unique_lock lock(mutex_);
    const auto known = known_.find(login->mark);
    if (known != known_.end() && users == table_) {
      const AccountPtr account = users->find(known->second);
      lock.unlock();
      return login->done(account);
    }
    const auto [first, is_first] = under_way_.try_emplace(login->mark);
    if (!is_first) return first->second.push_back(std::move(login));
  }
  const std::optional<Micros> wait = delays_.take_turn(login->client.address, loop.now());
  if (!wait) {
    return answer(*login,
                  Status(ErrorCode::kOverloaded, "too many logins from this address have failed; try again later"));
  }
  if (*wait == Micros()) return check(std::move(login));
  loop.call_after(*wait, [this, login = std::move(login)]() mutable { check(std::move(login)); });
}

// A new cluster stores the default user of --password-file once it has a leader, and a node that joins learns the users
// a little after its start. A login before that would be refused, or be ended by the stored user. The wait has an end,
// so that an operator can ask a node whose cluster does not come up.
bool Access::awaits_first_users(const UserTable& users, MonoTime now) {
  const AccountPtr first = users.find(api::kDefaultUser);
  if (first == nullptr || first->created != 0 || first->rules().nopass) return false;
  const std::lock_guard lock(mutex_);
  if (!first_users_until_) first_users_until_ = now + kFirstUsersWaitMax;
  return now < *first_users_until_;
}

void Access::check(std::shared_ptr<Login> login) {
  const std::shared_ptr<const UserTable> users = table();
  // Each request of HTTP logs in anew, so a founder can answer an operator before the others are there.
  const AccountPtr named = login->way == "http" ? users->find(login->credentials.user) : nullptr;
  const bool may_pass = named != nullptr && named->rules().on;
  if (env::Loop& loop = *login->loop; !may_pass && awaits_first_users(*users, loop.now())) {
    loop.call_after(kChangePause, [this, login = std::move(login)]() mutable { check(std::move(login)); });
    return;
  }
  if (is_joining()) return answer(*login, users_unknown());
  const Credentials& given = login->credentials;
  const bool is_token = given.user.empty();
  login->account = is_token ? users->find_token(sha256_hex(given.secret)) : users->find(given.user);
  const bool is_known = login->account != nullptr;
  if (is_token) return finish(std::move(login), is_known);
  static const std::vector<std::string> kNone;
  const bool is_on = login->account != nullptr && login->account->rules().on;
  const std::vector<std::string>& hashes = is_on ? login->account->rules().passwords : kNone;
  if ((is_on && login->account->rules().nopass) || is_known_token(given.secret, hashes)) {
    return finish(std::move(login), true);
  }
  if (hashes_.fetch_add(1) >= kHashesMax) {
    --hashes_;
    return answer(*login, Status(ErrorCode::kOverloaded, "too many logins are being checked; try again"));
  }
  Login& job = *login;
  hashing_.submit(
      *job.loop, [&job, &hashes] { job.fits = is_known_password(job.credentials.secret, hashes); }, [] {},
      [this, login = std::move(login)]() mutable {
        --hashes_;
        const bool fits = login->fits;
        finish(std::move(login), fits);
      });
}

void Access::finish(std::shared_ptr<Login> login, bool fits) {
  if (!fits) return refuse(*login);
  const std::string& name = login->account->user.name();
  const std::shared_ptr<const UserTable> users = table();
  const AccountPtr newest = users->find(name);
  if (newest == nullptr) return refuse(*login);
  if (newest->created != login->account->created) {
    // The default user is never removed: the cluster has stored him for the first time.
    return name == api::kDefaultUser ? check(std::move(login)) : refuse(*login);
  }
  // The user was changed while his password was checked. It may still be right.
  if (newest->text != login->account->text) return check(std::move(login));
  {
    const std::lock_guard lock(mutex_);
    if (known_.size() >= kKnownLoginsMax) known_.clear();
    if (users == table_) known_.emplace(login->mark, name);
  }
  answer(*login, newest);
}

void Access::answer(Login& login, const Result<AccountPtr>& result) {
  std::vector<std::shared_ptr<Login>> same;
  {
    const std::lock_guard lock(mutex_);
    const auto found = under_way_.extract(login.mark);
    if (!found.empty()) same = std::move(found.mapped());
  }
  login.done(result);
  for (std::shared_ptr<Login>& each : same) {
    env::Loop& loop = *each->loop;
    loop.post([each = std::move(each), result] { each->done(result); });
  }
}

void Access::refuse(Login& login) {
  const MonoTime now = login.loop->now();
  const std::string user = login.credentials.user.substr(0, kObjectBytesMax);
  note_refusal({.object = std::string(login.way), .user = user, .client = login.client.details, .when = now});
  note_failed_login(*login.loop, {login.account != nullptr ? user : "", login.client.address, {}, login.client.door});
  answer(login, wrong_secret());
}

void Access::note_failed_login(env::Loop& loop, Client by, std::string details) {
  delays_.failed(by.address, loop.now());
  ++failed_logins_;
  // A name that no user has may be a password in the wrong place.
  if (by.user.empty()) by.user = "(no such user)";
  AuditLine(audit_, loop.wall_now(), std::move(by), "login", std::move(details), Repeats::kCountedRefusals)
      .end_as("denied");
}

// --- Changes ---------------------------------------------------------------------------------------------------------

// A change that is made again if other users have changed meanwhile.
struct Access::Change {
  Access* access;
  env::Loop* loop;
  api::AdminService* admin;
  AuditLine line;
  std::string valid_details;  // for the line, once `make` has accepted them
  // Makes the change from the present users. Runs off the loop.
  std::function<Result<std::map<std::string, std::string>>(const UserTable&)> make;
  absl::AnyInvocable<void(Result<size_t>)> done;  // with the number of changed users
  MonoTime until;
  std::shared_ptr<const UserTable> seen;
  Result<std::map<std::string, std::string>> rules = std::map<std::string, std::string>();
};

void Access::propose(const std::shared_ptr<Change>& change) {
  change->seen = change->access->table();
  change->access->hashing_.submit(
      *change->loop, [&c = *change] { c.rules = c.make(*c.seen); }, [] {},
      [change] {
        if (!change->rules.ok()) change->line.end(change->rules.status());
        if (change->rules.ok() && change->rules->empty()) change->line.end_as("failed: no such user");
        if (!change->rules.ok()) return change->done(change->rules.status());
        const size_t count = change->rules->size();
        if (count == 0) return change->done(count);
        change->admin->change_users(
            {.seen = change->seen->revision(), .rules = *change->rules}, [change, count](const Status& status) {
              if (status.code() == ErrorCode::kPrecondition && change->loop->now() < change->until) {
                change->loop->call_after(kChangePause, [change] { propose(change); });
                return;
              }
              change->line.add_details(change->valid_details);
              change->line.end(status);
              status.ok() ? change->done(count) : change->done(status);
            });
      });
}

void Access::change_user(env::Loop& loop, api::AdminService& admin, Client by, std::string name,
                         std::vector<std::string> modifiers, Done done, Exists exists) {
  std::string shown = without_secrets(modifiers);
  auto make = [name, exists, version = admin.cluster_version(),
               modifiers = std::move(modifiers)](const UserTable& users) -> Result<std::map<std::string, std::string>> {
    for (const std::string& each : modifiers) {
      if (!lower(each).starts_with("as:") || users.find(each.substr(3)) != nullptr) continue;
      return Status(ErrorCode::kInvalidArgument,
                    fmt::format("Error in ACL SETUSER modifier '{}': There is no such user", each));
    }
    const AccountPtr present = users.find(name);
    if (exists == Exists::kNo && present != nullptr)
      return Status(ErrorCode::kAlreadyExists, "this user exists already");
    if (exists == Exists::kYes && present == nullptr) return Status(ErrorCode::kNotFound, "there is no such user");
    FLUX_TRY(std::string rules, edit_rules(present != nullptr ? present->text : std::string(), modifiers));
    // Older nodes would ignore these categories, also where a rule forbids them. They cannot read rules of databases.
    for (const char* const rule :
         {" +@json", " -@json", " +@search", " -@search", " +@bloom", " -@bloom", " db=", " resetdbs"}) {
      if (rules.contains(rule)) FLUX_RETURN_IF_ERROR(check_version_reached(kVersion4, version));
    }
    return std::map<std::string, std::string>{{name, std::move(rules)}};
  };
  propose(std::make_shared<Change>(
      Change{.access = this,
             .loop = &loop,
             .admin = &admin,
             // A forgotten name puts the password in its place.
             .line = {audit_, loop.wall_now(), std::move(by), "ACL SETUSER", without_secrets({&name, 1}).substr(1)},
             .valid_details = std::move(shown),
             .make = std::move(make),
             .done = [done = std::move(done)](const Result<size_t>& result) mutable { done(result.status()); },
             .until = loop.now() + kChangeTimeout,
             .seen = {}}));
}

void Access::remove_users(env::Loop& loop, api::AdminService& admin, Client by, std::vector<std::string> names,
                          Removed done) {
  AuditLine line(audit_, loop.wall_now(), std::move(by), "ACL DELUSER", fmt::format("{}", fmt::join(names, " ")));
  auto make = [names = std::move(names)](const UserTable& users) -> Result<std::map<std::string, std::string>> {
    std::map<std::string, std::string> removed;
    for (const std::string& name : names) {
      if (users.find(name) != nullptr) removed.emplace(name, "");
    }
    return removed;
  };
  propose(std::make_shared<Change>(Change{.access = this,
                                          .loop = &loop,
                                          .admin = &admin,
                                          .line = std::move(line),
                                          .valid_details = {},
                                          .make = std::move(make),
                                          .done = std::move(done),
                                          .until = loop.now() + kChangeTimeout,
                                          .seen = {}}));
}

// --- Records ---------------------------------------------------------------------------------------------------------

void Access::note_refusal(Refusal refusal) {
  refusal.object.resize(std::min(refusal.object.size(), kObjectBytesMax));
  const std::lock_guard lock(mutex_);
  const auto same = std::find_if(refusals_.begin(), refusals_.end(), [&](const Refusal& each) {
    return each.reason == refusal.reason && each.object == refusal.object && each.user == refusal.user &&
           refusal.when < each.when + kSameRefusal;
  });
  if (same != refusals_.end()) {
    refusal.count += same->count;
    refusals_.erase(same);
  }
  refusals_.push_front(std::move(refusal));
  if (refusals_.size() > kRefusalsMax) refusals_.pop_back();
}

std::vector<Refusal> Access::refusals() const {
  const std::lock_guard lock(mutex_);
  return {refusals_.begin(), refusals_.end()};
}

void Access::forget_refusals() {
  const std::lock_guard lock(mutex_);
  refusals_.clear();
}

}  // namespace flux::server::access
