#!/usr/bin/env python3
"""Runs a command, keeps what it prints in a file, and shows how far it is.

  scripts/progress.py LOG COMMAND...

It understands "[12/340] ..." of ninja. On a terminal it keeps one line up to date; anywhere else it prints a line every
20 seconds. The exit code is the command's.
"""
import re
import signal
import subprocess
import sys
import time

STEP = re.compile(rb"^\[(\d+)/(\d+)\]")
LINES_EVERY = 20  # seconds, when the output is no terminal


def duration(seconds):
    return f"{seconds / 60:.0f} min" if seconds >= 90 else f"{seconds:.0f} s"


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    terminal = sys.stdout.isatty()
    pause = 0.2 if terminal else LINES_EVERY
    began = shown = time.monotonic()
    # Ctrl-C reaches the command, too; wait for its end.
    signal.signal(signal.SIGINT, lambda *_: None)
    with open(sys.argv[1], "wb") as log, open(sys.argv[1], "rb") as tail:
        process = subprocess.Popen(sys.argv[2:], stdout=log, stderr=subprocess.STDOUT)
        done = total = 0
        while True:
            try:
                return process.wait(timeout=0.2)
            except subprocess.TimeoutExpired:
                pass
            now = time.monotonic()
            for line in re.split(rb"[\r\n]", tail.read()):
                if step := STEP.match(line):
                    before = total
                    done, total = (int(each) for each in step.groups())
                    # After another total, the command has built something, and its own work begins now.
                    began = began if total == before else now
            if done in (0, total) or now - shown < pause:
                continue
            shown = now
            # The first steps say little about the others.
            left = (now - began) / done * (total - done)
            text = f"   step {done} of {total}" + (f", about {duration(left)} left" if now - began > 5 else "")
            print(f"\r{text}\x1b[K" if terminal else text, end="" if terminal else "\n", flush=True)


if __name__ == "__main__":
    code = main()
    if sys.stdout.isatty():
        print("\r\x1b[K", end="", flush=True)
    sys.exit(code if code >= 0 else 128 - code)
