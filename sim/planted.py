#!/usr/bin/env python3
"""Applies the bugs of sim/planted to a copy of the tree, one at a time, and counts the seeds until fluxsim finds each.

Each bug is a patch: a line that describes it, then the difference. If seeds hardly reach the bug, a second line "Held
by: PROGRAM TEST" names the test that must fail instead. A line "Needs: FEATURE,..." skips the seeds that cannot
find it.

  ./x sim --planted [--seeds N] [--jobs J] [--from S] [NAME...]   all bugs, or the named ones
  ./x sim --planted --list                                        each bug, and what finds it
  sim/planted.py --check                                          whether every patch applies, and has a
                                                                  line "Seeds: N" or names a test that exists
"""
import argparse
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
BUGS = ROOT / "sim" / "planted"
WORK = ROOT / "build" / "planted"
# git apply skips files that are not tracked, so it must not see the repository.
ENV = dict(os.environ, GIT_CEILING_DIRECTORIES=str(WORK.parent))


def what(patch):
    return patch.read_text().split("\n", 1)[0]


def apply(patch, *options, tree):
    done = subprocess.run(["git", "apply", *options, str(patch)], cwd=tree, env=ENV, capture_output=True, text=True)
    return done.returncode == 0, done.stderr.strip()


def copy_tree():
    """Copies all files that git would check out. Unchanged files are not touched, so that builds stay small."""
    names = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split("\n")
    tree = WORK / "tree"
    for name in filter(None, names):
        source, target = ROOT / name, tree / name
        if not source.is_file() or target.is_file() and source.read_bytes() == target.read_bytes():
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, target)
    return tree


def check():
    """Checks whether every patch applies to a copy of the files that it changes, and says what finds it."""
    failed = 0
    tests = {f"{suite}.{name}" for root in ("src", "sim") for source in (ROOT / root).rglob("*_test.cc")
             for suite, name in re.findall(r"^TEST(?:_F)?\((\w+), (\w+)\)", source.read_text(), re.M)}
    for patch in sorted(BUGS.glob("*.patch")):
        test = held_by(patch)
        if not finder_of(patch):
            failed += 1
            print(f"{patch.relative_to(ROOT)} has neither a line 'Seeds: N' nor 'Held by: PROGRAM TEST'")
        if test and test[1] not in tests:
            failed += 1
            print(f"{patch.relative_to(ROOT)} names {test[1]}, which does not exist")
        tree = WORK / "check"
        shutil.rmtree(tree, ignore_errors=True)
        for name in re.findall(r"^\+\+\+ b/(\S+)", patch.read_text(), re.M):
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            if (ROOT / name).is_file():
                shutil.copy(ROOT / name, tree / name)
        good, why = apply(patch, "--check", tree=tree)
        if not good:
            failed += 1
            print(f"{patch.relative_to(ROOT)} does not apply any more; write it again\n  {why}")
    shutil.rmtree(WORK / "check", ignore_errors=True)
    print(f"{failed} planted bugs have problems" if failed else f"ok: {len(list(BUGS.glob('*.patch')))} planted bugs apply")
    return 1 if failed else 0


def held_by(patch):
    """Returns the test program and the test that find the bug; None if seeds do."""
    found = re.search(r"^Held by: (\w+) ([\w.]+)$", patch.read_text(), re.M)
    return found.groups() if found else None


def finder_of(patch):
    """Returns the line that says what finds the bug; None if there is none."""
    found = re.search(r"^(Seeds: \d+|Held by: .+)$", patch.read_text(), re.M)
    return found and found.group(1)


def build(tree, target="fluxsim"):
    if not (tree / "build" / "release" / "build.ninja").exists():
        subprocess.run(["scripts/install-packages", "@build", "@test"], cwd=tree, check=True)
        subprocess.run(["cmake", "--preset", "release"], cwd=tree, check=True, stdout=subprocess.DEVNULL)
    done = subprocess.run(["cmake", "--build", "--preset", "release", "--target", target], cwd=tree,
                          capture_output=True, text=True)
    return done.returncode == 0, done.stdout[-3000:]


