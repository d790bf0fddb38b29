"""Goal: the runner of ./test runs every job, reports every failure, and leaves no process behind."""
import contextlib
import io
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
from unittest import mock

from cluster import ROOT, free_ports, wait_for
from project_files import NAMES
from suite import scheduler, tiers
from suite.report import Report
from suite.scheduler import BUILDS, Job, Lane, Outcome, run_all

WIDE = Lane("wide", 3, 0)
# Like the services of the cluster tests, this server has a session of its own, and only its owner can end it.
OWNER = """
import pathlib, signal, subprocess
signal.signal(signal.SIGINT, signal.default_int_handler)
server = subprocess.Popen(["sleep", "60"], start_new_session=True)
try:
    pathlib.Path("pid").write_text(f"{server.pid}\\n")
    server.wait()
finally:
    server.kill()
"""
EXAMPLES = """
import sys
def test_plain(): pass
def test_timed(): pass
def test_short(): pass
def test_wrong(): assert False
def test_leaves(): sys.exit(0)
test_timed.alone = test_short.quick = True
"""


@contextlib.contextmanager
def scratch():
    with tempfile.TemporaryDirectory(prefix="fluxkv-suite-") as name:
        yield pathlib.Path(name)


def shell(name, script, lane=WIDE, **options):
    return Job("stage", name, ["sh", "-c", script], lane, **options)


def run(folder, *jobs, on_tick=lambda running: None):
    """Returns the outcomes by the names of their jobs."""
    return {outcome.job.name: outcome for outcome in run_all(jobs, folder, folder, on_tick)}


def verdicts(outcomes):
    return {name: outcome.passed for name, outcome in outcomes.items()}


def written_pid(folder):
    path = folder / "pid"
    return int(path.read_text()) if path.exists() and path.read_text().endswith("\n") else None


def wait_ended(pid):
    def has_ended():
        try:
            return pathlib.Path(f"/proc/{pid}/stat").read_text().split()[2] == "Z"
        except (FileNotFoundError, ProcessLookupError):
            return True
    try:
        wait_for("end of the job's child", has_ended, 10)
    except AssertionError:
        os.kill(pid, signal.SIGKILL)
        raise


def test_a_job_passes_only_with_exit_code_0():
    with scratch() as folder:
        outcomes = run(folder, shell("good", 'test "$COLOR" = red', environment={"COLOR": "red"}),
                       shell("bad", "echo why >&2; exit 3"), shell("crash", "kill -KILL $$"),
                       Job("stage", "missing", ["./missing"], WIDE))
    assert verdicts(outcomes) == {"good": True, "bad": False, "crash": False, "missing": False}
    assert outcomes["bad"].output == "why\n\nExit code 3.\n"


def test_a_job_waits_for_its_build_and_a_failed_build_ends_the_run():
    with scratch() as folder:
        build = shell("build", "sleep 0.2; touch built")
        assert verdicts(run(folder, shell("user", "test -e built", after=(build,)), build)) == {
            "build": True, "user": True}
        broken = shell("broken", "false")
        assert verdicts(run(folder, broken, shell("user", "true", after=(broken,)))) == {"broken": False}


def test_a_job_that_can_never_start_is_an_error():
    def give_up(running):
        raise AssertionError("the queue waits for ever")

    with scratch() as folder:
        try:
            run(folder, shell("orphan", "true", after=(shell("unlisted", "true"),)), on_tick=give_up)
        except ValueError as error:
            assert "orphan" in str(error)
        else:
            raise AssertionError("the job was skipped")


def test_a_lane_keeps_its_width_and_some_jobs_run_alone():
    seen = []
    jobs = [shell(name, "sleep 0.2", is_alone=name in "ae") for name in "abcdefg"]
    with scratch() as folder:
        assert len(run(folder, *jobs, on_tick=lambda running: seen.append({each.job.name for each in running}))) == 7
    assert all(len(names) <= (1 if names & {"a", "e"} else WIDE.width) for names in seen), seen


def test_the_children_of_a_job_end_with_it():
    with scratch() as folder:
        run(folder, shell("parent", "sleep 60 & echo $! >pid"))
        wait_ended(written_pid(folder))


def test_a_late_job_fails_and_may_end_its_servers():
    def make_late(running):
        if written_pid(folder):
            owner.seconds_max = 0

    owner = Job("stage", "owner", [sys.executable, "-c", OWNER], WIDE)
    with scratch() as folder:
        assert verdicts(run(folder, owner, on_tick=make_late)) == {"owner": False}
        wait_ended(written_pid(folder))


def test_a_late_job_fails_however_it_takes_the_signal():
    def make_late(running):
        for each in running:
            if (folder / each.job.name).exists():
                each.job.seconds_max = 0

    with scratch() as folder, mock.patch.object(scheduler, "GRACE_SECONDS", 0.5):
        outcomes = run(folder, shell("deaf", "trap '' INT; touch deaf; sleep 60"),
                       shell("polite", "trap 'exit 0' INT; touch polite; sleep 60"), on_tick=make_late)
    assert verdicts(outcomes) == {"deaf": False, "polite": False}
    assert all(each.seconds < 50 and "Stopped after 0 s" in each.output for each in outcomes.values())


