// The files in which a node saves the links of its graphs (docs/formats/indexes.md). A missing, old or damaged file
// costs only time, so nothing is synced, and errors only reach the log.
//
// Thread-safe. All functions wait for the disk.
#pragma once

#include <set>
#include <string>
#include <string_view>

#include "api/index.h"
#include "env/fs.h"

namespace flux::node {

class LinkFiles {
 public:
  struct Name {
    GroupId group;
    api::IndexId index = 0;
    size_t place = 0;  // of the field
  };

  LinkFiles(env::Fs& fs, const std::string& data_dir) : fs_(fs), dir_(data_dir + "/search") {}

  // Empty if there are none.
  std::string load(const Name& name) const;
  // Does nothing if the disk is short.
  void save(const Name& name, std::string_view links) const;
  // Removes the files of the other indexes of the group.
  void keep_only(GroupId group, const std::set<api::IndexId>& indexes) const;

 private:
  std::string path_of(const Name& name) const;
  Status write(const std::string& path, std::string_view links) const;

  env::Fs& fs_;
  const std::string dir_;
};

}  // namespace flux::node