def hunt(tree, patch, options):
    """Runs seeds until one fails. Returns the number of seeds (None: none failed) and the first line of the problem."""
    needs = [f"--with={each}" for each in re.findall(r"^Needs: (.+)$", patch.read_text(), re.M)]
    done = subprocess.run([str(tree / "build/release/bin/fluxsim"), "--seeds", str(options.seeds), "--from",
                           str(options.first), "--jobs", str(options.jobs), "--stop-at-failure", *needs],
                          capture_output=True, text=True)
    if done.returncode == 0:
        return None, ""
    failed = re.search(r"^FAILED: (.*)$", done.stdout, re.M)
    seed = re.search(r"replay: fluxsim --seed (\d+)", done.stdout)
    if failed is None or seed is None:
        sys.exit(f"fluxsim ended with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    found = failed.group(1)
    crash = re.search(r"FLUX_CHECK failed at (.*)", done.stderr)
    if found.startswith("the process ended") and crash:
        found = crash.group(0)
    return int(seed.group(1)) - options.first + 1, found[:150]


def turns_red(tree, program, test):
    done = subprocess.run([str(tree / "build/release/bin" / program), f"--gtest_filter={test}"],
                          capture_output=True, text=True, timeout=600)
    # A failed FLUX_CHECK ends the program in the middle of the test.
    return done.returncode != 0 and f"[ RUN      ] {test}\n" in done.stdout


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help="bugs to plant; default: all")
    parser.add_argument("--check", action="store_true", help="only check whether the patches apply")
    parser.add_argument("--list", action="store_true", help="only print each bug, and what finds it")
    parser.add_argument("--seeds", type=int, default=2000, help="largest number of seeds for each bug (2000)")
    parser.add_argument("--from", dest="first", type=int, default=1, help="the first seed (1)")
    parser.add_argument("--jobs", type=int, default=2, help="number of processes (2)")
    options = parser.parse_args()
    if options.check:
        return check()
    patches = sorted(BUGS.glob("*.patch"))
    unknown = set(options.names) - {patch.stem for patch in patches}
    if unknown:
        parser.error(f"there is no planted bug {', '.join(sorted(unknown))}; there are: "
                     + ", ".join(patch.stem for patch in patches))
    if options.names:
        patches = [patch for patch in patches if patch.stem in options.names]
    if options.list:
        for patch in patches:
            print(f"{patch.stem}\n    {what(patch)}\n    {finder_of(patch)}")
        return 0
    tree = copy_tree()
    print("the tree without a bug ...", flush=True)
    good, output = build(tree)
    if not good:
        sys.exit(output)
    counts, missed, held = [], [], 0
    for patch in patches:
        began = time.monotonic()
        good, why = apply(patch, tree=tree)
        if not good:
            sys.exit(f"{patch.name} does not apply: {why}")
        test = held_by(patch)
        try:
            good, output = build(tree, test[0] if test else "fluxsim")
            if not good:
                sys.exit(f"{patch.name} does not build:\n{output}")
            red = test and turns_red(tree, *test)
            seeds, found = (None, "") if test else hunt(tree, patch, options)
        finally:
            apply(patch, "-R", tree=tree)
        if test:
            held += 1 if red else 0
            missed += [] if red else [patch.stem]
            print(f"{patch.stem:<32} {test[1]} {'turns red' if red else 'STAYS GREEN'}  "
                  f"({time.monotonic() - began:.0f} s)  {what(patch)}", flush=True)
            continue
        if seeds is None:
            missed.append(patch.stem)
        else:
            counts.append(seeds)
        verdict = f"NOT FOUND in {options.seeds} seeds" if seeds is None else f"{seeds:>5} seeds"
        print(f"{patch.stem:<32} {verdict}  ({time.monotonic() - began:.0f} s)  {what(patch)}\n    -> {found}", flush=True)
    median = f", median {statistics.median(counts):.0f} seeds, most {max(counts)}" if counts else ""
    print(f"{'FAILED' if missed else 'ok'}: {len(counts)} of {len(patches)} planted bugs were found by seeds{median}; "
          f"{held} by a test of their own"
          + (f"; not: {', '.join(missed)}" if missed else ""))
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
