"""Goal: clients and monitors that were made for a member of etcd get from a node what they rely on."""
import base64
import crypt
import json
import os
import re
import threading
import time

import redis

from cluster import free_ports, http, wait_for
from etcd_api import ALL, Client, EtcdCluster, etcdctl, prefix, refusal, services
from test_etcd import insist
from test_etcd_logins import with_logins
from test_monitoring import Prometheus
from test_scrub import spoil


def follower_of(cluster):
    leader = cluster.store_leader()
    return next(node for node in cluster.nodes if node is not leader)


def snapshot_of(client):
    stub = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot", None, services.SnapshotResponse.FromString)
    return stub(b"", 2 * client.seconds, client.metadata)


def series(port, name, **labels):
    """Returns the sum of a metric's series with these labels."""
    found = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", http("GET", port, "/metrics")[1], re.M)
    assert found, name
    return sum(float(value) for given, value in found if all(f'{k}="{v}"' in given for k, v in labels.items()))


def test_a_watcher_that_resumes_after_each_header_loses_nothing():
    with EtcdCluster(1) as cluster:
        client = cluster.client()
        for call in [client.begin("put", key=b"k%d" % n, value=b"v" * 4096) for n in range(200)]:
            call.result()
        client.fill(300, b"v" * 20_000)
        last = client.delete(**ALL).header.revision
        seen, through, resumed = [], 1, 0
        while through < last:
            with client.watch() as watch:
                watch.create(**ALL, start_revision=through + 1, prev_kv=True)
                response = watch.next()
            seen += [event.kv.mod_revision for event in response.events]
            through, resumed = response.header.revision, resumed + 1
        assert sorted(set(seen)) == list(range(2, last + 1)) and len(seen) == 1000 and resumed > 10
        with client.watch() as watch:
            refused = watch.create(key=b"k", start_revision=-1)
            assert (refused.watch_id, refused.canceled) == (-1, True) and "compacted" in refused.cancel_reason


def test_a_serializable_read_sees_the_writes_of_its_member():
    with EtcdCluster(flags=["--workers", "2"]) as cluster:
        node = follower_of(cluster)
        clients = [cluster.client(node) for _ in range(3)]
        for number in range(150):
            revision = clients[0].put(key=b"k", value=b"%d" % number).header.revision
            reader = clients[number % 3]
            if number % 2:
                assert reader.status().header.revision == revision
            else:
                assert reader.range(key=b"k", serializable=True).kvs[0].value == b"%d" % number


def test_a_compaction_ends_no_snapshot_and_no_list():
    count, value = 600, b"v" * 100_000
    with EtcdCluster(flags=["--fsync", "no"]) as cluster:
        writer, node = cluster.client(cluster.store_leader()), follower_of(cluster)
        writer.fill(count, value)
        snapshot = snapshot_of(cluster.client(node))
        size = len(next(snapshot).blob)
        writer.compact(revision=writer.delete(**ALL).header.revision, physical=True)
        size += sum(len(each.blob) for each in snapshot)
        assert size > count * len(value)

        writer.fill(count, value)
        lists, is_over = [], threading.Event()

        def read():
            while not is_over.is_set():
                lists.append(cluster.client(node).begin("range", **ALL).exception())
        reader = threading.Thread(target=read)
        reader.start()
        for _ in range(3):
            writer.fill(10, value, count - 10)
            writer.compact(revision=writer.revision(), physical=True)
        is_over.set()
        reader.join()
        assert lists and not any(lists), lists

        def is_freed():
            writer.delete(**ALL)
            writer.compact(revision=writer.put(key=b"k").header.revision, physical=True)
            return writer.status().dbSize < 10_000
        wait_for("the end of the holds", is_freed)


