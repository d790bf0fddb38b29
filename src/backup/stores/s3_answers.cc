#include "backup/stores/s3_answers.h"

#include <pugixml.hpp>

#include "base/values.h"

namespace flux::backup {
namespace {

// Returns an empty node unless the body is XML with that root.
pugi::xml_node root_of(pugi::xml_document& document, std::string_view body, const char* name) {
  if (!document.load_buffer(body.data(), body.size(), pugi::parse_default, pugi::encoding_utf8)) return {};
  return document.child(name);
}

}  // namespace

Result<S3Page> parse_s3_page(std::string_view body) {
  pugi::xml_document document;
  const pugi::xml_node root = root_of(document, body, "ListBucketResult");
  if (root.empty()) return Status(ErrorCode::kIo, "the answer is no listing of S3; check the endpoint");
  S3Page page;
  for (const pugi::xml_node object : root.children("Contents")) page.keys.emplace_back(object.child_value("Key"));
  if (root.child("IsTruncated").text().as_bool()) {
    page.next_token = root.child_value("NextContinuationToken");
    if (page.next_token.empty()) return Status(ErrorCode::kIo, "the server does not support ListObjectsV2");
  }
  return page;
}

S3Error parse_s3_error(std::string_view body) {
  pugi::xml_document document;
  const pugi::xml_node root = root_of(document, body, "Error");
  S3Error error{root.child_value("Code"), root.child_value("Message")};
  if (error.code.empty()) error.message = trimmed(body);
  return error;
}

}  // namespace flux::backup