def test_an_interrupted_run_lets_jobs_end_their_servers():
    def interrupt(running):
        if written_pid(folder):
            raise InterruptedError

    with scratch() as folder:
        with contextlib.suppress(InterruptedError):
            run(folder, Job("stage", "owner", [sys.executable, "-c", OWNER], WIDE), on_tick=interrupt)
        wait_ended(written_pid(folder))


def summary(passed, output, lane=WIDE):
    """Returns the verdict and the last line of a run of one job."""
    job = shell("job", "", lane)
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        report = Report([job])
        report.add(Outcome(job, passed, output, 1, 1))
        verdict = report.finish("logs")
    return verdict, printed.getvalue().splitlines()[-1]


def test_the_last_line_counts_tests_and_misses_no_failure():
    good = "[       OK ] Log.opens (3 ms)\n"
    bad = "[  FAILED  ] All/Engine.scans/1, where GetParam() = 1 (12 ms)\n[  FAILED  ] All/Engine.scans/1\n"
    assert summary(True, good * 2) == (True, "2 passed, 0 failed")
    assert summary(False, good + bad) == (False, "1 passed, 1 failed")
    assert summary(False, good + "ERROR: LeakSanitizer\n") == (False, "1 passed, 1 failed")
    assert summary(True, "no names\n") == (True, "1 passed, 0 failed")
    assert summary(True, "", BUILDS) == (True, "0 passed, 0 failed")
    assert summary(False, "", BUILDS) == (False, "0 passed, 1 failed")


