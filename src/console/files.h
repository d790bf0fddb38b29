// The files of the web console.
#pragma once

#include <span>
#include <string_view>

namespace flux::console {

struct File {
  std::string_view name;
  std::string_view content_type;
  std::string_view plain;
  std::string_view gzipped;
};

std::span<const File> files();

}  // namespace flux::console
