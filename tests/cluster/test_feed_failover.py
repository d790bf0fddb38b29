"""Goal: a reader of a feed learns of a failover, also if the old primary has served it afterwards."""
import contextlib
import json
import re
import subprocess

import redis

from cluster import BIN, http, wait_for
from test_cdc import Consumer, Sqlite, current, has_all_keys
from test_client import WatchProgram
from test_grpc import Stub, kv
from test_replicas import fail_over, pair


def events(node, query, timeline=None):
    """Returns the names and the data of the events up to now."""
    headers = {} if timeline is None else {"Flux-Timeline": str(timeline)}
    code, text = http("GET", node.http, f"/watch?until=now&{query}", timeout=30, headers=headers)
    assert code == 200, text
    return [(name, json.loads(data)) for name, data in re.findall(r"^event: (.*)\ndata: (.*)$", text, re.M)]


def last_place(node):
    mark = [data for name, data in events(node, "from=0") if name == "resolved"][-1]
    return int(mark["resolved"]), mark["timeline"]


def split(cluster, old, new):
    """Promotes the standby, and then lets only the old primary run, which knows nothing of that."""
    cluster.ctl("put", "kept", "1", "--durability", "full")
    old.kill()
    fail_over(cluster, "--accept-loss")
    events(new, "from=0")  # waits until its feeds have begun anew
    recovered, timeline = last_place(new)
    assert timeline == 1
    new.kill()
    wait_for("the old primary", old.start().ready)
    assert redis.Redis(port=old.resp).set("lost", "2")
    wait_for("a version that looks new", lambda: last_place(old)[0] > recovered)


def heal(old, new):
    old.kill()
    wait_for("the new primary", new.start().ready)


def test_a_reader_that_gives_its_timeline_is_told_of_the_gap():
    with pair("async") as (cluster, old, new):
        cluster.ctl("keyspace", "feed", "default", "on")
        split(cluster, old, new)
        version, timeline = last_place(old)
        assert timeline == 0
        heal(old, new)

        assert events(new, f"from={version}", timeline)[0][0] == "gap"
        with_keys = events(new, f"from={version}&snapshot=yes", timeline)
        assert with_keys[0][0] == "gap" and [data["key"] for name, data in with_keys if name == "read"] == ["kept"]
        assert {data["timeline"] for name, data in with_keys if name in ("progress", "resolved")} == {1}
        assert "gap" not in dict(events(new, f"from={version}", 1))
        assert http("GET", new.http, f"/watch?from={version}", headers={"Flux-Timeline": "new"})[0] == 400

        def first_response(**fields):
            request = kv.WatchRequest(after=version, **fields)
            response = next(Stub(new).call("/fluxkv.v1.KV/Watch", request, kv.WatchResponse, "unary_stream", 30))
            return response.gap, response.timeline

        assert first_response(timeline=0) == (True, 1) and first_response(timeline=1) == (False, 1)
        # Until the client has the keys, it must come back with the old timeline.
        assert first_response(timeline=0, snapshot=True) == (True, 0)
        with WatchProgram(new, str(version), "0") as program:
            wait_for("a gap", lambda: program.gaps)


@contextlib.contextmanager
def fluxctl_watch(cluster):
    """Yields a function that returns what the command has printed."""
    endpoints, path = ",".join(f"127.0.0.1:{node.http}" for node in cluster.nodes), cluster.dir / "watch.txt"
    command = [str(BIN / "fluxctl"), "--endpoints", endpoints, "-o", "json", "watch", "--snapshot"]
    with open(path, "w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.DEVNULL)
    try:
        yield path.read_text
    finally:
        process.kill()
        process.wait()


def test_the_tools_forget_what_only_the_old_primary_had():
    def stream_state(node):
        return json.loads(cluster.ctl("get", "default/state", "-k", "streams", through=[node]))

    with pair("async") as (cluster, old, new):
        archive = Sqlite(cluster)
        with Consumer(cluster, archive.address()) as consumer:
            wait_for("the archive", lambda: has_all_keys(archive))
            consumer.end()
            assert stream_state(old)["timeline"] == 0
            cluster.ctl("put", "after the state", "1", "-k", "streams", "--durability", "full")
            split(cluster, old, new)
            consumer.start()
            with fluxctl_watch(cluster) as printed:
                wait_for("the key in both tools", lambda: "lost" in printed() and b"lost" in current(archive))
                version = last_place(old)[0]
                wait_for("a later place", lambda: int(archive.run("SELECT resolved FROM kv_streams")[0][0]) >= version)
                consumer.end()
                heal(old, new)
                consumer.start()
                wait_for("the keys again", lambda: printed().count('"kept"') == 2, 30)
                wait_for("the archive of the new primary", lambda: current(archive) == {b"kept": b"1"}, 30)
            # The next owner needs no further gap.
            assert redis.Redis(port=new.resp).set("later", "3")
            wait_for("the next change", lambda: b"later" in current(archive))
            consumer.end()
            consumer.start()
            assert redis.Redis(port=new.resp).set("last", "4")
            wait_for("the last change", lambda: b"last" in current(archive))
            assert consumer.text().count("changes are missing") == 1
