"""Goal: a standby takes over with the loss that its verdict names, and operators are kept from unsafe changes."""
import concurrent.futures
import contextlib
import itertools
import json
import re
import subprocess
import threading

import redis

from cluster import BIN, ROOT, Cluster, Node, http, wait_for
from gateway import Gateway
from test_tracking import ALL, Client


class Load:
    """Writes new keys through some nodes, one connection each. A writer ends at its first error."""

    def __init__(self, *nodes):
        self.acknowledged, self.errors, self.stops = set(), [], False
        self.numbers = itertools.count()
        self.threads = [threading.Thread(target=self.write, args=(node,)) for node in nodes]

    def write(self, node):
        client = redis.Redis(port=node.resp, socket_timeout=30)
        try:
            while not self.stops:
                key = f"k{next(self.numbers)}"
                client.set(key, key)
                self.acknowledged.add(key)
                assert client.get(key) == key.encode(), key
        except (redis.RedisError, AssertionError) as error:
            self.errors.append(error)

    def advance(self):
        goal = len(self.acknowledged) + 50
        wait_for("more writes", lambda: self.errors or len(self.acknowledged) >= goal)
        assert not self.errors, self.errors

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stops = True
        for thread in self.threads:
            thread.join()


@contextlib.contextmanager
def pair(mode, engine="memory", flags=("--groups", "2")):
    """Yields a cluster, its only voter, and a standby in the region west."""
    with Cluster(1, engine, flags) as cluster:
        standby = cluster.join("n2", "standby", ["--region", "west"])
        cluster.ctl("replication", "status", "--wait")
        cluster.ctl("replication", "mode", *mode.split())
        yield cluster, cluster.nodes[0], standby


