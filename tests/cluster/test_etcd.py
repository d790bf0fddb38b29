"""Goal: etcd's clients work unchanged, also while nodes fail, and nothing but their door touches a store."""
import base64
import contextlib
import json
import re
import socket
import subprocess
import time
from http.client import HTTPConnection

import grpc
import redis
from etcd3gw.client import Etcd3Client

from cluster import ROOT, http, wait_for
from etcd_api import ALL, EtcdCluster, etcdctl, kv, prefix, refusal, services
from gateway import Gateway
from pages import run_examples
from services import Greeter
from test_command_doors import Error, Resp, in_cpp, over_grpc, sample_calls
from test_grpc import Stub


def insist(function, **fields):
    def attempt():
        with contextlib.suppress(grpc.RpcError):
            return [function(**fields)]
    return wait_for("an answer", attempt, 60)[0]


def findings(cluster):
    answer = json.loads(http("GET", cluster.nodes[0].http, "/cluster/findings")[1])
    return [each["kind"] for each in answer["findings"]]


def memory_of(node, figure="VmRSS"):
    with open(f"/proc/{node.process.pid}/status") as status:
        return int(re.search(figure + r":\s+(\d+)", status.read())[1]) * 1024


def test_the_guide():
    with EtcdCluster(1) as cluster:
        node = cluster.nodes[0]
        ports = {"etcdctl ": f"etcdctl --endpoints 127.0.0.1:{node.etcd} --dial-timeout 30s --command-timeout 30s ",
                 ":2379": f":{node.etcd}"}
        assert run_examples((ROOT / "docs/guides/etcd.md").read_text(), node, ports, cluster.dir) >= 15


test_the_guide.quick = True


def test_etcdctl_knows_the_members():
    with EtcdCluster() as cluster:
        ports = cluster.ports()

        def urls():
            members = json.loads(etcdctl(ports[0], "member", "list", "-wjson"))["members"]
            return [member["clientURLs"] for member in members]
        wait_for("all members", lambda: urls() == [[f"http://127.0.0.1:{port}"] for port in ports])
        etcdctl(ports[0], "put", "a", "1")
        etcdctl(ports[0], "endpoint", "health", "--cluster")
        assert len({line.split()[-1] for line in etcdctl(ports, "endpoint", "hashkv").splitlines()}) == 1
        assert "Finished" in etcdctl(ports[0], "defrag") and etcdctl(ports[0], "alarm", "list") == ""
        assert "fluxctl node" in etcdctl(ports[0], "member", "remove", "2", ok=False)
        follower = next(node for node in cluster.nodes if node is not cluster.store_leader())
        etcdctl(ports, "move-leader", f"{follower.status()['node_id']:x}")
        wait_for("the new leader", lambda: cluster.store_leader() is follower)
        assert [line.split(", ")[4] for line in etcdctl(ports, "endpoint", "status").splitlines()].count("true") == 1
        assert 'etcd_server_has_leader 1' in http("GET", ports[0], "/metrics")[1]
        serving = b"\x08\x01"
        assert cluster.client().channel.unary_unary("/grpc.health.v1.Health/Check")(b"", 30) == serving


def test_watches_and_leases_outlast_leaders_and_moves():
    for engine in ("memory", "rocksdb"):
        with EtcdCluster(3, engine, ["--groups", "2", "--workers", "2"]) as cluster:
            client = cluster.client(stays := next(n for n in cluster.nodes if n is not cluster.store_leader()))
            lease = client.grant(TTL=1000).ID
            first = client.put(key=b"leased", lease=lease).header.revision
            with client.watch() as watch:
                assert watch.create(**prefix(b"key/"), prev_kv=True).header.revision == first
                client.fill(3000, b"v" * 1000)
                cluster.move_store()
                for number, node in enumerate(n for n in cluster.nodes if n is not stays):
                    node.kill()
                    insist(client.put, key=b"key/%d" % number, value=b"after a kill")
                    node.start()
                    cluster.wait_ready()
                last = client.delete(**prefix(b"key/")).header.revision
                events = watch.events_through(last)
            assert sorted({event.kv.mod_revision for event in events}) == list(range(first + 1, last + 1))
            assert sum(event.type == kv.Event.DELETE and event.prev_kv.value != b"" for event in events) == 3002
            assert client.time_to_live(ID=lease, keys=True).keys == [b"leased"]
            cluster.ctl("scrub", "now", "--wait")


