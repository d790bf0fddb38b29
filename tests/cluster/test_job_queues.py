"""Goal: job queues that were written for Redis run unmodified, and each job runs once while a leader dies."""
import collections
import contextlib
import functools
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from cluster import ROOT, Cluster, wait_for
from test_admin import get
from test_programs import connect
from test_queues import create_keyspace_of_one_shard, leader_of, move_shard, shard_of_database
from test_quotas import wait_use

FOLDER = ROOT / "tests/applications"
LIBRARIES = {"bullmq": ("node", "job_queues.js"), "sidekiq": ("ruby", "job_queues.rb"),
             **dict.fromkeys(("rq", "celery", "channels"), (sys.executable, "job_queues.py"))}
JOBS_UNDER_WAY, JOBS_A_PHASE = 10, 30


class Application:
    """A context manager: the producer and the worker of one library."""

    def __init__(self, library, folder, producer_url, worker_url):
        self.library = library
        self.urls = {"produce": producer_url, "work": worker_url}
        self.finished_jobs, self.log = folder / f"{library}.jobs", folder / f"{library}.log"
        self.processes = []
        self.sent = 0

    def __enter__(self):
        interpreter, program = LIBRARIES[self.library]
        self.finished_jobs.touch()
        with open(self.log, "ab") as log:
            for role, url in self.urls.items():
                self.processes.append(subprocess.Popen(
                    [interpreter, FOLDER / program, self.library, role], stdin=subprocess.PIPE, stdout=log, stderr=log,
                    env={**os.environ, "REDIS_URL": url, "FINISHED_JOBS": str(self.finished_jobs)}, bufsize=0,
                    start_new_session=True))
        return self

    def __exit__(self, kind, value, trace):
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # workers have children
            process.communicate()
        if kind is not None:
            print(f"   {self.library}: {len(self.finished())} of {self.sent} jobs have run")
            lines = self.log.read_text(errors="replace").splitlines()
            print("\n".join(f"   {self.library}| {line[:300]}" for line in lines[-12:]))

    def finished(self):
        """Returns the numbers of the jobs that have run. A job that ran twice is there twice."""
        return [int(line) for line in self.finished_jobs.read_text().split()]

    def supply(self):
        """Sends a job, unless enough are under way. Returns the number of jobs that have run."""
        assert all(process.poll() is None for process in self.processes), f"{self.library} has ended"
        done = len(self.finished())
        if self.sent < done + JOBS_UNDER_WAY:
            self.processes[0].stdin.write(b"%d\n" % self.sent)
            self.sent += 1
        return done


def run_jobs(folder, urls, disturbances):
    """Runs jobs of all libraries before, during and after each disturbance."""
    assert (FOLDER / "node_modules/bullmq").exists(), "run scripts/install-node-packages first"
    with contextlib.ExitStack() as stack:
        applications = [stack.enter_context(Application(library, folder, *urls)) for library in LIBRARIES]
        thread = stack.enter_context(ThreadPoolExecutor(1))

        def run_phase():
            goals = {each: each.sent + JOBS_A_PHASE for each in applications}
            wait_for("finished jobs", lambda: all([each.supply() >= goal for each, goal in goals.items()]), 60)

        run_phase()
        for disturb in disturbances:
            disturbance = thread.submit(disturb)
            wait_for("the disturbance", lambda: [each.supply() for each in applications] and disturbance.done(), 90)
            disturbance.result()
            run_phase()
        wait_for("the last jobs", lambda: all(len(set(each.finished())) == each.sent for each in applications), 60)
        for each in applications:
            repeated = [number for number, runs in collections.Counter(each.finished()).items() if runs > 1]
            assert not repeated, f"{each.library} ran these jobs twice: {repeated}"
        print("   each ran once:", ", ".join(f"{each.sent} jobs of {each.library}" for each in applications))


def urls_beside(cluster, doomed, database):
    return [f"redis://127.0.0.1:{node.resp}/{database}" for node in cluster.nodes if node is not doomed]


def test_each_job_runs_once_while_the_leader_dies():
    with Cluster() as cluster:
        leader = cluster.leader()
        run_jobs(cluster.dir, urls_beside(cluster, leader, 0), [leader.kill])


def test_each_job_runs_once_on_three_groups_while_a_node_dies():
    with Cluster(flags=["--groups", "3"]) as cluster:
        leader = leader_of(cluster, 1)
        run_jobs(cluster.dir, urls_beside(cluster, leader, 0), [leader.kill])


def test_each_job_runs_once_while_a_shard_moves_in_rocksdb():
    with Cluster(3, "rocksdb", ["--groups", "2"]) as cluster:
        create_keyspace_of_one_shard(cluster)
        leader = leader_of(cluster, shard_of_database(cluster, "1")["group"] % 2 + 1)
        run_jobs(cluster.dir, urls_beside(cluster, leader, 1), [lambda: move_shard(cluster), leader.kill])


def test_bullmq_drains_a_queue_that_has_filled_its_quota():
    for groups, limit, jobs in (("1", "keys", 100), ("1", "bytes", 600), ("3", "keys", 100)):
        with Cluster(1, flags=["--groups", groups]) as cluster:
            url = f"redis://127.0.0.1:{cluster.nodes[0].resp}/0"
            with Application("bullmq", cluster.dir, url, url) as queue:
                producer, worker = queue.processes
                worker.send_signal(signal.SIGSTOP)
                queue.sent = jobs
                producer.stdin.write(b"".join(b"%d\n" % number for number in range(queue.sent)))
                client = connect(cluster.nodes[0])
                wait_for("the jobs", functools.partial(client.exists, f"bull:jobs:{jobs}"), 60)
                cluster.ctl("quota", "set", "default", "--bytes", "1GiB")
                wait_use(cluster, keys=client.dbsize())
                used = get(cluster.nodes[0], "/cluster/quotas")["quotas"][0][limit]
                cluster.ctl("quota", "set", "default", f"--{limit}={used}")
                wait_use(cluster, full=True)
                worker.send_signal(signal.SIGCONT)
                wait_for("an empty queue", lambda: sorted(queue.finished()) == list(range(queue.sent)), 30)
