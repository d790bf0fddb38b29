"""The jobs of each tier and slice, the longest first."""
import json
import os
import subprocess
import sys

from project_files import ROOT

from .scheduler import BATCH, BUILDS, INSTALLATIONS, SERVERS, TESTS, Job

PYTHON = sys.executable
SEEDS_FIRST_TIER, SEEDS_ALL, SEEDS_A_JOB = 200, 1000, 25
FUZZ_SECONDS = 5
SHARDS = 4  # of a test program that simulates clusters
LARGE = ("limits", "large_transactions")  # the files of cluster tests that send hundreds of megabytes
ON_DISK = ("full_disks", "kills", "layers", "lost_disks", "startup")  # those that are about files and syncs
# Tests that keep all threads of a node busy. A data race ends the server with code 66, and so fails the test.
RACES = {"client": "", "kills": "", "resp_door": "", "shards": "", "gateway": "[.](large|limits|each_request|sigterm)",
         "steady": "[.](long_reads|a_transaction)", "search": "move_and|each_search|cursors|pages_by"}
# Recording where each block was allocated takes a sixth of the time. A test that is run by hand shows the whole stacks.
# Memory that goes back to the system every five seconds is soon needed again.
FAST_ASAN = {"ASAN_OPTIONS": "malloc_context_size=2:allocator_release_to_os_interval_ms=60000"}
THREADED = ("env_posix", "wal", "engine", "net")
# The unit tests that need no door and no tool, which are half of a build.
CORE = ("api", "base", "client", "client_blocking", "ctrl", "engine", "env_posix", "env_testing", "history", "index",
        "kv", "net", "node", "node_control", "node_replica", "node_storage", "raft", "search", "tls", "types",
        "wal")


def build(preset, *targets):
    return Job(f"build {preset}", f"build.{preset}.{targets[0]}", ["./x", "build", preset, *targets], BUILDS)


def configured(preset, *command):
    """Returns the output of a command that asks the build directory."""
    subprocess.run(["./x", "configure", preset], cwd=ROOT, check=True)
    return subprocess.run(command, cwd=ROOT / "build" / preset, capture_output=True, text=True, check=True).stdout


def declared_tests(preset):
    """Returns the time limits of the tests that CMake declares, by their names: unit.NAME, link.NAME and sim.NAME."""
    declared = json.loads(configured(preset, "ctest", "--show-only=json-v1"))["tests"]
    return {test["name"]: next((each["value"] for each in test["properties"] if each["name"] == "TIMEOUT"), 60)
            for test in declared}


def declared_fuzzers():
    return subprocess.run(["./x", "fuzz", "--list"], cwd=ROOT, capture_output=True, text=True,
                          check=True).stdout.split()


def target_of(test):
    kind, library = test.split(".")
    return f"{library}_link_test" if kind == "link" else f"{library}_test"


def test_programs(preset, built, is_wanted=lambda name: True):
    timeouts = declared_tests(preset)
    found = []
    for name in sorted(filter(is_wanted, timeouts), key=lambda name: -timeouts[name]):
        shards = SHARDS if name.startswith("sim.") else 1
        found += [Job(f"test programs, {preset}", f"{preset}.{name}" + (f".{shard + 1}" if shards > 1 else ""),
                      [f"build/{preset}/bin/{target_of(name)}"], TESTS, (built,),
                      {"GTEST_TOTAL_SHARDS": str(shards), "GTEST_SHARD_INDEX": str(shard), **FAST_ASAN},
                      seconds_max=timeouts[name]) for shard in range(shards)]
    return found


def built_and_run(preset, is_wanted):
    """Returns a build of only the wanted test programs, and their jobs."""
    built = build(preset, *map(target_of, filter(is_wanted, declared_tests(preset))))
    return [built, *test_programs(preset, built, is_wanted)]


def cluster(name, built, *arguments, stage="clusters", **options):
    return Job(stage, name, [PYTHON, "tests/cluster/run.py", *arguments], SERVERS, (built,), seconds_max=900, **options)


def files_in_memory():
    """Returns the environment that puts temporary files on a tmpfs, if that is large and may hold programs."""
    folder = "/dev/shm"
    if "TMPDIR" in os.environ or not os.access(folder, os.W_OK):
        return {}
    about = os.statvfs(folder)
    return {"TMPDIR": folder} if about.f_bavail * about.f_frsize >= 8 << 30 and not about.f_flag & os.ST_NOEXEC else {}


def test_files(folder):
    paths = sorted((ROOT / folder).glob("test_*.py"), key=lambda path: -path.stat().st_size)
    return [path.stem.removeprefix("test_") for path in paths]


def seeds(first, last, built):
    return [Job("simulation", f"seeds.{start}-{start + SEEDS_A_JOB - 1}",
                ["build/release/bin/fluxsim", "--from", str(start), "--seeds", str(SEEDS_A_JOB), "--jobs", "1"],
                BATCH, (built,)) for start in range(first, last + 1, SEEDS_A_JOB)]


