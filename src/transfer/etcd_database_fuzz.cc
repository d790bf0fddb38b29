// Feeds any bytes to the reader of etcd's database. The first two pages have checksums, so they are made here, and an
// input is the pages after them, of which the first is the root.
#include "base/codec.h"
#include "base/text.h"
#include "transfer/bolt_format.h"
#include "transfer/etcd_database.h"

namespace {

using namespace flux;
namespace bolt = transfer::bolt;

constexpr uint32_t kPageBytes = 1'024;

std::string file_with(std::string_view rest) {
  const uint64_t pages = 2 + (rest.size() + kPageBytes - 1) / kPageBytes;
  std::string meta;
  Encoder out(meta);
  out.u32(bolt::kMagic), out.u32(bolt::kVersion), out.u32(kPageBytes), out.u32(0);
  out.u64(2), out.u64(0), out.u64(0), out.u64(pages), out.u64(0);
  out.u64(fnv1a(meta));
  std::string page = std::string(bolt::kHeaderBytes, '\0') + meta;
  page.resize(kPageBytes);
  std::string file = page + page + std::string(rest);
  file.resize(pages * kPageBytes);
  return file;
}

void read(std::string_view file) {
  const Result<transfer::EtcdDatabase> database = transfer::EtcdDatabase::read(file);
  if (!database.ok()) return;
  const Status visited = database->visit_events([&](const types::etcd::DatedEvent& each) {
    FLUX_CHECK(each.at.revision >= 1 && each.at.revision <= database->revision() && !each.event.key.empty());
    return Status();
  });
  FLUX_CHECK(visited.ok(), "the file has passed its check, but then: {}", visited.message());
}

}  // namespace

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer names it
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  read(bytes);
  read(file_with(bytes));
  return 0;
}
