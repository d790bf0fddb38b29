// Parses the XML with which S3 answers. The bytes may be anything.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "backup/stores/credentials.h"
#include "base/hlc.h"
#include "base/status.h"

namespace flux::backup {

struct S3Page {
  std::vector<std::string> keys;
  std::string next_token;  // empty on the last page
  // The token is a key, for the parameter `marker`. A server that lacks ListObjectsV2 answers so.
  bool has_marker = false;
};
// The answer to a listing. kIo if the bytes are none.
Result<S3Page> parse_s3_page(std::string_view body);

struct S3Error {
  std::string code;     // such as "NoSuchKey"; empty if the body is no error of S3
  std::string message;  // without a code: the body
};
// Also takes the errors of STS.
S3Error parse_s3_error(std::string_view body);

// Whether the bytes are an answer to GetBucketVersioning that says "Enabled".
bool says_versioning_is_on(std::string_view body);

struct TemporaryCredentials {
  Credentials credentials;
  WallMillis expiry;
};
// The answer to AssumeRoleWithWebIdentity. kIo if the bytes are none; the message repeats nothing of them.
Result<TemporaryCredentials> parse_sts_answer(std::string_view body);

}  // namespace flux::backup
