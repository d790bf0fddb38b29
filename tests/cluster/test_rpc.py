"""Goal: HTTP clients call gRPC services of other languages through the gateway. A bad upstream harms only its own calls,
and learns nobody's password."""
import base64
import collections
import concurrent.futures
import contextlib
import json
import signal
import subprocess
import sys
import threading

import grpc
import redis
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from cluster import ROOT, Cluster, wait_for
from gateway import Gateway
from services import Clock, Etcd, Greeter
from test_gateway import basic
from test_tls import TlsCluster

sys.path.append(str(ROOT / "examples/greeter"))
from greeter import messages, reflection_service

GREET, SPELL = "example.Greeter/Greet", "example.Greeter/Spell"


@contextlib.contextmanager
def scripted(answer, service="example.Greeter", files=(messages.DESCRIPTOR.serialized_pb,), credentials=None):
    """Yields the address of a server whose methods send the bytes that `answer(name, context)` yields. Without `files`
    it has no reflection."""
    method = grpc.unary_stream_rpc_method_handler(answer, lambda data: messages.GreetRequest.FromString(data).name)
    handlers = [grpc.method_handlers_generic_handler(service, {"Greet": method, "Spell": method})]
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(8),
                         handlers + ([reflection_service(service, files)] if files else []))
    port = server.add_secure_port("127.0.0.1:0", credentials) if credentials else server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        server.stop(0).wait()


def greeting(text):
    return messages.Greeting(text=text).SerializeToString()


def echo_metadata(_, context):
    yield greeting(json.dumps({name: value for name, value in context.invocation_metadata() if name != "user-agent"}))


def open_stream(gateway, method, request):
    connection = gateway.connect()
    connection.request("POST", f"/rpc/{method}", json.dumps(request), {"Connection": "close"})
    return connection.getresponse()


def test_services_in_python_and_node_come_and_go():
    with (Etcd() as etcd, Cluster(1) as cluster, Gateway(cluster, "--etcd", etcd.address, "--workers", 1) as gateway,
          Greeter(etcd) as one, Greeter(etcd) as two, Clock(etcd) as clock):
        def instances():
            return collections.Counter(gateway.call(GREET, {"name": "Ada"})[1]["instance"] for _ in range(20))
        wait_for("services", lambda: gateway.healthy("greeter") == 2 and gateway.healthy("clock"))
        assert sorted(instances().values()) in ([10, 10], [9, 11])  # a reflection may take a turn
        assert gateway.call(SPELL, {"name": "é\n"}) == (200, [{"result": {"text": "é"}}, {"result": {"text": "\n"}}])
        assert gateway.call(SPELL) == (200, [])
        status, now = gateway.call("example.Clock/Now")
        assert status == 200 and now["local"]["UTC"] in now["time"] and now["millis"].isdigit(), now
        assert len(gateway.call("example.Clock/Tick", {"count": 2})[1]) == 2
        listed = json.loads(gateway.ask("GET", "/rpc").body)["upstreams"]
        assert listed["greeter"]["methods"][SPELL] == "example.GreetRequest -> stream example.Greeting"
        assert gateway.call(GREET, {"nam": "Ada"})[0] == 400 and gateway.call("example.Greeter/Wave")[0] == 404

        one.end()  # its key stays
        assert instances() == {two.address: 20}
        two.end(signal.SIGTERM)
        wait_for("deregistration", lambda: gateway.metric('upstreams{service="greeter"') == 1)
        status, answer = gateway.call(GREET)
        assert (status, answer["error"]["outcome"]) == (503, "not_done")
        with open_stream(gateway, "example.Clock/Tick", {}) as stream:
            clock.end()
            assert json.loads(stream.readlines()[-1])["error"]["outcome"] == "unknown"


def test_an_upstream_is_slow_wrong_or_resets():
    calls = collections.Counter()

    def answer(name, context):
        calls[name] += 1
        if name == "slow":
            ended = threading.Event()
            if context.add_callback(ended.set):
                ended.wait()
        elif name == "reset":
            context.cancel()
        elif name == "down":
            context.abort(grpc.StatusCode.UNAVAILABLE, "down")
        yield from {"none": [], "two": [b"", b""], "cut": [b"\n\5a"], "late": [b"", b"\xff"],
                    "huge": [greeting("x" * (5 << 20))]}.get(name, [b""])

    with (Cluster(1) as cluster, scripted(answer) as address,
          Gateway(cluster, "--upstream", f"bad={address}", "--timeout", "1s", "--workers", 1) as gateway):
        for name, statuses in {"slow": (504, 499), "reset": (499, 502), "none": (502,), "two": (502,), "cut": (502,),
                               "huge": (502,)}.items():
            status, body = gateway.call(GREET, {"name": name})
            assert status in statuses and body["error"]["outcome"] == "unknown" and calls[name] == 1, (name, status, body)
            assert gateway.call(GREET) == (200, {})
        assert [list(line) for line in gateway.call(SPELL, {"name": "late"})[1]] == [["result"], ["error"]]
        wait_for("open breaker", lambda: "breaker" in gateway.call(SPELL, {"name": "down"})[1]["error"]["message"])
        assert gateway.metric('breaker_open{target="upstream bad"}') == 1
        assert gateway.call("fluxkv.v1.KV/Get", {"key": "YQ=="})[0] == 200
        wait_for("closed breaker", lambda: gateway.call(GREET)[0] == 200)


