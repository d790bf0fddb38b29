// Makes and opens repositories, with their key files.
#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>

#include "backup/stores/as_owner.h"
#include "base/entropy.h"
#include "base/log.h"
#include "base/text_file.h"
#include "base/values.h"
#include "env/posix/fd.h"
#include "env/posix/posix_fs.h"
#include "main/backup.h"
#include "main/user_file.h"

namespace flux::main {
namespace {

// An editor or a secret store may change the line ends of a text. Other files are taken byte for byte.
Result<std::optional<std::string>> read_key_file(const std::string& path) {
  if (path.empty()) return std::optional<std::string>();
  const Result<std::string> bytes = read_user_file(path, 1_MiB);
  if (!bytes.ok()) return bytes.status().with("--key-file");
  const auto is_binary = [](char c) {
    return static_cast<unsigned char>(c) < ' ' && c != '\t' && c != '\r' && c != '\n';
  };
  const std::string text = decode_text_file(*bytes);
  std::string secret(std::ranges::any_of(text, is_binary) ? *bytes : trimmed(text));
  if (secret.empty()) return invalid_argument(fmt::format("--key-file: {} is empty", path));
  return std::optional(std::move(secret));
}

// A key that root makes in the directory of a service must be readable for that service.
env::Fd create_key_file(const std::filesystem::path& path) {
  constexpr int kNewFile = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC;
  if (const backup::AsOwner owner(path); owner.is_another_user()) {
    env::Fd file(::open((owner.folder() / path.filename()).c_str(), kNewFile, 0600));
    if (file.get() >= 0) return file;
  }
  return env::Fd(::open(path.c_str(), kNewFile, 0600));
}

// Returns false if the file exists.
Result<bool> make_key_file(const std::string& path) {
  if (::access(path.c_str(), F_OK) == 0) return false;
  FLUX_TRY(std::string text, backup::draw_secret());
  text += '\n';
  const env::Fd file = create_key_file(path);
  if (file.get() < 0 || ::write(file.get(), text.data(), text.size()) != std::ssize(text) || ::fsync(file.get()) != 0) {
    const Status failed = invalid_argument(fmt::format("--key-file: cannot write {}: {}", path, std::strerror(errno)));
    if (file.get() >= 0) ::unlink(path.c_str());
    return failed;
  }
  FLUX_RETURN_IF_ERROR(env::PosixFs().sync_dir(std::filesystem::absolute(path).parent_path()));
  return true;
}

// The key is not simply given to the repository's owner, because it may be meant to keep the data from that user.
void explain_owner_of_key(const std::string& key_file, const backup::Store& store) {
  constexpr std::string_view kScheme = "file:";
  struct stat key = {}, repository = {};
  if (::geteuid() != 0 || ::stat(key_file.c_str(), &key) != 0) return;
  if (key.st_uid != 0) say(fmt::format("The key belongs to the user {}, like its directory.", key.st_uid));
  const std::string place = store.shown();
  if (!place.starts_with(kScheme) || ::stat((place.substr(kScheme.size()) + "/config").c_str(), &repository) != 0)
    return;
  if (repository.st_uid == 0 || repository.st_uid == key.st_uid) return;
  log::warn("the user {0} owns the repository, but cannot read its key -> if an agent runs as that user: chown {0} {1}",
            repository.st_uid, key_file);
}

// A pipe can be read only once, so this returns the secret.
Result<std::optional<std::string>> make_repository(const BackupFlags& flags, backup::Store& store) {
  bool has_made_key = false;
  if (!flags.key_file.empty()) {
    FLUX_TRY(has_made_key, make_key_file(flags.key_file));
  }
  FLUX_TRY(std::optional<std::string> secret, read_key_file(flags.key_file));
  if (Status made = backup::Repository::create(store, api::RepositoryId(random_id()), secret); !made.ok()) {
    // After other errors the repository may exist.
    if (has_made_key && made.code() == ErrorCode::kAlreadyExists) ::unlink(flags.key_file.c_str());
    return made;
  }
  say(fmt::format("Made the repository {}{}.", store.shown(), secret ? "" : ", without encryption"));
  if (has_made_key) {
    say(fmt::format("Its key is in {}. Keep a copy elsewhere: no backup opens without it.", flags.key_file));
    explain_owner_of_key(flags.key_file, store);
  }
  return secret;
}

}  // namespace

Status init_repository(const BackupFlags& flags) {
  FLUX_TRY(const std::unique_ptr<backup::Store> store, backup::open_store(flags.repository));
  return make_repository(flags, *store).status();
}

Result<std::unique_ptr<backup::Repository>> open_repository(const BackupFlags& flags) {
  using enum backup::BadCredentials;
  const bool is_agent = flags.verb == BackupFlags::Verb::kRun;
  FLUX_TRY(const std::shared_ptr<backup::Store> store,
           backup::open_store(flags.repository, is_agent ? kMayPass : kAreRefused));
  const bool makes = flags.makes_repository && store->get("config").status().code() == ErrorCode::kNotFound;
  FLUX_TRY(const std::optional<std::string> secret,
           makes ? make_repository(flags, *store) : read_key_file(flags.key_file));
  return backup::Repository::open(store, secret);
}

}  // namespace flux::main
