"""Runs the tests that need programs from conda-forge: all functions test_* of test_*.py in this folder, or those that
match the argument."""
import importlib
import pathlib
import re
import shutil
import sys
import time
import traceback

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "cluster"))


def tests(pattern):
    for path in sorted(HERE.glob("test_*.py")):
        for name, function in vars(importlib.import_module(path.stem)).items():
            full = f"{path.stem.removeprefix('test_')}.{name.removeprefix('test_')}"
            if name.startswith("test_") and re.search(pattern, full):
                yield full, function


def main():
    if not shutil.which("micromamba"):
        print("These tests install programs from conda-forge with micromamba, which is not in PATH. "
              "Install micromamba, and run them again.", file=sys.stderr)
        return 2
    chosen = list(tests(sys.argv[1] if len(sys.argv) > 1 else ""))
    failed = []
    for number, (name, function) in enumerate(chosen, 1):
        started = time.monotonic()
        print(f"[{number}/{len(chosen)}] {name} ...", flush=True)
        try:
            function()
        except Exception:  # a test may fail in any way
            traceback.print_exc(file=sys.stdout)
            failed.append(name)
        print(f"   {'FAILED' if name in failed else 'ok'}, {time.monotonic() - started:.1f} s", flush=True)
    for name in failed:
        print(f"FAILED: {name}")
    print(f"{len(chosen) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed or not chosen else 0


if __name__ == "__main__":
    sys.exit(main())