def test_a_lease_ends_late_and_never_in_an_outage():
    with EtcdCluster(flags=["--request-timeout", "5s"]) as cluster:
        client = cluster.client()
        began = time.monotonic()
        lease = client.grant(TTL=1)
        revision = client.put(key=b"k", lease=lease.ID).header.revision
        with client.watch() as watch, client.keep_alive() as renewals:
            watch.create(key=b"k", start_revision=revision + 1)
            assert watch.next().events[0].type == kv.Event.DELETE and time.monotonic() - began >= lease.TTL == 2
            renewals.send(ID=lease.ID)
            assert renewals.next().TTL == 0 and client.time_to_live(ID=lease.ID).TTL == -1

        wants_leader = cluster.client(metadata=[("hasleader", "true")])
        with wants_leader.watch() as watch:
            watch.create(key=b"k")
            lease = client.grant(TTL=4).ID
            granted = time.monotonic()
            for node in cluster.nodes[1:]:
                node.kill()
            assert refusal(watch.next) == (14, "no leader") == refusal(wants_leader.put, key=b"k")
        assert refusal(client.range, key=b"k") == (14, "no leader")
        assert http("GET", cluster.nodes[0].etcd, "/health") == (503, '{"health":"false","reason":"RAFT NO LEADER"}')
        assert client.range(key=b"k", serializable=True).count == 0 and client.status().leader == 0
        wait_for("the end of the lease's time", lambda: time.monotonic() > granted + 5)
        cluster.nodes[1].start()
        assert insist(client.time_to_live, ID=lease).TTL >= 0
        wait_for("its end", lambda: client.time_to_live(ID=lease).TTL == -1)


def test_progress_compaction_and_cancellation_of_watches():
    with EtcdCluster(1, flags=["--etcd-progress-interval", "200ms"]) as cluster:
        client = cluster.client()
        with client.watch() as watch:
            assert [watch.create(key=b"idle", watch_id=number).watch_id for number in (0, 1, 0, 1)] == [0, 1, 2, -1]
            revision = client.put(key=b"other").header.revision
            watch.send(progress_request={})
            progress = watch.next()
            assert (progress.watch_id, progress.header.revision) == (-1, revision)
            # No progress is told while a watcher begins in the future.
            future = watch.create(key=b"other", start_revision=revision + 2).watch_id
            watch.send(progress_request={})
            watch.send(cancel_request={"watch_id": 77})
            watch.send(cancel_request={"watch_id": 1})
            assert (lambda r: (r.watch_id, r.canceled))(watch.next()) == (1, True)
            client.put(key=b"other")
            assert watch.next().watch_id == -1
            deleted = client.delete(key=b"other").header.revision
            assert watch.next().watch_id == future

        client.compact(revision=deleted, physical=True)
        with client.watch() as watch:
            assert watch.create(key=b"other", start_revision=deleted - 1).created
            assert watch.next().compact_revision == deleted
            watch.create(key=b"other", start_revision=deleted, prev_kv=True, progress_notify=True)
            (event,) = watch.next().events
            assert event.type == kv.Event.DELETE and not event.HasField("prev_kv")
            assert (lambda r: (r.header.revision, len(r.events)))(watch.next()) == (deleted, 0)
            cluster.nodes[0].terminate()
            while True:
                try:
                    watch.next()
                except grpc.RpcError as error:
                    assert error.details() == "etcdserver: server stopped"
                    break


def test_calls_that_come_together_get_their_own_answers():
    with EtcdCluster() as cluster:
        client = cluster.client()
        client.put(key=b"large", value=b"v" * 1_000_000)
        puts = [{"key": b"k%d" % (n % 50), "value": b"%d" % n, "lease": 7 if n % 10 == 3 else 0} for n in range(2000)]
        revisions = {}
        for put, call in [(put, client.begin("put", **put)) for put in puts]:
            if put["lease"]:
                assert refusal(call.result) == (5, "requested lease not found")
            else:
                revisions[call.result().header.revision] = put["value"]
        with client.watch() as watch:
            watch.create(**ALL, start_revision=3)
            assert {event.kv.mod_revision: event.kv.value for event in watch.events_through(1802)} == revisions
        pairs = {pair.key: [pair] for pair in client.everything()}
        keys = [b"k%d" % n if n % 2 else b"large" for n in range(100)]
        for key, call in [(key, client.begin("range", key=key)) for key in keys]:
            assert list(call.result().kvs) == pairs.get(key, [])


