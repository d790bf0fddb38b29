"""Finds the mutants that a test notices.

Most tests notice none that is still alive. So a test runs with all of them at once, and only a failure is narrowed
down. One mutant can hide another from a test; it cannot get the blame for another.
"""
import dataclasses
import os
import pathlib
import subprocess
import tempfile
import time

from .results import Results

SECONDS_MAX = 900
BYTES_MAX = 6 << 30  # of memory, and of a file
# A changed program may call any address, grow without end, or outlive its test.
ISOLATED = ["unshare", *(["--map-root-user"] if os.geteuid() != 0 else []), "--net", "--pid", "--mount-proc",
            "--kill-child", "prlimit", f"--data={BYTES_MAX}", f"--fsize={BYTES_MAX}", "--core=0",
            "sh", "-c", 'ip link set lo up && "$@"; exit $?', "sh"]


@dataclasses.dataclass
class Test:
    name: str
    command: list[str]
    patience: float  # in seconds, for a first try; a test that needs longer only costs more


@dataclasses.dataclass
class Hunt:
    """Several tests may be tried at once."""
    results: Results
    folder: pathlib.Path

    def run(self, test: Test, mutants: set[int], seconds: float) -> tuple[bool, set[int]]:
        """Returns whether the test passes with these mutants, and all mutants whose lines it has reached."""
        with tempfile.TemporaryDirectory(prefix="m", ignore_cleanup_errors=True) as scratch:
            os.chmod(scratch, 0o1777)  # some servers change their user
            table = pathlib.Path(scratch, "table")
            table.write_bytes(b"".join(bytes([number in mutants, 0]) for number in range(len(self.results.fates))))
            environment = os.environ | {"MUTANT_TABLE": str(table), "TMPDIR": scratch}
            try:
                passed = subprocess.call(test.command, cwd=self.folder, env=environment, timeout=seconds,
                                         stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                         stderr=subprocess.DEVNULL) == 0
            except subprocess.TimeoutExpired:
                passed = False
            reached = {number for number, mark in enumerate(table.read_bytes()[1::2]) if mark}
        for number in reached & mutants if passed else ():
            self.results.fates[number].survived += 1
        return passed, reached

    def try_test(self, test: Test) -> bool:
        """Returns False if the test fails without any mutant."""
        if self.run(test, self.results.alive(), test.patience)[0]:
            return True
        began = time.monotonic()
        passed, reached = self.run(test, set(), SECONDS_MAX)
        if passed:
            self.split(test, reached & self.results.alive(), 3 * (time.monotonic() - began) + 3)
        return passed

    def split(self, test: Test, mutants: set[int], seconds: float) -> None:
        """Makes two parts that are equally likely to fail. A mutant that has survived many tests is unlikely to."""
        odds = {number: 1 / (1 + self.results.fates[number].survived) for number in mutants}
        likely: set[int] = set()
        for number in sorted(mutants, key=lambda each: -odds[each])[:-1]:
            if 2 * sum(odds[each] for each in likely) < sum(odds.values()):
                likely.add(number)
        for part in (likely, mutants - likely):
            self.narrow(test, part & self.results.alive(), seconds)

    def narrow(self, test: Test, mutants: set[int], seconds: float) -> None:
        if not mutants or self.run(test, mutants, seconds)[0]:
            return
        if len(mutants) > 1:
            self.split(test, mutants, seconds)
        elif not self.run(test, mutants, 2 * seconds)[0] and self.run(test, set(), seconds)[0]:  # not a busy machine
            fate = self.results.fates[min(mutants)]
            fate.noticed_by = fate.noticed_by or test.name
