"""Goal: Jaeger shows the way of a request from a gateway to a node."""
import json
import os
from unittest import mock

from cluster import Cluster, free_ports, http, wait_for
from conda_forge import install
from gateway import Gateway
from services import Service, listens


class Jaeger(Service):
    """Keeps traces in memory. Release 1.31 takes Zipkin's format, but no OTLP."""

    def __init__(self):
        self.program = install("jaeger-all-in-one", "1.31") / "bin/jaeger-all-in-one"
        super().__init__()
        listeners = ["collector.zipkin.host-port", "query.http-server.host-port", "query.grpc-server.host-port",
                     "collector.http-server.host-port", "collector.grpc-server.host-port", "admin.http.host-port",
                     "http-server.host-port", "processor.jaeger-binary.server-host-port",
                     "processor.jaeger-compact.server-host-port", "processor.zipkin-compact.server-host-port"]
        self.ports = dict(zip(listeners, free_ports(len(listeners))))
        self.zipkin, self.query = (self.ports[name] for name in listeners[:2])

    def command(self):
        collector = f"127.0.0.1:{self.ports['collector.grpc-server.host-port']}"
        return [self.program, f"--reporter.grpc.host-port={collector}",
                *(f"--{name}=127.0.0.1:{port}" for name, port in self.ports.items())]

    def environment(self):
        return {"JAEGER_DISABLED": "true"}  # it would send traces of its own queries to a fixed port

    def wait_ready(self):
        wait_for("Jaeger", lambda: listens(self.zipkin) and listens(self.query))

    def traces(self, service):
        status, text = http("GET", self.query, f"/api/traces?service={service}")
        return json.loads(text)["data"] if status == 200 else []


def test_a_trace_leads_from_the_gateway_to_the_node():
    with Jaeger() as jaeger:
        variables = {"OTEL_TRACES_EXPORTER": "zipkin",
                     "OTEL_EXPORTER_ZIPKIN_ENDPOINT": f"http://127.0.0.1:{jaeger.zipkin}/api/v2/spans"}
        with mock.patch.dict(os.environ, variables), Cluster(1) as cluster, Gateway(cluster) as gateway:
            assert gateway.ask("PUT", "/kv/k", b"v").status == 204
            (trace,) = wait_for("a trace of both programs", lambda: [
                each for each in jaeger.traces("fluxkv-gateway")
                if "replicate" in [span["operationName"] for span in each["spans"]]], 30)
    service = {span["spanID"]: trace["processes"][span["processID"]]["serviceName"] for span in trace["spans"]}
    parent = {span["spanID"]: span["references"][0]["spanID"] for span in trace["spans"] if span["references"]}
    named = {span["operationName"]: span for span in trace["spans"]}
    root, at_node = named["PUT /kv/"], parent[named["replicate"]["spanID"]]
    assert (service[root["spanID"]], service[at_node]) == ("fluxkv-gateway", "fluxkv")
    assert parent[at_node] == root["spanID"] and root["spanID"] not in parent
    assert {tag["key"]: tag["value"] for tag in root["tags"]}["http.response.status_code"] == "204"
