// The notes for an operator on a change of a setting or of a quota. Pure.
#pragma once

#include <string>

#include "api/survey.h"

namespace flux::node {

// From the answers of all nodes to SurveyRequest::trial. An error names a node that cannot take the change.
Result<std::string> note_on_setting(const api::SettingChange& change, const api::Survey& survey);
std::string note_on_quota(const api::QuotaUse& use);

}  // namespace flux::node
