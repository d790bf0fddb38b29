// Joins the changes that one request has made to the same key, so that a version and a key name one change.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "api/feed.h"

namespace flux::client {

// A joined change leads from the key before the request to the key after it. It has the edits of all its commands, and
// their causes in Change::steps. A key that the request writes and then clears with a range becomes a deletion, so a
// kClear never concerns a key of its own version.
//
// The version of a step is its number among all changes of the request, from 1.
//
// `changes`: whole requests, by ascending version. The joined changes point into `texts`.
void join_repeated(std::vector<api::Change>& changes, std::deque<std::string>& texts);

// A request that writes a key after its deadline first notes the expiry. Such an expiry gets the version before that
// of the request, so that join_repeated() leaves it a change of its own. It stays as it is unless that version is later
// than `after`, through which the reader has all changes.
void set_expiries_apart(std::vector<api::Change>& changes, Version after);

}  // namespace flux::client