def test_a_survivor_gives_a_snapshot_a_hash_and_events():
    with EtcdCluster() as cluster, EtcdCluster(1) as new:
        node, file = follower_of(cluster), cluster.dir / "snapshot"
        cluster.client(node).put(key=b"from the time before logins")
        cluster.wait_converged()
        redis.Redis("127.0.0.1", node.resp).save()
        with_logins(node.etcd)
        client = cluster.client(node).as_user("root", "r")
        client.fill(500, b"v" * 5_000)
        pairs, hashed = client.everything(), client.hash().hash
        for other in cluster.nodes:
            if other is not node:
                other.kill()
        assert insist(client.hash).hash == hashed
        file.write_bytes(b"".join(each.blob for each in snapshot_of(client)))
        with client.watch() as watch:
            watch.create(**ALL, start_revision=2)
            assert [event.kv for event in watch.events_through(pairs[-1].mod_revision)] == pairs
        node.kill()
        node.start()
        wait_for("the replica", lambda: http("GET", node.etcd, "/health?serializable=true")[0] == 200)
        stranger, timed_out_or_unavailable = cluster.client(node, seconds=1), (4, 14)
        assert refusal(lambda: next(snapshot_of(stranger)))[0] in timed_out_or_unavailable
        assert refusal(stranger.range, **ALL, serializable=True)[0] in timed_out_or_unavailable
        new.ctl("import", "--store", "default", str(file))
        assert new.client().as_user("root", "r").everything() == pairs


def test_many_logins_at_once_all_get_a_token():
    with EtcdCluster(1) as cluster:
        with_logins(cluster.ports()[0])
        client = cluster.client()
        logins = [client.begin("authenticate", name="ann", password="a") for _ in range(1_500)]
        assert all(login.result().token for login in logins)
        assert "authentication failed" in refusal(client.authenticate, name="ann", password="a\0b")[1]
        assert "authentication failed" in refusal(client.authenticate, name="root", password="a")[1]
        hashed = base64.b64encode(crypt.crypt("his", crypt.mksalt(crypt.METHOD_BLOWFISH, rounds=16)).encode())
        root = cluster.client().as_user("root", "r")
        root.add_user(name="bob", hashedPassword=hashed)
        root.add_user(name="long", password="p" * 100)
        code, text = refusal(root.add_user, name="eve", hashedPassword="bm9uZQ==")
        assert code == 3 and "no hash of bcrypt" in text
        endless = base64.b64encode(base64.b64decode(hashed).replace(b"$04$", b"$31$"))
        assert "cost" in refusal(root.add_user, name="eve", hashedPassword=endless)[1]
        assert client.authenticate(name="bob", password="his").token
        assert client.authenticate(name="long", password="p" * 100).token
        assert "authentication failed" in refusal(client.authenticate, name="long", password="p" * 99)[1]


def test_a_token_lasts_while_it_is_used_and_a_watcher_outlasts_its_token():
    with EtcdCluster(1, flags=["--etcd-token-ttl", "3s"]) as cluster:
        port = cluster.ports()[0]
        with_logins(port)
        busy, idle = (cluster.client().as_user("ann", "a") for _ in range(2))
        with idle.watch() as watch:
            watch.create(**prefix(b"app/"))
            until = time.monotonic() + 4
            wait_for("the end of a token's time", lambda: busy.range(key=b"one") and time.monotonic() > until)
            assert refusal(idle.range, key=b"one") == (16, "invalid auth token")
            etcdctl(port, "--user=root:r", "user", "passwd", "ann", "--interactive=false", input="new\n")
            etcdctl(port, "--user=root:r", "put", "app/a", "1")
            assert watch.next().events[0].kv.value == b"1"
            etcdctl(port, "--user=root:r", "user", "delete", "ann")
            assert "permission denied" in watch.next().cancel_reason


def test_watchers_of_other_keys_do_not_make_a_put_dearer():
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        node, client = cluster.nodes[0], cluster.client()

        def seconds_of_puts():
            before = node.processor_seconds()
            for _ in range(1_500):
                client.put(key=b"key/x")
            return node.processor_seconds() - before
        with client.watch() as watch:
            watch.create(key=b"other")
            with_one = seconds_of_puts()
            for number in range(40_000):
                name = b"key/%d/" % number
                watch.send(create_request=prefix(name) if number % 2 else {"key": name})
            assert all(watch.next().created for _ in range(40_000))
            # A look at each watcher takes six times as long.
            assert seconds_of_puts() < 2.5 * with_one, with_one
            client.put(key=b"key/39999/a")
            assert watch.next().watch_id == 40_000


