"""Programs from conda-forge. A test asks for the package that it needs, so a run installs only those."""
import shutil
import subprocess

from cluster import ROOT


def install(package, version, *others):
    """Returns the prefix of a package under build/interop, and installs the package there if it is missing.

    `version` is the beginning of a version: "8" takes the newest 8.x. `others` are further packages, as "python=3.13".
    """
    prefix = ROOT / "build/interop" / f"{package}-{version}"
    complete = prefix / ".complete"
    if not complete.exists():
        print(f"   installing {package} {version}", flush=True)
        shutil.rmtree(prefix, ignore_errors=True)
        done = subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--override-channels",
                               "--channel", "conda-forge", f"{package}={version}", *others],
                              capture_output=True, text=True, timeout=900)
        assert done.returncode == 0, f"micromamba cannot install {package} {version}:\n{done.stdout}{done.stderr}"
        complete.touch()
    return prefix
