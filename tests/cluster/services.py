"""Real servers of others for the tests: each on free ports, with a temporary folder, and ended by its process id."""
import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile

import pika
import pymysql

from cluster import ROOT, free_ports, wait_for


def listens(port):
    try:
        socket.create_connection(("127.0.0.1", port), 1).close()
        return True
    except OSError:
        return False


class Service:
    """A context manager. `start` and the ends may be called in between; the data stays until the end."""

    def __init__(self):
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix=f"fluxkv-{type(self).__name__.lower()}-"))
        self.process = None

    def start(self):
        assert self.process is None
        with open(self.dir / "log", "ab") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                                            env=self.environment(), start_new_session=True)
        return self

    def environment(self):
        return None

    def end(self, number=signal.SIGKILL):
        """Ends the processes of the service."""
        process, self.process = self.process, None
        with contextlib.suppress(ProcessLookupError):  # the service has ended by itself
            os.killpg(process.pid, number)
        process.wait(30)

    def wait_started(self, name, condition):
        """Fails with the log as soon as the server has ended. The limit is wide: RabbitMQ boots in seconds of processor
        time, and gets a small share of it beside other tests."""
        def is_started():
            assert self.process.poll() is None, f"{name} has ended with {self.process.returncode}"
            return condition()
        try:
            wait_for(name, is_started, 300)
        except AssertionError:
            print((self.dir / "log").read_text(errors="replace")[-4000:])
            raise

    def __enter__(self):
        try:
            self.start().wait_ready()
        except BaseException:
            print((self.dir / "log").read_text(errors="replace")[-2000:])
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        if self.process:
            self.end()
        shutil.rmtree(self.dir, ignore_errors=True)


class MariaDb(Service):
    """A server without users and rights, with the database `archive`."""

    def __init__(self, *flags):
        super().__init__()
        (self.port,) = free_ports(1)
        self.flags = flags
        (self.dir / "data").mkdir()
        # A new directory does not survive a kill until the server has ended once.
        subprocess.run([*self.command(), "--bootstrap"], stdin=subprocess.DEVNULL, capture_output=True, check=True,
                       timeout=60)

    def command(self):
        own = ["--user=root"] if os.geteuid() == 0 else []
        return ["/usr/sbin/mariadbd", "--no-defaults", "--skip-grant-tables", f"--datadir={self.dir}/data",
                f"--socket={self.dir}/socket", f"--port={self.port}", "--bind-address=127.0.0.1",
                "--innodb-buffer-pool-size=64M", "--innodb-log-file-size=64M", *own, *self.flags]

    def wait_ready(self):
        self.wait_started("mariadb-server", lambda: listens(self.port))
        self.run("CREATE DATABASE IF NOT EXISTS archive")

    def connect(self, database=None):
        return pymysql.connect(host="127.0.0.1", port=self.port, user="root", database=database, autocommit=True)

    def run(self, statement, database=None):
        """Returns the rows."""
        with self.connect(database) as connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall()

    def address(self):
        return f"mysql://root@127.0.0.1:{self.port}/archive"


