#include "server/etcd/passwords.h"

#include <crypt.h>
#include <openssl/crypto.h>

#include "server/access/secret.h"

namespace flux::server::etcd {
namespace {

constexpr size_t kBcryptHashBytes = 60;
constexpr size_t kBcryptPasswordBytesMax = 72;

// Empty after an error. etcd writes "$2a$" for the algorithm that this library calls "$2b$".
std::string bcrypt(const std::string& password, std::string setting) {
  const char variant = std::exchange(setting[2], 'b');
  const auto data = std::make_unique<crypt_data>();
  const char* const hashed = crypt_rn(password.c_str(), setting.c_str(), data.get(), sizeof(*data));
  std::string hash = hashed != nullptr ? hashed : "";
  if (!hash.empty()) hash[2] = variant;
  return hash;
}

std::string new_bcrypt_setting(uint64_t cost, const std::function<uint64_t()>& entropy) {
  const std::array<uint64_t, 2> salt = {entropy(), entropy()};
  std::array<char, CRYPT_GENSALT_OUTPUT_SIZE> setting{};
  FLUX_CHECK(crypt_gensalt_rn("$2a$", cost, reinterpret_cast<const char*>(salt.data()), sizeof(salt), setting.data(),
                              setting.size()) != nullptr,
             "cost {}", cost);
  return setting.data();
}

bool is_password_of(const std::string& password, const std::string& hash) {
  if (!is_bcrypt_hash(hash)) return access::is_known_password(password, {&hash, 1});
  const std::string own = bcrypt(password.substr(0, kBcryptPasswordBytesMax), hash);
  return own.size() == hash.size() && CRYPTO_memcmp(own.data(), hash.data(), hash.size()) == 0 &&
         !password.contains('\0');
}

}  // namespace

bool is_bcrypt_hash(std::string_view hash) {
  const auto is_digit = [&](size_t at) { return hash[at] >= '0' && hash[at] <= '9'; };
  return hash.size() == kBcryptHashBytes && hash.starts_with("$2") && std::string_view("aby").contains(hash[2]) &&
         hash[3] == '$' && is_digit(4) && is_digit(5) && hash[6] == '$';
}

uint64_t bcrypt_cost_of(std::string_view hash) { return static_cast<uint64_t>((hash[4] - '0') * 10 + hash[5] - '0'); }

void Passwords::hash(ExchangePtr exchange, std::string password, bool allows_bcrypt,
                     std::function<void(std::string)> done) {
  // bcrypt would see only the beginning of the others.
  const bool fits = allows_bcrypt && password.size() < kBcryptPasswordBytesMax && !password.contains('\0');
  const std::string setting = fits ? new_bcrypt_setting(options_.tuning.bcrypt_cost, options_.entropy) : "";
  const auto result = std::make_shared<std::string>();
  const size_t bytes = password.size();
  add({std::move(exchange), bytes, nullptr,
       [=, password = std::move(password)] {
         *result = fits ? bcrypt(password, setting) : access::hash_password(password, {});
       },
       [result, done = std::move(done)] { done(*result); }});
}

void Passwords::check(ExchangePtr exchange, std::string password, std::string hash, std::function<void(bool)> done) {
  constexpr size_t kRememberedMax = 10'000;
  const std::string digest = access::sha256_hex(key_ + access::sha256_hex(hash) + password);
  const auto is_right = std::make_shared<bool>(true);
  const size_t bytes = password.size();
  // A remembered password waits for its turn, too. A guess would otherwise be known as wrong by the lack of an answer.
  add({std::move(exchange), bytes, [this, digest] { return right_.contains(digest); },
       [is_right, password = std::move(password), hash = std::move(hash)] {
         *is_right = is_password_of(password, hash);
       },
       [this, is_right, digest, done = std::move(done)] {
         if (right_.size() == kRememberedMax) right_.clear();
         if (*is_right) right_.insert(digest);
         done(*is_right);
       }});
}

void Passwords::add(Job job) {
  constexpr size_t kWaitingBytesMax = 32_MiB, kJobBytes = 2_KiB;
  job.bytes += kJobBytes;
  if (bytes_ + job.bytes > kWaitingBytesMax) return job.exchange->fail(errors::kTooManyRequests);
  bytes_ += job.bytes;
  jobs_.push_back(std::move(job));
  if (!std::exchange(is_working_, true)) go_on();
}

void Passwords::go_on() {
  while (!jobs_.empty()) {
    Job job = std::move(jobs_.front());
    jobs_.pop_front();
    bytes_ -= job.bytes;
    if (!job.exchange->is_open()) continue;
    if (job.is_needless && job.is_needless()) {
      job.done();
      continue;
    }
    return options_.hashing->submit(
        loop_, std::move(job.work), [] {}, lifetime_.guard([this, done = std::move(job.done)] { done(), go_on(); }));
  }
  is_working_ = false;
}

}  // namespace flux::server::etcd
