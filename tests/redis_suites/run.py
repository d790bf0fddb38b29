#!/usr/bin/env python3
"""Runs test suites of Redis 7.0.15 against redis-server and against the leader of a FluxKV cluster of three nodes.

FluxKV skips the tests in skipped.txt. Any other test that does not pass on both servers is a failure.
"""
import argparse
import collections
import contextlib
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "cluster"))
from cluster import ROOT, Cluster, free_ports, wait_for  # noqa: E402

SUITES = ["type/string", "type/hash", "type/incr", "type/list", "type/list-2", "type/list-3", "type/set", "type/zset",
          "type/stream", "type/stream-cgroups", "expire", "keyspace", "scan", "protocol", "multi", "bitops", "bitfield",
          "dump", "scripting", "functions", "sort", "geo", "hyperloglog"]
TUNING = "(hash-max-|list-|set-max-|zset-max-|stream-node-max-|lua-time-limit)"
# Changes to a temporary copy of the suites, for both servers.
EDITS = [
    # The tests of scripts would run a second time with FUNCTION, under the same names.
    (r"foreach is_eval \{0 1\}", "foreach is_eval {1}"),
    # These settings tune the insides of Redis. The tests around them also make sense where the settings are refused.
    (rf"(?m)^ *((r config set|config_set) {TUNING}.*|r debug (set-|quicklist-)[a-z-]+ \w+)$", r"catch {\1}; format OK"),
    (rf"\[(config_get_set {TUNING}[^]]*)\]", r"[\1 mayfail]"),
    # A block of tests asks for such settings, too.
    (r"r config set \$param \$val", r"catch {\g<0>}"),
    # The tests that reload the data also check it.
    (r"(?m)^ *r debug reload$", r"catch {\g<0>}"),
    # One test of SRANDMEMBER needs the process id of the server, so it fails with an external Redis, too.
    (r"\{OK\} \{needs:debug slow\}", "{OK} {external:skip}"),
]


def read_skipped():
    """Returns the reason for each name of a test."""
    page = (HERE / "README.md").read_text()
    reasons, reason = {}, None
    for line in (HERE / "skipped.txt").read_text().split("\n"):
        if line.startswith("["):
            reason = line.strip("[]")
            assert f"| {reason} |" in page, f"tests/redis_suites/README.md does not explain '{reason}'"
        elif line and not line.startswith("#"):
            reasons[line] = reason
    return reasons


def copy_suites(checkout, folder):
    shutil.copytree(checkout / "tests", folder / "tests")
    for name in ["support/server", *(f"unit/{suite}" for suite in SUITES)]:
        path = folder / f"tests/{name}.tcl"
        for pattern, replacement in EDITS:
            path.write_text(re.sub(pattern, replacement, path.read_text()))


@contextlib.contextmanager
def redis_server(folder):
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory(dir=folder) as data, subprocess.Popen(
            ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--dir", data,
             "--enable-debug-command", "local", "--repl-diskless-sync-delay", "0"], stdout=subprocess.DEVNULL) as server:
        try:
            wait_for("redis-server", lambda: socket.socket().connect_ex(("127.0.0.1", port)) == 0)
            yield port
        finally:
            server.kill()


def run_suite(folder, suite, port, skipped=()):
    """Returns the names of the tests by their outcome: ok, skip or err. For err, the reports."""
    (folder / "skipped").write_text("\n".join(skipped))
    done = subprocess.run(
        ["tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", str(port), "--single", f"unit/{suite}",
         "--clients", "1", "--durable", "--ignore-encoding", "--ignore-digest", "--timeout", "300", "--skipfile", "skipped"],
        cwd=folder, env={**os.environ, "TERM": "dumb"}, capture_output=True, text=True, errors="replace")
    outcomes = collections.defaultdict(list)
    for outcome, text in re.findall(r"^\[(ok|skip|err)\]: (.*?)(?: \(\d+ ms\))?\n(?=\[)", done.stdout, re.M | re.S):
        outcomes[outcome].append(text)
    if "The End" not in done.stdout:
        outcomes["err"].append(f"{suite} ended early:\n{done.stdout[-500:]}{done.stderr}")
    return outcomes


def main():
    parser = argparse.ArgumentParser(prog="./x redis-suites", description=__doc__)
    parser.add_argument("checkout", type=pathlib.Path)
    parser.add_argument("suites", nargs="*", default=SUITES)
    arguments = parser.parse_args()
    if not (arguments.checkout / "tests/test_helper.tcl").exists():
        parser.error(f"{arguments.checkout} is not a checkout of Redis")
    reasons, failures = read_skipped(), []
    print("| Suite | redis-server passes | FluxKV passes | fails | skips |\n|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        copy_suites(arguments.checkout, folder)
        for suite in arguments.suites:
            with redis_server(folder) as port:
                theirs = run_suite(folder, suite, port)
            # The suites make many writes one after the other, and none of them tests durability. They need the leader,
            # because they set maxmemory on one node and expect scripts to notice.
            with Cluster(flags=["--fsync", "no"]) as cluster:
                ours = run_suite(folder, suite, cluster.leader().resp, reasons)
            missed = [test for test in theirs["ok"] if test not in ours["ok"]]
            failed = [test for test in missed if test not in reasons]
            skips = collections.Counter(reasons[test] for test in missed if test in reasons)
            print(f"| {suite} | {len(theirs['ok'])} | {len(ours['ok'])} | {len(failed)} | "
                  f"{', '.join(f'{count} {reason}' for reason, count in skips.most_common())} |", flush=True)
            failures += [f"redis-server: {report}" for report in theirs["err"]] + (ours["err"] or failed)
    for report in failures:
        print(f"\nFAILED: {report[:700]}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
