// Commands about the comparison of replicas.
#include "ctrl/transition.h"

namespace flux::ctrl {

Status on(Transition&, const SetScrub&) { return {ErrorCode::kUnsupported, "no scrubs"}; }
Status on(Transition&, const RequestScrub&) { return {ErrorCode::kUnsupported, "no scrubs"}; }
Status on(Transition&, const ReportScrub&) { return {ErrorCode::kUnsupported, "no scrubs"}; }
Status on(Transition&, const TrustReplica&) { return {ErrorCode::kUnsupported, "no scrubs"}; }
Status on(Transition&, const ReportRepair&) { return {ErrorCode::kUnsupported, "no scrubs"}; }

}  // namespace flux::ctrl
