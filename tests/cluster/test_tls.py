"""Clusters whose nodes and clients speak only TLS, with certificates of `fluxctl cert`."""
import contextlib
import os
import pathlib
import signal
import socket
import ssl
import subprocess
import tempfile
import threading

import grpc
import redis

from cluster import BIN, Cluster, http, wait_for


class TlsCluster(Cluster):
    """All its nodes have certificates. `alice` is a client with one."""

    def __init__(self, size=3, flags=()):
        super().__init__(size, flags=flags)
        self.certs = self.dir / "certs"
        self.make_certificates(*[node.name for node in self.nodes], "--client", "alice")
        self.ca = self.certs / "alice/ca.crt"
        self.tls = ssl.create_default_context(cafile=self.ca)
        for node in self.nodes:
            node.extra = self.tls_flags(node.name)

    def make_certificates(self, *arguments):
        subprocess.run([str(BIN / "fluxctl"), "cert", "create", "--dir", str(self.certs), *arguments], check=True,
                       capture_output=True)

    def tls_flags(self, name):
        folder = self.certs / name
        files = {"tls-cert": "tls.crt", "tls-key": "tls.key", "peer-tls-cert": "peer.crt", "peer-tls-key": "peer.key",
                 "peer-tls-ca": "peer-ca.crt"}
        return [word for setting, file in files.items() for word in (f"--{setting}", str(folder / file))]

    def redis(self, node, **more):
        return redis.Redis(port=node.resp, host="127.0.0.1", ssl=True, ssl_ca_certs=str(self.ca), socket_timeout=10,
                           ssl_check_hostname=True, **more)

    def metric(self, node, name):
        code, text = http("GET", node.http, "/metrics", tls=self.tls)
        assert code == 200
        return float(next(line.split()[-1] for line in text.split("\n") if line.startswith(name + " ")))


@contextlib.contextmanager
def fluxctl_speaks_tls(cluster):
    os.environ["FLUXCTL_TLS_CA"] = str(cluster.ca)
    try:
        yield
    finally:
        del os.environ["FLUXCTL_TLS_CA"]


def run(*command):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=30)
    return done.returncode, done.stdout.strip(), done.stderr.strip()


def test_every_client_reaches_a_tls_cluster_that_loses_a_node():
    cluster = TlsCluster(flags=["--groups", "3"])
    with cluster, fluxctl_speaks_tls(cluster):
        one, two, three = cluster.nodes
        redis_cli = ["redis-cli", "--tls", "--cacert", cluster.ca]
        assert run(*redis_cli, "-p", one.resp, "set", "hello", "world")[1] == "OK"
        assert run(*redis_cli, "-p", two.resp, "get", "hello")[1] == "world"
        curl = ["curl", "-sS", "--noproxy", "*", "--cacert", cluster.ca]
        assert run(*curl, f"https://127.0.0.1:{three.http}/kv/hello")[1] == "world"
        assert cluster.ctl("get", "hello") == "world\n"
        for wire in ([], ["--wire"]):
            assert "linearizable" in cluster.ctl("verify", "--seconds", "1", "--quiet", *wire)
        # Nobody gets anything in plain text.
        assert run("redis-cli", "-p", one.resp, "get", "hello")[1] != "world"
        assert run("curl", "-sS", "--noproxy", "*", f"http://127.0.0.1:{one.http}/kv/hello")[0] != 0

        # A new node joins with a certificate of its own.
        cluster.make_certificates("n4")
        four = cluster.join("n4")
        four.process.kill()  # it had no certificate yet
        four.process.wait()
        four.process = None
        four.extra += cluster.tls_flags("n4")
        four.start()
        cluster.wait_ready()

        leader = cluster.leader()
        leader.kill()
        for number in range(20):  # keys of all groups
            other = cluster.running()[number % 3]
            wait_for("a write without the dead node", lambda: writes(cluster, other, number), 15)
        leader.start()
        cluster.wait_ready()


def writes(cluster, node, number):
    with contextlib.suppress(redis.RedisError):
        return cluster.redis(node).set(f"key {number}", number)
    return False


def serial(port, context):
    """Returns the serial number of the certificate that a port shows."""
    with socket.create_connection(("127.0.0.1", port), 5) as plain:
        with context.wrap_socket(plain, server_hostname="localhost") as stream:
            return stream.getpeercert()["serialNumber"]


