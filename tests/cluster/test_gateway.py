"""Goal: a gateway serves what a node serves, lends nobody its own rights, and says what is wrong on a bad day."""
import base64
import contextlib
import http.server
import itertools
import json
import resource
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis

import cluster as clusters
from cluster import BIN, ROOT, Cluster, wait_for, within
from gateway import Gateway
from pages import run_examples
from services import Greeter
from test_tls import TlsCluster

resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def error_of(answer):
    return json.loads(answer.body)["error"]


def refusal(client, *command):
    try:
        return f"not refused: {client.execute_command(*command)}"
    except redis.RedisError as error:
        return str(error)


@contextlib.contextmanager
def repeating(count, step):
    """Calls `step(number of the thread)` again and again on several threads. An exception there fails the test."""
    stop = threading.Event()

    def run(number):
        while not stop.is_set():
            step(number)
    with ThreadPoolExecutor(count) as pool:
        threads = [pool.submit(run, number) for number in range(count)]
        try:
            yield
        finally:
            stop.set()
        for thread in threads:
            thread.result()


def test_the_examples_of_the_page():
    with (Cluster(1) as cluster, Greeter() as greeter,
          Gateway(cluster, "--cache-bytes", "64MiB", "--upstream", f"greeter={greeter.address}") as gateway):
        ports = {":8080": f":{gateway.http}", "-p 6390": f"-p {gateway.resp}"}
        pages = "".join((ROOT / "docs/guides" / name).read_text() for name in ("gateway.md", "grpc-services.md"))
        assert run_examples(pages, cluster.nodes[0], ports) > 8


test_the_examples_of_the_page.quick = True


def test_wrong_settings_and_requests_are_explained():
    for flags, text in [(["--rat", "5"], "did you mean --rate?"), (["--burst", "5"], "without --rate"),
                        (["--endpoints", "nowhere"], "--endpoints"), (["--listen-http", "0.0.0.0:1"], "--insecure")]:
        done = subprocess.run([BIN / "fluxkv", "gateway", *flags], capture_output=True, text=True, timeout=20)
        assert done.returncode == 2 and text in done.stderr, (flags, done)
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        for body, text in [("value=1", "'key' is missing"), ("key=a", "'value' is missing"), ("key=%zz", "percent"),
                           ('{"key": "a"', "JSON"), ('{"key": "a", "value": [1]}', "JSON"),
                           ("key=a&value=1&tll=5", "no parameter 'tll'")]:
            answer = gateway.ask("POST", "/api/v1/kv", body)
            assert answer.status == 400 and text in error_of(answer)["message"], (body, answer)
        assert gateway.ask("GET", "/api/v1/kv?key=a&keyspace=none").status == 404
        assert gateway.ask("POST", "/api/v1/kv", "key=a&value=1", Origin="http://elsewhere").status == 403
        assert gateway.ask("POST", "/leader/transfer", "{}").status == 404
        client = redis.Redis(port=gateway.resp)
        assert client.dbsize() == 0
        for command in (["ACL", "LIST"], ["CLUSTER", "SLOTS"]):
            assert "a node" in refusal(client, *command), command
        with Gateway(cluster, "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}", ready=False) as lost:
            assert b"--listen-wire" in lost.ask("GET", "/readyz").body


def test_ready_after_an_outage_means_every_worker():
    with Cluster(1) as cluster, Gateway(cluster, "--workers", 16) as gateway:
        node = cluster.nodes[0]
        for _ in range(3):
            node.kill()
            wait_for("the gateway to miss the node", lambda: gateway.probe() != 200)
            node.start()
            wait_for("the gateway", lambda: gateway.probe() == 200)
            # Workers take connections by turns. Unlike GET, PUBLISH does not wait for a node.
            assert [redis.Redis(port=gateway.resp).publish("news", "back") for _ in range(32)] == [0] * 32


def test_large_values_sessions_and_watches_pass():
    # Under ThreadSanitizer a write of 16 MiB takes about three seconds.
    flags = ["--groups", "2", "--request-timeout", "30s"]
    with Cluster(1, flags=flags) as cluster, Gateway(cluster, "--timeout", "30s") as gateway:
        large = bytes(range(256)) * 65536
        assert gateway.ask("PUT", "/kv/%00%2F", large).status == 204
        assert gateway.ask("GET", "/kv/%00%2F").body == large
        session = json.loads(gateway.ask("POST", "/session").body)["session"]
        for _ in range(2):
            assert gateway.ask("PUT", "/kv/once", b"1", If_None_Match="*", Flux_Session=f"{session}:1").status == 204
        watcher = gateway.connect()
        watcher.request("GET", "/watch?prefix=seen")
        events = watcher.getresponse()
        assert gateway.ask("PUT", "/kv/seen", b"through the gateway").status == 204
        assert any(b"through the gateway" in line for line in itertools.islice(events, 100))
        # The watch stays open: it must not keep the gateway from stopping.


