"""Goal: documents that span parts equal a plain model, in programs over groups, in feeds and backups, after moves."""
import copy
import json
import random

import redis
from backups import Repository
from cluster import Cluster, wait_for
from gateway import Gateway
from test_as_of import begin_feed
from test_queues import Client
from test_redis import RedisServer

KEYS = [f"doc:{number}" for number in range(4)]
SCRIPT = """
for _, words in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(words)) end
return redis.call('json.get', KEYS[1], '$.n')
"""


def text_of(value):
    return json.dumps(value, separators=(",", ":"))


def draw_value(rng, size):
    if size < 30:
        return rng.choice([rng.randrange(1000), "x" * size, True, [], {}])
    children = []
    while size > 0:
        children.append(draw_value(rng, own := rng.randrange(size if rng.random() < 0.01 else 30)))
        size -= own + 8
    return children if rng.random() < 0.5 else {f"m{place}": child for place, child in enumerate(children)}


def draw_change(rng, key, model):
    """Changes the model, and returns the words of the command that does the same."""
    if key not in model or rng.random() < 0.02:
        model[key] = {"n": rng.randrange(100), "a": draw_value(rng, 30_000), "b": draw_value(rng, 12_000)}
        return ["JSON.SET", key, "$", text_of(model[key])]
    if rng.random() < 0.1:
        model[key]["n"] += 1
        return ["JSON.NUMINCRBY", key, "$.n", "1"]
    if rng.random() < 0.1:
        model[key].update(c=rng.randrange(10 ** rng.randrange(9)), d=rng.randrange(1000))
        return ["JSON.MSET", *(word for name in "cd" for word in (key, f"$.{name}", str(model[key][name])))]
    name = rng.choice("ab")
    path, value, new = f"$.{name}", model[key][name], draw_value(rng, rng.choice([5, 5, 5, 3_000, 9_000]))
    while True:
        places = list(value) if isinstance(value, dict) else range(len(value))
        inner = [place for place in places if isinstance(value[place], (dict, list)) and len(value[place]) > 20]
        if not inner or rng.random() < 0.5:
            break
        place = rng.choice(inner)
        path, value = f"{path}[{json.dumps(place)}]", value[place]
    kind = rng.randrange(4) if len(places) > 9 else 0
    if kind == 0 and isinstance(value, list):
        value.insert(place := rng.randint(0, len(value)), new)
        return ["JSON.ARRINSERT", key, path, str(place), text_of(new)]
    if kind == 3 and isinstance(value, list):
        value[:] = value[(first := rng.randrange(len(value) // 2)):]
        return ["JSON.ARRTRIM", key, path, str(first), "-1"]
    place = f"new{rng.randrange(10**6)}" if kind == 0 else rng.choice(places)
    if kind == 1:
        del value[place]
        return ["JSON.DEL", key, f"{path}[{json.dumps(place)}]"]
    value[place] = new
    return ["JSON.SET", key, f"{path}[{json.dumps(place)}]", text_of(new)]


def run_changes(client, rng, model):
    changes = [draw_change(rng, rng.choice(KEYS), model) for _ in range(rng.choice([1, 1, 6]))]
    if len(changes) == 1:
        replies = [client(*changes[0])]
    elif rng.random() < 0.5:
        replies = [client("EVAL", SCRIPT, len(KEYS), *KEYS, json.dumps(changes))]
    else:
        assert [client("MULTI"), *(client(*words) for words in changes)] == ["OK"] + ["QUEUED"] * len(changes)
        replies = client("EXEC")
    assert "Error" not in str(replies), replies


def assert_equals_model(client, model):
    for key, value in model.items():
        assert client("GET", key) == text_of(value), key
        assert key in client("FT.SEARCH", "i", f"@n:[{value['n']} {value['n']}]", "NOCONTENT"), key


def documents_of(client):
    cursor, keys = client("SCAN 0 TYPE ReJSON-RL COUNT 1000")
    assert cursor == "0"
    return sorted(keys)


def test_random_changes_equal_a_model_for_readers_feeds_indexes_and_a_restore():
    for seed, engine in enumerate(("memory", "rocksdb")):
        with Cluster(1, engine, ["--groups", "3"]) as cluster, Repository() as repository:
            client, rng, model, history = Client(cluster.nodes[0].resp), random.Random(seed), {}, []
            begin_feed(cluster, "default")
            assert client("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC") == "OK"
            for step in range(240):
                run_changes(client, rng, model)
                history.append(copy.deepcopy(model.get(KEYS[0])))
                if step % 10 == 0:
                    assert_equals_model(client, model)
                if step == 120:
                    cluster.ctl("group", "add")
            wait_for("the moves", lambda: "moving" not in cluster.ctl("shard", "list"))
            assert_equals_model(client, model)
            lines = cluster.ctl("-o", "json", "history", KEYS[0]).splitlines()
            fed = {line["value"] for line in map(json.loads, lines) if "value" in line}
            assert fed == {text_of(value) for value in history if value is not None}
            repository.create(cluster)
            with Cluster(1) as restored:
                repository.restore(restored, "--yes")
                assert_equals_model(Client(restored.nodes[0].resp), model)
                assert documents_of(Client(restored.nodes[0].resp)) == KEYS


def test_a_scan_for_documents_finds_the_keys_that_json_commands_have_written_last():
    large = text_of(list(range(9_000)))
    with Cluster(3, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway:
        client = Client(cluster.nodes[0].resp)
        for line in ("JSON.SET scalar $ 1", f"JSON.SET large $ {large}", "COPY large copied", "JSON.SET old $ {}",
                     "RENAME old renamed", "EXPIRE scalar 1000", "SET changed [1]", "JSON.ARRAPPEND changed $ 2",
                     "SET plain {}", "HSET hash a b", "JSON.SET counted $ 1", "INCR counted", "JSON.SET set $ 1",
                     "SET set 1", f"JSON.SET cut $ {large}", "SETRANGE cut 0 x"):
            assert "Error" not in str(client(line)), line
        documents = ["changed", "copied", "large", "renamed", "scalar"]
        for server in cluster.nodes[1], gateway:
            assert documents_of(Client(server.resp)) == documents
        script = "return redis.call('scan', 0, 'type', 'ReJSON-RL', 'count', 1000)[2]"
        assert sorted(client("EVAL", script, 0)) == documents
        strings = client("SCAN 0 TYPE string COUNT 1000")[1]
        assert sorted(strings) == sorted([*documents, "plain", "counted", "set", "cut"])


def test_a_wildcard_gives_the_last_value_of_a_name_that_occurs_twice():
    with Cluster(1) as cluster:
        client = Client(cluster.nodes[0].resp)
        for padding in 1, 9_000:
            text = '{"pad":%s,"o":{"a":1,"b":2,"\\u0061":3}}' % text_of(list(range(padding)))
            client("JSON.SET", "k", "$", text)
            assert json.loads(client("JSON.GET", "k", "$.o.*")) == list(json.loads(text)["o"].values())


def test_a_dumped_document_is_restored_as_a_document_and_by_redis_as_a_string():
    texts = {"small": '{"a":1}', "number": "7", "large": text_of(list(range(9_000)))}
    script = "return redis.call('restore', KEYS[2], 0, redis.call('dump', KEYS[1]))"
    with Cluster(3, flags=["--groups", "3"]) as cluster, Gateway(cluster) as gateway, RedisServer() as peer:
        documents = []
        for name, text in texts.items():
            for place, server in enumerate((*cluster.nodes, gateway)):
                client = redis.Redis(port=server.resp)
                assert client.execute_command("JSON.SET", name, "$", text) and client.set("plain", text)
                alone, in_multi, in_script = copies = [f"{name}:{place}:{way}" for way in range(3)]
                client.restore(alone, 0, client.dump(name))
                client.pipeline().restore(in_multi, 0, client.pipeline().dump(name).execute()[0]).execute()
                client.eval(script, 2, name, in_script)
                client.restore(f"plain:{name}:{place}", 0, client.dump("plain"))
                assert client.mget(copies) == [text.encode()] * 3
                documents += copies
            redis.Redis(port=peer.port).restore(name, 0, client.dump(name))
            assert redis.Redis(port=peer.port).get(name) == text.encode()
        assert documents_of(Client(gateway.resp)) == sorted([*texts, *documents])


def test_changes_of_a_large_document_share_the_work_of_its_index():
    text = text_of({"id": 1, "n": 0, "lines": [{"q": place % 10, "pad": "x" * 60} for place in range(30_000)]})
    with Cluster(1) as cluster:
        node, client = cluster.nodes[0], redis.Redis(port=cluster.nodes[0].resp)

        def cost_of(count, *words):
            pipeline, before = client.pipeline(transaction=False), node.processor_seconds()
            for _ in range(count):
                pipeline.execute_command(*words)
            pipeline.execute()
            return node.processor_seconds() - before
        client.execute_command(*"FT.CREATE i ON JSON SCHEMA $.lines[*].q AS q NUMERIC".split())
        whole = cost_of(1, "JSON.SET", "k", "$", text) + cost_of(1, "JSON.SET", "k", "$", text)
        assert cost_of(500, "JSON.NUMINCRBY", "k", "$.lines[15000].q", 1) < 10 * whole
        assert client.execute_command("FT.SEARCH", "i", "@q:[500 500]", "NOCONTENT") == [1, b"k"]
        Client(node.resp)("FT.CREATE u ON JSON SCHEMA $.id AS id NUMERIC UNIQUE $.lines[*].q AS q NUMERIC")
        assert sorted(client.execute_command("FT._LIST")) == [b"i", b"u"]
        cost_of(1, "JSON.SET", "k", "$", text)
        assert sum(cost_of(1, "JSON.NUMINCRBY", "k", "$.n", 1) for _ in range(100)) < 10 * whole
