"""Goal: commands that Redis 7.0 lacks answer as their documentation says. tests/interop has newer servers."""
import json
import random

import redis

from cluster import Cluster
from test_queues import Client


class Error(str):
    """A part of the text of an error."""


def check_answers(*steps):
    with Cluster(1) as cluster:
        client = Client(cluster.nodes[0].resp)
        for line, expected in steps:
            reply = client(line)
            is_error = isinstance(reply, str) and reply.startswith("ResponseError")
            assert is_error and expected in reply if isinstance(expected, Error) else reply == expected, (line, reply)


def test_json_documents_are_set_read_and_deleted():
    check_answers(('JSON.SET d $ {"a":[1,{"b":"x"}],"c":null} XX', None),
                  ('JSON.SET d $ {"a":[1,{"b":"x"}],"c":null} NX', "OK"),
                  ("JSON.SET d . 1 NX", None),
                  ("JSON.SET d $ {", Error("JSON")),
                  ("JSON.GET d", '{"a":[1,{"b":"x"}],"c":null}'),
                  ("JSON.GET d $.a[*]", '[1,{"b":"x"}]'),
                  ("JSON.GET d NOESCAPE .a[1].b", '"x"'),
                  ("JSON.GET d $.nothing", "[]"),
                  ("JSON.GET d .nothing", Error("does not exist")),
                  ("JSON.GET d $.a[0] $.c", '{"$.a[0]":[1],"$.c":[null]}'),
                  ("JSON.GET missing", None),
                  ("EXPIRE d 1000", 1), ("JSON.SET d $ [] XX", "OK"), ("PERSIST d", 1),
                  ("SET text {", "OK"), ("JSON.GET text", Error("wrong kind")), ("JSON.DEL text", Error("wrong kind")),
                  ("JSON.DEL d $.a", 0), ("JSON.DEL d $", 1), ("JSON.DEL d", 0))


def test_a_counter_stays_within_its_bounds_and_its_window():
    check_answers(("INCREX n UBOUND 0", [0, 0]), ("EXISTS n", 0),
                  ("INCREX n BYINT 2 UBOUND 3 EXAT 4000000000 ENX", [2, 2]),
                  ("INCREX n BYINT 2 UBOUND 3 PERSIST", [2, 0]),
                  ("INCREX n BYINT 2 UBOUND 3 SATURATE EXAT 5000000000 ENX", [3, 1]),
                  ("INCREX n", [4, 1]), ("EXPIRETIME n", 4000000000),
                  ("INCREX n BYFLOAT -9.5 LBOUND 0.25 SATURATE PERSIST", ["0.25", "-3.75"]), ("TTL n", -1),
                  ("INCREX n", Error("not an integer")), ("INCREX n BYFLOAT 1 EXAT 1", ["1.25", "1"]), ("EXISTS n", 0),
                  (f"INCREX n BYINT {-2**63}", [-2**63, -2**63]), ("INCREX n BYINT -1", [-2**63, 0]),
                  ("INCREX n LBOUND 5 SATURATE", Error("overflow")), ("INCREX n LBOUND 2 UBOUND 1", Error("greater")),
                  ("INCREX n ENX", Error("requires")), ("INCREX n BYFLOAT inf", Error("Infinity")))


def test_a_released_entry_has_no_owner_and_is_claimed_at_once():
    never, most = 10**14, 2**63 - 1
    released = [["1-0", "", -1, 0], ["2-0", "", -1, most], ["4-0", "", -1, 0]]
    check_answers(("XGROUP CREATE s g 0 MKSTREAM", "OK"), *((f"XADD s {n}-0 f v", f"{n}-0") for n in range(1, 5)),
                  ("XREADGROUP GROUP g c COUNT 3 STREAMS s >", [["s", [[f"{n}-0", ["f", "v"]] for n in range(1, 4)]]]),
                  ("XNACK s g SILENT IDS 2 1-0 4-0", 1), ("XNACK s g FATAL IDS 1 2-0", 1),
                  ("XNACK s g FAIL IDS 2 4-0 9-0 FORCE", 1), ("XNACK s other FAIL IDS 1 3-0", Error("NOGROUP")),
                  ("XPENDING s g", [4, "1-0", "4-0", [["c", "1"]]]), (f"XPENDING s g IDLE {never} - + 9", released),
                  ("COPY s t", 1), (f"XPENDING t g IDLE {never} - + 9", released),
                  ("XGROUP DELCONSUMER s g c", 1), ("XACK s g 4-0", 1),
                  (f"XCLAIM s g d {never} 2-0", [["2-0", ["f", "v"]]]),
                  (f"XAUTOCLAIM s g d {never} 0 JUSTID", ["0-0", ["1-0"], []]),
                  ("XPENDING s g", [2, "1-0", "2-0", [["d", "2"]]]),
                  ("XNACK s g FAIL IDS 1 2-0", 1), (f"XPENDING s g IDLE {never} - + 9", [released[1]]))


