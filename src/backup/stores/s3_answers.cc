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
    page.has_marker = page.next_token.empty();
    if (page.has_marker) page.next_token = page.keys.empty() ? root.child_value("NextMarker") : page.keys.back();
    if (page.next_token.empty()) return Status(ErrorCode::kIo, "the server does not say where its listing goes on");
  }
  return page;
}

S3Error parse_s3_error(std::string_view body) {
  pugi::xml_document document;
  pugi::xml_node root = root_of(document, body, "Error");
  if (root.empty()) root = document.child("ErrorResponse").child("Error");
  S3Error error{root.child_value("Code"), root.child_value("Message")};
  if (error.code.empty()) error.message = trimmed(body);
  return error;
}

bool says_versioning_is_on(std::string_view body) {
  pugi::xml_document document;
  return trimmed(root_of(document, body, "VersioningConfiguration").child_value("Status")) == "Enabled";
}

Result<TemporaryCredentials> parse_sts_answer(std::string_view body) {
  pugi::xml_document document;
  const pugi::xml_node node = root_of(document, body, "AssumeRoleWithWebIdentityResponse")
                                  .child("AssumeRoleWithWebIdentityResult")
                                  .child("Credentials");
  // The words go into headers.
  const Result<std::string> key = parse_token(node.child_value("AccessKeyId"));
  const Result<std::string> secret = parse_token(node.child_value("SecretAccessKey"));
  const Result<std::string> token = parse_token(node.child_value("SessionToken"));
  const Result<WallMillis> expiry = parse_date_time(trimmed(node.child_value("Expiration")));
  if (!key.ok() || !secret.ok() || !token.ok() || !expiry.ok()) {
    return Status(ErrorCode::kIo, "the answer has no credentials; check sts-endpoint");
  }
  return TemporaryCredentials{{*key, *secret, *token}, *expiry};
}

}  // namespace flux::backup
