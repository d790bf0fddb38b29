// The users of a cluster, as it stores them. What their rules mean is known to the doors only (acl/rules.h).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>

namespace flux::api {

// The user of everybody who has not logged in.
inline constexpr std::string_view kDefaultUser = "default";
// His rules while the cluster has stored none for him: everybody may do everything.
inline constexpr std::string_view kOpenRules = "on nopass ~* &* +@all";
// Nobody may do anything.
inline constexpr std::string_view kClosedRules = "off resetchannels -@all";

struct UserRecord {
  std::string rules;     // acl::Rules::text()
  uint64_t created = 0;  // the revision that created the user; tells him from a later one of the same name

  static void fields(auto& self, auto& io) { io(self.rules, self.created); }
  bool operator==(const UserRecord&) const = default;
};

struct Users {
  uint64_t revision = 0;  // the number of changes so far
  std::map<std::string, UserRecord> records;

  static void fields(auto& self, auto& io) { io(self.revision, self.records); }
  bool operator==(const Users&) const = default;
};

// The newest users that this node knows. Thread-safe.
class UserSource {
 public:
  virtual ~UserSource() = default;
  // A number that changes when users() does; for checks with every request.
  virtual uint64_t version() const = 0;
  // Always has the default user.
  virtual std::shared_ptr<const Users> users() const = 0;
  // Whether this node lets in nobody, because it has just joined the cluster and does not know its users yet.
  virtual bool is_joining() const { return false; }
};

// A change that was made from the users at revision `seen`. Refused with kPrecondition if there is a newer one.
struct UserChange {
  uint64_t seen = 0;
  std::map<std::string, std::string> rules;  // by name; empty: removes the user
};

}  // namespace flux::api
