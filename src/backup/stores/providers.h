// How the providers of S3 differ.
#pragma once

#include <array>
#include <map>
#include <span>
#include <string>
#include <string_view>

namespace flux::backup {

// By their names in lower case.
using HttpHeaders = std::map<std::string, std::string>;

struct Provider {
  std::string_view name;
  std::array<std::string_view, 2> domains = {};  // of its endpoints
  // Its answers have this as the header Server, or have a header of this name.
  std::string_view server = {};
  std::string_view own_header = {};
  // These make a PUT fail if the object exists.
  std::array<std::string_view, 2> create_headers = {};
  bool needs_virtual_host = false;
  bool overwrites_if_versioned = false;  // it ignores `create_headers` in a bucket with versions
  bool announces_versions = true;        // the answer to a DELETE shows that the object is kept
  // The words of the signature. All headers of a request must begin with x-`header_word`.
  std::string_view algorithm_word = "aws";
  std::string_view header_word = "amz";
  std::string_view service = "s3";
};

// The first one is Amazon, whose rules most servers follow.
std::span<const Provider> providers();
// These return nullptr if there is none.
const Provider* provider_named(std::string_view name);
const Provider* provider_of_host(std::string_view host);
const Provider* provider_of_answer(const HttpHeaders& headers);

}  // namespace flux::backup
