// Writes a new file of bbolt (bolt_format.h), bucket by bucket. It keeps one key for each page in memory.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "env/fs.h"

namespace flux::transfer::bolt {

class Writer {
 public:
  // The file must be empty, and outlive the writer.
  explicit Writer(env::File& file) : file_(file) {}

  // Adds a pair to the next bucket. REQUIRES: its keys ascend.
  Status add(std::string_view key, std::string_view value);
  Status end_bucket(std::string name);
  // Returns the size of the file.
  Result<uint64_t> finish();

 private:
  struct Element {
    std::string key;
    std::string value = {};  // in a leaf
    uint64_t child = 0;      // in a branch
  };
  using Elements = std::vector<Element>;

  Status end_leaf(uint32_t flags);
  // Returns the value that names the tree.
  Result<std::string> end_tree(uint32_t flags);
  // Returns the element of a branch that leads to the page.
  Result<Element> write_page(uint16_t kind, uint32_t flags, const Elements& elements);

  env::File& file_;
  uint64_t next_page_ = 3;  // after the two of the meta data, and the free list
  Elements leaf_;
  size_t leaf_bytes_ = 0;
  Elements leaves_;
  std::map<std::string, std::string> buckets_;
};

}  // namespace flux::transfer::bolt
