"""Runs the multi-process tests: all functions test_* of test_*.py in this folder, or those that match an argument."""
import importlib
import pathlib
import re
import sys
import time
import traceback

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE))
sys.path.append(str(HERE.parent))  # for the package upgrade


def tests(pattern, quick):
    for path in sorted(HERE.glob("test_*.py")):
        module = importlib.import_module(path.stem)
        for name in [n for n in vars(module) if n.startswith("test_")]:
            function = getattr(module, name)
            full = f"{path.stem[5:]}.{name[5:]}"
            if re.search(pattern, full) and (not quick or getattr(function, "quick", False)):
                yield full, function


def main():
    quick = "--quick" in sys.argv
    arguments = [a for a in sys.argv[1:] if not a.startswith("--")]
    passed, failed = 0, {}
    chosen = list(tests(arguments[0] if arguments else "", quick))
    for number, (name, function) in enumerate(chosen, 1):
        started = time.monotonic()
        print(f"[{number}/{len(chosen)}] {name} ...", flush=True)
        try:
            function()
        except Exception:  # a test may fail in any way
            traceback.print_exc(file=sys.stdout)
            failed[name] = traceback.format_exc()
        else:
            passed += 1
        print(f"   {'FAILED' if name in failed else 'ok'}, {time.monotonic() - started:.1f} s", flush=True)
    # Once more at the end, where whoever sees only the last lines looks.
    for name, trace in failed.items():
        print(f"FAILED: {name}\n{trace}")
    print(f"{passed} passed, {len(failed)} failed")
    return 1 if failed or passed == 0 else 0


sys.exit(main())