def test_certificates_change_under_load():
    with TlsCluster(1) as cluster:
        node = cluster.nodes[0]
        stop, failures, written = threading.Event(), [], []

        def load():
            connection = cluster.redis(node, single_connection_client=True)
            first = connection.client_id()
            try:
                while not stop.is_set():
                    written.append(connection.incr("n"))
                if connection.client_id() != first:
                    failures.append("the connection was replaced")
            except redis.RedisError as error:
                failures.append(error)

        thread = threading.Thread(target=load)
        thread.start()
        try:
            before = serial(node.resp, cluster.tls)
            cluster.make_certificates("n1", "--overwrite")
            node.process.send_signal(signal.SIGHUP)
            wait_for("the new certificate", lambda: serial(node.resp, cluster.tls) != before)

            # A key that does not fit changes nothing, and the node says so.
            before = serial(node.resp, cluster.tls)
            key = cluster.certs / "n1/tls.key"
            good = key.read_bytes()
            key.write_bytes((cluster.certs / "n1/peer.key").read_bytes())
            outdated = 'fluxkv_tls_certificate_outdated{setting="tls-cert"}'
            wait_for("the metric for a bad pair", lambda: cluster.metric(node, outdated) == 1)
            assert serial(node.resp, cluster.tls) == before
            assert "the key does not belong to the certificate" in node.log.read_text()
            key.write_bytes(good)
            wait_for("the end of the metric", lambda: cluster.metric(node, outdated) == 0)
            count = len(written)
            wait_for("more writes", lambda: len(written) > count or failures)
        finally:
            stop.set()
            thread.join()
        assert not failures, failures
        assert written == list(range(1, len(written) + 1))


def test_only_nodes_may_enter_the_peer_port():
    with TlsCluster(3) as cluster:
        node = cluster.nodes[0]
        refused = 'fluxkv_tls_refused_total{port="peer"}'
        count = cluster.metric(node, refused)
        alice = ssl.create_default_context(cafile=cluster.certs / "n1/peer-ca.crt")
        alice.check_hostname = False
        alice.load_cert_chain(cluster.certs / "alice/client.crt", cluster.certs / "alice/client.key")
        with socket.create_connection(("127.0.0.1", node.peer), 5) as plain:
            try:
                with alice.wrap_socket(plain) as stream:
                    assert stream.recv(1) == b""
            except (ssl.SSLError, ConnectionError):
                pass
        wait_for("the refused client", lambda: cluster.metric(node, refused) == count + 1)
        with socket.create_connection(("127.0.0.1", node.peer), 5) as plain:
            plain.sendall(b"a greeting in plain text")
            with contextlib.suppress(ConnectionError):
                while plain.recv(100):
                    pass
        wait_for("the refused plain connection", lambda: cluster.metric(node, refused) == count + 2)
        log = node.log.read_text()
        assert "TLS at the peer port" in log and "no TLS, but something else came" in log, log


def test_certificates_are_private_and_not_replaced_by_accident():
    with tempfile.TemporaryDirectory() as folder:
        create = [BIN / "fluxctl", "cert", "create", "--dir", folder]
        code, said, _ = run(*create, "n1=10.0.0.1,db1.example", "--cluster", "shop")
        assert code == 0 and said.split("\n")[1].split()[:3] == ["n1", "node", f"{folder}/n1"], said
        keys = list(pathlib.Path(folder).rglob("*.key"))
        assert len(keys) == 4 and all(key.stat().st_mode & 0o777 == 0o600 for key in keys), keys
        before = (pathlib.Path(folder) / "n1/tls.crt").read_text()
        code, _, error = run(*create, "n1")
        assert code == 1 and "--overwrite" in error, error
        assert (pathlib.Path(folder) / "n1/tls.crt").read_text() == before
        assert run(*create, "--overwrite", "--client", "alice", "n1")[0] == 0
        assert (pathlib.Path(folder) / "n1/tls.crt").read_text() != before
        for wrong in (["n2", "--cluster", "x" * 65], ["a/b"], ["\u00e9"], ["n2=no_host"], ["--client", ""]):
            code, _, error = run(*create, *wrong)
            assert code == 1 and "fluxctl: '" in error, (wrong, error)
        assert "another --dir" in run(*create, "n2", "--cluster", "other")[2]


def test_a_renewed_certificate_keeps_its_hosts_unless_others_are_named():
    with tempfile.TemporaryDirectory() as folder:
        def hosts_after(node):
            assert run(BIN / "fluxctl", "cert", "create", "--dir", folder, "--overwrite", node)[0] == 0
            shown = run("openssl", "x509", "-in", f"{folder}/n1/tls.crt", "-noout", "-ext", "subjectAltName")[1]
            return shown.splitlines()[1].strip()

        assert hosts_after("n1") == "DNS:localhost, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1"
        named = "IP Address:10.0.0.1, DNS:*.db.example, IP Address:FD00:0:0:0:0:0:0:5"
        assert hosts_after("n1=10.0.0.1,*.db.example,fd00::5") == named
        assert hosts_after("n1") == named


