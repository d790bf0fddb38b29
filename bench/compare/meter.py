"""Takes the cost of some work from the operating system. No figure comes from a server's own counters."""
import dataclasses
import os
import pathlib
import re
import resource
import threading
import time
from collections.abc import Callable

from .container import CONTAINER
from .resp import Refused
from .servers import Server

MIB = 1 << 20
PROBE_SECONDS = 0.005


@dataclasses.dataclass(frozen=True)
class Measure:
    title: str
    floor: float  # a smaller figure counts as this one, since noise or a fixed cost would decide its ratio
    unit: str
    adds_up: bool = True  # twice the work doubles it


MEASURES = {"cpu": Measure("CPU time", 0.3, " ms"),
            "memory": Measure("Growth of the peak of resident memory", 8, " MiB", adds_up=False),
            "syncs": Measure("Syncs", 2, ""),
            "written": Measure("Bytes written to files", 32, " KiB"),
            "sent": Measure("Bytes sent", 32, " KiB"),
            "wait": Measure("A bystander's longest wait", 10, " ms", adds_up=False)}
Figures = dict[str, float]  # by the names of MEASURES; of several nodes, the mean


def number_after(name: str, text: str) -> int:
    found = re.search(rf"{name}:\s*(\d+)", text)
    assert found, name
    return int(found[1])


def cpu_seconds(server: Server) -> float:
    """Includes threads and children that have ended."""
    total = 0.0
    for pid in server.pids:
        children = server.read(pid, "stat").rsplit(")", 1)[1].split()[13:15]
        clock_of_process = (~pid << 3) | 2
        total += time.clock_gettime(clock_of_process) + sum(map(int, children)) / os.sysconf("SC_CLK_TCK")
    return total


def settle(server: Server) -> None:
    """Waits until the server has done what it had put off."""
    for _ in range(500):
        before = cpu_seconds(server)
        time.sleep(PROBE_SECONDS)
        if cpu_seconds(server) - before < PROBE_SECONDS / 10 * len(server.pids):
            return


def totals(server: Server) -> Figures:
    tools = resource.getrusage(resource.RUSAGE_CHILDREN)
    written = sum(number_after("wchar", server.read(pid, "io")) for pid in server.pids)
    if not server.cluster:  # the peers reply with write(), which the kernel counts like a write to a file
        written -= server.client.received + server.bystander.received
    sums = {"cpu": (cpu_seconds(server) + tools.ru_utime + tools.ru_stime) * 1000,
            "memory": sum(number_after("VmHWM", server.read(pid, "status")) for pid in server.pids) / 1024,
            "syncs": server.disk.dials.syncs, "written": written / 1024,
            "sent": number_after("lo", pathlib.Path("/proc/net/dev").read_text()) / 1024}
    return {name: total / len(server.pids) for name, total in sums.items()}


class Bystander(threading.Thread):
    """Reads a key that has nothing to do with the work."""

    def __init__(self, server: Server) -> None:
        super().__init__(daemon=True)
        self.connection = server.bystander
        self.stops = threading.Event()
        self.longest_seconds = 0.0
        self.refusal: Refused | None = None

    def run(self) -> None:
        while not self.refusal and not self.stops.wait(PROBE_SECONDS):
            began = time.monotonic()
            try:
                self.connection.call("GET", "bystander")
            except Refused as refusal:
                self.refusal = Refused(f"to a bystander: {refusal}")
            self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)


def measure(server: Server, work: Callable[[], object]) -> Figures:
    """Raises Refused if the server refuses any of the work."""
    CONTAINER.note_peaks(server.cluster)
    settle(server)
    for pid in server.pids:
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # the peak becomes the present size
    bystander = Bystander(server)
    bystander.start()
    before = totals(server)
    try:
        work()
        settle(server)
    finally:
        bystander.stops.set()
        bystander.join()
    figures = {name: total - before[name] for name, total in totals(server).items()}
    server.client.raise_errors()
    if bystander.refusal and server.cluster:
        raise bystander.refusal
    return figures | {"wait": bystander.longest_seconds * 1000}
