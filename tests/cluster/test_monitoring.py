"""Goal: the tools that watch Redis, Prometheus and OpenTelemetry get what their manuals promise."""
import json
import re
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis

from cluster import ROOT, Cluster, free_ports, http, wait_for
from gateway import Gateway
from services import Etcd, Service
from test_tls import TlsCluster, fluxctl_speaks_tls


def sample(port, name):
    return float(re.search(rf"^{re.escape(name)} (\S+)$", http("GET", port, "/metrics")[1], re.M)[1])


def test_info_counts_what_clients_do():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        client.set("text", "x" * 1000)
        client.set("later", 1, ex=1000)
        client.set("soon", 1, px=1)
        wait_for("the expiry", lambda: client.info("stats")["expired_keys"] == 1)
        client.mget("text", "later", "soon")
        pipeline = client.pipeline(transaction=False).incr("text").execute_command("INCR").get("text")
        pipeline.execute(raise_on_error=False)
        info = client.info("all")
        assert (info["keyspace_hits"], info["keyspace_misses"]) == (3, 1), info
        assert (info["db0"]["keys"], info["db0"]["expires"]) == (2, 1), info
        assert info["total_net_input_bytes"] > 1000 and info["total_net_output_bytes"] > 2000, info
        assert info["used_memory_rss"] > 0 and info["used_memory_peak"] >= info["used_memory"], info
        assert info["cmdstat_set"]["calls"] == 3 and info["cmdstat_set"]["usec"] > 0, info
        assert (info["cmdstat_incr"]["rejected_calls"], info["cmdstat_incrby"]["failed_calls"]) == (1, 1), info
        assert "cmdstat_set" not in client.info()
        client.mset({"other": 1})
        client.eval("for i = 1, 12000 do redis.call('set', 'k' .. i, 1, 'ex', 1000) end", 0)
        assert client.info("keyspace")["db0"]["expires"] == 12001, "more than are read"


def test_nodes_and_gateways_take_chunks_and_have_histograms():
    with Cluster(1) as cluster, Gateway(cluster) as gateway:
        node, value = cluster.nodes[0], bytes(range(256)) * 1000
        for each, metric in ((node, "fluxkv"), (gateway, "fluxkv_gateway")):
            subprocess.run(["curl", "-fsS", "--noproxy", "*", "-T", "-", f"http://127.0.0.1:{each.http}/kv/{metric}"],
                           input=value, check=True, timeout=20)
            assert redis.Redis(port=each.resp).get(metric) == value
            for door in ("resp", "http"):
                assert sample(each.http, f'{metric}_request_duration_seconds_bucket{{door="{door}",le="10"}}') >= 1
        assert sample(node.http, 'fluxkv_request_duration_seconds_count{door="wire"}') >= 2
        assert sample(node.http, 'fluxkv_wal_sync_duration_seconds_bucket{le="10"}') >= 2


def test_clients_of_redis_cluster_learn_of_a_dead_node():
    with Cluster(3, flags=["--groups", "1", "--resp-cluster", "yes", "--election-timeout", "150ms"]) as cluster:
        dead = cluster.follower()
        client = redis.Redis(port=cluster.leader().resp)

        def ask(what):
            return client.execute_command("CLUSTER", what)

        wait_for("all addresses", lambda: [len(each) for each in ask("SLOTS")] == [5])
        dead.kill()
        failed = re.compile(rf":{dead.resp}@\d+ slave,fail .* disconnected")
        wait_for("the failure", lambda: failed.search(ask("NODES").decode()))
        assert dead.resp not in [member[1] for member in ask("SLOTS")[0][2:]]
        assert sorted(member[-1] for member in ask("SHARDS")[0][3]) == [b"fail", b"online", b"online"]


def test_an_etcd_that_demands_client_certificates():
    cluster = TlsCluster(1)
    alice = cluster.certs / "alice"
    etcd = Etcd(cluster.certs / "n1", cluster.ca)
    etcd.flags += ["--client-cert-auth", f"--trusted-ca-file={cluster.ca}"]
    etcd.client_flags += [f"--cert={alice}/client.crt", f"--key={alice}/client.key"]
    cluster.flags = ["--etcd", etcd.url, "--etcd-ca", str(cluster.ca), "--etcd-cert", f"{alice}/client.crt",
                     "--etcd-key", f"{alice}/client.key"]
    with etcd, cluster:
        wait_for("the node's keys", lambda: len(etcd.keys()) == 2)


class Prometheus(Service):
    def __init__(self, settings):
        super().__init__()
        (self.port,) = free_ports(1)
        (self.dir / "prometheus.yml").write_text("global: {scrape_interval: 1s}\n" + settings)

    def command(self):
        return ["prometheus", f"--config.file={self.dir}/prometheus.yml", f"--storage.tsdb.path={self.dir}/data",
                f"--web.listen-address=127.0.0.1:{self.port}"]

    def wait_ready(self):
        self.wait_started("Prometheus", lambda: http("GET", self.port, "/-/ready")[0] == 200)


def test_prometheus_scrapes_with_tls_and_a_login_as_the_manual_says():
    with TlsCluster(1) as cluster, fluxctl_speaks_tls(cluster):
        node, password = cluster.nodes[0], cluster.dir / "password"
        password.write_text("a long password\n")
        cluster.ctl("user", "create", "prometheus", "+info", "--new-password-file", password)
        cluster.ctl("user", "change", "default", "off")
        assert http("GET", node.http, "/metrics", tls=cluster.tls)[0] == 401
        manual = (ROOT / "docs/operations/monitoring.md").read_text()
        settings = re.search(r"```yaml\n(rule_files.*?)```", manual, re.S)[1]
        for pattern, here in [("/usr/share/fluxkv/monitoring", ROOT / "deploy/prometheus"),
                              ("/etc/prometheus/fluxkv-ca.crt", cluster.ca),
                              ("/etc/prometheus/fluxkv-password", password),
                              ("targets: .*", f'targets: ["127.0.0.1:{node.http}"]')]:
            settings = re.sub(pattern, str(here), settings)
        with Prometheus(settings) as prometheus:
            wait_for("a sample", lambda: '"value"' in http(
                "GET", prometheus.port, "/api/v1/query?query=fluxkv_disk_free_bytes")[1], 60)


def test_traces_reach_a_collector_with_tls_and_a_token():
    batches = []

    class Collector(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            batches.append((self.path, self.headers["Authorization"], body["resourceSpans"][0]))
            self.send_response_only(200)
            self.end_headers()

    cluster = TlsCluster(1)
    node = cluster.nodes[0]
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cluster.certs / "n1/tls.crt", cluster.certs / "n1/tls.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), Collector) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.handle_request, daemon=True).start()
        node.environment = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"https://127.0.0.1:{server.server_port}",
                            "OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20token", "OTEL_SERVICE_NAME": "shop",
                            "SSL_CERT_FILE": str(cluster.ca)}
        with cluster:
            subprocess.run(["curl", "-sS", "--noproxy", "*", "--cacert", cluster.ca, "-H",
                            f"traceparent: 00-{'1' * 32}-{'2' * 16}-01", f"https://127.0.0.1:{node.http}/kv/missing"],
                           check=True, capture_output=True, timeout=20)
            path, token, batch = wait_for("a batch", lambda: batches)[0]
    assert (path, token) == ("/v1/traces", "Bearer token")
    assert {"key": "service.name", "value": {"stringValue": "shop"}} in batch["resource"]["attributes"]
    span = batch["scopeSpans"][0]["spans"][0]
    assert "status" not in span, span
    assert {"key": "http.response.status_code", "value": {"intValue": "404"}} in span["attributes"]