def test_large_lists_and_revisions_come_whole():
    count, value = 40_000, b"v" * 2000
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        client = cluster.client()
        client.fill(count, value)
        filled = client.revision()
        with client.watch() as whole, client.watch() as fragments, client.watch() as other:
            whole.create(**ALL, prev_kv=True)
            fragments.create(**ALL, prev_kv=True, fragment=True)
            other.create(key=b"z")
            # An empty response would tell these of a progress that they have not asked for.
            other.create(**prefix(b"key/"), filters=[kv.WatchCreateRequest.NODELETE])
            other.create(key=b"key/00000000+")
            deletion = client.delete(**prefix(b"key/"), prev_kv=True)
            assert deletion.deleted == count and [pair.value for pair in deletion.prev_kvs] == [value] * count
            assert [event.prev_kv for event in whole.next().events] == list(deletion.prev_kvs)
            parts = [fragments.next()]
            while parts[-1].fragment:
                parts.append(fragments.next())
            assert sum(len(part.events) for part in parts) == count and max(part.ByteSize() for part in parts) < 2 << 20
            client.put(key=b"z")
            assert [event.kv.key for event in other.next().events] == [b"z"]
        assert client.range(**ALL, revision=filled).kvs == deletion.prev_kvs
        page = client.range(key=b"key/00039000", range_end=b"l", revision=filled, limit=10)
        assert (page.count, page.more, page.kvs[0].key) == (1000, True, b"key/00039000")
        newest = client.range(**ALL, revision=filled, limit=1, sort_order=kv.RangeRequest.DESCEND).kvs
        assert list(newest) == deletion.prev_kvs[-1:]
        client.compact(revision=client.revision(), physical=True)
        assert client.status().dbSize < 1000


