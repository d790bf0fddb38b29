"""Runs the linters on all sources and tests, and the type checker on the sources.

The files of cluster version 1 are exempt: lint-exempt.txt lists them, and never grows.
"""
import concurrent.futures
import os
import pathlib
import re
import subprocess
import sys

import tidy

ROOT = pathlib.Path(__file__).resolve().parent.parent
NODE_TOOLS = "console/node_modules/.bin"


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


def main() -> int:
    files = checked_files()
    python = [name for name in files if name.endswith(".py")]
    mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "--cache-dir=build/mypy"]
    units = {unit.name: unit for unit in tidy.units(files) if not unit.receipt.exists()}
    jobs = {name: unit.command for name, unit in units.items()} | {
        "flake8": [sys.executable, "-m", "flake8", "--max-line-length=120", *python],
        "mypy": [*mypy, *[name for name in python if not name.startswith("tests/")]],
        "shellcheck": ["shellcheck", *filter(is_shell_script, files)],
        "eslint": [f"{NODE_TOOLS}/eslint", "--config=console/eslint.config.js",
                   *[name for name in files if name.endswith((".js", ".mjs", ".ts", ".tsx"))]],
        "tsc": [f"{NODE_TOOLS}/tsc", "--project", "console"]}
    failed = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for number, (name, done) in enumerate(zip(jobs, pool.map(run, jobs.values())), 1):
            print(f"[{number}/{len(jobs)}] {name}", flush=True)
            if done.returncode != 0:
                failed += 1
                print(done.stdout)
            elif name in units:
                units[name].receipt.touch()
    print(f"{len(jobs) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
