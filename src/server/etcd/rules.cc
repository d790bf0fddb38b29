//   token  the user's name | . | the end of its time, in ms | . | HMAC-SHA-256 of both and of the password's hash
//
// The name and the signature are hexadecimal.
#include "server/etcd/rules.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_cat.h>
#include <openssl/crypto.h>
#include <openssl/hmac.h>

#include "base/text.h"

namespace flux::server::etcd {
namespace {

std::string signed_token(const Rules& rules, const std::string& user, int64_t until) {
  const std::string claim = absl::StrCat(absl::BytesToHexString(user), ".", until, ".");
  const std::string text = claim + rules.users.at(user).hash;
  std::array<unsigned char, 32> mac{};
  HMAC(EVP_sha256(), rules.secret.data(), static_cast<int>(rules.secret.size()),
       reinterpret_cast<const unsigned char*>(text.data()), text.size(), mac.data(), nullptr);
  return claim + absl::BytesToHexString({reinterpret_cast<const char*>(mac.data()), mac.size()});
}

std::vector<Interval> joined(std::vector<Interval> intervals) {
  std::ranges::sort(intervals, {}, &Interval::start);
  std::vector<Interval> all;
  for (Interval& each : intervals) {
    const bool touches = !all.empty() && (all.back().end.empty() || each.start <= all.back().end);
    touches ? all.back().extend(each) : all.push_back(std::move(each));
  }
  return all;
}

}  // namespace

std::string Rules::make_token(const Token& token) const {
  return signed_token(*this, token.user, static_cast<int64_t>(token.until.value()));
}

std::optional<Token> Rules::read_token(std::string_view token) const {
  const size_t first = token.find('.'), second = token.rfind('.');
  if (first == second || first % 2 != 0 || token.find_first_not_of("0123456789abcdef") != first) return std::nullopt;
  std::string user = absl::HexStringToBytes({token.data(), first});
  const std::optional<int64_t> until = parse_integer(token.substr(first + 1, second - first - 1));
  if (!until || *until < 0 || !users.contains(user)) return std::nullopt;
  const std::string right = signed_token(*this, user, *until);
  const bool holds = right.size() == token.size() && CRYPTO_memcmp(right.data(), token.data(), right.size()) == 0;
  return holds ? std::optional(Token{std::move(user), WallMillis(static_cast<uint64_t>(*until))}) : std::nullopt;
}

Rights Rights::of_user(const Rules& rules, const std::string& name) {
  Rights rights(false);
  rights.user_ = name;
  if (const auto user = rules.users.find(name); user != rules.users.end()) rights.roles_ = user->second.roles;
  rights.is_root_ = rights.has_role(kRoot);
  for (const Use use : {Use::kRead, Use::kWrite}) {
    std::vector<Interval> intervals;
    for (const auto& [role, permissions] : rules.roles) {
      if (!rights.has_role(role)) continue;
      for (const Permission& each : permissions) {
        if (each.use == use || each.use == Use::kBoth) intervals.push_back(Interval::of({each.key, each.end}));
      }
    }
    std::erase_if(intervals, std::mem_fn(&Interval::is_empty));
    rights.allowed_[static_cast<size_t>(use)] = joined(std::move(intervals));
  }
  return rights;
}

bool Rights::allows(Use use, types::etcd::Range range) const {
  if (is_root_) return true;
  if (use == Use::kBoth) return allows(Use::kRead, range) && allows(Use::kWrite, range);
  const Interval wanted = Interval::of(range);
  const std::vector<Interval>& allowed = allowed_[static_cast<size_t>(use)];
  const auto after = std::ranges::upper_bound(allowed, wanted.start, {}, &Interval::start);
  return after != allowed.begin() && std::prev(after)->covers(wanted);
}

std::optional<std::vector<types::etcd::Range>> Rights::writable() const {
  if (is_root_) return std::nullopt;
  std::vector<types::etcd::Range> ranges;
  for (const Interval& each : allowed_[static_cast<size_t>(Use::kWrite)]) ranges.push_back(each.range());
  return ranges;
}

}  // namespace flux::server::etcd