def test_a_moved_leader_stays():
    with EtcdCluster() as cluster:
        def wished():
            return [node["id"] for node in json.loads(http("GET", cluster.nodes[0].http, "/cluster")[1])["nodes"]
                    if node["leaders"]]
        cluster.wait_converged()
        old = cluster.store_leader()
        new = next(node for node in cluster.nodes if node is not old and node.status()["node_id"] not in wished())
        cluster.client(old).move_leader(targetID=new.status()["node_id"])
        wait_for("the controller's choice", lambda: wished() == [new.status()["node_id"]])
        assert cluster.store_leader() is new
        assert [series(node.etcd, "etcd_server_is_leader") for node in (old, new)] == [0, 1]


def test_leases_are_listed_by_their_ends():
    with EtcdCluster(1) as cluster:
        client = cluster.client()
        for number, seconds in ((1, 900), (2, 100), (3, 500)):
            client.grant(ID=number, TTL=seconds)
        assert [lease.ID for lease in client.leases().leases] == [2, 3, 1]


def test_each_member_tells_that_the_store_is_full():
    for flags in (["--etcd-quota", "2MiB"], []):
        with EtcdCluster(flags=["--etcd-keep-history", "all", *flags]) as cluster:
            client, others = cluster.client(), cluster.ports()[1:]
            if not flags:
                cluster.ctl("quota", "set", "etcd:default", "--bytes", "2MiB")
            wait_for("a full store", lambda: client.begin("put", key=b"k", value=b"v" * 300_000).exception())
            for port in others:
                wait_for("the alarm", lambda: "NOSPACE" in etcdctl(port, "alarm", "list"))
                assert http("GET", port, "/health") == (503, '{"health":"false","reason":"ALARM NOSPACE"}')
                assert http("GET", port, "/health?exclude=NOSPACE")[0] == http("GET", port, "/readyz")[0] == 200
                size = series(port, "etcd_mvcc_db_total_size_in_bytes")
                assert size > 0.95 * series(port, "etcd_server_quota_backend_bytes")
            cluster.client(cluster.nodes[1]).compact(revision=client.delete(key=b"k").header.revision)
            for port in cluster.ports():
                wait_for("health", lambda: http("GET", port, "/health")[0] == 200, 60)
                assert not Client(port).alarm().alarms
            assert client.put(key=b"k").header.revision == client.revision()


def test_the_pages_have_the_checks_and_the_series_of_etcd():
    with EtcdCluster() as cluster:
        node = cluster.nodes[0]
        port, client = node.etcd, cluster.client(node)
        for check in ("data_corruption", "serializable_read", "linearizable_read", "non_learner"):
            assert http("GET", port, f"/readyz/{check}?verbose") == (200, f"[+]{check} ok\nok\n")
        assert http("GET", port, "/livez/serializable_read") == (200, "ok\n")
        assert http("GET", port, "/readyz/none")[0] == http("GET", port, "/readyzz")[0] == 404
        client.put(key=b"k", value=b"v" * 1000)
        http("POST", port, "/v3/kv/put", {"key": "YQ=="})
        refusal(client.put, key=b"k", lease=1)
        assert series(port, "grpc_server_started_total", grpc_method="Put", grpc_type="unary") == 3
        assert [series(port, "grpc_server_handled_total", grpc_method="Put", grpc_code=code)
                for code in ("OK", "NotFound", "Unavailable")] == [2, 1, 0]
        with client.watch() as watch:
            watch.create(key=b"k")
        wait_for("the end of the stream",
                 lambda: series(port, "grpc_server_handled_total", grpc_type="bidi_stream", grpc_code="Canceled") == 1)
        for name in ("etcd_disk_wal_fsync_duration_seconds_count", "etcd_disk_backend_commit_duration_seconds_count",
                     "etcd_network_client_grpc_received_bytes_total", "etcd_network_client_grpc_sent_bytes_total",
                     "etcd_network_peer_received_bytes_total", "etcd_network_peer_sent_bytes_total",
                     "etcd_network_peer_round_trip_time_seconds_count", "etcd_server_leader_changes_seen_total",
                     "etcd_server_proposals_applied_total", "etcd_server_proposals_committed_total",
                     "grpc_server_handling_seconds_count", "process_resident_memory_bytes"):
            wait_for(name, lambda: series(port, name) > 0)

        failures = series(port, "etcd_network_peer_sent_failures_total")
        for other in cluster.nodes[1:]:
            other.kill()
        assert refusal(client.put, key=b"k")[0] == 14 and series(port, "etcd_server_proposals_failed_total") >= 1
        wait_for("the lost leader", lambda: series(port, "etcd_server_has_leader") == 0)
        wait_for("failures", lambda: series(port, "etcd_network_peer_sent_failures_total") > failures)
        status, text = http("GET", port, "/readyz")
        assert status == 503 and "[-]linearizable_read failed" in text and "[+]serializable_read ok" in text
        assert http("GET", port, "/readyz?exclude=linearizable_read") == http("GET", port, "/livez") == (200, "ok\n")


