"""Goal: commands that Redis 7.0 lacks answer as their documentation says. tests/interop has newer servers."""
import json
import random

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
