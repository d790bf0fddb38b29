// Feeds any bytes to all that reads a repository or the calls of a backup. A repository without encryption vouches for
// nothing, so the bytes also become the contents of a link, which is then listed, searched, verified and pruned.
#include "backup/chain_writer.h"
#include "backup/prune.h"
#include "backup/replay.h"
#include "backup/testing/memory_store.h"
#include "backup/verify.h"

namespace {

using namespace flux;
using namespace flux::backup;

template <typename T>
void one_spelling(std::string_view bytes) {
  const Result<T> value = read_fields<T>(bytes, "the input");
  if (value.ok()) FLUX_CHECK(write_fields(*value) == bytes);
}

void use_as_link(std::string_view bytes) {
  const auto store = std::make_shared<testing::MemoryStore>();
  FLUX_CHECK(Repository::create(*store, api::RepositoryId(1), std::nullopt).ok());
  const auto repository = Repository::open(store, std::nullopt, std::launch::deferred).value();
  FLUX_CHECK(!repository->sealer().unseal("name", std::string(bytes)).ok());
  FLUX_CHECK(repository->put(link_name(LinkNumber(1)), bytes).ok());
  const Inventory inventory = read_inventory(*repository).value();
  const Result<CutPlace> cut = find_cut(*repository, inventory, WallMillis(100), std::nullopt);
  if (cut.ok()) std::ignore = Replay::run(*repository, inventory, {.cut = cut->link}, {});
  std::ignore = verify(*repository, WorkspaceOptions());
  std::ignore = plan_prune(*repository, WallMillis(100), Millis(10));
  ChainWriter chain(*repository, inventory, {});
  if (!chain.progress().copying.empty()) chain.abandon_base();
  std::ignore = chain.add_entries(chain.begin_base({}).life, std::string(bytes));
}

}  // namespace

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer's name
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  one_spelling<api::BackupCall>(bytes);
  one_spelling<api::RestoreCall>(bytes);
  one_spelling<Link>(bytes);
  std::ignore = Sealer::open(bytes, std::nullopt);
  std::ignore = number_in(bytes);
  use_as_link(bytes);
  return 0;
}
