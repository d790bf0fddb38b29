"""Starts nodes and a gateway on loopback, and asks them for their commands and metrics."""
import dataclasses
import importlib
import json
import pathlib
import re
import socket
import subprocess
import sys
from typing import Any

from . import ROOT

# The helpers of the cluster tests have no type annotations.
sys.path.insert(0, str(ROOT / "tests/cluster"))
backups = importlib.import_module("backups")
clusters = importlib.import_module("cluster")
gateways = importlib.import_module("gateway")
BIN: pathlib.Path = clusters.BIN


@dataclasses.dataclass
class RedisCommand:
    name: str  # a subcommand is "config|get"
    group: str
    summary: str
    syntax: str
    categories: list[str]


@dataclasses.dataclass
class Metric:
    name: str
    type: str
    help: str
    labels: list[str]


@dataclasses.dataclass
class Answers:
    commands: list[RedisCommand]
    node_metrics: list[Metric]
    gateway_metrics: list[Metric]
    openapi: dict[str, Any]


def redis(port: int, *words: str) -> Any:
    return json.loads(subprocess.check_output(["redis-cli", "--json", "-p", str(port), *words], timeout=30))


def read_commands(port: int) -> list[RedisCommand]:
    """Returns the commands that run by themselves, and the subcommands but HELP."""
    docs = redis(port, "COMMAND", "DOCS")
    for each in list(docs.values()):
        docs |= each.get("subcommands", {})
    rows = [row for top in redis(port, "COMMAND") for row in [top, *top[9]]]
    return [RedisCommand(name=name, group=docs[name]["group"], summary=docs[name]["summary"],
                         syntax=docs[name]["syntax"], categories=rest[4])
            for name, arity, *rest in rows if not name.endswith("|help") and not (rest[7] and arity == -2)]


def read_metrics(*ports: int) -> list[Metric]:
    """Returns the metrics that at least one of the processes has, by name."""
    text = "".join(clusters.http("GET", port, "/metrics")[1] for port in ports)
    metrics = []
    for name, help_text, kind in sorted(set(re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)$", text, re.M))):
        labels = re.findall(r'(\w+)="[^"]*"', "".join(re.findall(rf"^{name}(?:_count)?\{{.*", text, re.M)))
        metrics.append(Metric(name=name, type=kind, help=help_text, labels=sorted(set(labels))))
    return metrics


def peer_tls_flags(folder: pathlib.Path) -> list[str]:
    files = (("cert", "peer.crt"), ("key", "peer.key"), ("ca", "peer-ca.crt"))
    return [word for setting, file in files for word in (f"--peer-tls-{setting}", str(folder / file))]


def ask() -> Answers:
    # Some metrics exist only with TLS, a collector, an etcd or an upstream. The last three need not answer, so they
    # get a port that this process holds without listening.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", clusters.free_ports(1)[0]))
        nobody = f"127.0.0.1:{closed.getsockname()[1]}"
        cluster = clusters.Cluster(2, flags=["--trace-collector", f"http://{nobody}"])
        certs = cluster.dir / "certs"
        subprocess.run([BIN / "fluxctl", "cert", "create", "--dir", certs, "n1", "n2", "n3"], check=True,
                       capture_output=True)
        for node in cluster.nodes:
            node.extra += peer_tls_flags(certs / node.name)
        flags = ["--etcd", nobody, "--upstream", f"example={nobody}", "--trace-collector", f"http://{nobody}"]
        with cluster, gateways.Gateway(cluster, *flags) as gateway:
            gateway.ask("GET", "/kv/key")  # the counter of requests appears with the first one
            backups.metrics_after_backup_and_scrub(cluster)
            cluster.join("n3", "standby", peer_tls_flags(certs / "n3"))  # for the metrics of its lag
            cluster.ctl("replication", "status", "--wait")
            return Answers(commands=read_commands(cluster.nodes[0].resp),
                           node_metrics=read_metrics(*(node.http for node in cluster.nodes)),
                           gateway_metrics=read_metrics(gateway.http),
                           openapi=json.loads(clusters.http("GET", cluster.nodes[0].http, "/openapi.json")[1]))
