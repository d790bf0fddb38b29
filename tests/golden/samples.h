// One value of each command, message and small file, encoded by this build. Neighbouring fields have different values,
// so that a change of their order shows.
#pragma once

#include <map>
#include <string>

namespace flux::golden {

using Samples = std::map<std::string, std::string>;  // name -> bytes

Samples samples_of_version_1();
Samples samples_of_version_2();
Samples samples_of_version_3();

// The commands of src/types, their answers, and what they store. Part of version 2.
Samples samples_of_types();

}  // namespace flux::golden
