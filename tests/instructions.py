"""Checks how many instructions and allocations a request costs, with valgrind, on a simulated cluster of three nodes (see
sim/cost.cc). The simulation does the same each time, so a small difference is a change of the code. Whoever raises a limit
says why; who makes something cheaper lowers it."""
import concurrent.futures
import pathlib
import re
import subprocess
import sys

COST = pathlib.Path(__file__).resolve().parent.parent / "build/release/bin/cost"
FEW, MANY = 1000, 11_000
TOOLS = {
    "instructions": (["--tool=callgrind", "--callgrind-out-file=/dev/null"], r"Collected : (\d+)"),
    "allocations": (["--tool=memcheck", "--leak-check=no", "--undef-value-errors=no"], r"total heap usage: ([\d,]+) allocs"),
}
# For one request, the work of all nodes and of the simulation.
LIMITS = {("set", "instructions"): 28_400, ("set", "allocations"): 8.3, ("get", "instructions"): 10_250,
          ("get", "allocations"): 6.1, ("run", "instructions"): 17_600, ("run", "allocations"): 3.6}
# The same for an operation of each load in sim/pipelines.h, with the work of the RESP door.
MIXED = {"set-get": 30_200, "get-set": 30_800, "set-ttl": 29_200, "hgetall-expire": 43_300, "get-mget-set": 53_400,
         "multi": 70_100, "push-pop": 72_600, "ycsb-a": 39_800, "ycsb-b": 83_400, "ycsb-e": 98_300, "ycsb-f": 39_800}
LIMITS |= {(load, "instructions"): limit for load, limit in MIXED.items()}


def numbers_of(request):
    return (200, 700) if request in MIXED else (FEW, MANY)


def count(request, unit, number):
    flags, pattern = TOOLS[unit]
    done = subprocess.run(["valgrind", *flags, COST, request, str(number)], capture_output=True, text=True, timeout=300)
    found = re.search(pattern, done.stderr)
    if done.returncode != 0 or not found:
        raise SystemExit(f"{COST.name} {request} {number} failed:\n{done.stderr}")
    return int(found[1].replace(",", ""))


def main():
    # What the start costs is in both numbers.
    cases = [(*case, number) for case in LIMITS for number in numbers_of(case[0])]
    with concurrent.futures.ThreadPoolExecutor(2) as two:
        counts = dict(zip(cases, two.map(lambda case: count(*case), cases)))
    exceeded = 0
    for (request, unit), limit in LIMITS.items():
        few, many = numbers_of(request)
        each = (counts[request, unit, many] - counts[request, unit, few]) / (many - few)
        exceeded += each > limit
        print(f"{request}: {each:.1f} {unit}, limit {limit}{'  EXCEEDED' if each > limit else ''}")
    if exceeded:
        sys.exit(1)
    print(f"ok: {len(LIMITS)} limits")


if __name__ == "__main__":
    main()
