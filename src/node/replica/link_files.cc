#include "node/replica/link_files.h"

#include <fmt/core.h>

#include <algorithm>
#include <tuple>

#include "base/log.h"
#include "base/portion.h"

namespace flux::node {
namespace {

constexpr uint64_t kLinkFileBytesMax = uint64_t{64} << 30;
// The log and the snapshots need the disk more.
constexpr size_t kFreeBesideLinks = 256_MiB;

std::string start_of_names(GroupId group, api::IndexId index) { return fmt::format("{}-{}-", group.value(), index); }

}  // namespace

std::string LinkFiles::path_of(const Name& name) const {
  return fmt::format("{}/{}{}.links", dir_, start_of_names(name.group, name.index), name.place);
}

std::string LinkFiles::load(const Name& name) const {
  Result<std::string> links = env::read_file(fs_, path_of(name), kLinkFileBytesMax);
  if (!links.ok() && links.status().code() != ErrorCode::kNotFound)
    log::warn("group {}: {} -> the vectors are linked anew", name.group, links.status().to_string());
  return links.ok() ? *std::move(links) : std::string();
}

void LinkFiles::save(const Name& name, std::string_view links) const {
  const std::string path = path_of(name), draft = path + ".tmp";
  std::ignore = fs_.remove(draft);
  Status status = write(draft, links);
  if (status.ok()) status = fs_.rename(draft, path);
  if (status.ok()) return;
  std::ignore = fs_.remove(draft);
  log::warn("group {}: {} -> the next start links more vectors", name.group, status.to_string());
}

Status LinkFiles::write(const std::string& path, std::string_view links) const {
  FLUX_RETURN_IF_ERROR(fs_.create_dirs(dir_));
  FLUX_TRY(const uint64_t free, fs_.free_bytes(dir_));
  if (free < 4 * links.size() + portion(kFreeBesideLinks))
    return {ErrorCode::kNoSpace, "the disk is too short for the links of a graph"};
  FLUX_TRY(const std::unique_ptr<env::File> file, fs_.open(path, env::OpenMode::kCreate));
  return file->write_at(0, links);
}

void LinkFiles::keep_only(GroupId group, const std::set<api::IndexId>& indexes) const {
  const Result<std::vector<std::string>> names = fs_.list(dir_);
  if (!names.ok()) return;
  for (const std::string& name : *names) {
    const auto has_it = [&](api::IndexId index) { return name.starts_with(start_of_names(group, index)); };
    if (name.starts_with(fmt::format("{}-", group.value())) && std::ranges::none_of(indexes, has_it))
      std::ignore = fs_.remove(dir_ + "/" + name);
  }
}

}  // namespace flux::node
