// Tells systemd the state of the process, by the protocol of sd_notify(3). Without NOTIFY_SOCKET in the environment,
// these functions do nothing.
#pragma once

namespace flux::main {

// The process has loaded its data and opened its ports. A node may still lack a quorum: the other nodes may start only
// after this one has.
void notify_ready();
void notify_stopping();

}  // namespace flux::main