def test_watchers_that_never_read_cost_little():
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster, contextlib.ExitStack() as stack:
        node, client = cluster.nodes[0], cluster.client()
        body = json.dumps({"create_request": {"key": "AA==", "range_end": "AA=="}}).encode()
        for _ in range(100):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", node.etcd)))
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.sendall(b"POST /v3/watch HTTP/1.1\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
            assert b"200 OK" in connection.recv(100)
        slow = stack.enter_context(cluster.client().watch())
        slow.create(**ALL)
        before = memory_of(node)
        for _ in range(400):
            last = client.put(key=b"k", value=b"v" * 100_000).header.revision
        # The history has 40 MB, and a queue for each watcher would have 4 GB.
        assert memory_of(node) - before < 500e6
        assert [event.kv.version for event in slow.events_through(last)] == list(range(1, 401))


def test_a_stream_has_bounded_room_for_watchers():
    with EtcdCluster(1) as cluster, cluster.client().watch() as watch:
        def create_many():
            for _ in range(200):
                assert not watch.create(key=b"k" * 1_000_000).canceled
        assert refusal(create_many) == (8, "too many requests")


def test_limits_and_a_way_out_of_a_full_store():
    with EtcdCluster(1, flags=["--etcd-quota", "4MiB", "--etcd-keep-history", "all"]) as cluster:
        client, port = cluster.client(), cluster.nodes[0].etcd
        assert refusal(client.put, key=b"k", value=b"v" * (1536 << 10)) == (3, "request is too large")
        assert refusal(client.put, key=b"k", value=b"v" * (3 << 20))[0] == 8
        assert "too many operations" in refusal(client.txn, success=[{"request_range": {"key": b"k"}}] * 129)[1]
        assert refusal(client.txn, success=[{"request_put": {"key": key}} for key in (b"k", b"\0" * 31745)])[0] == 3
        assert refusal(client.range, key=b"k", sort_order=7) == (3, "invalid sort option") and client.revision() == 1
        for _ in range(2):
            client.put(key=b"\0" * 31744, value=b"longest")
        assert client.range(key=b"\0" * 30_000, range_end=b"\0" * 500_000, revision=2).kvs[0].value == b"longest"

        def is_full():
            try:
                client.put(key=b"k", value=b"v" * 500_000)
            except grpc.RpcError as error:
                assert error.details() == "etcdserver: mvcc: database space exceeded"
                return True
        assert any(is_full() for _ in range(10))
        assert "NOSPACE" in etcdctl(port, "alarm", "list") and refusal(client.grant, TTL=5)[0] == 8
        wait_for("the finding", lambda: "etcd_store_full" in findings(cluster))
        client.compact(revision=client.delete(key=b"k").header.revision)
        insist(client.put, key=b"k")
        assert etcdctl(port, "alarm", "list") == ""
        wait_for("the end of the finding", lambda: "etcd_store_full" not in findings(cluster))
        cluster.ctl("quota", "set", "etcd:default", "--bytes", "1MiB")
        wait_for("the quota of the keyspace", lambda: is_full() and "NOSPACE" in etcdctl(port, "alarm", "list"))


def test_a_small_transaction_takes_bounded_memory_and_work():
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        node, client = cluster.nodes[0], cluster.client()
        client.put(key=b"large", value=b"v" * 1_000_000)
        gets = [{"request_txn": {"success": [{"request_range": {"key": b"large"}}] * 20}}] * 20
        before = memory_of(node, "VmHWM")
        assert client.txn(success=gets).ByteSize() > 400e6 and memory_of(node, "VmHWM") - before < 100e6
        client.fill(10_000, b"v")
        compare = {**prefix(b"key/"), "target": kv.Compare.VALUE, "value": b"v"}
        assert client.txn(compare=[compare] * 100).succeeded
        assert "keys" in refusal(client.txn, compare=[compare] * 128, success=[{"request_put": {"key": b"k"}}])[1]


def test_history_is_compacted_by_age_or_by_count():
    for kept, last_readable in (("1s", 21), ("5 revisions", 16)):
        with EtcdCluster(1, flags=["--etcd-keep-history", kept]) as cluster:
            client = cluster.client()
            for _ in range(20):
                client.put(key=b"k")
            wait_for("a compaction", lambda: client.hash().compact_revision == last_readable, 30)
            assert client.range(key=b"k", revision=last_readable).count == 1
            assert refusal(client.range, key=b"k", revision=last_readable - 1)[0] == 11


def test_locks_and_elections():
    with EtcdCluster() as cluster:
        one, two, three = (cluster.client(node) for node in cluster.nodes)
        held = one.lock(name=b"l", lease=one.grant(TTL=100, ID=10).ID)
        leaving = two.begin("lock", name=b"l", lease=two.grant(TTL=100).ID)
        wait_for("a second key", lambda: one.range(**prefix(b"l/")).count == 2)
        waiting = three.begin("lock", name=b"l")
        wait_for("a third key", lambda: one.range(**prefix(b"l/")).count == 3)
        leaving.cancel()
        wait_for("the end of its key", lambda: one.range(**prefix(b"l/")).count == 2)
        assert held.key == b"l/a" and not waiting.done()
        one.revoke(ID=10)
        three.unlock(key=waiting.result().key)
        assert etcdctl(cluster.ports(), "lock", "l", "echo", "alone") == "alone\n"

        # A client whose call has timed out comes back, and the end of its first call must not take its lock.
        for waits in (False, True):
            name, lease = b"again%d" % waits, two.grant(TTL=100).ID
            held = one.lock(name=name)
            assert refusal(cluster.client(cluster.nodes[1], seconds=1).lock, name=name, lease=lease)[0] == 4
            again = two.begin("lock", name=name, lease=lease)
            time.sleep(waits)
            one.unlock(key=held.key)
            assert again.result().key and refusal(cluster.client(seconds=1).lock, name=name)[0] == 4

        assert refusal(one.leader, name=b"e") == (2, "election: no leader")
        observe = three.channel.unary_stream("/v3electionpb.Election/Observe", services.LeaderRequest.SerializeToString,
                                             services.LeaderResponse.FromString)
        leader = one.campaign(name=b"e", lease=one.grant(TTL=100).ID, value=b"1").leader
        observed = observe(services.LeaderRequest(name=b"e"), 60)
        assert next(observed).kv.value == b"1"
        successor = two.begin("campaign", name=b"e", lease=two.grant(TTL=100).ID, value=b"4")
        for value in (b"2", b"3"):
            one.proclaim(leader=leader, value=value)
        one.resign(leader=leader)
        assert successor.result().leader.key == three.leader(name=b"e").kv.key
        assert [next(observed).kv.value for _ in range(3)] == [b"2", b"3", b"4"]
        assert refusal(one.proclaim, leader=leader, value=b"5") == (2, "election: not leader")
        observed.cancel()


def test_a_waiter_without_its_key_waits_again_while_its_lease_lasts():
    with EtcdCluster(1) as cluster:
        client = cluster.client()
        held = client.lock(name=b"l")
        lasting, ending = (client.begin("lock", name=b"l", lease=client.grant(TTL=100, ID=i).ID) for i in (1, 2))
        wait_for("their keys", lambda: client.range(**prefix(b"l/")).count == 3)
        client.delete(key=b"l/1")
        client.revoke(ID=2)
        client.unlock(key=held.key)
        assert refusal(ending.result) == (2, "mutex: session is expired")
        assert lasting.result().key == b"l/1" and client.range(key=b"l/1").count == 1


def test_a_waiter_that_wakes_after_its_client_has_unlocked_takes_no_lock():
    with EtcdCluster() as cluster:
        leader = cluster.store_leader()
        client, late = cluster.client(leader), next(node for node in cluster.nodes if node is not leader)
        held, lease = client.lock(name=b"l"), client.grant(TTL=1000).ID
        forgotten = cluster.client(late, seconds=60).begin("lock", name=b"l", lease=lease)
        wait_for("its watch", lambda: any(door["watchers"] for door in json.loads(
            cluster.ctl("-o", "json", "etcd", "status"))["stores"][0]["doors"]))
        late.pause()
        insist(client.unlock, key=held.key)
        client.unlock(key=client.lock(name=b"l", lease=lease).key)
        late.resume()
        assert refusal(forgotten.result) == (2, "mutex: session is expired")
        assert client.range(**prefix(b"l/")).count == 0


def test_an_abandoned_call_of_the_holder_does_not_free_its_lock():
    with EtcdCluster(flags=["--request-timeout", "60s"]) as cluster:
        leader = cluster.store_leader()
        client, others = cluster.client(leader), [node for node in cluster.nodes if node is not leader]
        lease = client.grant(TTL=1000).ID
        key = client.lock(name=b"l", lease=lease).key
        impatient = cluster.client(leader, seconds=0.5)
        insist(impatient.revision)
        for node in others:
            node.pause()
        assert refusal(impatient.lock, name=b"l", lease=lease)[0] == 4
        for node in others:
            node.resume()
        insist(client.put, key=b"k")
        assert refusal(cluster.client(seconds=2).lock, name=b"l")[0] in (4, 14)
        assert insist(client.range, key=key).count == 1


def test_the_clients_of_python_and_node():
    with EtcdCluster() as cluster:
        client = Etcd3Client("127.0.0.1", cluster.ports()[0], api_path="/v3/")
        client.session.trust_env = False
        assert client.status()["version"] == "3.7.0" and len(client.members()) >= 1
        events, cancel = client.watch_prefix("service/")
        lease = client.lease(60)
        assert client.create("service/a", "1", lease) and not client.create("service/a", "2")
        assert client.replace("service/a", "1", "3") and client.get("service/a") == [b"3"]
        assert lease.refresh() == 60 and lease.ttl() >= 30 and lease.revoke()
        assert [next(events)["kv"]["value"] for _ in range(2)] == [b"1", b"3"]
        cancel()
        with client.lock("job") as lock:
            assert lock.is_acquired() and not client.lock("job").acquire()
        subprocess.run(["node", "etcd.mjs", *map(str, cluster.ports())], cwd=ROOT / "tests/applications", check=True,
                       timeout=120, env={"PATH": "/usr/local/bin:/usr/bin"})


def test_the_json_gateway_refuses_bad_requests():
    with EtcdCluster(1) as cluster:
        port = cluster.nodes[0].etcd

        def exchange(request):
            with socket.create_connection(("127.0.0.1", port), 20) as connection:
                connection.sendall(request)
                return connection.makefile("rb").read()

        def post(path, body, more=b""):
            return b"POST %b HTTP/1.1\r\nContent-Length: %d\r\n%b\r\n%b" % (path, len(body), more, body)
        close = b"Connection: close\r\n"
        for body in (b"[]", b"{", b'{"key":5}', b'{"key":"not base64!"}', b'{"lease":"x"}', b"\xff", b'{"a":' * 5000,
                     b'{"key":"YQ=="}' * 1001, b" " * 200_000 + b"{"):
            assert exchange(post(b"/v3/kv/put", body, close)).startswith(b"HTTP/1.1 400"), body
        assert b" 403 " in exchange(post(b"/v3/kv/put", b'{"key":"YQ=="}', close + b"Origin: http://page.test\r\n"))
        assert b" 404 " in exchange(post(b"/v3/nothing", b"{}", close))
        assert b"too large" in exchange(b"POST /v3/kv/put HTTP/1.1\r\nContent-Length: 99999999\r\n\r\n")
        assert b" 400 " in exchange(b"nonsense\r\n\r\n") and cluster.client().revision() == 1
        chunked = b"POST /v3beta/kv/put HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
        chunked += b'7\r\n{"key":\r\n7\r\n"YQ=="}\r\n0\r\n\r\n'
        answers = exchange(chunked + post(b"/v3/kv/range", b'{"key":"YQ==","unknown":1}', close))
        assert answers.count(b"200 OK") == 2 and b'"kvs":[{"key":"YQ==","create_revision":"2"' in answers
        large = post(b"/v3/kv/put", b'{"key":"YQ==","value":"%b"}' % (b"dmFs" * 50_000))
        assert exchange(large * 30 + post(b"/v3/kv/put", b'{"key":"YQ=="}', close)).count(b"200 OK") == 31
        status, text = http("POST", port, "/v3/kv/lease/revoke", {"ID": 5})
        assert (status, json.loads(text)["code"]) == (404, 5)


def test_the_json_gateway_takes_each_message_of_a_stream():
    with EtcdCluster(1) as cluster:
        cluster.client().grant(TTL=100, ID=1)
        cluster.client().grant(TTL=200, ID=2)
        body = b'{"ID":1}\n{"ID":2} {"ID":3}'
        with socket.create_connection(("127.0.0.1", cluster.nodes[0].etcd), 20) as connection:
            connection.sendall(b"POST /v3/lease/keepalive HTTP/1.0\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
            lines = connection.makefile("rb").read().partition(b"\r\n\r\n")[2].splitlines()
        results = [json.loads(line)["result"] for line in lines]
        assert [(each["ID"], each.get("TTL")) for each in results] == [("1", "100"), ("2", "200"), ("3", None)]


def test_large_bodies_of_json_come_whole_and_in_order():
    value = base64.b64encode(bytes(range(256)) * 4000).decode()
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        client, port = cluster.client(), cluster.nodes[0].etcd
        everything = {"key": "AA==", "range_end": "AA=="}
        body = json.dumps({"create_request": {**everything, "start_revision": 2, "prev_kv": True}}).encode()
        with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=60)) as watch:
            watch.request("POST", "/v3/watch", body)
            lines = watch.getresponse()
            values = [value, "dg=="] * 15
            for number, each in enumerate(values):
                key = base64.b64encode(b"%02d" % number).decode()
                assert http("POST", port, "/v3/kv/put", {"key": key, "value": each}, 60)[0] == 200
            listed = json.loads(http("POST", port, "/v3/kv/range", everything, 60)[1])
            assert [pair["value"] for pair in listed["kvs"]] == values
            client.delete(**ALL)
            client.put(key=b"end")
            events = []
            while len(events) <= 2 * len(values):
                events += json.loads(lines.readline())["result"].get("events", [])
        assert [event.get("prev_kv", event["kv"]).get("value") for event in events] == [*values, *values, None]