def test_released_entries_outlive_a_dump_and_belong_to_no_consumer_without_a_name():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        client.xgroup_create("s", "g", "0", mkstream=True)
        for number in range(1, 4):
            client.xadd("s", {"f": "v"}, id=f"{number}-0")
        client.xreadgroup("g", "c", {"s": ">"})
        client.execute_command(*"XNACK s g FAIL IDS 2 2-0 1-0".split())
        client.restore("t", 0, client.dump("s"))
        client.restore("u", 0, client.dump("s"))
        call = Client(cluster.nodes[0].resp)
        assert call("XNACK u g FAIL IDS 1 3-0") == 1
        [[_, claimed]] = call("XREADGROUP GROUP g d CLAIM 3600000 STREAMS u >")
        assert [each[0] for each in claimed] == ["2-0", "1-0", "3-0"], "in the order of their release"
        assert [each["name"] for each in client.xinfo_consumers("t", "g")] == [b"c"]
        for key in "st":
            assert client.xclaim(key, "g", "", 3_600_000, ["2-0", "3-0"], justid=True) == [b"2-0"]
            assert client.xgroup_delconsumer(key, "g", "") == 1
            left = client.xpending_range(key, "g", "-", "+", 9)
            assert [(each["message_id"], each["consumer"]) for each in left] == [(b"1-0", b""), (b"3-0", b"c")]


def draw_json(rng, depth):
    if depth == 0 or rng.random() < 0.3:
        return rng.choice([None, True, False, 0, -17, 1.5, "", 'a "b"\\ \n', "\u00e9\U0001f600"])
    values = [draw_json(rng, depth - 1) for _ in range(rng.randrange(4))]
    return values if rng.random() < 0.5 else {f"k {place}": value for place, value in enumerate(values)}


def test_spaces_in_a_json_document_change_nothing():
    rng = random.Random(1)
    with Cluster(1) as cluster:
        client = Client(cluster.nodes[0].resp)
        for _ in range(200):
            document = {"a": draw_json(rng, 3), "b": 1}
            indent, separators = rng.choice([None, 1, "\t"]), rng.choice([None, (" ,", " : ")])
            text = json.dumps(document, indent=indent, separators=separators)
            assert client("JSON.SET", "compact", "$", text) == client("SET", "spaced", text) == "OK", text
            for key in ("compact", "spaced"):
                assert json.loads(client("JSON.GET", key, "$.a")) == [document["a"]], text


def test_entries_of_a_stream_are_deleted_with_regard_to_its_groups():
    check_answers(*[(f"XADD s {number}-0 f v", f"{number}-0") for number in range(1, 6)],
                  ("XGROUP CREATE s one 0", "OK"), ("XGROUP CREATE s two 0", "OK"),
                  *[(f"XREADGROUP GROUP {group} c COUNT 4 STREAMS s >",
                     [["s", [[f"{number}-0", ["f", "v"]] for number in range(1, 5)]]]) for group in ("one", "two")],
                  ("XACKDEL s one ACKED IDS 2 1-0 9-0", [2, -1]), ("XACKDEL s two ACKED IDS 1 1-0", [1]),
                  ("XDELEX s ACKED IDS 2 2-0 5-0", [2, 2]),
                  ("XDELEX s IDS 2 2-0 2-0", [1, -1]), ("XPENDING s one", [3, "2-0", "4-0", [["c", "3"]]]),
                  ("XACKDEL s one DELREF IDS 1 3-0", [1]), ("XPENDING s two", [2, "2-0", "4-0", [["c", "2"]]]),
                  ("XDELEX s IDS 2 4-0", Error("numids")), ("XDELEX s IDS 0 4-0", Error("positive")),
                  ("XDELEX s KEEPREF ACKED IDS 1 4-0", Error("syntax")), ("XLEN s", 2))
