"""HTTP routes with their parameters, the JSON fields of answers, and metrics."""
import json
import re

from cluster import http

from .fields import fields_in_text

READS = ["/", "/status", "/livez", "/readyz", "/health", "/metrics", "/version", "/cluster", "/cluster?config=2",
         "/cluster/upgrade", "/debug/slow", "/debug/settings", "/kv?keyspace=orders&limit=1000",
         "/watch?keyspace=events&from=0&until=now"]
# Version 0 has no /openapi.json that lists these routes.
CHANGES = ["node/add", "node/drain", "node/remove", "node/replace", "group/add", "group/remove", "group/auto",
           "shard/move", "shard/split", "shard/merge", "keyspace/create", "keyspace/drop", "keyspace/replication",
           "keyspace/feed", "rebalance", "balance", "plan/limits", "plan"]
# All required fields of these routes and an unknown one. The refusal then lists the fields of the route.
BODY = {"name": "x", "peer_address": "127.0.0.1:1", "node": 1, "by": 1, "group": 1, "by_cores": False, "shard": 1,
        "to": 1, "at": "x", "left": 1, "right": 1, "keyspace": "x", "replication": 1, "mode": "off", "moves": 1,
        "plan": 1, "verb": "pause", "unknown": 1}


def answer(program, port, method, path, body=None):
    code, text = http(method, port, path, body, timeout=30)
    if 200 <= code < 300:
        route = f"{program} http {method} {path.partition('?')[0]}"
        yield route
        yield from fields_in_text(route, text)


def routes(program, port):
    for path in READS:
        yield from answer(program, port, "GET", path)
    yield from answer(program, port, "POST", "/session", {})
    yield from fields_in_text(f"{program} http error", http("GET", port, "/nothing")[1])
    code, text = http("GET", port, "/openapi.json")
    for path, methods in json.loads(text)["paths"].items() if code == 200 else ():
        for method, operation in methods.items():
            route = f"{program} http {method.upper()} {path}"
            yield route
            yield from (f"{route} {each['in']} {each['name']}" for each in operation.get("parameters", []))


def metrics(program, port):
    text = http("GET", port, "/metrics")[1]
    for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.M):
        yield f"{program} metric {name} type {kind}"
    for name, labels in re.findall(r"^(\w+)(\{.*\})? ", text, re.M):
        yield f"{program} metric {name}"
        yield from (f"{program} metric {name} label {label}" for label in re.findall(r'(\w+)="[^"]*"', labels))


def of_nodes(cluster):
    port = cluster.nodes[0].http
    yield from routes("node", port)
    for node in cluster.nodes:  # only leaders report their peers
        for path in ("/", "/status"):
            yield from answer("node", node.http, "GET", path)
        yield from metrics("node", node.http)
    for change in CHANGES:
        code, text = http("POST", port, f"/cluster/{change}", BODY)
        if code == 400:
            route = f"node http POST /cluster/{change}"
            yield route
            names = re.search(r"\w+(, \w+)*$", json.loads(text)["error"]["message"]).group()
            yield from (f"{route} body {name}" for name in names.split(", "))
    yield from answer("node", port, "POST", "/cluster/balance", {"mode": "off"})
    yield from answer("node", port, "POST", "/leader/transfer", {"group": 2})


def of_gateway(port):
    # Only on a busy machine does the gateway have slow requests.
    yield from (line for line in routes("gateway", port) if "/debug/slow json .requests[]" not in line)
    yield from answer("gateway", port, "GET", "/rpc")
    yield from answer("gateway", port, "POST", "/api/v1/kv", {"key": "form", "value": "1"})
    yield from answer("gateway", port, "GET", "/api/v1/kv?key=form")
    yield from metrics("gateway", port)
