"""Runs one tier: quick, standard, deep or slice-N."""
import shutil
import signal
import subprocess
import sys

from project_files import ROOT

from . import tiers
from .report import Report
from .scheduler import run_all


def main(tier):
    jobs = tiers.jobs(tier)
    logs = ROOT / "build/logs" / tier
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    report = Report(jobs)
    for outcome in run_all(jobs, ROOT, logs, report.show_progress):
        report.add(outcome)
    return 0 if report.finish(logs.relative_to(ROOT)) else 1


for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
    signal.signal(number, signal.default_int_handler)
try:
    sys.exit(main(sys.argv[1]))
except subprocess.CalledProcessError as error:
    sys.exit(f"{error}\n{error.stderr or ''}")
except KeyboardInterrupt:
    sys.exit("\nInterrupted.")
