"""Changes lines of the product at random, and says which test of ./test notices each change.

The same command goes on where it has stopped, and runs the tests that are new.
"""
import argparse
import concurrent.futures
import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator

from project_files import NAMES, ROOT
from suite import tiers
from suite.scheduler import PROCESSORS

from . import mutants, tree
from .hunt import ISOLATED, Hunt, Test
from .results import Fate, Results

SEEDS_A_TEST = 4


def ask(*command: str) -> str:
    return subprocess.check_output(command, cwd=tree.TREE, text=True)


def program_tests(label: str) -> Iterator[Test]:
    for declared in json.loads(ask("ctest", "--test-dir", "build/release", "--show-only=json-v1"))["tests"]:
        if not declared["name"].startswith(label):
            continue
        program = f"build/release/bin/{tiers.target_of(declared['name'])}"
        for suite, names in re.findall(r"^(\S+\.)(?: .*)?\n((?:  .*\n)+)", ask(program, "--gtest_list_tests"), re.M):
            for name in re.findall(r"^  (\S+)", names, re.M):
                yield Test(f"{declared['name']}.{suite}{name}", [program, f"--gtest_filter={suite}{name}"], 20)


def cluster_tests() -> Iterator[Test]:
    """The shortest come first, by the logs of the last ./test."""
    logs = "".join(path.read_text(errors="replace") for path in ROOT.glob("build/logs/standard/cluster.*.log"))
    seconds = {name: float(took) for name, took in re.findall(r"^ok (\S+), ([\d.]+) s$", logs, re.M)}
    runner = [sys.executable, "tests/cluster/run.py"]
    for name in sorted(ask(*runner, "--list").split(), key=lambda each: seconds.get(each, 30)):
        yield Test(f"cluster.{name}", [*runner, f"--file={name.partition('.')[0]}", f"^{re.escape(name)}$"],
                   3 * seconds.get(name, 30) + 10)


def seed_tests() -> Iterator[Test]:
    for first in range(1, tiers.SEEDS_FIRST_TIER + 1, SEEDS_A_TEST):
        options = ["--from", str(first), "--seeds", str(SEEDS_A_TEST), "--jobs", "1", "--stop-at-failure"]
        yield Test(f"seeds.{first}-{first + SEEDS_A_TEST - 1}", ["build/release/bin/fluxsim", *options], 60)


def all_stages() -> list[tuple[list[Test], int]]:
    """Returns tests, and how many of them run at once. Narrowing repeats a test, so the long ones come last."""
    simulated = [*program_tests("sim")]
    with_seeds = [each for each in simulated if each.name.startswith("sim.sim.Sim.")]
    return [([*program_tests("unit"), *(each for each in simulated if each not in with_seeds)], PROCESSORS),
            ([*cluster_tests()], 2 * PROCESSORS),  # they mostly wait
            ([*seed_tests(), *with_seeds], PROCESSORS)]


def try_all(results: Results, tests: list[Test], width: int) -> Iterator[None]:
    """Yields after each test."""
    hunt, shown = Hunt(results, tree.TREE), time.monotonic()
    pool = concurrent.futures.ThreadPoolExecutor(width)
    try:
        names = {pool.submit(hunt.try_test, Test(each.name, ISOLATED + each.command, each.patience)): each.name
                 for each in tests}
        for count, done in enumerate(concurrent.futures.as_completed(names), 1):
            results.tests[names[done]] = done.result()
            yield
            if time.monotonic() > shown + 20:
                shown = time.monotonic()
                print(f"[{count}/{len(tests)}] {names[done]}; {len(results.alive())} mutants are alive", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)


def read_options() -> argparse.Namespace:
    libraries = sorted({name.split("/")[1] for name in NAMES if mutants.is_product(name)})
    parser = argparse.ArgumentParser("./x mutate", description=__doc__)
    parser.add_argument("--seed", type=int, required=True, help="decides the lines and their changes")
    parser.add_argument("--count", type=int, default=200, help="the number of changes (200)")
    parser.add_argument("--only", nargs="+", default=[], choices=libraries, metavar="LIBRARY", help="folders of src")
    parser.add_argument("--tests", default="", metavar="PREFIX",
                        help="run these tests, also if they have run before: unit.raft, sim, seeds, cluster.backup")
    parser.add_argument("--show", action="store_true", help="only print the results so far")
    options = parser.parse_args()
    if options.count < 1:
        parser.error("--count must be at least 1")
    return options


def draw(options: argparse.Namespace) -> Results:
    sources = {name: (ROOT / name).read_text() for name in NAMES
               if mutants.is_product(name) and (not options.only or name.split("/")[1] in options.only)}
    return Results([Fate(each) for each in mutants.draw(sources, options.count, options.seed)])


def main() -> None:
    options = read_options()
    path = tree.WORK / f"{'-'.join(map(str, [options.seed, options.count, *sorted(options.only)]))}.json"
    results = Results.load(path) if path.exists() else draw(options)
    if not options.show:
        if subprocess.call([*ISOLATED, "true"]) != 0:
            sys.exit("Mutants run in namespaces of their own, and this system does not allow that.")
        tree.build(results)
        results.save(path)
        stages = all_stages()
        names = [each.name for tests, _ in stages for each in tests]
        if not any(name.startswith(options.tests) for name in names):
            sys.exit(f"No test's name begins with '{options.tests}'.")
        results.tests_due = names
        for tests, width in stages:
            wanted = [each for each in tests
                      if (each.name.startswith(options.tests) if options.tests else not results.tests.get(each.name))]
            for _ in try_all(results, wanted, width):
                results.save(path)
    print(results.report())


try:
    main()
except subprocess.CalledProcessError as error:
    sys.exit(str(error))
except KeyboardInterrupt:
    sys.exit("\nInterrupted. The same command goes on from here.")
