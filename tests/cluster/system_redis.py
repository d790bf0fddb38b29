"""Tells whether the machine has a newer Redis than 7.0, whose answers FluxKV gives. Debian 13 has Redis 8.0."""
import re
import subprocess

BANNER = subprocess.run(["redis-server", "--version"], capture_output=True, text=True, check=True).stdout
VERSION = re.search(r"v=(\S+)", BANNER)[1]
# Tests allow for the changes of later releases only if this is true.
IS_NEWER = not VERSION.startswith("7.0.")
