// The users of a test, and an executor for their passwords.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "api/users.h"
#include "env/loop.h"
#include "server/testing/fake_admin.h"

namespace flux::server::testing {

class FakeUsers final : public api::UserSource {
 public:
  explicit FakeUsers(FakeAdmin& admin) {
    set(std::string(api::kDefaultUser), std::string(api::kOpenRules));
    // As the node does, with the users that are stored here.
    admin.on_user_change = [this](const api::UserChange& change) {
      if (change.seen != users_->revision) return Status(ErrorCode::kPrecondition, "users have changed");
      for (const auto& [name, rules] : change.rules) set(name, rules);
      return Status();
    };
  }
  uint64_t version() const override { return users_->revision; }
  std::shared_ptr<const api::Users> users() const override { return users_; }
  bool is_joining() const override { return joins; }

  bool joins = false;

  // Empty rules remove the user.
  void set(const std::string& name, const std::string& rules) {
    api::Users next = *users_;
    ++next.revision;
    if (rules.empty()) {
      next.records.erase(name);
    } else {
      api::UserRecord& record = next.records[name];
      if (record.created == 0) record.created = next.revision;
      record.rules = rules;
    }
    users_ = std::make_shared<const api::Users>(std::move(next));
  }

 private:
  std::shared_ptr<const api::Users> users_ = std::make_shared<const api::Users>();
};

// Runs the work in a later turn of the loop, and counts it.
class TurnExecutor final : public env::Executor {
 public:
  void submit(env::Loop& loop, env::Task write, env::Task sync, env::Task done) override {
    ++submitted;
    loop.post([write = std::move(write), sync = std::move(sync), done = std::move(done)]() mutable {
      write();
      sync();
      done();
    });
  }
  int submitted = 0;
};

}  // namespace flux::server::testing
