// Feeds any bytes to the RESP parser. Parsing ends, consumes as many bytes as it reports, and finds the same requests
// however the bytes arrive. The same bytes go to the parsers of RESTORE and FUNCTION.
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "base/glob.h"
#include "server/resp/parser.h"
#include "server/resp/scripts/function_dump.h"
#include "server/resp/scripts/function_set.h"

namespace {

using flux::server::resp::Parsed;
using flux::server::resp::Parser;

constexpr flux::server::resp::ParserLimits kLimits{
    .arguments_max = 64, .bulk_bytes_max = 1024, .skipped_length_max = 4096};

std::vector<std::string> arguments_of(const Parser& parser) {
  return {parser.arguments().begin(), parser.arguments().end()};
}

// Parses the same request again, after only a part of it had arrived.
void again_in_pieces(std::string_view request, size_t cut, const std::vector<std::string>& arguments) {
  Parser parser(kLimits);
  size_t consumed = 0;
  FLUX_CHECK(parser.parse(request.substr(0, cut), consumed) == Parsed::kIncomplete, "{} of {}", cut, request.size());
  FLUX_CHECK(consumed == 0);
  FLUX_CHECK(parser.parse(request, consumed) == Parsed::kRequest);
  FLUX_CHECK(consumed == request.size());
  FLUX_CHECK(arguments_of(parser) == arguments);
}

// Libraries that can be read are written as the same libraries.
void read_and_write_libraries(std::string_view bytes) {
  using namespace flux::server::resp;
  if (const flux::Result<std::vector<std::string>> codes = read_function_dump_body(bytes); codes.ok()) {
    const std::vector<std::string_view> views(codes->begin(), codes->end());
    FLUX_CHECK(read_function_dump(write_function_dump(views)).value() == *codes);
  }
  if (const flux::Result<FunctionSet> set = FunctionSet::decode(bytes, {}); set.ok()) {
    FLUX_CHECK(FunctionSet::decode(set->encode(), {}).value().includes(*set));
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  read_and_write_libraries(rest);
  Parser parser(kLimits);
  size_t consumed = 0;
  size_t cut = size;  // any value that depends on the input
  for (; !rest.empty(); rest.remove_prefix(consumed)) {
    const Parsed parsed = parser.parse(rest, consumed);
    if (parsed == Parsed::kIncomplete || parsed == Parsed::kError) break;
    FLUX_CHECK(consumed > 0);
    FLUX_CHECK(consumed <= rest.size());
    if (parsed != Parsed::kRequest) continue;
    cut = cut * 31 + consumed;
    again_in_pieces(rest.substr(0, consumed), cut % consumed, arguments_of(parser));
    if (parser.arguments().size() == 2) {
      static_cast<void>(flux::glob_match(parser.arguments()[0], parser.arguments()[1]));
    }
  }
  return 0;
}
