#include "node/upkeep/parts.h"

namespace flux::node {

std::unique_ptr<UpkeepService> make_scrub_service(const UpkeepParts&) { return std::make_unique<UpkeepService>(); }

}  // namespace flux::node
