"""Goal: nodes, gateways and services find each other through a real etcd, and no trouble of etcd reaches a client."""
import contextlib
import json
import shutil
import signal
import subprocess
import time

from cluster import BIN, Cluster, free_ports, wait_for
from gateway import Gateway
from services import Etcd, Greeter
from test_tls import TlsCluster


@contextlib.contextmanager
def everything():
    """Yields etcd, a node, and a gateway that knows the node and a greeter from etcd only."""
    with (Etcd() as etcd, Cluster(1, flags=["--etcd", etcd.address]) as cluster, Greeter(etcd),
          Gateway(cluster, "--endpoints", "", "--etcd", etcd.address, "--workers", 1) as gateway):
        wait_for("all keys", lambda: len(etcd.keys()) == 4 and gateway.healthy("greeter"))
        yield etcd, cluster.nodes[0], gateway


def serves_until(gateway, what, condition, seconds):
    def check():
        assert gateway.ask("PUT", "/kv/a", "1").status == 204
        assert gateway.call("example.Greeter/Greet", {"name": "Ada"})[0] == 200
        return condition()
    wait_for(what, check, seconds)


def test_etcd_stops_for_15_seconds_and_the_leases_expire():
    with everything() as (etcd, node, gateway):
        def lease():
            return json.loads(etcd.control("get", "/services/flux-kv/n1", "-wjson")).get("kvs", [{}])[0].get("lease")
        keys, first = etcd.keys(), lease()
        # A stopped process resets no connection, like a host that has vanished.
        etcd.process.send_signal(signal.SIGSTOP)
        end = time.monotonic() + 15
        serves_until(gateway, "age", lambda: time.monotonic() > end and gateway.metric("discovery_age") > 0, 25)
        etcd.process.send_signal(signal.SIGCONT)
        serves_until(gateway, "new lease", lambda: lease() not in (None, first) and etcd.keys() == keys, 5)
        wait_for("new watch", lambda: gateway.metric("discovery_age") == 0, 5)


def test_etcd_is_wiped_and_compacted():
    with everything() as (etcd, node, gateway):
        keys = etcd.keys()
        assert keys["flux-kv/n1"] == f"127.0.0.1:{node.grpc}" and keys["flux-kv-wire/n1"] == f"127.0.0.1:{node.wire}"
        etcd.end()
        shutil.rmtree(etcd.dir / "data")
        etcd.start().wait_ready()
        serves_until(gateway, "keys", lambda: etcd.keys() == keys, 5)

        # The gateway misses a change, and etcd forgets its history.
        gateway.process.send_signal(signal.SIGSTOP)
        etcd.end()
        etcd.start().wait_ready()
        etcd.control("put", "/services/late/1", json.dumps({"Addr": keys["flux-kv/n1"]}))
        revision = json.loads(etcd.control("put", "/other", "1", "-wjson"))["header"]["revision"]
        etcd.control("compact", str(revision))
        gateway.process.send_signal(signal.SIGCONT)
        serves_until(gateway, "late service", lambda: gateway.healthy("late"), 5)

        gateway.process.terminate()
        assert gateway.process.wait(15) == 0 and node.terminate() == 0
        assert not [key for key in etcd.keys() if key.startswith("flux")]


def test_a_node_starts_before_an_etcd_with_tls_and_users():
    cluster = TlsCluster(1)
    with Etcd(cluster.certs / "n1", cluster.ca) as etcd:
        etcd.control("user", "add", "root:secret")
        etcd.control("auth", "enable")
        etcd.client_flags.append("--user=root:secret")
        etcd.end()
        (cluster.dir / "password").write_text("secret\n")
        cluster.flags = ["--etcd", f"127.0.0.1:{free_ports(1)[0]},{etcd.address}", "--etcd-ca", str(cluster.ca),
                         "--etcd-user", "root", "--etcd-password-file", str(cluster.dir / "password")]
        with cluster, Gateway(cluster, *cluster.flags, "--endpoints", "", "--cluster-tls-ca", cluster.ca, ready=False) as gateway:
            etcd.start().wait_ready()
            wait_for("keys", lambda: len(etcd.keys()) == 3 and gateway.probe() == 200, 10)
            etcd.control("put", "/services/watched/1", "127.0.0.1:1")
            wait_for("event", lambda: gateway.metric('upstreams{service="watched"') == 1)


def test_wrong_settings_are_explained():
    for flags, text in [(["--etcd", "nowhere"], "--etcd"), (["--etcd", "h:1", "--etcd-user", "u"], "--etcd-password-file"),
                        (["--upstream", "h:1"], "NAME=HOST:PORT"), (["--upstream", "flux-kv=h:1"], "reserved"),
                        (["--proto-set", __file__], "--proto-set")]:
        done = subprocess.run([BIN / "fluxkv", "gateway", *flags], capture_output=True, text=True, timeout=10)
        assert done.returncode == 2 and text in done.stderr, done
