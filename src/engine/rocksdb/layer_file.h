// The file in which a layer is written before RocksDB ingests it, by giving it a second name.
#pragma once

#include <rocksdb/file_system.h>

#include <memory>
#include <string>

namespace flux::engine {

inline std::string layer_file_path(const std::string& dir) { return dir + "/layer.part"; }

// If RocksDB cannot sync its manifest during an ingestion, it deletes the new table, although the manifest may name
// it. The database would not open again. This file system leaves the table to RocksDB's later search for unused files.
class LayerFileKeeper final : public rocksdb::FileSystemWrapper {
 public:
  LayerFileKeeper(const std::shared_ptr<rocksdb::FileSystem>& disk, const std::string& dir)
      : FileSystemWrapper(disk), layer_(layer_file_path(dir)) {}
  const char* Name() const override { return "LayerFileKeeper"; }

  rocksdb::IOStatus DeleteFile(const std::string& path, const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override {
    bool is_layer = false;
    if (path != layer_) AreFilesSame(path, layer_, options, &is_layer, debug).PermitUncheckedError();
    return is_layer ? rocksdb::IOStatus::OK() : FileSystemWrapper::DeleteFile(path, options, debug);
  }

 private:
  const std::string layer_;
};

}  // namespace flux::engine
