"""Goal: a scrub finds and repairs a replica whose data is wrong, and raises no false alarm."""
import json
import shutil
import signal
import struct
import threading

import redis

from cluster import Cluster, http, wait_for
from upgrade.fixtures import names, open_fixture
from upgrade.scenario import check_upgrade

CRC_TABLE = []
for byte in range(256):
    for _ in range(8):
        byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
    CRC_TABLE.append(byte)
ODD_KEY = b"odd\x1b[2J\xff"


def crc32c(data):
    crc = 0xFFFFFFFF
    for each in data:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ each) & 0xFF]
    return crc ^ 0xFFFFFFFF


def newest_snapshot(node):
    return max((node.data / "snapshots/group-1").glob("*.snap"))


def alter(path, changes):
    """Replaces bytes in a snapshot file, and mends its checksums (src/engine/snapshot_format.h)."""
    data = bytearray(path.read_bytes())
    for old, new in changes.items():
        assert data.count(old) == 1 and len(old) == len(new)
        data = data.replace(old, new)
    at = crc = 0
    while at < len(data):
        end = at + 32 + struct.unpack_from("<I", data, at + 16)[0]
        struct.pack_into("<I", data, at + 24, crc)
        crc = crc32c(data[at + 8:end])
        struct.pack_into("<I", data, at + 4, crc)
        at = end
    path.write_bytes(data)


def client_of(node):
    return redis.Redis("127.0.0.1", node.resp, socket_timeout=30)


def fill(cluster):
    client = client_of(cluster.nodes[0])
    client.mset({ODD_KEY: "right value", "changes": "early"})
    client.hset("large", mapping={f"field{i}": f"<element {i}>" for i in range(2000)})
    cluster.wait_converged()


def spoil(cluster, node, changes):
    """Gives a node a wrong state. RocksDB loads a snapshot file only if it is newer than the database."""
    client_of(node).save()
    node.terminate()
    alter(newest_snapshot(node), changes)
    if cluster.engine == "rocksdb":
        (node.data / "rocksdb").rename(cluster.dir / f"{node.name}-rocksdb")
    node.start()
    cluster.wait_ready()


def scrubs(cluster):
    return {group["id"]: group for group in json.loads(cluster.ctl("-o", "json", "scrub", "status"))["groups"]}


def expect_equal(cluster):
    """A replica that has just started may not answer."""
    def all_answer():
        try:
            return cluster.ctl("scrub", "now", "--wait")
        except AssertionError as error:
            assert "equal; not compared" in str(error) and "DIVERGED" not in str(error), error
            return False
    wait_for("an answer of every node", all_answer)


def check_repair(engine):
    with Cluster(3, engine, flags=["--workers", "2"]) as cluster:
        fill(cluster)
        good, wrong = cluster.nodes[0], cluster.nodes[2]
        spoil(cluster, wrong, {b"right value": b"wrong value", b"<element 77>": b"<element ??>"})
        assert client_of(good).set("later", "write")
        assert "group 1: " in cluster.ctl("scrub", "now", "--wait", ok=False)
        wait_for("the repair", lambda: "repaired n3" in cluster.ctl("scrub", "status"))
        assert 'fluxkv_group_repairs_total{group="1"} 1' in http("GET", good.http, "/metrics")[1]

        (evidence,) = (wrong.data / "diverged").iterdir()
        client_of(good).set("changes", "late")
        assert client_of(good).get("changes") == b"late"  # a follower has applied the write only after such a read
        client_of(good).save()
        files = [str(evidence), str(newest_snapshot(good))]
        diff = json.loads(cluster.ctl("-o", "json", "snapshot", "diff", *files))
        assert {each["key"]: each["difference"] for each in diff["differences"]} == {
            "odd\\x1b[2J\\xff": "differs", "large": "elements differ"}
        assert diff["written_since"] == 1
        assert "\x1b" not in cluster.ctl("snapshot", "diff", *files)
        assert "Differences: 0" in cluster.ctl("snapshot", "diff", files[0], files[0])
        assert "n1.log" in cluster.ctl("snapshot", "diff", files[0], str(good.log), ok=False)

        wrong.kill()
        wrong.start()
        cluster.wait_ready()
        expect_equal(cluster)
        assert client_of(wrong).get(ODD_KEY) == b"right value"
        assert scrubs(cluster)[1]["repairs"] == 1


def test_an_altered_value_is_found_named_and_repaired():
    check_repair("memory")


def test_an_altered_value_is_repaired_in_rocksdb():
    check_repair("rocksdb")


def test_without_a_majority_the_operator_chooses():
    with Cluster(2) as cluster:
        fill(cluster)
        repair = ["scrub", "repair", "--group", "1", "--trust", "n1"]
        assert "are known to differ" in cluster.ctl(*repair, "--yes", ok=False)
        spoil(cluster, cluster.nodes[1], {b"right value": b"wrong value"})
        assert "no majority" in cluster.ctl("scrub", "now", "--group", "1", "--wait", ok=False)
        assert 'fluxkv_group_diverged{group="1"} 1' in http("GET", cluster.nodes[0].http, "/metrics")[1]
        assert "on n2 is replaced by that on n1" in cluster.ctl(*repair, ok=False)
        cluster.ctl(*repair, "--yes")
        wait_for("the repair", lambda: not scrubs(cluster)[1]["diverged"])
        expect_equal(cluster)
        assert client_of(cluster.nodes[1]).get(ODD_KEY) == b"right value"


