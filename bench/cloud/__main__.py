"""Measures FluxKV as a cloud runs it: a round trip between nodes, a sync, and a read that the cache lacks each take a
millisecond. Prints tables in Markdown. Needs micromamba."""
import argparse
import sys

from options import above_zero, end_as_on_ctrl_c

from . import cold_data, libraries


def main() -> None:
    known = [*libraries.LOADS, *cold_data.TYPES]
    parser = argparse.ArgumentParser(prog="./x bench cloud", description=__doc__)
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=f"default: all of {', '.join(known)}")
    parser.add_argument("--rounds", type=above_zero(int), default=3)
    parser.add_argument("--seconds", type=above_zero(float), default=3, help="of a load in a round (3)")
    parser.add_argument("--delay", type=above_zero(int), default=1000, metavar="MICROSECONDS",
                        help="in place of the millisecond")
    options = parser.parse_args()
    if unknown := set(options.loads) - set(known):
        parser.error(f"there is no load {', '.join(sorted(unknown))}; there are {', '.join(known)}")
    end_as_on_ctrl_c()
    for report, own in (libraries.report, set(libraries.LOADS)), (cold_data.report, set(cold_data.TYPES)):
        if names := [name for name in options.loads or known if name in own]:
            report(names, options)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
