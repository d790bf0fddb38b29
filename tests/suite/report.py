"""Counts the tests in the output of jobs, and prints progress, failures and times."""
import collections
import dataclasses
import re
import time

from .scheduler import BUILDS

GOOGLE_TEST = re.compile(r"^\[ +(OK|FAILED) +\] (\S+?),?(?: .*)? \((\d+) ms\)$", re.M)
CLUSTER_TEST = re.compile(r"^(ok|FAILED) (\S+), ([\d.]+) s$", re.M)
STEP = re.compile(rb"^\[(\d+/\d+)\]", re.M)
QUIET_SECONDS_MAX = 20


@dataclasses.dataclass
class Test:
    name: str
    passed: bool
    seconds: float


def tests_in(outcome):
    """A job that names no tests is one test, unless it is a build. A failure outside of its tests is one more."""
    job = outcome.job
    found = [Test(f"{job.name}: {name}", verdict != "FAILED", float(number) * unit)
             for pattern, unit in ((GOOGLE_TEST, 0.001), (CLUSTER_TEST, 1))
             for verdict, name, number in pattern.findall(outcome.output)]
    is_unexplained = not outcome.passed and all(test.passed for test in found)
    if is_unexplained or (not found and job.lane != BUILDS):
        found.append(Test(job.name, outcome.passed, outcome.seconds))
    return found


def excerpt(output):
    """The end of the output, without the tests that have passed."""
    noise = re.compile(r"\[ +(RUN|OK) +\] |\[-+\] |ok \S+, |\[\d+/\d+\] |$")
    lines = [line for line in output.splitlines() if not noise.match(line)]
    return "".join(f"    {line}\n" for line in lines[-60:])


class Report:
    def __init__(self, jobs):
        self.total = len(jobs)
        self.outcomes, self.tests = [], []
        self.began = self.shown = time.monotonic()

    def say(self, text):
        self.shown = time.monotonic()
        minutes, seconds = divmod(int(self.shown - self.began), 60)
        print(f"{minutes:2}:{seconds:02} [{len(self.outcomes)}/{self.total}] {text}", flush=True)

    def add(self, outcome):
        self.outcomes.append(outcome)
        self.tests += tests_in(outcome)
        self.say(f"{'ok' if outcome.passed else 'FAILED'} {outcome.job.name}, {outcome.seconds:.0f} s")
        if not outcome.passed:
            print(excerpt(outcome.output), end="", flush=True)

    def show_progress(self, running):
        if time.monotonic() - self.shown < QUIET_SECONDS_MAX:
            return
        steps = {run.job.name: STEP.findall(run.log.read_bytes()) for run in running}
        self.say("running: " + ", ".join(name + (f" ({seen[-1].decode()})" if seen else "")
                                         for name, seen in steps.items()))

    def finish(self, logs):
        """Returns whether all tests have passed."""
        stages = collections.Counter()
        for outcome in self.outcomes:
            stages[outcome.job.stage] += outcome.processor_seconds
        print("\nProcessor time:")
        for stage, seconds in stages.most_common():
            print(f"{seconds:8.0f} s  {stage}")
        print("Slowest tests:")
        for test in sorted(self.tests, key=lambda test: -test.seconds)[:10]:
            print(f"{test.seconds:8.0f} s  {test.name}")
        print(f"The run took {time.monotonic() - self.began:.0f} s. The output of each job is in {logs}.\n")
        # Once more at the end, where a reader of the last lines looks.
        for outcome in [each for each in self.outcomes if not each.passed][:3]:
            print(f"{outcome.job.name}:\n{excerpt(outcome.output)}")
        failed = [test for test in self.tests if not test.passed]
        for test in failed:
            print(f"FAILED: {test.name}")
        if len(self.outcomes) < self.total:
            print(f"{self.total - len(self.outcomes)} jobs were not run.")
        print(f"{len(self.tests) - len(failed)} passed, {len(failed)} failed")
        return not failed
