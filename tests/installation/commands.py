"""Runs the programs that build and unpack."""
import subprocess


def run(*command, **options):
    """Returns the standard output. A failure shows both outputs. Servers of other tests get the processors first."""
    done = subprocess.run(["/usr/bin/nice", *map(str, command)], capture_output=True, text=True, timeout=1500,
                          **options)
    assert done.returncode == 0, f"{done.args} ended with {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout
