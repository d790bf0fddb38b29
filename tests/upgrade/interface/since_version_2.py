"""The answers that only a cluster of version 2 gives: of indexes, types, standbys, scrubs, backups and exports."""
import json
import pathlib
import re
import tempfile

from backups import endpoints
from cluster import http, wait_for

from .. import functions, indexes, standbys, version_2
from ..mixed_cluster import MixedCluster
from ..model import Model
from ..repositories import Repository
from ..values import as_map, ask
from ..workload import Workload
from . import fluxctl, http_api
from .fields import fields_in_text

# Findings, samples and loads are left out: their lists depend on the moment.
READS = ["/whoami", "/users", "/indexes", "/cluster", "/cluster/replication", "/cluster/backups", "/cluster/timelines",
         "/cluster/scrubs", "/cluster/locks"]
# route: a path of it
READS_OF_NAMES = {"/type/{key}": "/type/new:list:4", "/fields/{key}": "/fields/plain",
                  "/indexes/{name}": "/indexes/members", "/search/{name}": "/search/members?query=*",
                  "/verify/{name}": "/verify/members"}
# route: its required fields. With an unknown one, the refusal lists the fields of the route.
CHANGES = {"node/role": {"node": 1, "role": "voter"}, "keyspace/eviction": {"keyspace": "x", "policy": "noeviction"},
           "replication/mode": {"mode": "async"}, "replication/copies": {"copies": 1},
           "placement/prefer-leaders": {"regions": []}, "promote": {"nodes": [2]}, "scrub/every": {"every_ms": 0},
           "scrub/now": {}, "scrub/repair": {"group": 1, "trust": 1}, "backup/forget": {}}
CTL_READS = ["upgrade status", "txn list", "timeline list", "replication status", "scrub status", "backup status",
             "index list", "index query: members", "index verify: members", "keyspace eviction: 1", "node list",
             "keyspace list"]


def gather(release):
    with MixedCluster(release, 1, flags=["--groups", "2"]) as cluster, tempfile.TemporaryDirectory() as folder:
        cluster.start()
        standbys.join(cluster, "async")
        fill(Workload(cluster, Model(), "interface"))
        yield from of_backups(cluster, Repository(release, pathlib.Path(folder)))
        cluster.ctl("scrub", "now")
        port = cluster.nodes[0].http
        wait_for("metrics of the backup and the scrub", lambda: all(
            f"fluxkv_{each}_age" in http("GET", port, "/metrics")[1] for each in ("backup", "group_scrub")), 60)
        yield from http_api.metrics("node", port)
        yield from of_http(port)
        yield from of_resp(cluster.client())
        for command in CTL_READS:
            yield from fluxctl.output_of(cluster, command)
        exported = f"{folder}/export.rdb"
        for command in (f"export: {exported} --for redis", f"import: {exported} --dry-run"):
            yield from fluxctl.output_of(cluster, command, has_tables=False)


def fill(work):
    version_2.create_database(work, "1", "allkeys-lru")
    functions.load(work)
    indexes.create(work, "members", "default", "hash", is_unique=True)
    version_2.write(work, 1)
    work.cluster.client().hset("plain", "name", "value")


def of_backups(cluster, repository):
    (repository.dir / "secret").mkdir()
    repository.run("backup", "init")
    repository.run("backup", "create", "--connect", endpoints(cluster))
    yield from fields_in_text("fluxkv backup list", repository.run("backup", "list", "--json"))


def of_http(port):
    for route, path in {**dict(zip(READS, READS)), **READS_OF_NAMES}.items():
        code, text = http("GET", port, path, timeout=30)
        assert code == 200, (path, code, text)
        yield from fields_in_text(f"node http GET {route}", text)
    yield from http_api.answer("node", port, "POST", "/command", ["LLEN", "new:list:4"])
    for change, body in CHANGES.items():
        code, text = http("POST", port, f"/cluster/{change}", {**body, "unknown": 1})
        assert code == 400, (change, code, text)
        names = re.search(r"\w+(, \w+)*$", json.loads(text)["error"]["message"]).group()
        yield from (f"node http POST /cluster/{change} body {name}" for name in names.split(", "))


def of_resp(client):
    """Yields the names in replies that are maps, and the subcommands that Redis does not have."""
    for command in ("FT.INFO members", "XINFO STREAM new:stream:4", "SENTINEL MASTER mymaster"):
        source = " ".join(word for word in command.split() if word.isupper())
        yield from (f"node resp {source} field {name}" for name in as_map(ask(client, *command.split())))
    for command in ("XINFO GROUPS new:stream:4", "XINFO CONSUMERS new:stream:4 fast", "FUNCTION LIST"):
        source = " ".join(command.split()[:2])
        yield from (f"node resp {source} field {name}" for name in as_map(ask(client, *command.split())[0]))
    for command in ("CLIENT", "CLUSTER", "FUNCTION", "SENTINEL"):
        for line in ask(client, command, "HELP")[1:]:
            if found := re.match(r"[A-Z][A-Z-]+\b", line):
                yield f"node resp command {command.lower()}|{found.group().lower()}"
