"""What one request can ask of replicas: WAIT, a durability, and reads that stay at the node that is asked."""
import http.client
import json
import socket
import threading

import grpc
import redis

from cluster import Cluster, wait_for
from gateway import Gateway
from test_grpc import Stub, common, kv


def join(cluster, name, role, *flags):
    node = cluster.join(name, role, flags)
    wait_for(f"readiness of {name}", node.ready)
    return node


def connect(port):
    return redis.Redis(port=port, single_connection_client=True, socket_timeout=20, decode_responses=True)


def refusal(client, *words):
    try:
        answer = client.execute_command(*words)
    except redis.ResponseError as error:
        return str(error)
    raise AssertionError(f"{words} was answered with {answer}")


def write_to_all_groups(client, value):
    for number in range(20):
        assert client.set(f"key:{number}", value)


def test_wait_counts_the_copies_of_every_group():
    with Cluster(3, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        for port in (cluster.nodes[0].resp, gateway.resp):
            client = connect(port)
            assert client.wait(2, 0) == 2
            write_to_all_groups(client, "a")
            assert client.wait(2, 0) == 2
            assert client.wait(3, 50) == 2
            assert client.execute_command("WAITAOF", 1, 2, 0) == [1, 2]
            # In a transaction it does not block, as in Redis.
            assert client.pipeline().set("k", "v").wait(5, 0).wait(5, 0).get("k").execute()[::3] == [True, "v"]

        away = cluster.nodes[2]
        away.terminate()
        client = connect(cluster.nodes[0].resp)
        assert client.pipeline(transaction=False).set("k", "w").wait(2, 200).get("k").execute() == [True, 1, "w"]
        restart = threading.Thread(target=away.start)
        restart.start()
        assert client.wait(2, 0) == 2
        restart.join()


def test_a_client_that_leaves_ends_its_wait():
    with Cluster(1, flags=["--fsync", "no"]) as cluster:
        client = connect(cluster.nodes[0].resp)
        assert client.execute_command("WAITAOF", 0, 0, 0) == [0, 0]
        for request in (b"WAIT 1 0\r\n", b"WAIT 1 3600000\r\nPING\r\n"):
            with socket.create_connection(("127.0.0.1", cluster.nodes[0].resp)) as waiting:
                waiting.sendall(request)
                wait_for("the wait", lambda: "wait" in [each["cmd"] for each in client.client_list()])
            wait_for("the end of the connection", lambda: len(client.client_list()) == 1)


def test_a_durability_waits_for_the_standby_on_every_door():
    with Cluster(1, flags=["--request-timeout", "1s"]) as cluster, Gateway(cluster) as gateway:
        primary = cluster.nodes[0]
        clients = [connect(primary.resp), connect(gateway.resp)]

        def put(durability):
            connection = gateway.connect()
            connection.request("PUT", "/kv/web", "x", {"Flux-Durability": durability})
            return connection.getresponse().status
        for client in clients:
            assert "none of async" in refusal(client, "CLIENT", "DURABILITY", "quorum")
            assert client.execute_command("CLIENT", "DURABILITY", "SEMI")
            assert refusal(client, "SET", "k", "refused").startswith("NOREPLICAS")
            assert client.get("k") is None
        assert (put("semi"), put("quorum")) == (503, 400)

        standby = join(cluster, "n2", "standby")
        wait_for("a standby that counts", lambda: put("full") == 204)
        for client in clients:
            assert client.set("k", "v") and client.eval("return redis.call('incr', KEYS[1])", 1, "n")
            assert client.script_load("return 1") and client.wait(1, 1) == 1
        at_standby = connect(standby.resp)
        assert at_standby.execute_command("CLIENT", "DURABILITY", "full")
        assert at_standby.execute_command("ACL", "SETUSER", "ann", "on") and at_standby.wait(1, 1) == 1

        standby.kill()
        admin = connect(primary.resp)
        assert admin.execute_command("ACL", "SETUSER", "ann", "off") and admin.wait(1, 50) == 0
        assert refusal(clients[0], "SET", "k", "alone").startswith("UNKNOWN")
        assert clients[0].get("k") == "alone", "only the reply waits"
        assert clients[0].execute_command("RESET") and clients[0].set("k", "v")
        lag = wait_for("a lag", lambda: clients[0].info("replication")["fluxkv_copy2"])
        assert lag["role"] == "standby" and lag["lag_entries"] >= 2 and lag["lag_seconds"] > 0


def test_a_reader_serves_sessions_of_several_groups_without_the_leader():
    with Cluster(1, flags=["--groups", "4"]) as cluster:
        primary = cluster.nodes[0]
        reader = join(cluster, "n2", "reader", "--default-consistency", "session", "--region", "west")
        writer, client = connect(primary.resp), connect(reader.resp)
        assert client.execute_command("CLIENT", "SERVED") is None
        wait_for("a copy of each group", lambda: write_to_all_groups(writer, "old") or writer.wait(1, 100) == 1)
        for number in range(100):
            assert client.set(f"own:{number}", number)
            assert client.get(f"own:{number}") == str(number)

        write_to_all_groups(writer, "new")
        position = writer.execute_command("CLIENT", "POSITION")
        assert [each.count(":") for each in position.split(",")] == [3] * 4, position
        assert client.execute_command("CLIENT", "CONSISTENCY", f"session={position}")
        keys = [f"key:{number}" for number in range(20)]
        assert client.mget(keys) == ["new"] * 20

        with Gateway(cluster, "--region", "west") as gateway:
            near = connect(gateway.resp)
            assert near.execute_command("CLIENT", "CONSISTENCY", "stale")
            assert near.get("key:1") == "new"
            primary.kill()
            assert near.mget(keys) == ["new"] * 20
        assert [client.get(key) for key in keys] == ["new"] * 20
        assert client.execute_command("CLIENT", "SERVED").startswith("session")


def test_positions_of_http_and_grpc_tell_of_a_lost_write():
    def web(node, method, headers):
        connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=20)
        connection.request(method, "/kv/k", "v" if method == "PUT" else None, headers)
        response = connection.getresponse()
        return response.status, response.getheader("Flux-Position")

    def status_of(node, name, **fields):
        try:
            Stub(node).kv(name, key=b"k", **fields)
        except grpc.RpcError as error:
            return error.code()
        return grpc.StatusCode.OK

    def get_after(position):
        return status_of(standby, "Get", consistency=common.Consistency(level=common.LEVEL_SESSION, after=[position]))
    with Cluster(1) as cluster:
        primary = cluster.nodes[0]
        assert web(primary, "PUT", {})[1].count(":") == 1
        assert status_of(primary, "Put", durability=common.DURABILITY_SEMI) == grpc.StatusCode.UNAVAILABLE
        standby = join(cluster, "n2", "standby")
        cluster.ctl("replication", "status", "--wait")
        kept = Stub(primary).kv("Put", key=b"k", durability=common.DURABILITY_SEMI).position
        kept_text = web(primary, "PUT", {"Flux-Durability": "full"})[1]
        standby.kill()
        lost, lost_text = Stub(primary).kv("Put", key=b"k").position, web(primary, "PUT", {})[1]
        primary.kill()
        wait_for("the standby", standby.start().status)
        cluster.ctl("promote", "n2", "--force", "--accept-loss", "--yes")
        assert (get_after(kept), get_after(lost)) == (grpc.StatusCode.OK, grpc.StatusCode.DATA_LOSS)
        answers = [web(standby, "GET", {"Flux-Consistency": f"session={text}"})[0] for text in (kept_text, lost_text)]
        assert answers == [200, 410]


