"""The binaries of a commit, and how to build them."""
import dataclasses
import os
import pathlib
import re
import subprocess
import sys

from cluster import BIN, ROOT

VERSION_0, VERSION_1, VERSION_2, VERSION_3 = "5bb1ee9", "1053ce1", "37846e7", "b5838d9"
RECORDED = ROOT / "tests/upgrade/releases"


@dataclasses.dataclass(frozen=True)
class Release:
    name: str
    bin: pathlib.Path
    has_version_2: bool = True  # it has all that release 0.2.0 has
    has_version_3: bool = True  # likewise for 0.3.0

    @property
    def is_version_0(self):
        """Version 0 has only strings: no hashes, users, scripts, feeds, gRPC, gateway or rolling upgrade."""
        return self.name == VERSION_0

    def newest_version(self):
        """Asks the binary for its newest cluster version. Needs release 0.2.0 or a later one."""
        line = subprocess.check_output([self.bin / "fluxkv", "--version"], text=True, timeout=30)
        return int(re.search(r"cluster versions \d+ to (\d+)", line).group(1))


CURRENT = Release("current", BIN.resolve())


def git(*arguments):
    return subprocess.run(["git", "-c", "safe.directory=*", *arguments], cwd=ROOT, capture_output=True)


def contains(commit, earlier):
    return git("merge-base", "--is-ancestor", earlier, commit).returncode == 0


def find(commit, folder=None):
    """Returns the Release of a commit, which is built unless `folder` has its binaries. Exits on bad input."""
    found = git("rev-parse", "--verify", "--quiet", "--end-of-options", f"{commit}^{{commit}}")
    if found.returncode != 0:
        sys.exit(f"upgrade: this repository has no commit '{commit}'; a shallow clone needs 'git fetch --unshallow'")
    full = found.stdout.decode().strip()
    if not full.startswith(VERSION_0) and not contains(full, VERSION_1):
        sys.exit(f"upgrade: '{commit}' was never released; give {VERSION_0}, {VERSION_1} or a commit after {VERSION_1}")
    folder = folder or build(full)
    for program in ("fluxkv", "fluxctl"):
        if not (folder / program).is_file():
            sys.exit(f"upgrade: there is no {program} in {folder}")
    return Release(full[:7], folder.resolve(), contains(full, VERSION_2), contains(full, VERSION_3))


def build(commit):
    """Builds a commit under build/releases and returns the folder of its binaries. An interrupted build continues."""
    tree = ROOT / "build/releases" / commit[:7]
    if not tree.exists():
        partial = tree.with_suffix(".partial")
        partial.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-x", "-C", partial], input=git("archive", commit).stdout, check=True)
        partial.rename(tree)
    # Commits from before the script for GCC 16 are written for the compiler and the CMake of Debian.
    is_older = not (tree / "scripts/get-toolchain").exists()
    build_tree(tree, first_in_path="/usr/bin" if is_older else str(ROOT / "build/toolchain/bin"))
    return tree / "build/release/bin"


def install_packages(tree, *lists):
    if subprocess.run([tree / "scripts/install-packages", *lists]).returncode != 0:
        sys.exit(f"upgrade: the packages for {tree} cannot be installed; see the output above")


def build_tree(tree, *targets, first_in_path=None):
    print(f"== building {tree}", flush=True)
    # Before release 0.2.0 there is one list of packages, and the script takes no name of a list.
    has_lists = "[build]" in (tree / "scripts/packages.txt").read_text()
    install_packages(tree, *["@build"] * has_lists)
    environment = os.environ | ({"PATH": f"{first_in_path}:{os.environ['PATH']}"} if first_in_path else {})
    if subprocess.run([tree / "x", "build", "release", "fluxkv", "fluxctl", *targets], env=environment).returncode != 0:
        sys.exit(f"upgrade: the build of {tree} has failed; see its output above")
