"""Goal: the examples and procedures of the manual work as its pages say."""
import re
import shutil
import subprocess

import redis

from cluster import BIN, ROOT, Cluster, wait_for
from pages import run_examples
from test_redis import RedisServer


def page(name):
    return (ROOT / "docs" / name).read_text()


def test_the_examples_of_the_guides():
    for name in ("bloom-filters", "caches", "change-feeds", "indexes", "keyspaces", "queues", "search", "transactions"):
        with Cluster(1) as cluster:
            ports = {"localhost:8379": f"127.0.0.1:{cluster.nodes[0].http}"}
            assert run_examples(page(f"guides/{name}.md"), cluster.nodes[0], ports) >= 3, name


def test_keys_move_from_redis():
    with RedisServer() as server, Cluster(1) as cluster:
        node = cluster.nodes[0]
        old, new = redis.Redis(port=server.port), redis.Redis(port=node.resp)
        old.set("it's a key", b"\0\xff" * 1000, ex=3600)
        old.hset("user:1", mapping={"name": "Ada"})
        old.lpush("jobs", "one")
        old.migrate("127.0.0.1", node.resp, "absent", 0, 1000)
        old.config_set("repl-diskless-sync-delay", 0)
        ports = {"-p 6400": f"-p {server.port}", "-p 6379": f"-p {node.resp}", ":6400": f":{server.port}"}
        assert run_examples(page("guides/moving-from-redis.md"), node, ports, cluster.dir) >= 10
        assert new.get("it's a key") == old.get("it's a key") and 3000 < new.ttl("it's a key") <= 3600
        assert old.dbsize() == 3 and new.lrange("jobs", 0, -1) == [b"one"]


def test_the_guide_to_backups():
    with Cluster(1) as cluster, Cluster(1, "rocksdb") as new:
        node = cluster.nodes[0]
        redis.Redis(port=node.resp).mset({"user:1": "Ada", "color": "red"})
        script = "\n".join(re.findall(r"```sh\n(.*?)```", page("operations/backup.md"), re.S))
        script = script.replace(":8379", f":{node.http}").replace(":8380", f":{new.nodes[0].http}")
        # A reader takes some seconds between the steps.
        script = script.replace(" &\n", " 2>agent.log &\ntrap 'kill $!' EXIT\n"
                                        "until grep -q following agent.log; do sleep 0.05; done\n"
                                        "noon=$(date -u +%FT%T.%3NZ)\n").replace("2026-01-31T12:00:00Z", "$noon")
        script = script.replace("--until-flush --yes\n", "--until-flush --yes\nundone=$(date -u +%FT%T.%3NZ)\n")
        script = script.replace("--as before --yes\n", "--as before --yes\n"
                                "until [[ $(fluxkv backup list file:backups --key-file backup.key --json |"
                                " grep -o 'newest_cut[^}]*' | tail -1 | cut -c14-) > $undone ]]; do sleep 0.1; done\n")
        script = f'redis-cli() {{ command redis-cli -p {node.resp} "$@"; }}\n{script}'
        done = subprocess.run(["bash", "-ec", script], cwd=cluster.dir, capture_output=True, text=True, timeout=120,
                              env={"PATH": f"{BIN}:/usr/bin:/bin", "FLUXCTL_ENDPOINTS": f"127.0.0.1:{node.http}"})
        assert done.returncode == 0, (done.stdout, done.stderr)
        assert redis.Redis(port=node.resp).get("color") == b"red"
        assert redis.Redis(port=node.resp, db="before").keys() == [b"user:1"]
        assert redis.Redis(port=new.nodes[0].resp).get("user:1") == b"Ada"


def test_a_cluster_is_restored_from_copies():
    """The last section of operations/backup.md."""
    def restart(change):
        for node in cluster.nodes:
            assert node.terminate() == 0
        for node in cluster.nodes:
            change(node.data, node.data.with_suffix(".copy"))
        for node in cluster.nodes:
            node.start()
        cluster.wait_ready()

    def copy(data, backup):
        subprocess.run(["cp", "-a", "--sparse=always", data, backup], check=True)

    def restore(data, backup):
        shutil.rmtree(data)
        backup.rename(data)

    with Cluster(3) as cluster:
        cluster.ctl("put", "color", "red")
        restart(copy)
        cluster.ctl("put", "color", "blue")
        restart(restore)
        for node in cluster.nodes:
            assert redis.Redis(port=node.resp).get("color") == b"red"
        cluster.ctl("put", "color", "green")


def test_a_cluster_is_deployed():
    """The commands and the settings of operations/deploy.md, with loopback in place of the three machines."""
    text = page("operations/deploy.md").split("## Create a cluster")[1]
    prepare, _, ask = re.findall(r"(?:^    .*\n)+", text, re.M)[:3]
    cluster = Cluster(3)

    def local(text):
        for number, node in enumerate(cluster.nodes, 1):
            for shown, real in ((7380, node.peer), (6379, node.resp), (8379, node.http), (7379, node.grpc),
                                (7378, node.wire)):
                text = text.replace(f"10.0.0.{number}:{shown}", f"127.0.0.1:{real}")
        return re.sub(r"10\.0\.0\.\d", "127.0.0.1", text)

    def shell(commands):
        return subprocess.run(["bash", "-ec", f'PATH="{BIN}:$PATH"\n{local(commands)}'], cwd=cluster.dir,
                              capture_output=True, text=True, timeout=60)

    assert shell(prepare).returncode == 0
    for number, node in enumerate(cluster.nodes, 1):
        settings = re.search(r"```yaml\n(.*?)```", text, re.S)[1].replace("/var/lib/fluxkv", str(node.data))
        settings = re.sub(r"(: |/)n1\b(?!=)", rf"\1{node.name}", settings).replace(": 10.0.0.1", f": 10.0.0.{number}")
        (cluster.dir / f"{node.name}.yaml").write_text(local(settings))
        node.command = lambda n=node: ["env", "-C", cluster.dir, BIN / "fluxkv", "server", "--config", f"{n.name}.yaml"]
    cluster.wait_ready = lambda: wait_for("a write", lambda: shell(ask + "fluxctl put a b").returncode == 0, 60)
    with cluster:
        status = shell(ask).stdout
        assert all(node.name in status for node in cluster.nodes), status


def test_only_a_spread_cluster_needs_transactions_over_groups():
    """The warning of the README and of operations/sizing.md."""
    for flags, has_one_group in (([], True), (["--shards", "64"], False)):
        with Cluster(3, flags=["--workers", "4", *flags]) as cluster:
            client = redis.Redis(port=cluster.nodes[0].resp)
            for tag, coordinated in (("{tag}", 0), ("key", 0 if has_one_group else 1)):
                assert client.mset({f"{tag}{number}": 1 for number in range(20)})
                assert cluster.metric_sum("fluxkv_txn_committed_total") == coordinated
