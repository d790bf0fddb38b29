// The index of a run, on hashes with the fields `city`, `age` and `mail`. The last one may be unique.
#pragma once

#include "actors/resp_connection.h"

namespace flux::sim {

inline constexpr const char* kPeople = "people";
inline constexpr const char* kPersonPrefix = "p:";

// Reports two keys with the same mail, if that field is unique.
void check_unique_mails(Actor& actor, RespConnection& connection);

}  // namespace flux::sim
