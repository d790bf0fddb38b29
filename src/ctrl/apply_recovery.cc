// The command that ends a recovery.
#include "ctrl/transition.h"

namespace flux::ctrl {

Status on(Transition&, const Recover&) { return {ErrorCode::kUnsupported, "no recovery"}; }

}  // namespace flux::ctrl