def at_once(function, *arguments):
    """As map(). The cases have clusters of their own, and mostly wait."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(function, *arguments))


def ask(cluster, *arguments):
    return json.loads(cluster.ctl("-o", "json", *arguments))


def fail_over(cluster, *flags):
    """Promotes n2, and returns the verdicts."""
    wait_for("the standby", cluster.nodes[1].status)
    report = ask(cluster, "promote", "n2", "--force", "--yes", *flags)
    assert (report["lost_nodes"], report["mode"]) == (["n1"], "async"), report
    (cluster.dir / "forks.json").write_text(cluster.ctl("-o", "json", "timeline", "list"))
    return {group["verdict"] for group in report["groups"]}


def lost_lines(cluster, node):
    def files():
        return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in node.data.rglob("*")}

    before = files()
    lines = cluster.ctl("wal", "lost", str(node.data), "--forks", str(cluster.dir / "forks.json")).splitlines()
    assert files() == before
    return [json.loads(line) for line in lines]


def test_an_interrupted_failover_has_begun_and_not_ended():
    with pair("async --fence-after 8s") as (cluster, primary, standby):
        primary.kill()
        command = [BIN / "fluxctl", "--endpoints", f"127.0.0.1:{standby.http}", "-o", "json",
                   "promote", "n2", "--force", "--accept-loss"]

        def state(*flags):
            return json.loads(subprocess.run([*command, *flags], capture_output=True, timeout=60).stdout)["state"]

        assert state() == "planned"
        with subprocess.Popen([*command, "--yes"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as interrupted:
            try:
                wait_for("the fence", (standby.data / "recovery").exists)
            finally:
                interrupted.kill()
        assert state() == "begun"
        assert state("--yes") == "ended"


def test_P12_kept_and_lost_cover_every_acknowledged_write():
    def check(mode, engine, verdict):
        with pair(mode, engine) as (cluster, primary, standby):
            with Load(primary, primary, primary) as load:
                load.advance()
                if verdict == "unfenced":
                    standby.kill()
                    load.advance()
                primary.kill()
            if verdict == "unfenced":
                wait_for("the standby", standby.start().status)
                assert "--accept-loss" in cluster.ctl("promote", "n2", "--force", "--yes", ok=False)
            assert fail_over(cluster, *(["--accept-loss"] if verdict != "no_loss" else [])) == {verdict}, mode

            kept = {key.decode() for key in redis.Redis(port=standby.resp).keys()}
            lines = lost_lines(cluster, primary)
            lost = {command["key"] for line in lines for command in line["commands"]}
            assert not kept & lost and load.acknowledged <= kept | lost, (mode, load.acknowledged - kept - lost)
            assert len(kept | lost) <= len(load.acknowledged) + len(load.threads), mode
            assert all(line["known_committed"] == (verdict == "unfenced") for line in lines), (mode, lines)
            if verdict == "no_loss":
                assert load.acknowledged <= kept, mode
            if verdict == "unfenced":
                assert len(lost & load.acknowledged) >= 40

    at_once(check, *zip(("async", "rocksdb", "unfenced"), ("async --fence-after 3s", "memory", "fenced"),
                        ("semi", "memory", "no_loss"), ("full", "rocksdb", "no_loss")))


def test_a_failover_does_not_wait_for_a_frozen_primary_among_its_endpoints():
    with pair("semi", "memory") as (cluster, primary, standby):
        assert redis.Redis(port=primary.resp).set("kept", "yes")
        primary.pause()
        wait_for("a silent primary", lambda: not standby.ready())
        cluster.ctl("--timeout", "600", "promote", "n2", "--force", "--yes", through=[primary, standby])
        assert redis.Redis(port=standby.resp).get("kept") == b"yes"


def test_lost_requests_show_their_commands():
    with pair("async", flags=()) as (cluster, primary, standby):
        cluster.ctl("put", "kept", "1", "--durability", "full")
        standby.kill()
        client = redis.Redis(port=primary.resp)
        client.set(b"\xff\\", "v", px=60000, nx=True)
        client.pipeline().hset("hash", "field", "value").incrby("count", 2).execute()
        client.eval("redis.call('del', KEYS[1])", 1, "kept")
        client.rpush("jobs", "a", b"\xff")
        client.zadd("scores", {"ada": float("inf")})
        client.xadd("events", {"name": "value"})
        primary.kill()
        standby.start()
        fail_over(cluster, "--accept-loss")
        *lines, push, score, event = lost_lines(cluster, primary)
        assert push["commands"][0]["values"] == [["a", "\\xff"]]
        assert score["commands"][0]["values"][-1] == [["ada", "inf"]], score["commands"][0]["values"]
        assert event["commands"][0]["values"][-1] == ["name", "value"], event
        assert [[c for c in line["commands"] if c["op"] != "compare"] for line in lines] == [
            [{"op": "set", "key": "\\xff\\\\", "value": "v", "ttl_ms": 60000, "if": "absent"}],
            [{"op": "hset", "key": "hash", "pairs": ["field", "value"]}, {"op": "incrby", "key": "count", "delta": 2}],
            [{"op": "del", "key": "kept"}]]

        forks = cluster.dir / "forks.json"

        def refusal(folder):
            return cluster.ctl("wal", "lost", str(folder), "--forks", str(forks), ok=False)

        assert "has removed 'n2'" in refusal(standby.data)
        assert "name the data directory" in refusal(cluster.dir)
        forks.write_text(json.dumps({**json.loads(forks.read_text()), "cluster_id": "1"}))
        assert "is of cluster 1" in refusal(primary.data)
        forks.write_text(cluster.ctl("timeline", "list"))
        assert "no list of timelines" in refusal(primary.data)


def test_a_failover_names_the_transactions_that_it_may_tear():
    with pair("async") as (cluster, primary, standby):
        standby.kill()
        values = {key: key.upper() for key in "abcdef"}
        client = redis.Redis(port=primary.resp)
        assert client.mset(values) and client.mget(values) == [value.encode() for value in values.values()]
        primary.kill()
        wait_for("the standby", standby.start().status)
        assert "may be TORN" in cluster.ctl("promote", "n2", "--force", "--accept-loss", "--yes")
        (cluster.dir / "forks.json").write_text(cluster.ctl("-o", "json", "timeline", "list"))
        lines = lost_lines(cluster, primary)
        assert len({line["transaction"] for line in lines}) == 1 and {line["group"] for line in lines} == {1, 2}
        assert {command["key"]: command["value"] for line in lines for command in line["commands"]} == values


def test_a_cache_behind_a_gateway_forgets_what_a_failover_has_lost():
    with pair("async", flags=()) as (cluster, primary, standby):
        cluster.ctl("put", "color", "red", "--durability", "full")
        with Gateway(cluster, "--endpoints", f"127.0.0.1:{primary.wire},127.0.0.1:{standby.wire}") as gateway:
            cache = Client(gateway.resp, "CLIENT TRACKING ON")
            cluster.ctl("put", "other", "1", "--durability", "full")
            standby.kill()
            assert redis.Redis(port=primary.resp).set("color", "blue")
            assert cache.ask("GET color") == "blue"
            cache.ask("GET mark", "SET mark 1")
            if "color" in cache.invalidated_before("mark"):  # the feed was behind the read
                assert cache.ask("GET color") == "blue"
            primary.kill()
            standby.start()
            fail_over(cluster, "--accept-loss")
            assert cache.invalidation() is ALL
            assert cache.ask("GET color") == "red"


def test_a_log_that_was_cut_yields_the_later_keys():
    def check(engine):
        with pair("async", engine, ["--log-keep", "1MiB", "--snapshot-log-bytes", "1MiB"]) as (cluster, old, standby):
            client = redis.Redis(port=old.resp)
            client.set("kept", "1")
            cluster.ctl("put", "edge", "1", "--durability", "full")
            standby.kill()
            client.set("early", "2")
            for _ in range(9):  # more than the first segment holds
                client.set("large", "x" * 2**22)
            end = old.group()["last_index"]
            wait_for("the cut", lambda: client.set("large", "x" * 2**20) and old.group()["first_index"] > end + 1)
            client.set("late", "3")
            old.kill()
            # Group 0 still needs the segment, so the node would free it only after a gigabyte.
            min((old.data / "wal").glob("wal-*.log")).unlink()
            standby.start()
            fail_over(cluster, "--accept-loss")
            lines = lost_lines(cluster, old)
            writes = {each["key"]: each["value"] for line in lines for each in line.get("commands", [line])}
            assert writes.keys() - {"edge"} == {"early", "large", "late"} and writes["early"] == "2", writes.keys()
            assert any(line.get("key") == "early" for line in lines)

    at_once(check, ("memory", "rocksdb"))


def test_a_switchover_under_load_fails_no_request():
    with pair("semi") as (cluster, primary, standby), Load(primary, standby) as load:
        for target, roles in ((["--region", "west"], ["standby", "voter"]), (["n1"], ["voter", "standby"])):
            load.advance()
            cluster.ctl("promote", *target, "--yes", "--wait")
            status = ask(cluster, "replication", "status", "--wait")
            assert [node["role"] for node in status["nodes"]] == roles, status
            assert {(g["leader"], g["mode"]) for g in status["groups"]} == {(roles.index("voter") + 1, "semi")}, status
        load.advance()
        keys = list(load.acknowledged)
        assert None not in redis.Redis(port=primary.resp).mget(keys)


def test_unsafe_and_mistaken_changes_are_refused():
    cluster = Cluster(1)
    primary = cluster.nodes[0]
    primary.extra = ["--region", "east"]
    with cluster:
        def refusal(command):
            return cluster.ctl(*command.split(), ok=False)

        assert "--role standby" in refusal("replication mode semi")
        assert "last voter" in refusal("node role n1 standby")
        standby = cluster.join("n2", "standby", ["--region", "west"])
        cluster.ctl("replication", "status", "--wait")
        wait_for("the region", lambda: "west" in cluster.ctl("node", "list"))
        for command, advice in (("promote --region north --yes", "standbys in west"),
                                ("placement prefer-leaders north", "the regions are east, west"),
                                ("placement check --without zone=x", "region=east, region=west"),
                                ("placement check", "would stop"),
                                ("node drain n1 --yes", "fluxctl promote"),
                                ("node remove n1 --yes", "the last voter"),
                                ("promote", "name the standbys"),
                                ("promote n2", "add --yes"),
                                ("promote n1 --yes", "a voter already"),
                                ("promote n2 --accept-loss --yes", "--force"),
                                ("promote n2 --force --accept-loss --yes", "still hears 'n1'"),
                                ("replication mode semi --fence-after 5s", "only the mode async"),
                                ("replication mode async --fence-after soon", "a time like 10s"),
                                ("replication copies 99", "from 1 to"),
                                ("get key --consistency eventual", "none of linearizable")):
            assert advice in refusal(command), (command, refusal(command))
        cluster.ctl("placement", "check", "--without", "region=west")
        cluster.ctl("replication", "mode", "semi")
        assert "would stop" in refusal("placement check --without region=west")
        assert "last standby" in refusal("node role n2 reader")

        standby.kill()
        wait_for("the advice", lambda: "mode async --force" in cluster.ctl("replication", "status"))
        wait_for("the metric",
                 lambda: 'fluxkv_group_lacks_standbys{group="1"} 1' in http("GET", primary.http, "/metrics")[1])
        assert "NOREPLICAS" in refusal("put key value")
        cluster.ctl("replication", "mode", "async", "--force")
        cluster.ctl("put", "key", "value")
        lag = r'^fluxkv_replica_lag_entries\{group="1",peer="2",stage="synced"\} [1-9]'
        assert re.search(lag, http("GET", primary.http, "/metrics")[1], re.M)


def run_section(text):
    """Runs the `console` blocks. Numbers in the output may differ, and so may a lag; output that is not shown is not
    compared."""
    def shape(output):
        output = re.sub(r"\d+ entries, [^,]+, [\d.]+ s", "0", output)
        return re.sub(r" +", " ", re.sub(r"\b[0-9a-f]{16}\b|\d+(\.\d+)*", "0", output)).strip()

    cluster = Cluster(0)
    nodes = {f"n{number}": Node(cluster, f"n{number}") for number in (1, 2, 3)}
    variables = {}

    def local(command):
        for number, node in enumerate(nodes.values(), 1):
            for shown, real in ((7380, node.peer), (8379, node.http)):
                command = command.replace(f"10.0.0.{number}:{shown}", f"127.0.0.1:{real}")
        command = re.sub(r"\$(\w+)", lambda name: variables[name[1]], command)
        return command.replace("/var/lib/fluxkv", str(nodes["n1"].data))

    def run(command, shown):
        endpoints = ",".join(f"127.0.0.1:{node.http}" for node in cluster.nodes)
        done = subprocess.run(["bash", "-c", command], cwd=cluster.dir, capture_output=True, text=True, timeout=60,
                              env={"PATH": f"{BIN}:/usr/bin:/bin", "FLUXCTL_ENDPOINTS": endpoints})
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        assert not shown or shape(done.stdout) == shape(shown), (command, done.stdout)

    def is_settled():
        """A reader takes some seconds between the steps."""
        views = [json.loads(text) for code, text in (http("GET", n.http, "/cluster") for n in cluster.running())
                 if code == 200]
        sites = {node.name for node in cluster.running() if "--region" in node.extra}
        return len(views) == len(cluster.running()) and all(node.ready() for node in cluster.running()) and all(
            sites <= {node["name"] for node in view["nodes"] if node["region"]} for view in views)

    steps = re.findall(r"^\$ (.*)\n((?:(?!\$ |```).*\n)*)", text, re.M)
    with cluster:
        for command, shown in steps:
            command = local(command)
            if start := re.fullmatch(r"fluxkv server --config (\w+)\.yaml(.*)", command):
                node = nodes[start[1]]
                node.extra = start[2].split()
                cluster.nodes += [] if node in cluster.nodes else [node]
                wait_for("the node", node.start().status)
            elif failure := re.fullmatch(r"# (\w+) fails", command):
                nodes[failure[1]].kill()
            elif variable := re.fullmatch(r"(\w+)=(.*)", command):
                variables[variable[1]] = variable[2]
            else:
                if len(cluster.running()) == len(cluster.nodes):
                    wait_for("all nodes", is_settled)
                run(command, shown)
    return len(steps)


def test_the_guide_to_standbys():
    sections = (ROOT / "docs/operations/replicas.md").read_text().split("\n## ")
    counts = at_once(run_section, [section for section in sections if "```console" in section])
    assert len(counts) == 3 and min(counts) >= 5, counts
