"""Goal: when a request was slow, people can find out where its time went."""
import http.server
import json
import threading
import time

import redis

from cluster import Cluster, wait_for
from test_http_keys import ask


class Collector(http.server.BaseHTTPRequestHandler):
    """Takes traces like an OpenTelemetry collector. Its first answer is an error that passes."""

    spans = []
    refused = 0

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        assert self.path == "/v1/traces" and self.headers["Content-Type"] == "application/json"
        if Collector.refused == 0:
            Collector.refused += 1
            return self.answer(503)
        for resource in body["resourceSpans"]:
            about = {a["key"]: a["value"]["stringValue"] for a in resource["resource"]["attributes"]}
            assert about["service.name"] == "fluxkv"
            for scope in resource["scopeSpans"]:
                Collector.spans += [{**span, "node": about["service.instance.id"]} for span in scope["spans"]]
        self.answer(200)

    def answer(self, status):
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def test_a_trace_shows_each_stage_on_each_node():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Collector)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        with Cluster(3, flags=["--trace-collector", f"http://127.0.0.1:{server.server_port}"]) as cluster:
            leader, follower = cluster.leader(), cluster.follower()
            trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
            assert ask(leader, "PUT", "/kv/a", b"1", traceparent=f"00-{trace}-{parent}-01")[0] == 204
            assert ask(follower, "PUT", "/kv/b", b"1", traceparent=f"00-{trace}-{parent}-01")[0] == 204
            assert ask(leader, "GET", "/kv/a", traceparent=f"00-{trace}-{parent}-00")[0] == 200  # not recorded
            wait_for("spans of both writes", lambda: len([s for s in Collector.spans if s["kind"] == 2]) >= 3, 40)
        spans = Collector.spans
        assert {span["traceId"] for span in spans} == {trace}
        roots = [span for span in spans if span["parentSpanId"] == parent]
        assert sorted(span["node"] for span in roots) == sorted([leader.name, follower.name])
        assert all(span["name"] == "PUT /kv/" for span in roots)
        by_leader = next(span for span in roots if span["node"] == leader.name)
        stages = {span["name"]: span for span in spans if span["parentSpanId"] == by_leader["spanId"]}
        assert set(stages) == {"queue", "sync", "replicate", "apply and answer"}
        for span in [by_leader, *stages.values()]:
            assert int(by_leader["startTimeUnixNano"]) <= int(span["startTimeUnixNano"]) <= int(span["endTimeUnixNano"])
        # The write that the follower has passed on has a span on the leader, below that of the follower.
        by_follower = next(span for span in roots if span["node"] == follower.name)
        passed_on = next(span for span in spans if span["name"] == "write for another node")
        assert passed_on["node"] == leader.name and passed_on["parentSpanId"] == by_follower["spanId"]
        assert Collector.refused == 1
    finally:
        server.shutdown()


def test_slow_requests_are_remembered():
    with Cluster(3) as cluster:
        leader = cluster.leader()
        others = [node for node in cluster.nodes if node is not leader]
        client = redis.Redis(port=leader.resp, socket_timeout=20)
        client.set("warm", "up")
        assert client.config_get("slowlog-log-slower-than") == {"slowlog-log-slower-than": "10000"}
        client.config_set("slowlog-log-slower-than", 200_000)
        client.slowlog_reset()
        for other in others:  # `fluxctl slow` asks them, too, and the start may have been slow there
            redis.Redis(port=other.resp).config_set("slowlog-log-slower-than", 60_000_000)
            redis.Redis(port=other.resp).slowlog_reset()
        for other in others:
            other.pause()
        resume = threading.Timer(0.4, lambda: [other.resume() for other in others])
        resume.start()
        client.set("user:1", "a value that nobody should see in a log")
        resume.join()
        (entry,) = client.slowlog_get()
        assert entry["command"] == b"set user:1" and 300_000 < entry["duration"] < 10_000_000
        (shown,) = json.loads(cluster.ctl("-o", "json", "slow"))
        assert (shown["node"], shown["door"], shown["key"], shown["outcome"]) == (leader.name, "resp", "user:1", "ok")
        # The followers were late, not this disk.
        assert shown["replicated_us"] > 300_000 and shown["synced_us"] < shown["replicated_us"]
        assert "user:1" in cluster.ctl("slow") and client.slowlog_len() == 1
        assert "wait" not in shown
        client.slowlog_reset()
        client.config_set("slowlog-log-slower-than", 0)
        client.pipeline(transaction=False).client_pause(300, all=False).set("user:2", 1).execute()
        client.config_set("slowlog-log-slower-than", 60_000_000)
        shown = next(each for each in json.loads(cluster.ctl("-o", "json", "slow")) if each["key"] == "user:2")
        assert shown["wait"] == "client_pause" and shown["wait_us"] > 0 and "client_pause:" in cluster.ctl("slow")
        client.slowlog_reset()
        assert "No request was slow" in cluster.ctl("slow")


def test_a_node_explains_itself():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        settings = json.loads(ask(node, "GET", "/debug/settings")[2])
        assert settings["data-dir"] == str(node.data) and settings["fsync"] == "always"
        # An error has the id of its request: that of the client, or a new one.
        status, headers, body = ask(node, "GET", "/kv/none", X_Request_Id="abc-1")
        assert (status, headers["X-Request-Id"], json.loads(body)["error"]["request_id"]) == (404, "abc-1", "abc-1")
        ids = {json.loads(ask(node, "GET", "/kv/none")[2])["error"]["request_id"] for _ in range(5)}
        assert len(ids) == 5
        assert ask(node, "GET", "/debug/profile?seconds=0")[0] == 400
        answers = []
        taking = [threading.Thread(target=lambda: answers.append(ask(node, "GET", "/debug/profile?seconds=2")))
                  for _ in range(2)]
        for thread in taking:
            thread.start()
        client, until = redis.Redis(port=node.resp), time.monotonic() + 1.5
        while time.monotonic() < until:
            client.set("k", "v")
        for thread in taking:
            thread.join()
        # Only one profile is taken at a time.
        (status, _, body), (refused, _, _) = sorted(answers, key=lambda answer: answer[0])
        assert (status, refused) == (200, 429)
        assert len(body) > 1_000 and b"fluxkv" in body  # the map of the process at its end


test_slow_requests_are_remembered.alone = True
