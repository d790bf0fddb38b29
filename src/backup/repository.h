// The objects of a backup in their store (docs/formats/backup.md). Thread-safe. Errors name the object.
#pragma once

#include <absl/functional/function_ref.h>

#include <future>
#include <memory>

#include "backup/records.h"
#include "backup/sealer.h"
#include "backup/stores/store.h"

namespace flux::backup {

std::string link_name(LinkNumber number);
std::string start_name(LinkNumber cut);
std::string last_cut_name(LinkNumber cut);
std::string base_folder(const Base& base);
std::string piece_name(const Base& base, uint64_t offset);
// The number in the name of a link, a start or a last cut, the offset in that of a piece. None: the name is no such
// name.
std::optional<uint64_t> number_in(std::string_view name);

class Repository {
 public:
  // Makes an empty store a repository, and tests that the store never replaces an object.
  static Status create(Store& store, api::RepositoryId id, const std::optional<std::string>& secret);
  // Work may run on other threads unless `launch` is deferred. kNotFound: the store is no repository.
  static Result<std::unique_ptr<Repository>> open(std::shared_ptr<Store> store,
                                                  const std::optional<std::string>& secret,
                                                  std::launch launch = std::launch::async);

  api::RepositoryId id() const { return sealer_.id(); }
  Store& store() const { return *store_; }
  const Sealer& sealer() const { return sealer_; }
  std::launch launch() const { return launch_; }

  // is_damage(): the object without which no other one opens is missing, or is another one than at open().
  Status check_config() const;
  // Stores that object again. kAlreadyExists: another one has its name.
  Status put_config_back() const;

  // OK also if the name is taken, so all writers must have the same contents for it.
  Status put(const std::string& name, std::string_view contents) const;
  // Errors: is_damage(), or those of the store.
  Result<std::string> get(const std::string& name, std::string* fingerprint = nullptr) const;

  struct StoredLink : Link {
    std::string fingerprint;
  };
  Result<StoredLink> link(LinkNumber number) const;
  // 0: there is none.
  Result<LinkNumber> newest_link() const;
  // Calls `visit` with the links in order, and reads up to 128 links or 16 MiB of log ahead meanwhile. Ends at its
  // first error.
  Status for_each_link(LinkNumber first, LinkNumber last,
                       absl::FunctionRef<Status(LinkNumber, Result<StoredLink>)> visit) const;
  // The same for the names in a folder.
  Status for_each_name(const std::string& folder, absl::FunctionRef<Status(const std::string&)> visit) const;

 private:
  Repository(std::shared_ptr<Store> store, std::string config, Sealer sealer, std::launch launch)
      : store_(std::move(store)), config_(std::move(config)), sealer_(std::move(sealer)), launch_(launch) {}

  const std::shared_ptr<Store> store_;
  const std::string config_;
  const Sealer sealer_;
  const std::launch launch_;
};

// Whether an object is missing or cannot be used, though the store works.
inline bool is_damage(const Status& status) { return status.code() == ErrorCode::kCorruption; }

}  // namespace flux::backup
