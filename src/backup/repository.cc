#include "backup/repository.h"

#include <fmt/core.h>

#include <charconv>
#include <deque>

namespace flux::backup {
namespace {

const std::string kConfigName = "config";
// A directory, and a page of S3, has about this many links.
constexpr uint64_t kLinksPerFolder = 1'000;

// At 30 ms for a request, these stay below the 5,500 reads in a second that S3 serves for one prefix.
constexpr uint64_t kWindowLinksMax = 128;
constexpr uint64_t kWindowBytesMax = 16_MiB;

// The size of the entries that were stored from one state to the other. UINT64_MAX: a new base hides it.
uint64_t log_bytes_between(const Progress& before, const Progress& after) {
  if (before.tails.size() != after.tails.size()) return UINT64_MAX;
  uint64_t bytes = 0;
  for (const auto& [life, tail] : after.tails) {
    const auto old = before.tails.find(life);
    const bool goes_on = old != before.tails.end() && old->second.lineage == tail.lineage &&
                         old->second.base_time == tail.base_time && old->second.log_bytes <= tail.log_bytes;
    if (!goes_on) return UINT64_MAX;
    bytes += tail.log_bytes - old->second.log_bytes;
  }
  return bytes;
}

template <typename T>
std::optional<T> take_digits(std::string_view text) {
  T number{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc() && end == text.data() + text.size() ? std::optional(number) : std::nullopt;
}

}  // namespace

std::string link_name(LinkNumber number) {
  return fmt::format("log/{:09}/{:012}", number.value() / kLinksPerFolder, number.value());
}
std::string start_name(LinkNumber cut) { return fmt::format("start/{:012}", cut.value()); }
std::string last_cut_name(LinkNumber cut) { return fmt::format("last/{:012}", cut.value()); }
std::string base_folder(const Base& base) {
  return fmt::format("base/{:012}-{}-{:016x}/", base.began.value(), base.life.group.value(), base.id);
}
std::string piece_name(const Base& base, uint64_t offset) { return fmt::format("{}{:016}", base_folder(base), offset); }

std::optional<uint64_t> number_in(std::string_view name) {
  const std::string_view digits = name.substr(name.rfind('/') + 1);
  return digits.size() == 12 || digits.size() == 16 ? take_digits<uint64_t>(digits) : std::nullopt;
}

Status Repository::create(Store& store, api::RepositoryId id, const std::optional<std::string>& secret) {
  const Result<std::string> present = store.get(kConfigName);
  if (present.ok()) return {ErrorCode::kAlreadyExists, fmt::format("{} is a repository already", store.shown())};
  if (present.status().code() != ErrorCode::kNotFound) return present.status();
  for (const std::string folder : {"log/", "base/"}) {
    FLUX_TRY(const std::vector<std::string> names, store.list(folder, ""));
    if (names.empty()) continue;
    return {ErrorCode::kPrecondition, fmt::format("{} has {} and other objects of a backup, but has lost '{}'",
                                                  store.shown(), names.front(), kConfigName)};
  }
  const std::string probe = fmt::format("probe-{:016x}", id.value());
  if (Status first = store.put(probe, "1"); !first.ok() && first.code() != ErrorCode::kAlreadyExists) return first;
  Status second = store.put(probe, "2");
  // Without the right to delete, only pruning fails.
  std::ignore = store.remove(probe);
  if (second.ok()) {
    return {ErrorCode::kUnsupported,
            fmt::format("{} ignores 'If-None-Match', so two agents could destroy a backup", store.shown())};
  }
  if (second.code() != ErrorCode::kAlreadyExists) return second;
  FLUX_TRY(const std::string config, Sealer::make_config(id, secret));
  Status stored = store.put(kConfigName, config);
  if (stored.code() != ErrorCode::kAlreadyExists) return stored;
  FLUX_TRY(const std::string winner, store.get(kConfigName));
  return winner == config ? Status() : stored;
}

Result<std::unique_ptr<Repository>> Repository::open(std::shared_ptr<Store> store,
                                                     const std::optional<std::string>& secret, std::launch launch) {
  const Result<std::string> config = store->get(kConfigName);
  if (config.status().code() == ErrorCode::kNotFound) {
    return Status(ErrorCode::kNotFound, fmt::format("{} is no repository: it has no object '{}'; 'fluxkv backup init' "
                                                    "makes one",
                                                    store->shown(), kConfigName));
  }
  if (!config.ok()) return config.status();
  Result<Sealer> sealer = Sealer::open(*config, secret);
  if (sealer.status().code() == ErrorCode::kUnauthenticated) return sealer.status();
  if (!sealer.ok()) return sealer.status().with("object " + kConfigName);
  return std::unique_ptr<Repository>(new Repository(std::move(store), *config, std::move(sealer).value(), launch));
}

Status Repository::check_config() const {
  const Result<std::string> present = store_->get(kConfigName);
  if (!present.ok() && present.status().code() != ErrorCode::kNotFound) return present.status();
  if (present.ok() && *present == config_) return {};
  return {ErrorCode::kCorruption,
          fmt::format("object {} {}", kConfigName, present.ok() ? "has changed" : "is missing")};
}

Status Repository::put_config_back() const {
  Status stored = store_->put(kConfigName, config_);
  if (stored.code() != ErrorCode::kAlreadyExists) return stored;
  Status found = check_config();
  if (!is_damage(found)) return found;
  return {ErrorCode::kAlreadyExists,
          fmt::format("{} is damaged, or is another repository now: {}", store_->shown(), found.message())};
}

Status Repository::put(const std::string& name, std::string_view contents) const {
  FLUX_TRY(const std::string object, sealer_.seal(name, contents));
  Status status = store_->put(name, object);
  return status.code() == ErrorCode::kAlreadyExists ? Status() : status;
}

Result<std::string> Repository::get(const std::string& name, std::string* fingerprint) const {
  Result<std::string> object = store_->get(name);
  const ErrorCode code = object.status().code();
  if (code == ErrorCode::kNotFound || code == ErrorCode::kTooLarge) {
    return Status(ErrorCode::kCorruption,
                  fmt::format("object {} is {}", name, code == ErrorCode::kNotFound ? "missing" : "too large"));
  }
  if (!object.ok()) return object;
  if (fingerprint != nullptr) *fingerprint = fingerprint_of(*object);
  Result<std::string> contents = sealer_.unseal(name, std::move(object).value());
  if (contents.ok()) return contents;
  return Status(ErrorCode::kCorruption, fmt::format("object {}: {}", name, contents.status().message()));
}

Result<Repository::StoredLink> Repository::link(LinkNumber number) const {
  const std::string name = link_name(number);
  std::string fingerprint;
  FLUX_TRY(const std::string contents, get(name, &fingerprint));
  FLUX_TRY(Link read, read_fields<Link>(contents, "object " + name));
  return StoredLink{std::move(read), std::move(fingerprint)};
}

// A week has more than half a million links, so this jumps over pages.
Result<LinkNumber> Repository::newest_link() const {
  LinkNumber known;
  bool has_overshot = false;
  for (uint64_t jump = 0;;) {
    std::string after = link_name(known + jump);
    std::optional<uint64_t> found;
    while (!found) {
      FLUX_TRY(const std::vector<std::string> names, store_->list("log/", after));
      if (names.empty()) break;
      for (const std::string& name : names) {
        const std::optional<uint64_t> number = number_in(name);
        if (number && name == link_name(LinkNumber(*number))) found = number;
      }
      after = names.back();
    }
    if (!found && jump == 0) return known;
    if (found) known = LinkNumber(*found);
    has_overshot = has_overshot || !found;
    jump = !has_overshot ? 2 * jump + kLinksPerFolder : jump > kLinksPerFolder ? jump / 2 : 0;
  }
}

// A link of one second is small, so many must be under way at once. But any link may have megabytes. So the last link
// of a window is read first, and tells how much log the window has.
Status Repository::for_each_link(LinkNumber first, LinkNumber last,
                                 absl::FunctionRef<Status(LinkNumber, Result<StoredLink>)> visit) const {
  if (last < first) return {};
  const auto fetch = [this](LinkNumber number) { return std::async(launch_, [this, number] { return link(number); }); };
  // Invariant: the window has the links from `next` to `end`, and `ending` brings its last one.
  LinkNumber next = first, end = first;
  std::future<Result<StoredLink>> ending = fetch(end);
  for (std::optional<Progress> before; next <= last;) {
    Result<StoredLink> end_link = ending.get();
    const uint64_t size = end.value() + 1 - next.value();
    const uint64_t bytes = before && end_link.ok() ? log_bytes_between(*before, end_link->progress) : UINT64_MAX;
    if (size > 1 && bytes > kWindowBytesMax) {
      ending = fetch(end = next + (size / 2 - 1));
      continue;
    }
    std::deque<std::future<Result<StoredLink>>> window;
    for (LinkNumber number = next; number < end; number = number + 1) window.push_back(fetch(number));
    before = end_link.ok() ? std::optional(end_link->progress) : std::nullopt;
    end = std::min(last, end + (bytes <= kWindowBytesMax / 2 ? std::min(2 * size, kWindowLinksMax) : size));
    if (next + size <= last) ending = fetch(end);
    for (; !window.empty(); window.pop_front(), next = next + 1)
      FLUX_RETURN_IF_ERROR(visit(next, window.front().get()));
    FLUX_RETURN_IF_ERROR(visit(next, std::move(end_link)));
    next = next + 1;
  }
  return {};
}

Status Repository::for_each_name(const std::string& folder, absl::FunctionRef<Status(const std::string&)> visit) const {
  for (std::string after;;) {
    FLUX_TRY(const std::vector<std::string> names, store_->list(folder, after));
    if (names.empty()) return {};
    for (const std::string& name : names) FLUX_RETURN_IF_ERROR(visit(name));
    after = names.back();
  }
}

}  // namespace flux::backup
