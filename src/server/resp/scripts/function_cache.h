// One loop's copy of the libraries in the catalog (docs/design/0037-functions.md).
//
// A copy may be used for kFunctionLease after the linearizable read that confirmed it has begun. A change that takes
// code away is answered only after that time, so no later FCALL runs that code, at any node or gateway.
//
// Owned by one loop.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>
#include <vector>

#include "api/kv_service.h"
#include "env/loop.h"
#include "server/resp/scripts/function_set.h"

namespace flux::server::resp {

inline constexpr Micros kFunctionLease = Millis(200);
// A tenth more, because the clocks of two machines do not go equally fast.
inline constexpr Micros kFunctionLeaseWait = kFunctionLease + kFunctionLease / 10;

// The catalog with the rights of one user. It stays alive as long as this pointer. Null: there is no catalog.
using CatalogPtr = std::shared_ptr<api::KvService>;

class FunctionCache {
 public:
  struct Copy {
    FunctionSetPtr functions = std::make_shared<const FunctionSet>();
    Version version = {};      // of api::kLibrariesKey; 0 if that is absent
    MonoTime settled_at = {};  // from then on, no loop of the cluster runs code that this copy lacks
  };
  using Done = absl::AnyInvocable<void(Result<Copy>)>;

  // Null if the lease is over. Renews a lease of which half is over, so that steady callers never wait.
  FunctionSetPtr leased(env::Loop& loop, const CatalogPtr& catalog);
  // Answers with a copy that has all changes that were committed before the call; without a catalog, inside the call.
  // Callers share their reads. Each connection must wait for its answer before it asks again.
  void read(env::Loop& loop, CatalogPtr catalog, Done done);
  // Notes Copy::settled_at of a version that this loop has written, so that the next change need not wait longer.
  void note_written(Version version, MonoTime settled_at) { written_ = {version, settled_at}; }

 private:
  struct Reader {
    CatalogPtr catalog;
    Done done;
  };

  void begin_round(env::Loop& loop);
  void ask(env::Loop& loop, MonoTime began, bool wants_value);
  Status take(env::Loop& loop, const api::Item& item);
  void end_round(env::Loop& loop, const Status& status);

  Copy copy_;
  std::pair<Version, MonoTime> written_;
  MonoTime leased_until_;
  std::vector<Reader> asking_;   // of the read that is under way; the first one's user reads
  std::vector<Reader> waiting_;  // for the next read
};

}  // namespace flux::server::resp