def test_a_port_for_probes_tells_of_the_store_that_it_names():
    cluster, (door, first, named) = EtcdCluster(1), free_ports(3)
    node = cluster.nodes[0]
    node.extra = ["--listen-etcd", f"127.0.0.1:{node.etcd},127.0.0.1:{door}=b", "--etcd-quota", "1MiB",
                  "--listen-etcd-metrics", f"127.0.0.1:{first},127.0.0.1:{named}=b"]
    with cluster:
        client = Client(door)
        insist(client.put, key=b"k")
        wait_for("a full store", lambda: client.begin("put", key=b"k", value=bytes(300_000)).exception())
        wait_for("the alarm", lambda: http("GET", named, "/health")[0] == 503, 10)
        assert http("GET", first, "/health")[0] == 200


def test_the_series_of_open_descriptors_counts_those_of_the_process():
    with EtcdCluster(1) as cluster:
        node = cluster.nodes[0]

        def error():
            return series(node.etcd, "process_open_fds") - len(os.listdir(f"/proc/{node.process.pid}/fd"))
        # A scrape has its connection open, and the folder that it counts.
        wait_for("the count", lambda: 0 <= error() <= 2, 5)
        assert series(node.etcd, "process_open_fds") < series(node.etcd, "process_max_fds")


def test_prometheus_raises_alerts_for_a_full_store_and_a_lost_leader():
    rules = {"Full": "etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95",
             "NoLeader": "etcd_server_has_leader == 0",
             "Failing": 'rate(grpc_server_handled_total{grpc_code="ResourceExhausted"}[1m]) > 0'}
    with EtcdCluster(flags=["--etcd-quota", "1MiB"]) as cluster:
        file, client = cluster.dir / "rules.yml", cluster.client()
        file.write_text(json.dumps({"groups": [{"name": "etcd", "interval": "1s", "rules": [
            {"alert": name, "expr": expression} for name, expression in rules.items()]}]}))
        targets = json.dumps([{"targets": [f"127.0.0.1:{port}" for port in cluster.ports()]}])
        with Prometheus(f"rule_files: [{file}]\nscrape_configs: [{{job_name: etcd, static_configs: {targets}}}]") as it:
            def ask(path):
                return json.loads(http("GET", it.port, f"/api/v1/{path}")[1])["data"]

            def firing():
                return sorted(each["labels"]["alertname"] for each in ask("alerts")["alerts"])
            wait_for("the scrapes", lambda: len(ask("query?query=etcd_server_has_leader")["result"]) == 3, 60)
            assert firing() == []
            wait_for("a full store", lambda: client.begin("put", key=b"k", value=b"v" * 300_000).exception())
            wait_for("its alerts", lambda: firing() == ["Failing", "Full", "Full", "Full"], 60)
            for node in cluster.nodes[1:]:
                node.kill()
            wait_for("the alert of the survivor", lambda: "NoLeader" in firing(), 60)


def test_replicas_that_differ_raise_the_alarm_corrupt():
    with EtcdCluster(2) as cluster:
        good, wrong = cluster.nodes
        cluster.client().put(key=b"a", value=b"right value")
        cluster.wait_converged()
        spoil(cluster, wrong, {b"right value": b"wrong value"})
        cluster.ctl("scrub", "now", "--wait", ok=False)
        wait_for("the alarm", lambda: "CORRUPT" in etcdctl(wrong.etcd, "alarm", "list"))
        assert http("GET", wrong.etcd, "/health") == (503, '{"health":"false","reason":"ALARM CORRUPT"}')
        assert http("GET", wrong.etcd, "/readyz")[0] == 503
        cluster.ctl("scrub", "repair", "--group", "1", "--trust", good.name, "--yes")
        wait_for("the repair", lambda: http("GET", wrong.etcd, "/health")[0] == 200)
