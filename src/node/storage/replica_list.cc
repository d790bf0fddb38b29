#include "node/storage/replica_list.h"

#include "node/storage/sealed.h"

namespace flux::node {
namespace {

constexpr std::string_view kMagic = "FLUXREPL";
constexpr std::string_view kName = "replicas";
constexpr uint64_t kListBytesMax = 4_MiB;

}  // namespace

std::string encode_replicas(const std::map<GroupId, ReplicaRecord>& records) {
  return seal(kMagic, write_fields(records));
}

Result<std::map<GroupId, ReplicaRecord>> decode_replicas(std::string_view bytes) {
  FLUX_TRY(const std::string_view body, unseal(kMagic, bytes, "the file of replicas"));
  return read_fields<std::map<GroupId, ReplicaRecord>>(body, "the file of replicas");
}

Result<ReplicaList> ReplicaList::open(env::Fs& fs, const std::string& data_dir) {
  ReplicaList replicas(fs, data_dir);
  const std::string path = data_dir + "/" + std::string(kName);
  FLUX_TRY(const bool exists, fs.exists(path));
  if (!exists) return replicas;
  FLUX_TRY(const std::string bytes, env::read_file(fs, path, kListBytesMax));
  FLUX_TRY(replicas.records_, decode_replicas(bytes));
  return replicas;
}

const ReplicaRecord* ReplicaList::find(GroupId group) const {
  const auto found = records_.find(group);
  return found == records_.end() ? nullptr : &found->second;
}

Status ReplicaList::put(GroupId group, ReplicaRecord record) {
  std::map<GroupId, ReplicaRecord> next = records_;
  next[group] = std::move(record);
  FLUX_RETURN_IF_ERROR(env::write_file_atomically(*fs_, data_dir_, std::string(kName), encode_replicas(next)));
  records_ = std::move(next);
  return {};
}

}  // namespace flux::node