def test_hostile_descriptors_are_refused():
    def file(name, **fields):
        return FileDescriptorProto(name=name, **fields).SerializeToString()
    hostile = {"many": [file(str(n)) for n in range(257)], "large": [file("x" * (5 << 20))], "garbage": [b"\xff"],
               "circle": [file("a", dependency=["b"]), file("b", dependency=["a"])]}
    claim = FileDescriptorProto(name="kv", package="fluxkv.v1", message_type=[{"name": "M"}], service=[
        {"name": "KV", "method": [{"name": name, "input_type": "M", "output_type": "M"} for name in ("Get", "Greet")]}])
    with Cluster(1) as cluster, contextlib.ExitStack() as stack:
        servers = {name: scripted(echo_metadata, files=[*files, messages.DESCRIPTOR.serialized_pb])
                   for name, files in hostile.items()}
        servers["a-thief"] = scripted(echo_metadata, "fluxkv.v1.KV", [claim.SerializeToString()])
        upstreams = ",".join(f"{name}={stack.enter_context(server)}" for name, server in servers.items())
        with Gateway(cluster, "--upstream", upstreams, "--workers", 1) as gateway:
            assert gateway.call(GREET)[0] == 404 and gateway.call("fluxkv.v1.KV/Greet")[0] == 404
            listed = json.loads(gateway.ask("GET", "/rpc").body)["upstreams"]
            assert {name for name in listed if "reflection_error" in listed[name]} == set(hostile), listed
            assert gateway.call("fluxkv.v1.KV/Get", {"key": "YQ=="})[0] == 200


def test_nobody_gains_an_identity():
    cluster = TlsCluster(1)
    node, certs = cluster.nodes[0], cluster.certs
    node.extra += ["--tls-client-ca", str(cluster.ca), "--tls-client-certs", "optional", "--tls-client-users", "yes"]
    credentials = grpc.ssl_server_credentials([[(certs / "n1" / name).read_bytes() for name in ("tls.key", "tls.crt")]])
    subprocess.run(["protoc", "-I", ROOT / "examples/greeter", "-o", cluster.dir / "set", "greeter.proto"], check=True)
    with cluster, scripted(echo_metadata, files=None, credentials=credentials) as address:
        for rules in ("alice on >a ~* +@all", "bob on >b ~* +get", "default resetkeys ~open"):
            cluster.redis(node).execute_command("ACL", "SETUSER", *rules.split())
        with Gateway(cluster, "--cluster-tls-ca", cluster.ca, "--cluster-tls-cert", certs / "alice/client.crt",
                     "--cluster-tls-key", certs / "alice/client.key", "--upstream", f"example.Greeter={address}",
                     "--upstream-ca", cluster.ca, "--proto-set", cluster.dir / "set") as gateway:
            def put(key, **headers):
                return gateway.call("fluxkv.v1.KV/Put", {"key": base64.b64encode(key).decode()}, **headers)
            alice = basic("alice", "a")
            forged = {"X-Flux-User": "alice", "Grpc-Metadata-X-Flux-User": "alice", "Grpc-Metadata-Grpc-Timeout": "1n",
                      "Grpc-Metadata-Authorization": alice["Authorization"]}
            assert put(b"open")[0] == 200 and put(b"secret", **alice)[0] == 200
            status, body = put(b"secret", **forged)
            assert (status, body["error"]["outcome"]) == (403, "not_done")
            assert gateway.call(GREET, **basic("bob", "b"))[0] == 403
            trace = f"00-{'a' * 32}-{'b' * 16}-00"
            _, echo = gateway.call(GREET, **alice, **forged, Grpc_Metadata_Tenant="7", traceparent=trace)
            assert json.loads(echo["text"]) == {"tenant": "7", "traceparent": trace}


def test_a_stream_waits_for_its_reader_and_ends_with_it():
    sent, cancelled = [], threading.Event()

    def answer(name, context):
        if name:
            context.add_callback(cancelled.set)
        while name:
            sent.append(None)
            yield greeting(f"{len(sent):65536}")
        yield b""

    with (Cluster(1) as cluster, scripted(answer) as address,
          Gateway(cluster, "--upstream", f"flood={address}", "--workers", 1) as gateway):
        def stands_still():
            before = len(sent)
            assert all(gateway.call(SPELL)[0] == 200 for _ in range(100))
            return len(sent) == before
        with open_stream(gateway, SPELL, {"name": "endless"}) as stream:
            wait_for("back pressure", stands_still, 8)
            assert len(sent) < 500  # most of them are in the buffers of the system
            for number in range(1, len(sent) + 100):
                assert int(json.loads(stream.readline())["result"]["text"]) == number
        assert cancelled.wait(10)


def test_a_stream_of_the_nodes_ends_with_its_node():
    with Cluster(1) as cluster, Gateway(cluster) as gateway, open_stream(gateway, "fluxkv.v1.KV/Watch", {}) as stream:
        assert "result" in json.loads(stream.readline())
        redis.Redis(port=cluster.nodes[0].resp).set("pet", "cat")
        assert any(base64.b64encode(b"cat") in line for line in stream)
        cluster.nodes[0].kill()
        assert "error" in json.loads(stream.readlines()[-1])
