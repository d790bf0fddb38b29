"""Clusters of real fluxkv processes on loopback, with free ports and temporary folders. Processes are ended by id.

Tests always wait for an observed state, with a deadline. They never sleep for a fixed time and hope.
"""
import contextlib
import json
import logging
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request

logging.disable(logging.CRITICAL)  # clients log errors from which they recover

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
BIN = pathlib.Path(os.environ.get("FLUX_BIN", ROOT / "build/release/bin"))
# Multiplies the time that a test waits for a state, a process or a request. Only a test that fails waits that long.
PATIENCE = float(os.environ.get("FLUX_TEST_PATIENCE", 3))


def reserved_ports():
    """Yields the ports of blocks that no other test process uses. A name in the abstract socket namespace reserves a
    block until this process ends. `fluxctl chaos` has the ports from 28000 on."""
    size = 100
    blocks = range(12000, 28000, size)
    with contextlib.ExitStack() as reservations:
        for first in random.SystemRandom().sample(blocks, len(blocks)):
            reservation = reservations.enter_context(socket.socket(socket.AF_UNIX))
            try:
                reservation.bind(f"\0fluxkv-test-ports-{first}")
            except OSError:
                continue
            yield from range(first, first + size)
    raise AssertionError("other tests have reserved all ports")


PORTS = reserved_ports()
PORTS_LOCK = threading.Lock()


def free_ports(count):
    """Returns ports that were just free, and that no earlier call of any test process has returned: their servers may
    not listen yet. They are below the range that the system uses for outgoing connections, since such a connection
    could take a port before its server listens."""
    ports = []
    while len(ports) < count:
        with PORTS_LOCK:
            port = next(PORTS)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            ports.append(port)
    return ports


def within(seconds, condition):
    """Polls until `condition()` is true or the time is over, and returns its last value."""
    deadline = time.monotonic() + seconds
    while not (value := condition()) and time.monotonic() <= deadline:
        time.sleep(0.01)
    return value


def wait_for(what, condition, seconds=20.0):
    """Polls until `condition()` is true, and returns its value. `seconds` are enough on an idle machine."""
    value = within(seconds * PATIENCE, condition)
    assert value, f"no {what} within {seconds * PATIENCE:g} s"
    return value


def http(method, port, path, body=None, timeout=5, tls=None, headers=None):
    """Returns (status, text) of a request; status 0 if there is no answer. `tls`: an ssl.SSLContext."""
    data = None if body is None else json.dumps(body).encode()
    scheme = "https" if tls else "http"
    request = urllib.request.Request(f"{scheme}://127.0.0.1:{port}{path}", data=data, method=method,
                                     headers=headers or {})
    # Requests to this machine do not go through a proxy.
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with direct.open(request, timeout=timeout) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


class Node:
    def __init__(self, cluster, name):
        self.cluster = cluster
        self.name = name
        self.peer, self.resp, self.http, self.wire, self.grpc = free_ports(5)
        self.peer_host = "127.0.0.1"
        self.bin = BIN            # the folder of the node's binary
        self.data = cluster.dir / name
        self.log = cluster.dir / f"{name}.log"
        self.process = None
        self.extra = []
        self.founds = True        # the node is a founder of the cluster
        self.environment = {}     # added to the environment of this process
        self.before_exec = None   # runs in the child process before it becomes the server

    def command(self):
        flags = ["server", "--name", self.name, "--data-dir", str(self.data),
                 "--listen-peer", f"{self.peer_host}:{self.peer}", "--listen-resp", f"127.0.0.1:{self.resp}",
                 "--listen-http", f"127.0.0.1:{self.http}", "--listen-wire", f"127.0.0.1:{self.wire}",
                 "--engine", self.cluster.engine]
        if self.grpc is not None:
            flags += ["--listen-grpc", f"127.0.0.1:{self.grpc}"]
        founders = self.cluster.founders if self.founds else []
        return ([str(self.bin / "fluxkv")] + flags + founders + self.cluster.flags + self.cluster.general_flags() +
                self.extra)

    def start(self):
        assert self.process is None
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=log, preexec_fn=self.before_exec,
                                            env={**os.environ, **self.cluster.environment, **self.environment})
        return self

    def kill(self):
        """SIGKILL: the process has no chance to flush or to notify others."""
        self.end(signal.SIGKILL)

    def terminate(self, seconds=15):
        """SIGTERM: the node drains first. Returns the exit code."""
        return self.end(signal.SIGTERM, seconds)

    def end(self, number, seconds=15):
        process, self.process = self.process, None
        self.note_crash(process.poll())
        process.send_signal(number)
        process.send_signal(signal.SIGCONT)  # last, so that a paused node does not run before it is killed
        code = process.wait(seconds * PATIENCE)
        if number != signal.SIGKILL:
            self.note_crash(code)
        return code

    def note_crash(self, code):
        """A crash fails the test, although the other nodes may have hidden it. 66: ThreadSanitizer."""
        if code in (66, -signal.SIGABRT, -signal.SIGSEGV, -signal.SIGBUS, -signal.SIGILL, -signal.SIGFPE):
            self.cluster.crashes.append(f"{self.name} ended with {code}")

    def pause(self):
        """Returns when all threads have stopped. On a busy machine they work on for a while after the signal."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def processor_seconds(self):
        """Returns the work of the process so far, which does not grow with the load of the machine."""
        fields = pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def status(self):
        code, text = http("GET", self.http, "/status", timeout=2, tls=self.cluster.tls)
        return json.loads(text) if code == 200 else None

    def group(self):
        """Returns the status of the first group that holds data. Group 0 is the controller's."""
        status = self.status()
        return next((g for g in status["groups"] if g["id"] != 0), None) if status else None

    def ready(self):
        return http("GET", self.http, "/readyz", timeout=2, tls=self.cluster.tls)[0] == 200

    def leads(self):
        group = self.group()
        return bool(group) and group["role"] == "leader"


