"""Draws commands and background work with their situations, runs them on FluxKV and on Valkey or Redis, and prints
the worst ratios of their cost. Needs micromamba, and a machine that does nothing else."""
import argparse
import collections
import contextlib
import itertools
import random
import re
import sys
import time
from collections.abc import Iterable, Iterator

from options import above_zero, end_as_on_ctrl_c

from . import commands, work
from .commands import CASES_OF_A_BLOCK
from .container import CONTAINER
from .grammar import table_of
from .meter import MEASURES
from .resp import Refused
from .results import ROWS, Result, Results, median_of
from .servers import Setup, started


def part_of(kind: str, setup: Setup) -> str:
    is_plain = (setup.nodes, setup.groups, setup.engine, setup.feature) == (1, 1, "memory", "")
    return f"{kind}, {'one group in memory' if is_plain else 'other clusters'}"


def run_commands(numbers: Iterable[int], results: Results, only: re.Pattern[str] | None = None) -> Iterator[Result]:
    """A case that would be shown runs three times, and the median counts."""
    for block, together in itertools.groupby(numbers, lambda number: number // CASES_OF_A_BLOCK):
        setup, left = commands.setup_of(block), collections.deque(together)
        part = part_of("commands" if commands.is_plain(block) else "forms", setup)
        while left:
            with started(setup, False) as flux, started(setup, True) as peer:
                table = table_of(peer.client)
                while left:
                    number = left.popleft()
                    try:
                        case = commands.draw_case(number, table, peer)
                    except Refused:  # the peer's connection is of no more use
                        break
                    if not case or (only and not only.search(f"{case}; {case.form}; {setup}")):
                        continue
                    if not (result := commands.judge(number, case, setup, flux, peer)):
                        continue
                    if results.would_show(part, result):
                        repeats = (commands.judge(number, case, setup, flux, peer) for _ in range(2))
                        result = median_of((result, *filter(None, repeats)))
                    results.add(part, result)
                    yield result
                    if result.refusal:  # the servers may be in any state
                        break


def run_work(number: int, results: Results) -> list[Result]:
    setup, found = work.judge(number)
    for result in found:
        results.add(part_of("work", setup), result)
    return found


def search(seed: int, minutes: float, only: re.Pattern[str] | None, results: Results) -> None:
    """Plain blocks, other blocks and work each get a third of the time."""
    def block(number: int) -> object:
        return list(run_commands(range(number, number + CASES_OF_A_BLOCK), results, only))
    first = seed * 1_000_000
    plain, other = (itertools.count(first + offset, 2 * CASES_OF_A_BLOCK) for offset in (0, CASES_OF_A_BLOCK))
    works = (run_work(number, results) for number in itertools.count(first))
    spent = dict.fromkeys([map(block, plain), map(block, other), *([] if only else [works])], 0.0)
    while (total := sum(spent.values()) / 60) < minutes:
        print(f"{total:4.1f} of {minutes:g} minutes: {results.count()} cases", file=sys.stderr, flush=True)
        turns, began = min(spent, key=spent.__getitem__), time.monotonic()
        next(turns)
        spent[turns] += time.monotonic() - began


def print_whole(result: Result) -> None:
    print(result.describe())
    if result.refusal:
        print(f"    refused: {result.refusal}")
    for name, measure in () if result.refusal else MEASURES.items():
        print(f"    {measure.title:40}{result.ratio(name):7.1f}   {result.figures(name)}")


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def main() -> None:
    parser = argparse.ArgumentParser(prog="./x compare", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1000), help="default: a new one")
    parser.add_argument("--minutes", type=above_zero(float), default=20,
                        help="about how long to search (20); Ctrl-C ends it sooner")
    parser.add_argument("--only", type=pattern, metavar="REGEX", help="run only the commands whose rows would match")
    parser.add_argument("--rows", type=above_zero(int), default=ROWS, help=f"of each table ({ROWS})")
    parser.add_argument("--case", type=int, nargs="+", default=[], metavar="N", help="repeat these cases of commands")
    parser.add_argument("--work", type=int, nargs="+", default=[], metavar="N", help="repeat these cases of work")
    parser.add_argument("--container", type=above_zero(int), default=0, metavar="MIB",
                        help="tell each node this limit of memory, and fail if a peak is above it")
    options = parser.parse_args()
    CONTAINER.mib = options.container
    results = Results(options.rows)
    repeats = options.case or options.work
    end_as_on_ctrl_c()
    with contextlib.suppress(KeyboardInterrupt):
        works = (result for number in options.work for result in run_work(number, results))
        for result in itertools.chain(run_commands(options.case, results), works):
            print_whole(result)
        if not repeats:
            search(options.seed, options.minutes, options.only, results)
    if not results.count():
        sys.exit("compare: no case has run: none fits, or the peer has not served it")
    if not repeats:
        print(f"Seed {options.seed}, {results.count()} cases. A row has the ratio, and the figures of FluxKV and of "
              f"its judge; a case of commands has {commands.REQUESTS} requests.")
        results.print()
    if options.container:
        print(f"\n{CONTAINER.describe()}")
        sys.exit(CONTAINER.is_passed())


if __name__ == "__main__":
    main()
