// A file in memory, of which only the pages that were read last stay there. Not thread-safe.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"

namespace flux::transfer {

class MappedFile {
 public:
  static Result<std::unique_ptr<MappedFile>> open(const std::string& path);
  MappedFile(const MappedFile&) = delete;
  ~MappedFile();

  std::string_view bytes() const { return {static_cast<const char*>(start_), size_}; }
  // Call it with the number of bytes that were looked at. Views stay valid.
  void note_read(size_t bytes);

 private:
  MappedFile(void* start, size_t size) : start_(start), size_(size) {}

  void* const start_;  // null if the file is empty
  const size_t size_;
  size_t resident_ = 0;
};

// kIo with the path and the reason in `errno`.
Status file_error(const std::string& path);

}  // namespace flux::transfer
