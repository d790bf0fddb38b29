"""A real `fluxkv gateway` before a test cluster."""
import collections
import contextlib
import http.client
import json
import os
import subprocess
import sys

import cluster as clusters
from cluster import free_ports, wait_for

Answer = collections.namedtuple("Answer", "status headers body")


class Gateway:
    """A context manager. At its end the gateway must stop cleanly on SIGTERM."""

    def __init__(self, cluster, *flags, ready=True, tls=None, environment=None):
        """`flags`: names and values by turns. `tls`: an ssl.SSLContext for the HTTP port."""
        self.http, self.resp = free_ports(2)
        self.log = cluster.dir / f"gateway-{self.http}.log"
        self.flags = {"--listen-http": f"127.0.0.1:{self.http}", "--listen-resp": f"127.0.0.1:{self.resp}",
                      "--endpoints": f"127.0.0.1:{cluster.nodes[0].wire}", "--drain-delay": "0s", "--workers": 2,
                      **dict(zip(flags[::2], flags[1::2]))}
        self.first_probe = "/readyz" if ready else "/health"
        self.tls = tls
        self.bin = cluster.bin
        self.environment = os.environ | (environment or {})
        self.process = None

    def __enter__(self):
        with open(self.log, "ab") as log:
            words = [str(word) for pair in self.flags.items() for word in pair]
            self.process = subprocess.Popen([self.bin / "fluxkv", "gateway", *words], stdout=log, stderr=log,
                                            env=self.environment)
        try:
            wait_for("start of the gateway", lambda: self.process.poll() is not None or self.probe(self.first_probe) == 200)
            assert self.process.poll() is None, "the gateway did not start"
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, kind, value, trace):
        self.process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(15)
        self.process.kill()
        code = self.process.wait()
        if kind is not None or code != 0:
            print("\n".join(f"   gateway| {line}" for line in self.log.read_text(errors="replace").split("\n")[-40:]))
        assert kind is not None or code == 0, f"the gateway ended with {code}"

    def probe(self, path="/readyz"):
        """Returns the status; 0 if there is no answer."""
        return clusters.http("GET", self.http, path, tls=self.tls)[0]

    def connect(self, source="127.0.0.1"):
        if self.tls:
            return http.client.HTTPSConnection("127.0.0.1", self.http, timeout=20, context=self.tls)
        return http.client.HTTPConnection("127.0.0.1", self.http, timeout=20, source_address=(source, 0))

    def ask(self, method, path, body=None, on=None, **headers):
        """Sends a request `on` a connection, or on a new one. In the names of headers, _ stands for -."""
        with contextlib.nullcontext(on) if on else contextlib.closing(self.connect()) as connection:
            connection.request(method, path, body, {name.replace("_", "-"): text for name, text in headers.items()})
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())

    def call(self, method, request=None, **headers):
        """Calls a gRPC method. Returns the HTTP status and the JSON of the answer; for a stream, a list of its lines."""
        answer = self.ask("POST", f"/rpc/{method}", json.dumps(request or {}), **headers)
        if answer.headers["Content-Type"] == "application/x-ndjson":
            return answer.status, [json.loads(line) for line in answer.body.splitlines()]
        return answer.status, json.loads(answer.body)

    def healthy(self, service):
        """Returns the number of healthy instances."""
        return self.metric(f'upstreams{{service="{service}",state="healthy"}}')

    def mebibytes(self):
        """Returns the memory that the process has."""
        with open(f"/proc/{self.process.pid}/statm") as pages:
            return int(pages.read().split()[1]) // 256

    def metric(self, name):
        """Returns the sum of the samples that begin with fluxkv_gateway_ and `name`."""
        lines = self.ask("GET", "/metrics").body.decode().split("\n")
        return sum(float(line.split()[-1]) for line in lines if line.startswith("fluxkv_gateway_" + name))