def test_no_other_door_touches_a_store():
    store = "etcd:default"
    with EtcdCluster(1, flags=["--groups", "2"]) as cluster, Gateway(cluster) as gateway:
        node, client = cluster.nodes[0], cluster.client()
        client.fill(100, b"value")
        before = client.hash()
        resp = Resp(node.resp)
        assert all(isinstance(each(b"select", store.encode()), Error) for each in (resp, Resp(gateway.resp)))
        stub = Stub(node)
        with in_cpp(node) as in_library:
            for call in sample_calls():
                words = [b"store" if len(word) == 1 and word.isalpha() else word for word in call.encode().split()]
                assert isinstance(in_library(*words, keyspace=store.encode()), Error), call
                assert refusal(lambda w=words: stub.kv("Execute", words=w, keyspace=store)), call
                body = [{"bytes_base64": base64.b64encode(word).decode()} for word in words]
                assert http("POST", node.http, f"/command?keyspace={store}", body)[0] >= 400, call
        rows = re.findall(r'"(etcd\.[a-z-]+)"', (ROOT / "src/types/etcd/etcd_commands.cc").read_text())
        assert len(rows) == 23 and all(isinstance(over_grpc(stub)(row.encode(), b"store"), Error) for row in rows)
        assert all(isinstance(resp(row.encode(), b"store"), Error) for row in rows)
        for path in ("/kv", "/kv/store", "/type/store", "/watch", "/indexes"):
            assert http("GET", node.http, f"{path}?keyspace={store}")[0] >= 400, path
        script = b"redis.pcall('select', ARGV[1]) return redis.call('flushdb')"
        for words in ([b"flushall"], [b"eval", b"return redis.call('flushall')", b"0"],
                      [b"eval", script, b"0", store.encode()],
                      [b"set", b"store", b"x"], [b"copy", b"store", b"store", b"db", store.encode(), b"replace"],
                      [b"multi"], [b"flushall"], [b"exec"], [b"config", b"set", b"maxmemory-policy", b"allkeys-lru"]):
            resp(*words)
        for path, body in (("keyspace/feed", {"keyspace": store}),
                           ("keyspace/eviction", {"keyspace": store, "policy": "allkeys-lru"}),
                           ("quota/set", {"keyspace": store, "rate": 5}), ("quota/set", {"keyspace": store, "keys": 5}),
                           ("shard/split", {"shard": cluster.shard_of(store)["id"], "at": "m"})):
            assert "etcd store" in http("POST", node.http, f"/cluster/{path}", body)[1], path
        assert "etcd store" in cluster.ctl("export", str(cluster.dir / "a.rdb"), "--db", f"0={store}", ok=False)
        cluster.ctl("export", str(cluster.dir / "a.rdb"))
        assert b"value" not in (cluster.dir / "a.rdb").read_bytes()
        assert "etcd" not in str(redis.Redis(port=node.resp).info("keyspace"))
        assert client.hash() == before


