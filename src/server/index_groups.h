// Asks the groups about one index, for a node.
//
// Belongs to one loop. Questions under way keep it alive.
#pragma once

#include <absl/functional/any_invocable.h>

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "index/group_reads.h"
#include "server/loop_services.h"

namespace flux::server {

class IndexGroups : public std::enable_shared_from_this<IndexGroups> {
 public:
  IndexGroups(env::Loop& loop, api::KvService& kv, api::AdminService& admin, api::IndexDefinition index)
      : loop_(loop), kv_(kv), admin_(admin), index_(std::move(index)) {}

  const api::IndexDefinition& index() const { return index_; }

  // Errors of all of these: kNotFound if the index was dropped; kTimeout if it is not built after some seconds.
  // They wait longer while the build of a derived index advances.
  using Done = absl::AnyInvocable<void(Result<index::GroupAnswer>)>;
  // Merges the answers of groups that together serve each key once.
  void look_up(const index::Lookup& lookup, Done done);
  // Returns a fault for each of the next unique values that two keys have.
  void find_repeated(const std::string& cursor, Done done);
  // Goes through the groups one by one, and then as find_repeated().
  void verify(std::string_view cursor, Done done);

 private:
  struct Round;
  void find_matches(const index::Lookup& lookup, Done done);
  void ask(const std::shared_ptr<Round>& round);
  void end_round(const std::shared_ptr<Round>& round);
  // The values before the cursor `end` that several keys seemed to have.
  struct Suspects {
    std::map<std::string, std::string> faults = {};  // by term
    std::string end;
  };
  void list_repeated(const std::string& cursor, std::optional<Suspects> before, Done done);

  env::Loop& loop_;
  api::KvService& kv_;
  api::AdminService& admin_;
  const api::IndexDefinition index_;
};

// Lets a lookup go on after a page of its matches. It keeps the statistics of that page, or any write would change all
// scores, and so move matches across the end of the page. REQUIRES: the page has a match.
void turn_page(index::Lookup& lookup, const index::GroupAnswer& page);

// The error for a search that has to wait, from the answer of the groups.
Status index_is_being_built(const index::GroupAnswer& answer);

}  // namespace flux::server