def run_tier(folder, program, *flags):
    """Runs a tier whose first job is `program`. Returns the exit code and the lines of the output."""
    script = """
import pathlib, runpy, sys
import project_files
from suite import tiers
project_files.ROOT = pathlib.Path(sys.argv[2])
built = tiers.Job("build", "build", ["true"], tiers.BUILDS)
tiers.quick = lambda: [built, tiers.check("first", sys.argv[3], after=(built,)), tiers.check("second", "true")]
runpy.run_module("suite", run_name="__main__")
"""
    done = subprocess.run([sys.executable, "-c", script, "quick", folder, program, *flags], cwd=ROOT / "tests",
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
    return done.returncode, done.stdout.splitlines()


def test_the_exit_code_of_a_tier_is_its_verdict():
    for program, expected in (("true", (0, "2 passed, 0 failed")), ("false", (1, "1 passed, 1 failed"))):
        with scratch() as folder:
            code, lines = run_tier(folder, program)
        assert (code, lines[-1]) == expected, lines


def test_failed_jobs_are_repeated_with_their_builds_until_they_pass():
    with scratch() as folder:
        run_tier(folder, "false")
        for program, expected, jobs in (("false", 1, 2), ("true", 0, 2), ("false", 0, 0)):
            code, lines = run_tier(folder, program, "--failed")
            assert (code, lines[-1]) == (expected, f"This was no whole run: it repeated {jobs} of 3 jobs."), lines


def test_a_warning_stops_no_build_and_fails_each_later_check():
    def exit_code(*words):
        return subprocess.run(words, capture_output=True, timeout=120).returncode

    with scratch() as folder:
        (folder / "CMakeLists.txt").write_text(f"""cmake_minimum_required(VERSION 4.4)
project(planted CXX)
include("{ROOT}/cmake/toolchain.cmake")
add_library(planted planted.cc)
""")
        source, build = folder / "planted.cc", folder / "build"
        for body, verdict in (("int unused;", 1), ("", 0), ("int unused;", 1)):  # the last object is from ccache
            source.write_text(f"void planted() {{ {body} }}\n")
            assert exit_code("cmake", "-GNinja", "-S", folder, "-B", build) == 0
            for _ in range(2):
                assert exit_code("ninja", "-C", build) == 0
                assert exit_code(ROOT / "scripts/check-warnings", build, "planted") == verdict


def declarations(function):
    """Returns the name and the other arguments of each call of a CMake function."""
    texts = [(ROOT / name).read_text() for name in NAMES if name.endswith("CMakeLists.txt")]
    return re.findall(rf"\b{function}\((\w+)([^)]*)\)", "".join(texts))


PROGRAMS = [f"{'sim' if 'LABEL sim' in rest else 'unit'}.{name}" for name, rest in declarations("flux_test")]
LINKS = [f"link.{name}" for name, _ in declarations("flux_library")]
FUZZERS = [f"{name}_fuzz" for name, _ in declarations("flux_fuzz")]


def jobs_of(*names):
    """Reads the sources instead of the build directories, in which another job may be building."""
    def declared_tests(preset):
        return dict.fromkeys(PROGRAMS + (LINKS if preset == "release" else []), 60)

    with mock.patch.multiple(tiers, declared_tests=declared_tests, declared_fuzzers=lambda: FUZZERS):
        return [job for name in names for job in tiers.jobs(name)]


SLICES = [f"slice-{number}" for number in tiers.SLICES]


def test_the_standard_tier_and_the_slices_leave_nothing_out():
    assert len(PROGRAMS) > 30 and len(LINKS) > 30 and len(FUZZERS) > 20
    jobs = jobs_of("standard", *SLICES)
    commands = [job.command for job in jobs]
    for preset, tests in (("release", PROGRAMS + LINKS), ("asan", PROGRAMS),
                          ("tsan", [f"unit.{name}" for name in tiers.THREADED])):
        for test in tests:
            shards = [job.environment for job in jobs if job.command == [f"build/{preset}/bin/{tiers.target_of(test)}"]]
            assert shards, f"no job runs {test} with the preset {preset}"
            assert [int(each["GTEST_SHARD_INDEX"]) for each in shards] == [*range(int(shards[0]["GTEST_TOTAL_SHARDS"]))]
    runner = [sys.executable, "tests/cluster/run.py"]
    assert [*runner, "--alone"] in commands
    for name in NAMES:
        if found := re.fullmatch(r"tests/cluster/test_(\w+)\.py", name):
            assert [*runner, f"--file={found[1]}", "--shared"] in commands, name
        if found := re.fullmatch(r"tests/installation/test_(\w+)\.py", name):
            assert [*runner, "--folder=tests/installation", f"--file={found[1]}"] in commands, name
    assert sorted(each[1] for each in commands if each[0] == "scripts/fuzz") == sorted(FUZZERS)
    assert sum("tests/differential/resp_differential.py" in each for each in commands) == 3
    assert [seed for each in commands if each[:2] == ["build/release/bin/fluxsim", "--from"]
            for seed in range(int(each[2]), int(each[2]) + int(each[4]))] == [*range(1, 1001)]
    assert {f"unit.{name}" for name in tiers.CORE} <= set(PROGRAMS)


def test_each_slice_builds_what_it_runs_and_deep_is_all_of_them():
    for name in SLICES:
        jobs = jobs_of(name)
        for job in jobs:
            assert set(job.after) <= set(jobs) and (job.after or job.lane == BUILDS), job.name
            if found := re.fullmatch(r"build/(\w+)/bin/(\w+)", job.command[0]):
                (built,) = job.after
                assert built.command[2] == found[1] and found[2] in built.command[3:], job.name
    names = [job.name for job in jobs_of("deep")]
    assert names == [job.name for job in jobs_of(*SLICES)]
    assert len(set(names)) == len(names), "two jobs would write the same log"


def test_bad_arguments_are_refused_with_the_list_of_slices():
    for arguments in (["--slice"], ["--slice", "0"], ["--slice", str(len(SLICES) + 1)], ["--slice", "11"],
                      ["--slice", "one"], ["--slice", "1", "2"], ["--quick", "--deep"], ["--fast"], [""]):
        done = subprocess.run([ROOT / "test", *arguments], capture_output=True, text=True, timeout=60)
        assert (done.returncode, done.stdout) == (2, "") and done.stderr.startswith("test: "), arguments
        assert re.findall(r"^ +(\d+)  ", done.stderr, re.M) == list(tiers.SLICES)


def test_shared_and_alone_divide_the_cluster_tests():
    def chosen(*arguments):
        done = subprocess.run([sys.executable, ROOT / "tests/cluster/run.py", f"--folder={folder}", *arguments],
                              capture_output=True, text=True, timeout=60)
        return done.returncode, summary(done.returncode == 0, done.stdout)[1]

    with scratch() as folder:
        (folder / "test_example.py").write_text(EXAMPLES)
        assert chosen() == (1, "3 passed, 2 failed")
        assert chosen("--shared") == (1, "2 passed, 2 failed")
        assert chosen("--alone") == chosen("--alone", "timed") == (0, "1 passed, 0 failed")
        assert chosen("--quick") == (0, "1 passed, 0 failed")
        assert chosen("--shared", "timed")[0] == 0
        assert chosen("misspelled")[0] == chosen("--shared", "--file=misspelled")[0] == 1


def test_no_other_process_gets_the_ports_of_this_one():
    (port,) = free_ports(1)
    first = port // 100 * 100
    # The other process is offered this block alone. It reserves no further ones, which running tests may need.
    script = f"import cluster, random\nrandom.SystemRandom.sample = lambda *_: [{first}]\ncluster.free_ports(1)"
    done = subprocess.run([sys.executable, "-c", script], cwd=ROOT / "tests/cluster", capture_output=True, text=True,
                          timeout=60)
    assert "other tests have reserved all ports" in done.stderr, done.stderr