def test_positions_over_several_groups_tell_of_a_write_that_a_recovery_has_lost():
    def web(node, body, headers):
        connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=20)
        connection.request("POST", "/command", json.dumps(body), {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        return response.status, response.getheader("Flux-Position")

    keys = [f"k{i}" for i in range(20)]

    def write(node):
        items = [kv.BatchPutRequest.Item(key=key.encode(), value=b"v") for key in keys]
        words = ["MSETEX", len(keys), *[word for key in keys for word in (key, "v")]]
        return Stub(node).kv("BatchPut", items=items).position, web(node, words, {"Flux-Position": "long"})[1]

    def read(node, position, text):
        level = common.Consistency(level=common.LEVEL_SESSION, after=[position])
        try:
            Stub(node).kv("Get", key=b"k0", consistency=level)
            code = grpc.StatusCode.OK
        except grpc.RpcError as error:
            code = error.code()
        return code, web(node, ["LLEN", "list"], {"Flux-Consistency": f"session={text}"})[0]

    with Cluster(3, flags=["--groups", "2"]) as cluster:
        first, second, survivor = cluster.nodes
        kept = write(first)
        assert len(kept[0].parts) == 2 and kept[1].count(",") == 1, kept
        wait_for("the survivor's copy", lambda: len({(g["id"], g["applied_index"]) for n in cluster.nodes
                                                     for g in n.status()["groups"]}) == 3)
        survivor.kill()
        cluster.wait_ready()
        lost = write(first)
        first.kill()
        second.kill()
        wait_for("the survivor", survivor.start().status)
        cluster.ctl("recover", "--keep", "n3", "--yes")
        assert read(survivor, *kept) == (grpc.StatusCode.OK, 200)
        assert read(survivor, *lost) == (grpc.StatusCode.DATA_LOSS, 410)