def test_a_comparison_without_a_majority_of_answers_is_not_called_equal():
    with Cluster(1) as cluster:
        standby = cluster.join("n2", role="standby")
        cluster.wait_ready()
        expect_equal(cluster)
        standby.kill()
        assert "too few answers" in cluster.ctl("scrub", "now", "--group", "0", "--wait", ok=False)


def test_a_damaged_snapshot_file_is_reported_and_replaced():
    with Cluster(1) as cluster:
        (node,) = cluster.nodes
        assert "No group was compared yet" in cluster.ctl("scrub", "status")
        assert "no group 9" in cluster.ctl("scrub", "now", "--group", "9", ok=False)
        assert "no time" in cluster.ctl("scrub", "every", "24", ok=False)
        assert "only on request" in cluster.ctl("scrub", "off")
        fill(cluster)
        client_of(node).save()
        path = newest_snapshot(node)
        path.write_bytes(path.read_bytes().replace(b"right value", b"wrong value"))
        assert "damaged files on n1" in cluster.ctl("scrub", "now", "--wait", ok=False)
        wait_for("a new snapshot", lambda: not path.exists())
        expect_equal(cluster)
        node.kill()
        node.start()
        cluster.wait_ready()
        assert client_of(node).get(ODD_KEY) == b"right value"


def write_until(stop, node):
    client = client_of(node)
    i = 0
    while not stop.is_set():
        i += 1
        pipeline = client.pipeline(transaction=False)
        pipeline.set(f"k{i % 500}", "v" * (i % 300), px=50 + i % 2000).incr("count").delete(f"k{i * 7 % 500}")
        pipeline.hset(f"h{i % 3}", f"f{i % 700}", i).hdel(f"h{i % 3}", f"f{i * 3 % 700}")
        pipeline.eval("return redis.call('append', KEYS[1], 'x')", 1, f"s{i % 50}")
        pipeline.execute(raise_on_error=False)


def test_B27_no_false_alarm_with_mixed_engines_or_restarts():
    cluster = Cluster(3, flags=["--workers", "2"])
    rocks = cluster.nodes[1]
    command = rocks.command
    rocks.command = lambda: ["rocksdb" if word == "memory" else word for word in command()]
    with cluster:
        cluster.ctl("keyspace", "create", "ordered", "--kind", "range")
        cluster.ctl("scrub", "every", "1s")
        stop = threading.Event()
        writer = threading.Thread(target=write_until, args=(stop, cluster.nodes[0]))
        writer.start()
        try:
            for node, number in [(rocks, signal.SIGKILL), (cluster.nodes[2], signal.SIGKILL), (rocks, signal.SIGTERM)]:
                client_of(node).save()
                node.end(number)
                node.start()
                cluster.wait_ready()
                expect_equal(cluster)
            before = scrubs(cluster)[1]["index"]
            wait_for("a scrub without a request", lambda: scrubs(cluster)[1]["index"] > before)
        finally:
            stop.set()
            writer.join()
        assert not any("replicas differ" in node.log.read_text() for node in cluster.nodes)


def test_data_of_released_versions_raises_no_false_alarm():
    for fixture in names():
        cluster, model = open_fixture(fixture)
        if len(cluster.nodes) == 1:
            shutil.rmtree(cluster.dir)
            continue
        with cluster:
            print("  ", fixture)
            check_upgrade(cluster, model)
            expect_equal(cluster)


test_an_altered_value_is_found_named_and_repaired.quick = True


def test_standbys_count_when_their_voter_is_wrong():
    with Cluster(1, flags=["--groups", "1"]) as cluster:
        voter = cluster.nodes[0]
        first = cluster.join("n2", "standby")
        cluster.ctl("replication", "status", "--wait")
        fill(cluster)
        spoil(cluster, voter, {b"right value": b"wrong value"})
        assert "no majority" in cluster.ctl("scrub", "now", "--group", "1", "--wait", ok=False)
        assert not any(replica["awaits_repair"] for replica in scrubs(cluster)[1]["replicas"])
        cluster.ctl("scrub", "repair", "--group", "1", "--trust", first.name, "--yes")
        wait_for("the repair", lambda: "repaired n1" in cluster.ctl("scrub", "status"))

        cluster.join("n3", "standby")
        cluster.ctl("replication", "status", "--wait")
        assert client_of(voter).set("later", "write")
        cluster.wait_converged()
        spoil(cluster, voter, {b"right value": b"wrong value"})
        assert "n1" in cluster.ctl("scrub", "now", "--group", "1", "--wait", ok=False)
        wait_for("the repair", lambda: scrubs(cluster)[1]["repairs"] == 2)
        cluster.wait_ready()
        assert client_of(voter).get(ODD_KEY) == b"right value"

        first.kill()
        assert "not compared: n2" in cluster.ctl("scrub", "now", "--group", "1", "--wait", ok=False)
