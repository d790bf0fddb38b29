#include "types/etcd/leases.h"

#include "base/portion.h"

namespace flux::types::etcd {
namespace {

constexpr size_t kListedLeasesMax = 4'000;
constexpr size_t kListedKeyBytes = 256_KiB;
// A tick revokes no further lease after so many leases and keys.
constexpr size_t kExpiredMax = 1'000;

Name lease_name(int64_t id) { return std::move(Name(Tag::kLease).lease(id)); }
Name due_name(const LeaseInfo& lease) { return std::move(Name(Tag::kDue).number(lease.due).lease(lease.id)); }

}  // namespace

std::optional<LeaseInfo> Leases::find(int64_t id) const {
  std::string bytes;
  if (head_.leases == 0 || !parts_.get(lease_name(id).bytes(), bytes)) return std::nullopt;
  return parts_.decode<LeaseInfo>(bytes);
}

std::vector<LeaseInfo> Leases::list(std::optional<int64_t> after) const {
  const Name all(Tag::kLease);
  std::vector<LeaseInfo> leases;
  parts_.walk(after ? key_after(lease_name(*after).bytes()) : std::string(all.bytes()), key_after(all.bytes()),
              [&](std::string_view, std::string_view value) {
                leases.push_back(parts_.decode<LeaseInfo>(value));
                return leases.size() < portion(kListedLeasesMax);
              });
  return leases;
}

void Leases::add_keys(LeasePage& page, std::string_view from) const {
  const Name all = Name(Tag::kAttached).lease(page.lease.id);
  size_t bytes = 0;
  page.has_more = false;
  parts_.walk(Name(all).raw(from.substr(0, kKeyBytesMax + 1)).bytes(), key_after(all.bytes()),
              [&](std::string_view name, std::string_view) {
                if (bytes >= kListedKeyBytes) return page.has_more = true, false;
                page.keys.emplace_back(name.substr(all.bytes().size()));
                return bytes += name.size() + sizeof(std::string), true;
              });
}

// The present tick may be nearly over, so it does not count.
void Leases::store(LeaseInfo lease) {
  lease.due = head_.tick + kTicksInSecond * static_cast<uint64_t>(lease.seconds) + 1;
  parts_.put(lease_name(lease.id).bytes(), write_fields(lease));
  parts_.put(due_name(lease).bytes(), write_fields(lease.id));
}

void Leases::grant(int64_t id, int64_t seconds) {
  if (head_.leases++ == 0) head_.swept = head_.tick;
  store({.id = id, .seconds = seconds});
}

void Leases::renew(LeaseInfo lease) {
  parts_.erase(due_name(lease).bytes());
  store(lease);
}

bool Leases::has_key_outside(const LeaseInfo& lease, const std::vector<Range>& ranges) const {
  const Name all = Name(Tag::kAttached).lease(lease.id);
  auto range = ranges.begin();
  uint64_t keys = 0;
  bool has = false;
  parts_.walk(all.bytes(), key_after(all.bytes()), [&](std::string_view name, std::string_view) {
    while (range != ranges.end() && !range->contains(name.substr(all.bytes().size()))) ++range;
    has = range == ranges.end();
    return !has && ++keys <= kTouchedKeysMax;
  });
  return has;
}

bool Leases::fits_one_revision(const LeaseInfo& lease) const {
  if (head_.keys <= kTouchedKeysMax) return true;
  const Name all = Name(Tag::kAttached).lease(lease.id);
  uint64_t keys = 0;
  parts_.walk(all.bytes(), key_after(all.bytes()),
              [&](std::string_view, std::string_view) { return ++keys <= kTouchedKeysMax; });
  return keys <= kTouchedKeysMax;
}

uint64_t Leases::revoke(const LeaseInfo& lease) {
  uint64_t deleted = 0;
  std::string from;
  for (LeasePage page{.lease = lease, .has_more = true}; page.has_more; page.keys.clear()) {
    add_keys(page, from);
    for (const std::string& key : page.keys) {
      if (deleted == kTouchedKeysMax) return history_.end_revision(), deleted;
      deleted += history_.erase({key});
    }
    if (page.has_more) from = page.keys.back() + '\0';
  }
  history_.end_revision();
  parts_.erase(due_name(lease).bytes());
  parts_.erase(lease_name(lease.id).bytes());
  --head_.leases;
  return deleted;
}

void Leases::expire_some() {
  if (head_.leases == 0 || head_.swept >= head_.tick) return;
  std::vector<int64_t> due;
  parts_.walk(Name(Tag::kDue).number(head_.swept).bytes(), Name(Tag::kDue).number(head_.tick + 1).bytes(),
              [&](std::string_view, std::string_view id) {
                due.push_back(parts_.decode<int64_t>(id));
                return due.size() < kExpiredMax;
              });
  uint64_t work = 0;
  for (const int64_t id : due) {
    const std::optional<LeaseInfo> lease = find(id);
    if (!lease) return parts_.fail_as_damaged();
    work += 1 + revoke(*lease);
    if (work >= kExpiredMax) return;
  }
  head_.swept = head_.tick;
}

}  // namespace flux::types::etcd
