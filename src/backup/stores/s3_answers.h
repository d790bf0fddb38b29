// Parses the XML with which S3 answers. The bytes may be anything.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"

namespace flux::backup {

struct S3Page {
  std::vector<std::string> keys;
  std::string next_token;  // empty on the last page
};
// The answer to ListObjectsV2. kIo if the bytes are none.
Result<S3Page> parse_s3_page(std::string_view body);

struct S3Error {
  std::string code;     // such as "NoSuchKey"; empty if the body is no error of S3
  std::string message;  // without a code: the body
};
S3Error parse_s3_error(std::string_view body);

}  // namespace flux::backup
