#include "server/wire/visible_keys.h"

#include <memory>
#include <utility>
#include <vector>

#include "acl/commands.h"
#include "api/limits.h"
#include "api/slot.h"

namespace flux::server::wire {
namespace {

constexpr int kRandomDrawsMax = 100;

struct Listing {
  api::KvService& kv;
  access::AccountPtr account;
  std::string database;
  api::ReadRequest request;  // its scan points into `start` and `end`
  api::ReadDone done;
  std::string start = {};
  std::string end = {};
  size_t keys_max = 1;
  int draws = 0;

  std::vector<api::Item> visible(std::span<const api::Item> items) const {
    static const acl::CommandId kCommands[] = {acl::find_command("scan"), acl::find_command("keys"),
                                               acl::find_command("randomkey")};
    std::vector<api::Item> shown;
    for (const api::Item& item : items) {
      const auto may_see = [&](acl::CommandId command) {
        return account->user.may(
            {.command = command, .database = database, .keys = {&item.key, 1}, .access = acl::kReads});
      };
      if (shown.size() < keys_max && std::ranges::any_of(kCommands, may_see)) shown.push_back(item);
    }
    return shown;
  }
};

// The start of the slot of an encoded key. Empty in a range keyspace.
std::string slot_before(api::KeyspaceRef keyspace, std::string_view encoded) {
  const bool has_slots = keyspace.kind == api::KeyspaceKind::kHash;
  return std::string(encoded.substr(0, has_slots ? encoded.size() - api::decoded_key(encoded).size() : 0));
}

void list_on(const std::shared_ptr<Listing>& listing) {
  listing->kv.read(listing->request, [listing](api::ReadReply reply) {
    if (!reply.status.ok()) return listing->done(reply);
    const bool has_found = !reply.items.empty();
    const std::vector<api::Item> shown = listing->visible(reply.items);
    reply.items = shown;
    auto* const scan = std::get_if<api::ScanRequest>(&listing->request.what);
    if (scan == nullptr) {
      return has_found && shown.empty() && ++listing->draws < kRandomDrawsMax ? list_on(listing) : listing->done(reply);
    }
    if (reply.scan_resume.empty() && shown.size() < listing->keys_max) return listing->done(reply);
    const api::KeyspaceRef keyspace = listing->request.keyspace;
    const std::string resume =
        shown.empty() ? slot_before(keyspace, reply.scan_resume) : api::encoded_key(keyspace, shown.back().key) + '\0';
    if (resume > listing->start) {
      reply.scan_resume = resume;
      return listing->done(reply);
    }
    scan->start = listing->start = reply.scan_resume;
    scan->keys_max = api::kScanKeysMax;
    list_on(listing);
  });
}

}  // namespace

void read_visible_keys(api::KvService& kv, access::AccountPtr account, const api::ReadRequest& request,
                       std::string database, api::ReadDone done) {
  const auto listing = std::make_shared<Listing>(Listing{
      .kv = kv,
      .account = std::move(account),
      .database = std::move(database),
      .request = {.what = request.what, .keyspace = request.keyspace, .consistency = api::Consistency::kLinearizable},
      .done = std::move(done)});
  if (auto* const scan = std::get_if<api::ScanRequest>(&listing->request.what)) {
    scan->start = listing->start = scan->start;
    scan->end = listing->end = scan->end;
    listing->keys_max = std::max<size_t>(scan->keys_max, 1);
  }
  list_on(listing);
}

}  // namespace flux::server::wire
