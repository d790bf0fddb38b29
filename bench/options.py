"""What the command lines of `./x compare` and `./x bench cloud` share."""
import argparse
import math
import signal
from collections.abc import Callable


def above_zero(kind: Callable[[str], float]) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not 0 < kind(text) < math.inf:
            raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
        return kind(text)
    return number


def end_as_on_ctrl_c() -> None:
    """After an interrupt the servers' folders are removed, and after other errors they are kept."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