def test_a_dropped_store_cancels_its_watchers():
    with EtcdCluster(1) as cluster:
        client = cluster.client()
        client.put(key=b"k")
        with client.watch() as watch:
            watch.create(key=b"k")
            cluster.ctl("keyspace", "drop", "etcd:default", "--yes")
            assert watch.next().compact_revision == 1
        assert insist(client.put, key=b"k").header.revision == 2


def test_a_snapshot_does_not_go_on_in_the_next_store_of_its_name():
    with EtcdCluster(1, flags=["--fsync", "no"]) as cluster:
        client = cluster.client()
        client.fill(40_000, b"v" * 2000)
        revision = client.revision()
        with grpc.insecure_channel(f"127.0.0.1:{cluster.nodes[0].etcd}",
                                   [("grpc.http2.bdp_probe", 0), ("grpc.enable_http_proxy", 0)]) as channel:
            pieces = channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", 120)
            next(pieces)
            cluster.ctl("keyspace", "drop", "etcd:default", "--yes")
            while insist(client.put, key=b"new").header.revision <= revision:
                pass
            assert refusal(lambda: list(pieces))[0] in (11, 14)


def test_discovery_needs_no_etcd():
    class Door:
        pass
    cluster = EtcdCluster(1)
    Door.address = f"127.0.0.1:{cluster.nodes[0].etcd}"
    cluster.flags = ["--etcd", Door.address]
    with cluster, Greeter(Door), Gateway(cluster, "--endpoints", "", "--etcd", Door.address, "--workers", 1) as gateway:
        client = cluster.client()
        wait_for("all keys", lambda: client.range(**prefix(b"/services/")).count == 4 and gateway.healthy("greeter"))
        assert gateway.ask("PUT", "/kv/a", "1").status == 204
        assert gateway.call("example.Greeter/Greet", {"name": "Ada"})[0] == 200
        assert json.loads(cluster.ctl("-o", "json", "etcd", "status"))["stores"][0]["doors"][0]["watchers"] == 1
        contents = json.loads(http("GET", cluster.nodes[0].http, "/cluster/etcd/contents?prefix=/services/flux-kv/")[1])
        assert [key["key"] for key in contents["keys"]] == ["/services/flux-kv/n1"], contents
        assert len(contents["leases"]) == 3, contents
