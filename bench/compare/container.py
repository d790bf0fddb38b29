"""Tells the nodes that they run in a container, and keeps the highest peaks that the kernel has counted for them."""
import importlib
import re
from typing import Any

importlib.import_module("systems")  # it puts the tests on the path
tests = importlib.import_module("test_container")  # it has no type annotations


class Container:
    def __init__(self) -> None:
        self.mib = 0  # there is none
        self.peaks = {"leader": 0, "follower": 0}  # in MiB

    def enclose(self, cluster: Any) -> None:
        if self.mib:
            tests.enclose(cluster, self.mib)

    def note_peaks(self, cluster: Any) -> None:
        """Call it before the peaks begin anew."""
        for node in cluster.running() if self.mib and cluster else ():
            with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
                found = re.search(r"VmHWM:\s*(\d+)", status.read())
            role = "leader" if node.leads() else "follower"
            self.peaks[role] = max(self.peaks[role], int(found[1]) // 1024 if found else 0)

    def describe(self) -> str:
        return (f"In containers of {self.mib} MiB, the highest peak of a leader was {self.peaks['leader']} MiB, "
                f"and that of a follower {self.peaks['follower']} MiB.")

    def is_passed(self) -> bool:
        return max(self.peaks.values()) > self.mib


CONTAINER = Container()
