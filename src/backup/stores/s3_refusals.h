// Says what a refusal of S3 or of STS means for the caller.
#pragma once

#include <initializer_list>
#include <string_view>

#include "backup/stores/http_client.h"

namespace flux::backup {

// The codes are those of store.h. The messages are printable, and repeat none of `secrets`.
Status refusal_of_s3(HttpRequest::Method method, const HttpAnswer& answer,
                     std::initializer_list<std::string_view> secrets);
Status refusal_of_sts(const HttpAnswer& answer, std::initializer_list<std::string_view> secrets);

// Whether S3 no longer takes the temporary credentials of the request.
bool refuses_credentials(const HttpAnswer& answer);

}  // namespace flux::backup
