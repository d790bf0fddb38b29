// The protobuf descriptors of one upstream, and the translation of its messages from and to JSON (the standard mapping
// of proto3: 64-bit numbers are strings, bytes are base64). Immutable and thread-safe.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"

namespace google::protobuf {
class FileDescriptorSet;
}

namespace flux::upstream {

struct Method {
  std::string request_type;  // full names
  std::string response_type;
  bool client_streams = false;
  bool server_streams = false;
};

// Methods by their short name.
using Service = std::map<std::string, Method, std::less<>>;

class Schema {
 public:
  static constexpr int kFilesMax = 256;
  static constexpr size_t kBytesMax = 4_MiB;  // of all files

  // The files may come in any order, and may be hostile. Those of the package google.protobuf may be left out: the
  // schema always uses libprotobuf's own. kInvalidArgument says what is wrong.
  static Result<std::shared_ptr<const Schema>> build(google::protobuf::FileDescriptorSet files);
  // The same for the output of `protoc --include_imports --descriptor_set_out`.
  static Result<std::shared_ptr<const Schema>> parse(const std::string& descriptor_set);
  virtual ~Schema() = default;

  // Null if no file has a service of this full name.
  virtual const Service* find_service(std::string_view name) const = 0;

  // REQUIRES: the method is of this schema. Errors: kInvalidArgument.
  virtual Result<std::string> request_from_json(const Method& method, std::string_view json) const = 0;
  // The JSON is one line of at most 32 MiB.
  virtual Result<std::string> response_to_json(const Method& method, std::string_view message) const = 0;
};

}  // namespace flux::upstream
