// Reads a file of bbolt (bolt_format.h), which may have any bytes. Errors are kCorruption.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <string_view>

#include "base/status.h"

namespace flux::transfer::bolt {

// Whether the file begins as a database does.
bool is_database(std::string_view file);

class Reader {
 public:
  // The bytes must outlive the reader.
  static Result<Reader> open(std::string_view file);

  bool has_bucket(std::string_view name) const { return buckets_.contains(name); }
  // Visits the pairs of a bucket in the order of their keys, until an error. A bucket that is missing has none.
  using Visit = absl::FunctionRef<Status(std::string_view key, std::string_view value)>;
  Status visit(std::string_view bucket, Visit visit) const;

 private:
  class Walk;
  Reader(std::string_view pages, uint64_t page_bytes) : pages_(pages), page_bytes_(page_bytes) {}

  std::string_view pages_;
  uint64_t page_bytes_;
  std::map<std::string_view, std::string_view> buckets_;
};

}  // namespace flux::transfer::bolt
