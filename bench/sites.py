"""Clusters whose nodes are far apart: every link between two nodes passes a relay (relay.cc)."""
import contextlib
import importlib
import subprocess
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

# These modules have no type annotations. The first one makes the second known.
systems = importlib.import_module("systems")
clusters = importlib.import_module("cluster")

Self = TypeVar("Self", bound="DistantNodes")


@contextlib.contextmanager
def relayed(rtt: float, port: int) -> Iterator[int]:
    """Yields the port at which `port` is `rtt` seconds away."""
    if rtt == 0:
        yield port
        return
    (front,) = clusters.free_ports(1)
    command = [clusters.BIN / "relay", str(round(rtt * 1e6)), f"{front}:{port}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as relay:
        try:
            assert relay.stdout is not None and relay.stdout.readline()
            yield front
        finally:
            relay.kill()


class DistantNodes(contextlib.ExitStack):
    """A cluster whose nodes are all `rtt` seconds apart."""

    def __init__(self, rtt: float, voters: int = 1, flags: Sequence[str] = (), engine: str = "memory") -> None:
        super().__init__()
        self.rtt = rtt
        self.cluster = clusters.Cluster(voters, engine, flags)
        self.first = self.cluster.nodes[0]
        self.ctl: Callable[..., str] = self.cluster.ctl

    def __enter__(self: Self) -> Self:
        members = ",".join(f"{node.name}={self.place(node)}" for node in self.cluster.nodes)
        self.cluster.founders = ["--initial-cluster", members]
        self.enter_context(self.cluster)
        return self

    def place(self, node: Any) -> str:
        address = f"127.0.0.1:{self.enter_context(relayed(self.rtt, node.peer))}"
        node.extra = ["--advertise-peer", address]
        return address

    def join(self, role: str, *flags: str) -> Any:
        node = clusters.Node(self.cluster, f"n{len(self.cluster.nodes) + 1}")
        self.ctl("node", "add", f"{node.name}={self.place(node)}", "--role", role)
        node.founds = False
        node.extra += ["--join", f"127.0.0.1:{self.first.peer}", *flags]
        self.cluster.nodes.append(node.start())
        return node
