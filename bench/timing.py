"""Measures a whole process."""
import os
import subprocess
import time
from typing import Any


def timed(*command: object, **options: Any) -> tuple[float, float, float]:
    """Returns the seconds, the CPU seconds and the peak of memory in MiB that a command needs."""
    began = time.monotonic()
    process = subprocess.Popen(list(map(str, command)), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options)
    _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, command
    return time.monotonic() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024