def test_one_client_does_not_spoil_it_for_the_others():
    with Cluster(1) as cluster, Gateway(cluster, "--workers", 1, "--max-clients", 30) as gateway:
        gateway.ask("PUT", "/kv/a", bytes(5 << 20))
        wait_for("reflection", lambda: gateway.call("fluxkv.v1.KV/Get", {"key": "Yg=="})[0] == 200)
        assert {gateway.call("fluxkv.v1.KV/Get", {"key": "YQ=="})[0] for _ in range(25)} == {502}
        assert "values" in str(gateway.call("fluxkv.v1.KV/BatchGet", {"keys": [""] * 200_000}))
        redis.Redis(port=cluster.nodes[0].resp).execute_command(
            "ACL", "SETUSER", "bob", "on", ">x", "~*", "+@all", "-flux.rpc", "+flux.rpc|fluxkv.v1.KV")
        assert gateway.call("fluxkv.v1.KV/Get", {"key": "Yg=="}, **basic("bob", "x"))[0] == 200
        assert gateway.call("fluxkv.v1.Cluster/Join", {}, **basic("bob", "x"))[0] == 403

        wait_for("closed connections", lambda: gateway.metric("connections") == 1)
        idle = [gateway.connect() for _ in range(30)]
        for connection in idle:
            assert gateway.ask("PUT", "/kv/a?wrong", bytes(8 << 20), on=connection).status == 400
        assert gateway.mebibytes() < 200, "idle connections keep their last bodies"
        assert "--max-clients" in error_of(gateway.ask("GET", "/kv/b"))["message"]
        assert gateway.probe("/health") == 200
        for connection in idle:
            connection.close()


