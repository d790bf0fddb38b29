"""Plans the runs of clang-tidy, whose time goes to the headers of other libraries.

So the sources of one target are checked as one unit, and a unit that has passed is left out until a file of it changes.
"""
import collections
import dataclasses
import functools
import hashlib
import json
import os
import pathlib
import re
import shlex
import subprocess

ROOT = pathlib.Path(__file__).resolve().parent.parent
WORK = ROOT / "build/tidy"
# Like ccache, this folder serves all checkouts of the machine.
RECEIPTS = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "fluxkv/tidy"
PROGRAM = "clang-tidy-22"


@dataclasses.dataclass
class Unit:
    name: str
    command: list[str]
    receipt: pathlib.Path  # exists once the unit has passed


@functools.cache
def direct_includes(path: pathlib.Path) -> list[pathlib.Path]:
    names = re.findall(r'^#include "(.+)"', path.read_text(), re.M)
    return [found for name in names for folder in (path.parent, ROOT / "src", ROOT / "sim", ROOT / "tests")
            if (found := folder / name).is_file()]


def with_includes(paths: list[pathlib.Path]) -> set[pathlib.Path]:
    found, open_paths = set(), list(paths)
    while open_paths:
        if (path := open_paths.pop()) not in found:
            found.add(path)
            open_paths += direct_includes(path)
    return found


@functools.cache
def common_inputs() -> bytes:
    packages = subprocess.run(["dpkg-query", "--show", PROGRAM, "*-dev"], capture_output=True, check=True).stdout
    paths = [ROOT / ".clang-tidy", *sorted(ROOT.glob("proto/**/*.proto"))]
    return packages + b"".join(path.read_bytes() for path in paths)


def make_unit(name: str, paths: list[pathlib.Path], flags: list[str], checked: set[pathlib.Path]) -> Unit:
    inputs = sorted(with_includes(paths))
    source = WORK / f"{name.replace('/', '-')}.cc"
    source.write_text("".join(f'#include "{path}"\n' for path in paths))
    shown = "|".join(re.escape(f"/{path.relative_to(ROOT)}") + "$" for path in inputs if path in checked)
    command = [PROGRAM, "--quiet", f"--config-file={ROOT}/.clang-tidy", f"--header-filter={shown}", str(source), "--",
               *flags]
    words = repr([command, paths]).replace(str(ROOT), "")
    digest = hashlib.sha256(common_inputs() + words.encode() + b"\0".join(path.read_bytes() for path in inputs))
    return Unit(name, command, RECEIPTS / f"{digest.hexdigest()}.passed")


def units(files: list[str]) -> list[Unit]:
    """A header is checked with the sources that include it, and otherwise with the flags of the nearest source."""
    for folder in (WORK, RECEIPTS):
        folder.mkdir(parents=True, exist_ok=True)
    checked = {ROOT / name for name in files if name.endswith((".cc", ".h"))}
    commands = {pathlib.Path(entry["file"]): shlex.split(entry["command"])
                for entry in json.loads((ROOT / "build/clang/compile_commands.json").read_text())}
    members = collections.defaultdict(list)
    for path in sorted(checked - with_includes(sorted(checked & commands.keys())) | checked & commands.keys()):
        nearest = path if path in commands else max(
            sorted(commands), key=lambda other: len(set(path.parents) & set(other.parents)))
        _, *flags, _, output, _, _ = commands[nearest]  # COMPILER FLAGS... -o OUTPUT -c SOURCE
        name = pathlib.Path(output.partition(".dir/")[0]).name if path == nearest else str(path.relative_to(ROOT))
        members[name, tuple(flags)].append(path)
    return [make_unit(f"{name}.{paths[0].stem}", paths, list(flags), checked)
            for (name, flags), paths in members.items()]