class RabbitMq(Service):
    PROGRAMS = pathlib.Path("/usr/lib/rabbitmq/bin")  # those in /usr/sbin change the user

    def __init__(self):
        super().__init__()
        self.port, self.between, self.names = free_ports(3)
        (self.dir / "plugins").write_text("[].\n")
        (self.dir / "rabbitmq.conf").write_text(f"listeners.tcp.default = 127.0.0.1:{self.port}\n"
                                                "log.console = true\nlog.console.level = warning\n")

    def command(self):
        return [str(self.PROGRAMS / "rabbitmq-server")]

    def environment(self):
        # Erlang's schedulers spin while they wait, which takes the processors from the work that they wait for.
        return {**os.environ, "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+sbwt none +sbwtdcpu none +sbwtdio none",
                "HOME": str(self.dir), "RABBITMQ_NODENAME": f"fluxkv{self.port}@localhost",
                "RABBITMQ_DIST_PORT": str(self.between), "ERL_EPMD_PORT": str(self.names),
                "ERL_EPMD_ADDRESS": "127.0.0.1", "RABBITMQ_CONFIG_FILE": str(self.dir / "rabbitmq.conf"),
                "RABBITMQ_CONF_ENV_FILE": str(self.dir / "none"), "RABBITMQ_MNESIA_BASE": str(self.dir / "data"),
                "RABBITMQ_LOG_BASE": str(self.dir / "logs"), "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.dir / "plugins"),
                "RABBITMQ_PID_FILE": str(self.dir / "pid"), "RABBITMQ_LOGS": "-"}

    def control(self, *arguments):
        return subprocess.run([str(self.PROGRAMS / "rabbitmqctl"), "--quiet", *arguments], env=self.environment(),
                              check=True, capture_output=True, text=True, timeout=60).stdout

    def answers(self):
        try:
            self.connect().close()
            return True
        except pika.exceptions.AMQPError:
            return False

    def wait_ready(self):
        self.wait_started("rabbitmq-server", lambda: listens(self.port) and self.answers())

    def end(self, number=signal.SIGKILL):
        super().end(number)
        # That was the end of the script. The next server is refused while the Erlang machine behind it is still there.
        wait_for("the end of rabbitmq-server", lambda: not listens(self.between), 60)

    def connect(self):
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port, socket_timeout=20,
                                                                 blocked_connection_timeout=60))

    def __exit__(self, *_):
        super().__exit__()
        # The service of names, which the server has started, is no child of it. It refuses while it knows a server.
        wait_for("the end of epmd", lambda: subprocess.run(["epmd", "-port", str(self.names), "-kill"], timeout=30,
                                                           capture_output=True).returncode == 0 or not listens(self.names))

    def address(self, parameters=""):
        return f"amqp://127.0.0.1:{self.port}/" + parameters


class Etcd(Service):
    """One member. `certificates`: a folder with tls.crt and tls.key, and `ca` their authority."""

    def __init__(self, certificates=None, ca=None):
        super().__init__()
        self.port, self.peer = free_ports(2)
        self.address = f"127.0.0.1:{self.port}"
        self.url = f"{'https' if ca else 'http'}://{self.address}"
        self.flags = [f"--cert-file={certificates}/tls.crt", f"--key-file={certificates}/tls.key"] if ca else []
        self.client_flags = [f"--cacert={ca}"] if ca else []

    def command(self):
        return ["etcd", f"--data-dir={self.dir}/data", f"--listen-client-urls={self.url}",
                f"--advertise-client-urls={self.url}", f"--listen-peer-urls=http://127.0.0.1:{self.peer}",
                "--heartbeat-interval=20", "--election-timeout=100", "--bcrypt-cost=4", *self.flags]

    def wait_ready(self):
        wait_for("etcd", lambda: listens(self.port))
        self.keys()

    def control(self, *arguments):
        return subprocess.run(["etcdctl", f"--endpoints={self.url}", *self.client_flags, *arguments], check=True,
                              capture_output=True, text=True, timeout=30).stdout

    def keys(self):
        """Returns the registered addresses by SERVICE/INSTANCE."""
        lines = self.control("get", "--prefix", "/services/").splitlines()
        return {key.removeprefix("/services/"): value for key, value in zip(lines[::2], lines[1::2])}


class Example(Service):
    """A gRPC service of examples/, which registers itself if there is an `etcd`."""
    PROGRAM = []

    def __init__(self, etcd=None):
        super().__init__()
        (self.port,) = free_ports(1)
        self.address = f"127.0.0.1:{self.port}"
        self.flags = ["--etcd", etcd.address] if etcd else []

    def command(self):
        return [*self.PROGRAM, "--listen", self.address, *self.flags]

    def wait_ready(self):
        wait_for(type(self).__name__, lambda: listens(self.port))


class Greeter(Example):
    PROGRAM = ["/usr/bin/python3", ROOT / "examples/greeter/greeter.py"]


class Clock(Example):
    PROGRAM = ["node", ROOT / "examples/clock/clock.js"]

    def __init__(self, etcd=None):
        assert (ROOT / "examples/clock/node_modules").exists(), "run scripts/install-node-packages first"
        super().__init__(etcd)