def test_a_pipeline_keeps_the_order_of_each_key():
    with Cluster(3, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        pipeline, wanted = redis.Redis(port=gateway.resp).pipeline(transaction=False), []
        for number in range(100):
            pipeline.mset(dict.fromkeys("abcdef", number)).incr("a").incr("a").get("a").incr("b")
            wanted += [True, number + 1, number + 2, b"%d" % (number + 2), number + 1]
        assert pipeline.execute() == wanted
        assert "linearizable" in cluster.ctl("--resp", f"127.0.0.1:{gateway.resp}", "verify", "--seconds", "2", "--quiet")


def test_a_hot_key_is_read_a_few_times_and_never_too_old():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        def asked():
            lines = clusters.http("GET", cluster.nodes[0].http, "/metrics")[1].split("\n")
            return next(float(line.split()[1]) for line in lines if line.startswith("fluxkv_wire_requests_total"))

        gateway.ask("PUT", "/kv/hot", b"0")
        clients = [gateway.connect() for _ in range(1000)]
        for client in clients:
            gateway.ask("GET", "/health", on=client)
        before = asked()
        gateway.process.send_signal(signal.SIGSTOP)  # so that all of them ask at once
        for client in clients:
            client.request("GET", "/kv/hot")
        gateway.process.send_signal(signal.SIGCONT)
        assert all(client.getresponse().read() == b"0" for client in clients)
        reads = asked() - before
        print(f"   1000 clients, {reads:.0f} requests to the node")
        assert reads < 100
        with repeating(50, lambda number: gateway.ask("GET", "/kv/hot", on=clients[number])):
            for value in range(100):
                assert gateway.ask("PUT", "/kv/hot", b"%d" % value, on=clients[-1]).status == 204
                assert gateway.ask("GET", "/kv/hot", on=clients[-1]).body == b"%d" % value
        for client in clients:
            client.close()


def test_each_request_has_the_rights_of_its_own_user():
    with Cluster(1) as cluster:
        cluster.ctl("keyspace", "create", "hers", "--shards", "1")
        cluster.ctl("keyspace", "create", "other", "--shards", "1")
        admin = redis.Redis(port=cluster.nodes[0].resp, single_connection_client=True)

        def set_user(*words):
            admin.execute_command("ACL", "SETUSER", *words)

        set_user("role", "~a*", "+get", "+set", "+select|hers")
        set_user("alice", "on", ">first", "as:role")
        set_user("default", ">root")
        admin.execute_command("AUTH", "root")
        with Gateway(cluster, ready=False) as gateway:
            wait_for("advice", lambda: b"--password-file" in gateway.ask("GET", "/readyz").body)
        (cluster.dir / "password").write_text("root\n")
        with Gateway(cluster, "--password-file", cluster.dir / "password", "--cache-bytes", "1MiB") as gateway:
            root, alice, old = basic("default", "root"), basic("alice", "first"), {"Cache_Control": "max-age=600"}
            shared = gateway.connect()

            def status(method, path, body=None, **headers):
                return gateway.ask(method, path, body, on=shared, **headers).status

            for key in ("a", "secret"):
                assert status("PUT", f"/kv/{key}", b"1", **root) == 204
                assert status("GET", f"/kv/{key}", **root, **old) == 200
            for path in ("/kv/secret", "/api/v1/kv?key=secret", "/api/v1/%6Bv?key=secret"):
                assert status("GET", path, **old, X_Flux_User="default", Grpc_Metadata_X_Flux_User="default") == 401
                assert status("GET", path, **alice, **old) == 403
            assert status("GET", "/kv/a", **basic("alice", "wrong")) == 401
            assert status("POST", "/api/v1/kv?key=a", "key=secret&value=2", **alice) == 403
            assert status("PUT", "/kv/a?keyspace=hers", b"1", **alice) == 204
            assert status("POST", "/api/v1/kv", "key=a&value=2&keyspace=other", **alice) == 403
            assert "Authentication required" in refusal(redis.Redis(port=gateway.resp), "GET", "a")
            hers = redis.Redis(port=gateway.resp, username="alice", password="first")
            assert hers.get("a") == b"1" and "no permissions" in refusal(hers, "GET", "secret")

            version = gateway.ask("GET", "/kv/a", **root).headers["ETag"].strip('"')
            assert redis.Redis(port=gateway.resp, password="root").execute_command("GET", "a", "AS", "OF", version) == b"1"

            # The gateway logs its users in again by itself.
            cluster.nodes[0].kill()
            cluster.nodes[0].start()
            wait_for("answer after the restart", lambda: status("GET", "/kv/a", **alice) == 200)
            admin = redis.Redis(port=cluster.nodes[0].resp, password="root")

            set_user("alice", "<first", ">second")
            assert within(5, lambda: status("GET", "/kv/a", **alice, **old) == 401), "end of the old password"
            alice = basic("alice", "second")
            assert status("GET", "/kv/a", **alice, **old) == 200
            set_user("role", "-get")
            assert status("GET", "/kv/a", **alice) == 403
            assert within(5, lambda: status("GET", "/kv/a", **alice, **old) == 403), "refusal from the cache"

            # The node holds failed logins against the client who guesses, not against the gateway.
            assert gateway.ask("GET", "/kv/a", on=gateway.connect("127.0.0.9"), **basic("eve", "guess")).status == 401
            wait_for("line in the log", lambda: "'(no such user)' from 127.0.0.9:" in cluster.nodes[0].log.read_text())
            assert not any(secret in gateway.log.read_text() for secret in ("first", "guess"))
            shared.close()


def test_its_certificate_is_not_lent_to_its_clients():
    cluster = TlsCluster(1)
    node, certs = cluster.nodes[0], cluster.certs
    node.extra += ["--tls-client-ca", str(cluster.ca), "--tls-client-certs", "optional", "--tls-client-users", "yes"]
    with cluster:
        cluster.redis(node).execute_command("ACL", "SETUSER", "alice", "on", "~*", "+@all")
        cluster.redis(node).execute_command("ACL", "SETUSER", "default", ">root")
        with Gateway(cluster, "--cluster-tls-ca", cluster.ca, "--cluster-tls-cert", certs / "alice/client.crt",
                     "--cluster-tls-key", certs / "alice/client.key", "--tls-cert", certs / "n1/tls.crt",
                     "--tls-key", certs / "n1/tls.key", tls=cluster.tls) as gateway:
            assert gateway.ask("GET", "/kv/a").status == 401
            wait_for("write", lambda: gateway.ask("PUT", "/kv/a", b"1", **basic("default", "root")).status == 204)


def test_limits_hold_for_all_for_each_user_and_for_several_gateways():
    def granted(gateway, count, **headers):
        answers = [gateway.ask("GET", "/kv/a", **headers) for _ in range(count)]
        assert all(answer.status == 404 or (answer.status, answer.headers["Retry-After"]) == (429, "1") for answer in answers)
        return sum(answer.status == 404 for answer in answers)

    with Cluster(1) as cluster:
        with Gateway(cluster, "--rate", 1, "--burst", 10) as gateway:
            began = time.monotonic()
            count = granted(gateway, 50)
            assert 10 <= count <= 10 + time.monotonic() - began
            assert gateway.probe() == 200 and gateway.metric('limited_total{scope="global"}') == 50 - count
            assert gateway.metric('requests_total{route="/kv/{key}",code="404"}') == count
            assert "RateLimit" not in gateway.ask("GET", "/kv/a").headers
            assert any("BUSY" in refusal(redis.Redis(port=gateway.resp), "GET", "a") for _ in range(10))
        redis.Redis(port=cluster.nodes[0].resp).execute_command("ACL", "SETUSER", "bob", "on", ">x", "~*", "+get")
        with Gateway(cluster, "--rate-user", 1, "--burst-user", 5) as gateway:
            began = time.monotonic()
            assert 5 <= granted(gateway, 30) <= 5 + time.monotonic() - began
            headers = gateway.ask("GET", "/kv/a", **basic("bob", "x")).headers
            assert (headers["RateLimit-Policy"], headers["RateLimit"]) == ('"user";q=5;w=5', '"user";r=4;t=1')
        shared = ["--rate", 20, "--burst", 10_000, "--rate-shared", "yes"]
        with Gateway(cluster, *shared) as one, Gateway(cluster, *shared) as other:
            # The buckets of the gateways would grant far more.
            wait_for("refusal", lambda: granted(one, 10) + granted(other, 10) == 0, 5)
            assert not redis.Redis(port=cluster.nodes[0].resp).keys("fluxkv:rate:*")
        redis.Redis(port=cluster.nodes[0].resp).execute_command(
            "ACL", "SETUSER", "counter", "on", ">x", "~fluxkv:rate:*", "+incrby", "+expire")
        (cluster.dir / "counter").write_text("x")
        with Gateway(cluster, *shared, "--user", "counter", "--password-file", cluster.dir / "counter") as gateway:
            wait_for("refusal", lambda: granted(gateway, 10) == 0, 5)


def test_a_group_without_a_quorum_then_all_nodes_gone_and_back():
    flags = ["--workers", 1, "--timeout", "1500ms", "--cache-bytes", "1MiB"]
    with Cluster(3, flags=["--groups", "1"]) as cluster, Gateway(cluster, *flags) as gateway:
        wait_for("write", lambda: gateway.ask("PUT", "/kv/a", b"1").status == 204)
        wait_for("connections to all nodes", lambda: all(
            "fluxkv_wire_connections 1" in clusters.http("GET", node.http, "/metrics")[1] for node in cluster.nodes))
        cluster.nodes[0].pause()  # the only one of --endpoints vanishes without a reset
        wait_for("write through the others", lambda: gateway.ask("PUT", "/kv/a", b"2").status == 204)
        cluster.nodes[0].kill()
        cluster.wait_converged()
        wait_for("confirmed read", lambda: clusters.http("GET", cluster.nodes[2].http, "/kv/a") == (200, "2"))
        cluster.nodes[1].kill()
        with ThreadPoolExecutor(40) as pool:
            answers = list(pool.map(lambda number: gateway.ask("GET", f"/kv/{number}"), range(40)))
        assert {(answer.status, error_of(answer)["outcome"]) for answer in answers} == {(503, "not_done")}
        assert gateway.metric('breaker_open{target="group 1"}') == 1
        wait_for("refusal", lambda: "circuit breaker" in error_of(gateway.ask("PUT", "/kv/b", b"1"))["message"])
        stale = gateway.ask("GET", "/kv/a", Flux_Degrade="stale")
        assert stale.body == b"2" and stale.headers["Flux-Served"].startswith("stale"), stale
        assert gateway.ask("GET", "/kv/a", Cache_Control="max-age=600").body == b"2"

        cluster.nodes[2].kill()
        wait_for("end of readiness", lambda: gateway.probe() == 503)
        answer = gateway.ask("PUT", "/kv/a", b"3")
        assert (answer.status, error_of(answer)["outcome"], gateway.probe("/health")) == (503, "not_done", 200)
        for node in cluster.nodes:
            node.start()
        wait_for("read", lambda: gateway.ask("GET", "/kv/a").body == b"2", 40)
        assert gateway.probe() == 200
        wait_for("closed breaker", lambda: gateway.ask("GET", "/kv/a") and gateway.metric("breaker_open") == 0, 40)


def test_sigterm_under_load_loses_no_request():
    with Cluster(1) as cluster, Gateway(cluster, "--drain-delay", "1s") as gateway:
        def write(number):
            """Returns the last value, once the gateway has said that the connection ends."""
            connection = gateway.connect()
            for value in range(1_000_000):
                answer = gateway.ask("PUT", f"/kv/{number}", b"%d" % value, on=connection)
                assert answer.status == 204
                if answer.headers["Connection"] == "close":
                    return b"%d" % value

        direct = redis.Redis(port=cluster.nodes[0].resp)
        with ThreadPoolExecutor(8) as pool, socket.create_connection(("127.0.0.1", gateway.http), 20) as slow:
            slow.sendall(b"PUT /kv/slow HTTP/1.1\r\nContent-Length: 2\r\n\r\n1")
            lasts = pool.map(write, range(8))
            try:
                wait_for("load", lambda: direct.dbsize() == 8)
            finally:
                gateway.process.terminate()
            wait_for("end of readiness", lambda: gateway.probe() == 503)
            assert list(lasts) == direct.mget(range(8))
            assert gateway.probe() == 0
            slow.sendall(b"2")
            assert slow.recv(4096).startswith(b"HTTP/1.1 204")
        assert gateway.process.wait(10) == 0


def test_ten_thousand_idle_connections():
    with Cluster(1) as cluster, Gateway(cluster, "--listen-resp", "") as gateway, contextlib.ExitStack() as stack:
        count = min(10_000, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 2_100)  # the gateway keeps some descriptors
        for _ in range(count):
            idle = stack.enter_context(socket.create_connection(("127.0.0.1", gateway.http), 20))
            idle.sendall(b"GET /health HTTP/1.1\r\n\r\n")
            assert idle.recv(4096).startswith(b"HTTP/1.1 200")
        assert gateway.ask("PUT", "/kv/a", b"1").status == 204
        assert gateway.metric("connections") > count
        print(f"   {count} connections, {gateway.mebibytes()} MiB")
        gateway.process.terminate()
        assert gateway.process.wait(15) == 0


def test_a_trace_goes_through_gateway_and_node():
    spans = {"fluxkv": [], "fluxkv-gateway": []}

    class Collector(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            (sent,) = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["resourceSpans"]
            service = sent["resource"]["attributes"][0]["value"]["stringValue"]
            spans[service] += [span for span in sent["scopeSpans"][0]["spans"] if span["kind"] == 2]
            self.send_response_only(200)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Collector) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        collector = ["--trace-collector", f"http://127.0.0.1:{server.server_port}"]
        trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
        with Cluster(1, flags=collector) as cluster:
            with Gateway(cluster, *collector) as gateway:
                gateway.ask("PUT", "/kv/a", b"1", traceparent=f"00-{trace}-{parent}-01")
                gateway.ask("GET", "/kv/a", traceparent=f"00-{trace}-{parent}-00")  # not recorded
                gateway.ask("GET", "/kv/a", traceparent="nonsense")
            put, get = spans["fluxkv-gateway"]  # the gateway has sent them before it ended
            assert (put["traceId"], put["parentSpanId"]) == (trace, parent)
            assert get["traceId"] != trace and "parentSpanId" not in get
            wait_for("spans of the node", lambda: len(spans["fluxkv"]) >= 2)
        server.shutdown()
    assert [(span["traceId"], span["parentSpanId"]) for span in spans["fluxkv"]] == [
        (span["traceId"], span["spanId"]) for span in (put, get)]


def test_no_message_follows_one_that_a_lost_node_may_still_deliver():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        with socket.create_connection(("127.0.0.1", gateway.resp), 60) as publisher:
            replies = publisher.makefile("rb")
            publisher.sendall(b"PUBLISH news first\r\n")
            assert replies.readline() == b":0\r\n"
            cluster.nodes[0].pause()
            publisher.sendall(b"PUBLISH news second\r\n")
            reply = replies.readline()
            cluster.nodes[0].resume()
            assert reply.startswith(b"-UNKNOWN") and replies.read() == b""


test_a_hot_key_is_read_a_few_times_and_never_too_old.alone = True
test_limits_hold_for_all_for_each_user_and_for_several_gateways.alone = True