class Cluster:
    """A context manager. After a failure, the folder is kept and its name is printed."""

    def __init__(self, size=3, engine="memory", flags=()):
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="fluxkv-test-"))
        self.engine = engine
        self.bin = BIN            # the folder of fluxctl
        self.crashes = []
        self.tls = None           # an ssl.SSLContext for the HTTP ports; `ctl` takes the same from its environment
        self.nodes = [Node(self, f"n{i + 1}") for i in range(size)]
        self.flags = list(flags)
        # A compiler beside the test can hold a node for seconds. A test of timeouts gives the flag, which wins.
        self.environment = {"FLUXKV_REQUEST_TIMEOUT": f"{round(10 * PATIENCE)}s"}
        self.founders = []
        if size > 1:
            self.founders = ["--initial-cluster", ",".join(f"{n.name}=127.0.0.1:{n.peer}" for n in self.nodes)]

    def general_flags(self):
        """Returns the flags of FLUX_TEST_FLAGS ("--flag value ..."), except those that the test sets itself."""
        words = os.environ.get("FLUX_TEST_FLAGS", "").split()
        pairs = zip(words[::2], words[1::2])
        return [word for pair in pairs if pair[0] not in self.flags for word in pair]

    def __enter__(self):
        try:
            for node in self.nodes:
                node.start()
            self.wait_ready()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, kind, value, trace):
        for node in self.nodes:
            if node.process:
                node.kill()
        if kind is KeyboardInterrupt or (kind is None and not self.crashes):
            shutil.rmtree(self.dir)
        else:
            print(f"   data and logs are kept in {self.dir}")
            for node in self.nodes:
                lines = node.log.read_text(errors="replace").split("\n") if node.log.exists() else []
                print("\n".join(f"   {node.name}| {line}" for line in lines[-15:]))
        if kind is None and self.crashes:
            raise AssertionError(", ".join(self.crashes))

    def running(self):
        return [node for node in self.nodes if node.process]

    def wait_ready(self, seconds=20):
        for node in self.running():
            wait_for(f"readiness of {node.name}", lambda n=node: n.ready() or self.died(n), seconds)

    def died(self, node):
        if node.process.poll() is not None:
            raise AssertionError(f"{node.name} ended with {node.process.returncode}")
        return False

    def leader(self, seconds=10):
        return wait_for("leader", lambda: next((n for n in self.running() if n.leads()), None), seconds)

    def follower(self):
        leader = self.leader()
        return next(n for n in self.running() if n is not leader)

    def ctl(self, *arguments, ok=True, seconds=60, through=None):
        """Returns the output of fluxctl; with ok=False the command must fail, and its error is returned."""
        endpoints = ",".join(f"127.0.0.1:{n.http}" for n in through or self.running())
        done = subprocess.run([str(self.bin / "fluxctl"), "--endpoints", endpoints, *arguments], capture_output=True,
                              text=True, timeout=seconds * PATIENCE)
        # A crash is no refusal.
        assert done.returncode == 0 if ok else done.returncode > 0, (arguments, done.returncode, done.stdout, done.stderr)
        return done.stdout if ok else done.stderr

    def metric_sum(self, name):
        """Returns the sum of a metric without labels over all running nodes."""
        lines = (line for node in self.running() for line in http("GET", node.http, "/metrics")[1].split("\n"))
        return sum(float(line.split()[1]) for line in lines if line.startswith(name + " "))

    def join(self, name, role=None, flags=()):
        """Adds a node to the running cluster and starts it."""
        node = Node(self, name)
        self.ctl("node", "add", f"{name}=127.0.0.1:{node.peer}", *(["--role", role] if role else []))
        members = ",".join(f"{n.peer_host}:{n.peer}" for n in self.running())
        node.founds = False
        node.extra = ["--join", members, *flags]
        self.nodes.append(node.start())
        return node

    def wait_converged(self, seconds=30):
        """Waits until all running nodes have applied the same index, and everything is applied."""
        def same():
            groups = [g for g in (n.group() for n in self.running()) if g]
            if not groups:
                return False
            return len({g["applied_index"] for g in groups}) == 1 and all(
                g["applied_index"] == g["commit_index"] for g in groups)
        wait_for("convergence", same, seconds)