def check(name, *command, after=()):
    return Job("checks of the sources", name, list(command), BATCH, after)


def quick():
    programs, tests = build("release", "cluster_programs"), build("release", "unit_tests", "link_tests")
    return [programs, tests, check("house", "./x", "house"), check("format", "./x", "fmt", "--check"),
            cluster("cluster.quick", programs, "--quick"),
            *test_programs("release", tests, lambda name: name != "sim.sim")]


def standard():
    programs = build("release", "cluster_programs")
    tests = build("release", "unit_tests", "link_tests", "fluxsim", "cost")
    return [programs, tests, check("house", "./x", "house"), check("format", "./x", "fmt", "--check"),
            check("lint", "./x", "lint", after=(programs,)),
            *[cluster(f"cluster.{name}", programs, f"--file={name}", "--shared",
                      environment={} if name in ON_DISK else files_in_memory())
              for name in test_files("tests/cluster") if name not in LARGE],
            cluster("cluster.alone", programs, "--alone", is_alone=True),
            *test_programs("release", tests),
            Job("budgets", "instructions", [PYTHON, "tests/instructions.py"], TESTS, (tests,)),
            *seeds(1, SEEDS_FIRST_TIER, tests)]


def installation_and_comparison():
    release = build("release", "fluxkv", "fluxctl")
    differential = [PYTHON, "tests/differential/resp_differential.py", "--seconds", str(FUZZ_SECONDS), "--from", "1"]
    return [release,
            *[Job("installation", f"installation.{name}",
                  [PYTHON, "tests/cluster/run.py", "--folder=tests/installation", f"--file={name}"], INSTALLATIONS,
                  (release,)) for name in test_files("tests/installation")],
            Job("fuzzing", "fuzz.resp_differential", differential, SERVERS, (release,)),
            Job("fuzzing", "fuzz.resp_differential.gateway", [*differential, "--gateway"], SERVERS, (release,)),
            Job("fuzzing", "fuzz.resp_differential.groups", [*differential, "--groups", "3"], SERVERS, (release,))]


def seeds_and_large_data():
    release = build("release", "fluxsim", "cluster_programs")
    return [release, *[cluster(f"cluster.{name}", release, f"--file={name}", "--shared") for name in LARGE],
            *seeds(SEEDS_FIRST_TIER + 1, SEEDS_ALL, release)]


def tsan():
    release = build("release", "fluxctl")
    programs = build("tsan", "fluxkv", "hello_fluxkv", "watch_fluxkv")
    # fluxctl has one thread, so the release build serves.
    fluxctl = Job("build tsan", "build.tsan.fluxctl", ["ln", "-sf", "../../release/bin/fluxctl", "build/tsan/bin/"],
                  BUILDS, (release, programs))
    racing = {"TSAN_OPTIONS": "halt_on_error=1", "FLUX_BIN": str(ROOT / "build/tsan/bin"),
              "FLUX_TEST_FLAGS": "--workers 3 --groups 3 --election-timeout 1500ms"}
    return [release, programs, fluxctl,
            *[cluster(f"tsan.cluster.{name}", fluxctl, f"--file={name}", pattern, stage="clusters, tsan",
                      environment=racing, is_alone=True) for name, pattern in RACES.items()],
            *built_and_run("tsan", lambda name: name.removeprefix("unit.") in THREADED)]


def planted_bugs():
    built = build("planted", "fluxsim")
    return [built, Job("simulation", "planted", ["./x", "sim", "--planted"], BATCH, (built,), is_alone=True)]


def is_core(test):
    return test.removeprefix("unit.") in CORE


def is_simulated(test):
    return test.startswith("sim.")


def asan_of_core():
    return built_and_run("asan", is_core)


def asan_of_doors_and_tools():
    fuzzers = build("asan", "fuzz_targets")
    return [*built_and_run("asan", lambda name: not is_core(name) and not is_simulated(name)), fuzzers,
            *[Job("fuzzing", f"fuzz.{name}", ["scripts/fuzz", name, str(FUZZ_SECONDS), "1"], TESTS, (fuzzers,))
              for name in declared_fuzzers()]]


def asan_of_simulated_clusters():
    return built_and_run("asan", is_simulated)


# The usage text of ./test lists them, too.
SLICES = {"1": installation_and_comparison, "2": tsan, "3": asan_of_core, "4": asan_of_doors_and_tools,
          "5": asan_of_simulated_clusters, "6": seeds_and_large_data, "7": planted_bugs}


def deep():
    """Slices with the same preset share its directory, so each library is built once."""
    return [job for jobs_of in SLICES.values() for job in jobs_of()]


def jobs(tier):
    """`tier` is quick, standard, deep or slice-N."""
    named = {"quick": quick, "standard": standard, "deep": deep}
    return (named.get(tier) or SLICES[tier.removeprefix("slice-")])()
