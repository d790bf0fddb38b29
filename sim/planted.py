#!/usr/bin/env python3
"""Switches on the bugs of sim/planted/README.md, one at a time, and counts the seeds until fluxsim finds each."""
import argparse
import dataclasses
import os
import pathlib
import re
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
FLUXSIM = ROOT / "build/planted/bin/fluxsim"


@dataclasses.dataclass
class Bug:
    what: str
    needs: str


def table() -> dict[str, Bug]:
    rows = re.findall(r"^\| `(\w+)` \| (.+) \| .+ \| ?([\w,]*) \|$", (ROOT / "sim/planted/README.md").read_text(), re.M)
    return {name: Bug(what, needs) for name, what, needs in rows}


def check() -> int:
    sources = (path for path in (ROOT / "src").rglob("*") if path.suffix in (".cc", ".h") and path.stem != "planted")
    switches = {name for path in sources for name in re.findall(r'is_planted\(\s*"(\w+)"', path.read_text())}
    for name in sorted(switches ^ set(table())):
        print(f"the planted bug {name} has no {'row in sim/planted/README.md' if name in switches else 'switch'}")
    if switches != set(table()):
        return 1
    print(f"ok: {len(switches)} planted bugs have a switch and a row")
    return 0


def hunt(name: str, bug: Bug, options: argparse.Namespace) -> tuple[int, str] | None:
    """Returns a seed that fails with the bug and passes without it, and its problem."""
    command = [str(FLUXSIM), "--seeds", str(options.seeds), "--from", str(options.first), "--jobs", str(options.jobs),
               "--stop-at-failure", *([f"--with={bug.needs}"] if bug.needs else [])]
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | {"FLUX_BUG": name})
    if done.returncode == 0:
        return None
    failed = re.search(r"^FAILED: (.*)$", done.stdout, re.M)
    seed = re.search(r"replay: fluxsim --seed (\d+)", done.stdout)
    if failed is None or seed is None:
        sys.exit(f"fluxsim ended with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    if subprocess.run([FLUXSIM, "--seeds", "1", "--from", seed[1]], capture_output=True).returncode != 0:
        sys.exit(f"seed {seed[1]} fails without a planted bug: {failed[1]}")
    crash = re.search(r"FLUX_CHECK failed at .*", done.stderr)
    return int(seed[1]), (crash[0] if crash and failed[1].startswith("the process ended") else failed[1])[:150]


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x sim --planted", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="the bugs; default: all")
    parser.add_argument("--check", action="store_true", help="only check that each row has its switch")
    parser.add_argument("--list", action="store_true", help="only print the bugs")
    parser.add_argument("--seeds", type=int, default=2000, help="largest number of seeds for each bug (2000)")
    parser.add_argument("--from", dest="first", type=int, default=1, help="the first seed (1)")
    parser.add_argument("--jobs", type=int, default=2, help="number of processes (2)")
    options = parser.parse_args()
    known = table()
    if unknown := set(options.names) - set(known):
        parser.error(f"there is no planted bug {', '.join(sorted(unknown))}; --list names them")
    if options.check:
        return check()
    bugs = {name: known[name] for name in options.names or known}
    if options.list:
        print("\n".join(f"{name:32}{bug.what}" for name, bug in bugs.items()))
        return 0
    subprocess.run(["scripts/install-packages", "@build", "@test"], cwd=ROOT, check=True)
    subprocess.run(["./x", "build", "planted", "fluxsim"], cwd=ROOT, check=True)
    missed = []
    for name, bug in bugs.items():
        began = time.monotonic()
        found = hunt(name, bug, options)
        verdict = f"seed {found[0]}: {found[1]}" if found else f"NOT FOUND in {options.seeds} seeds"
        print(f"{name:30}{time.monotonic() - began:4.0f} s  {verdict}", flush=True)
        missed += [] if found else [name]
    print(f"FAILED: no seed has found {', '.join(missed)}" if missed else f"ok: seeds have found all {len(bugs)} bugs")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
