"""Helm, for the Helm chart of FluxKV."""
import os
import subprocess
import tempfile

from cluster import ROOT
from conda_forge import install

CHART = ROOT / "deploy/helm/fluxkv"


def helm(*arguments, kubeconfig=os.devnull, ok=True):
    """Returns the output; with ok=False the command must fail, and its error is returned.

    Helm gets an empty home and no environment, so it cannot find the clusters of the user who runs the tests.
    """
    with tempfile.TemporaryDirectory() as home:
        done = subprocess.run([install("kubernetes-helm", "4") / "bin/helm", *arguments], capture_output=True,
                              text=True, env={"HOME": home, "KUBECONFIG": str(kubeconfig)}, timeout=120)
    assert (done.returncode == 0) == ok, (arguments, done.stdout, done.stderr)
    return done.stdout if ok else done.stderr
