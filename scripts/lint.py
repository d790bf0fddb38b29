"""Runs the linters on all sources and tests, and the type checker on the sources.

The files of cluster version 1 are exempt: lint-exempt.txt lists them, and never grows.
"""
import concurrent.futures
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent


def run(command: list[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=1800)


def checked_files() -> list[str]:
    listed = run(["git", "-c", "safe.directory=*", "ls-files", "--cached", "--others", "--exclude-standard"])
    listed.check_returncode()
    exempt = (ROOT / "scripts/lint-exempt.txt").read_text().splitlines()
    return sorted(name for name in set(listed.stdout.splitlines()) - set(exempt) if (ROOT / name).is_file())


def is_shell_script(name: str) -> bool:
    with open(ROOT / name, "rb") as file:
        return re.match(rb"#!.*sh$", file.readline(100)) is not None


def translation_units(files: list[str]) -> list[str]:
    """A header is checked with a checked source that includes it, and otherwise by itself."""
    sources = [name for name in files if name.endswith(".cc")]
    included = tuple("/" + header for name in sources
                     for header in re.findall(r'^#include "(.+)"', (ROOT / name).read_text(), re.M))
    return sources + [name for name in files if name.endswith(".h") and not name.endswith(included)]


def commands(files: list[str]) -> list[list[str]]:
    python = [name for name in files if name.endswith(".py")]
    headers = "|".join(f"/{name}$" for name in files if name.endswith(".h"))
    tidy = ["clang-tidy-19", "--quiet", "-p", "build/clang", f"--header-filter={headers}"]
    mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "--cache-dir=build/mypy"]
    jobs = [(tidy, [name]) for name in translation_units(files)] + [
        ([sys.executable, "-m", "flake8", "--max-line-length=120"], python),
        (mypy, [name for name in python if not name.startswith("tests/")]),
        (["shellcheck"], [name for name in files if is_shell_script(name)])]
    return [tool + names for tool, names in jobs if names]


def main() -> int:
    jobs = commands(checked_files())
    failed = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for number, done in enumerate(pool.map(run, jobs), 1):
            print(f"[{number}/{len(jobs)}] {done.args[-1]}", flush=True)
            if done.returncode != 0:
                failed += 1
                print(done.stdout)
    print(f"{len(jobs) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