def test_a_consumer_names_a_certificate_that_it_refuses():
    cluster = TlsCluster(1)
    with cluster, open(cluster.dir / "cdc.log", "w") as log:
        other_ca = cluster.certs / "n1/peer-ca.crt"
        consumer = subprocess.Popen([BIN / "fluxkv", "cdc", "--connect", f"127.0.0.1:{cluster.nodes[0].http}",
                                     "--tls-ca", other_ca, "--to", "sqlite:archive.db"], cwd=cluster.dir, stderr=log)
        try:
            wait_for("a message", lambda: "this one waits" in (cluster.dir / "cdc.log").read_text())
        finally:
            consumer.kill()
            consumer.wait()
        assert "certificate" in (cluster.dir / "cdc.log").read_text()


def test_clients_without_a_certificate_can_be_refused():
    cluster = TlsCluster(1)
    node = cluster.nodes[0]
    node.extra += ["--tls-client-ca", str(cluster.certs / "n1/ca.crt")]
    folder = cluster.certs / "alice"
    cluster.tls.load_cert_chain(folder / "client.crt", folder / "client.key")
    with cluster, fluxctl_speaks_tls(cluster):
        with_certificate = ["--tls-cert", str(folder / "client.crt"), "--tls-key", str(folder / "client.key")]
        assert cluster.ctl(*with_certificate, "put", "a", "1") == "OK\n"
        assert "certificate required" in cluster.ctl("get", "a", ok=False)
        # The node learns why a client has gone, and counts it.
        refused = 'fluxkv_tls_refused_total{port="http"}'
        before = cluster.metric(node, refused)
        other = cluster.certs / "n1/peer-ca.crt"
        assert "certificate" in cluster.ctl("--tls-ca", str(other), *with_certificate, "status", ok=False)
        assert cluster.metric(node, refused) > before
        assert run("redis-cli", "--tls", "--cacert", cluster.ca, "-p", node.resp, "get", "a")[1] != "1"


def test_a_certificate_logs_its_user_in_until_it_is_revoked():
    cluster = TlsCluster(1)
    node = cluster.nodes[0]
    node.extra += ["--tls-client-ca", str(cluster.certs / "n1/ca.crt"), "--tls-client-certs", "optional",
                   "--tls-client-users", "yes"]
    alice = {"certfile": cluster.certs / "alice/client.crt", "keyfile": cluster.certs / "alice/client.key"}
    redis_files = {f"ssl_{name}": str(path) for name, path in alice.items()}
    with_certificate = ["--tls-cert", str(alice["certfile"]), "--tls-key", str(alice["keyfile"])]
    with cluster, fluxctl_speaks_tls(cluster):
        admin = cluster.redis(node, single_connection_client=True)
        admin.execute_command("ACL", "SETUSER", "alice", "on", "~a*", "~fluxctl-verify:*", "+@all")
        admin.set("a", "1")
        admin.execute_command("ACL", "SETUSER", "default", ">secret")
        admin.execute_command("AUTH", "secret")

        # All doors know her by her certificate only.
        assert cluster.redis(node, **redis_files).execute_command("ACL", "WHOAMI") == b"alice"
        assert cluster.ctl(*with_certificate, "get", "a") == "1\n"
        assert "no permissions to access" in cluster.ctl(*with_certificate, "get", "b", ok=False)
        assert "linearizable" in cluster.ctl(*with_certificate, "verify", "--seconds", "1", "--quiet", "--wire")
        hers = ssl.create_default_context(cafile=cluster.ca)
        hers.load_cert_chain(**alice)
        assert http("GET", node.http, "/kv/a", tls=hers) == (200, "1")
        assert http("GET", node.http, "/kv/b", tls=hers)[0] == 403
        assert http("GET", node.http, "/kv/a", tls=cluster.tls)[0] == 401
        credentials = grpc.ssl_channel_credentials(cluster.ca.read_bytes(), alice["keyfile"].read_bytes(),
                                                   alice["certfile"].read_bytes())
        with grpc.secure_channel(f"localhost:{node.grpc}", credentials) as channel:
            get = channel.unary_unary("/fluxkv.v1.KV/Get")
            assert get(b"\x0a\x01a", timeout=10)
            try:
                get(b"\x0a\x01b", timeout=10)
                raise AssertionError("she read a key that is not hers")
            except grpc.RpcError as error:
                assert error.code() == grpc.StatusCode.PERMISSION_DENIED, error

        message = cluster.ctl("cert", "revoke", "--dir", str(cluster.certs), "alice")
        assert "from the folder of each node to it: n1." in message, message
        assert "no certificates" in cluster.ctl("cert", "revoke", "--dir", str(cluster.certs), "bob", ok=False)
        get = [BIN / "fluxctl", "--endpoints", f"127.0.0.1:{node.http}", *with_certificate, "get", "a"]
        wait_for("the end of her certificate", lambda: "certificate revoked" in run(*get)[2])
        assert "certificate revoked" in node.log.read_text()
        assert admin.get("a") == b"1", "others go on"
