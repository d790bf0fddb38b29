"""The copy of the tree that has the mutants."""
import collections
import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys

from project_files import NAMES, ROOT

from .mutants import Mutant, plant
from .results import Results

WORK = ROOT / "build/mutate"
TREE = WORK / "tree"


@functools.cache
def original(name: str) -> bytes:
    """A run builds the sources as they were at its start, although work goes on in the tree."""
    return (ROOT / name).read_bytes()


def copy_sources(results: Results) -> None:
    """A file that has not changed keeps its time, so that it is not compiled again."""
    by_path: dict[str, dict[int, Mutant]] = collections.defaultdict(dict)
    for number, fate in enumerate(results.fates):
        fate.is_built &= fate.mutant.path in NAMES
        if fate.is_built:
            by_path[fate.mutant.path][number] = fate.mutant
    for name in NAMES:
        contents, target = original(name), TREE / name
        if name in by_path:
            header = os.path.relpath("tests/mutate/switch.h", pathlib.Path(name).parent)
            text, gone = plant(contents.decode(), by_path[name], header)
            contents = text.encode()
            for number in gone:
                results.fates[number].is_built = False
        if not target.is_file() or target.read_bytes() != contents:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(contents)
            shutil.copymode(ROOT / name, target)


def prepare(results: Results) -> None:
    copy_sources(results)
    subprocess.run(["git", "init", "--quiet"], cwd=TREE, check=True)  # some tests ask git for the files
    listed = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], cwd=TREE, text=True)
    for name in set(listed.splitlines()) - set(NAMES):
        (TREE / name).unlink()
    subprocess.run(["scripts/install-packages", "@build", "@test"], cwd=TREE, check=True)
    subprocess.run(["scripts/install-node-packages"], cwd=TREE, check=True)


def build(results: Results) -> None:
    """Leaves out the mutants that the compiler refuses."""
    prepare(results)
    while True:
        output = ""
        command = ["./x", "build", "release", "cluster_programs", "unit_tests", "fluxsim", "--", "-k0"]
        with subprocess.Popen(command, cwd=TREE, stdout=subprocess.PIPE, text=True) as ninja:
            for line in ninja.stdout or ():
                output += line
                if line.startswith("["):
                    print(line, end="", flush=True)
        if ninja.returncode == 0:
            return
        places = set(re.findall(r"(src/[\w/]+\.cc):(\d+):", output))
        refused = [fate for fate in results.fates
                   if fate.is_built and (fate.mutant.path, str(fate.mutant.line)) in places]
        if not refused:
            sys.exit(f"{output[-5000:]}\nThe build fails, and names no changed line.")
        for fate in refused:
            fate.is_built = False
        copy_sources(results)
