"""Goal: no route, gRPC method or method of etcd gets around rights, quotas, unique fields or the audit stream. The
tests walk all of them, and judge by marked keys, values and secrets, and by what an administrator sees afterwards."""
import base64
import contextlib
import http.client
import itertools
import json
import re
import time

import grpc
from google.protobuf.descriptor import FieldDescriptor

import etcd_api
from cluster import ROOT, free_ports, wait_for
from etcd_api import EtcdCluster, etcdctl
from gateway import Gateway
from test_admin import get, schema_of
from test_audit import Stream
from test_grpc import Stub, cluster_pb, index_pb, kv, migration
from test_programs import connect

# No request names the key KEY, so only a leak can bring it into an answer.
KEY, VALUE, SECRET = "foreign:MARKEDKEY", "MARKEDVALUE", "MARKEDSECRET"
LIMITED = {"shop": "~shop:* +@all -@dangerous", "watcher": "~shop:* +@all -@dangerous -@write +info +config|get",
           "idle": "~* +@all -@read -@write -@dangerous -@scripting"}
DESCRIBES = "~* +@all -@dangerous +info +config|get +acl|dryrun"


def marks_in(text, marks=(KEY, VALUE, SECRET)):
    """Also finds a mark in Base64, at any offset."""
    def spellings(mark):
        return [mark] + [base64.b64encode(mark[skip:].encode()).decode()[:-4] for skip in range(3)]
    return [mark for mark in marks if any(each in text for each in spellings(mark))]


def basic(user):
    return "Basic " + base64.b64encode(f"{user}:any".encode()).decode()


def ask(port, method, path, body=b"", **headers):
    """Returns the status and the body; of a stream, its beginning."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=1 if re.search("watch|observe", path) else 60)
    status, text = 0, b""
    with contextlib.closing(connection), contextlib.suppress(TimeoutError):
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        status = answer.status
        while len(text) < 1 << 22 and (piece := answer.read1()):
            text += piece
            if "watch" in path and b"complete" in text:
                break
    return status, text.decode(errors="replace")


def routes_of(server, key):
    """Yields a name, a method, a target and a body for each route."""
    for path, methods in get(server, "/openapi.json")["paths"].items():
        for method, operation in methods.items():
            known = {"key": key, "name": "mail", "ttl": "9000000", "seconds": "1", "snapshot": "yes", "node": "n1",
                     "store": "default"}
            query = [f"{each['name']}={known[each['name']]}" for each in operation.get("parameters", [])
                     if each["in"] == "query" and each["name"] in known and (path, each["name"]) != ("/watch", "key")]
            target = re.sub(r"\{(\w+)\}", lambda found, known=known: known.get(found[1], "1"), path)
            body = b"taken" if method == "put" else b""
            if "application/json" in operation.get("requestBody", {}).get("content", {}):
                schema = schema_of(operation["requestBody"])
                examples = {"integer": 7, "boolean": False, "string": "x", "array": []}
                fields = {name: examples[schema["properties"][name]["type"]] for name in schema.get("required", [])}
                body = json.dumps(["HSET", key, "mail", "taken"] if path == "/command" else fields).encode()
            yield f"{method} {path}", method.upper(), target + "?" * bool(query) + "&".join(query), body


def filled(message, key, shape, depth=0):
    """Sets the fields of a request by their names. The shape says which kinds of fields are set besides."""
    texts = {"key": key, "keys": key, "value": "taken", "name": "mail", "store": "default", "node": "n1"}
    for field in message.DESCRIPTOR.fields:
        is_list, value = field.label == FieldDescriptor.LABEL_REPEATED, None
        if field.name in ("session", "condition", "consistency") or field.containing_oneof and message.WhichOneof(
                field.containing_oneof.name):
            continue
        if field.message_type:
            is_map = field.message_type.GetOptions().map_entry
            if depth < 2 and not is_map and (field.name != "fields" or "hash" in shape):
                part = getattr(message, field.name)
                filled(part.add() if is_list else part, key, shape, depth + 1)
        elif field.name == "words":
            message.words.extend([b"HSET", key.encode(), b"mail", b"taken"])
        elif field.name in texts and field.type in (FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_BYTES):
            value = texts[field.name].encode() if field.type == FieldDescriptor.TYPE_BYTES else texts[field.name]
        elif field.name == "type" and "hash" in shape:
            value = "hash"
        elif field.type == FieldDescriptor.TYPE_BOOL and "flags" in shape:
            value = True
        elif field.type == FieldDescriptor.TYPE_UINT32 and "numbers" in shape:
            value = 1
        if value is not None:
            getattr(message, field.name).append(value) if is_list else setattr(message, field.name, value)
    return message


def methods_of(key):
    """Yields the path and the messages of calls, several for each gRPC method."""
    for module in (kv, cluster_pb, migration, index_pb):
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                kind = method.input_type._concrete_class
                shapes = [[""], ["flags"]]
                if method.name == "BatchSet":
                    shapes = [[f"{first} {form}", f"{second} {form}"] for form in ("", "hash")
                              for first, second in itertools.product(("flags", "numbers"), repeat=2)]
                for shape in shapes:
                    yield f"/{service.full_name}/{method.name}", [filled(kind(), key, each) for each in shape]


def call(stub, path, messages):
    """Returns the code and all bytes of the answer, as text."""
    method = stub.channel.stream_stream(path, lambda message: message.SerializeToString())
    text = b""
    try:
        for piece in method(iter(messages), timeout=0.5 if "Watch" in path else 60, metadata=stub.metadata):
            text += piece
    except grpc.RpcError as error:
        return error.code(), (text + (error.details() or "").encode()).decode(errors="replace")
    return grpc.StatusCode.OK, text.decode(errors="replace")


@contextlib.contextmanager
def marked():
    """Yields a cluster with marks in its data, its slow requests, its log and its settings."""
    collector = f"http://127.0.0.1:{free_ports(1)[0]}/{SECRET}?token={SECRET}"
    cluster = EtcdCluster(1, flags=["--log-level", "debug", "--slowlog-log-slower-than", "0", "--slowlog-max-len",
                                    "10000", "--trace-collector", collector])
    stream = Stream(cluster.dir / "audit.json")
    cluster.flags += ["--audit-file", str(stream.path)]
    with cluster:
        admin = connect(cluster.nodes[0])
        admin.execute_command("FT.CREATE mail PREFIX 2 foreign: shop: SCHEMA mail TAG UNIQUE")
        admin.mset({KEY: VALUE, "foreign:string": VALUE})
        admin.hset("foreign:hash", mapping={"mail": "taken", "other": VALUE})
        admin.eval("redis.log(redis.LOG_WARNING, redis.call('get', KEYS[1]))", 1, KEY)
        admin.execute_command("ACL", "SETUSER", "boss", "on", ">" + SECRET, "~*", "+@all")
        cluster.client().put(key=KEY.encode(), value=VALUE.encode())
        yield cluster, admin, stream


def add_user(admin, name, rules):
    admin.execute_command("ACL", "SETUSER", name, "on", "nopass", *rules.split())


def walk(servers, user, key):
    """Yields the name and the answer of every call."""
    for server in servers:
        for name, *request in routes_of(server, key):
            yield name, ask(server.http, *request, Authorization=basic(user))[1]
    stub = Stub(servers[0], basic(user))
    for path, messages in methods_of(key):
        yield path, call(stub, path, messages)[1]


def test_limited_users_learn_and_change_nothing_foreign():
    with marked() as (cluster, admin, _), Gateway(cluster) as gateway:
        for name, rules in LIMITED.items():
            add_user(admin, name, rules)

        def state():
            return ({key: admin.dump(key) for key in admin.keys("foreign:*")}, admin.ttl("foreign:string"),
                    admin.acl_list(), admin.execute_command("FT._LIST"),
                    get(cluster.nodes[0], "/cluster")["config_num"])
        before, answers = state(), {}
        for user, key in itertools.product(LIMITED, ("foreign:string", "foreign:hash")):
            for name, text in walk([cluster.nodes[0], gateway], user, key):
                answers[user, name] = answers.get((user, name), []) + marks_in(text)
        assert not {each: marks for each, marks in answers.items() if marks} and len(answers) > 300
        assert state() == before


def test_a_value_is_shown_only_by_the_right_to_its_own_command():
    with marked() as (cluster, admin, _):
        stub = Stub(cluster.nodes[0], basic("indirect"))
        add_user(admin, "indirect", "~* +getrange +getex +exists")
        key = b"foreign:string"
        calls = {"Get": kv.GetRequest(key=key), "BatchGet": kv.BatchGetRequest(keys=[key]),
                 "Txn": kv.TxnRequest(then=[{"get": {"key": key}}])}
        for name, request in calls.items():
            assert call(stub, "/fluxkv.v1.KV/" + name, [request])[0] == grpc.StatusCode.PERMISSION_DENIED, name
        admin.delete(KEY, key)
        for rules, shows in (("+flux.scan", False), ("+dump", True)):
            add_user(admin, "indirect", rules)
            scan = migration.DESCRIPTOR.services_by_name["Migration"].methods_by_name["Scan"].input_type._concrete_class
            assert (VALUE in call(stub, "/fluxkv.v1.Migration/Scan", [scan(hash_end=16383)])[1]) == shows


def test_searches_keep_to_the_rate_of_their_keyspace_at_every_door():
    with marked() as (cluster, _, _), Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        cluster.ctl("quota", "set", "default", "--rate", "50")
        stub, relayed = Stub(node), connect(gateway)
        doors = {"HTTP": lambda: ask(node.http, "GET", "/search/mail")[0] == 200,
                 "gRPC": lambda: call(stub, "/fluxkv.v1.Index/Search", [index_pb.SearchRequest(name="mail")])[1],
                 "gateway": lambda: relayed.execute_command("FT.SEARCH mail *")}

        def is_slow(search):
            began = time.monotonic()
            return all(search() for _ in range(100)) and time.monotonic() - began > 1
        for name, search in doors.items():
            wait_for(f"the rate at {name}", lambda search=search: is_slow(search), 5)


def test_no_call_passes_a_unique_field_or_a_full_quota():
    with marked() as (cluster, admin, _):
        node = cluster.nodes[0]
        add_user(admin, "writer", "~shop:* +@all -@admin")
        for name, _ in walk([node], "writer", "shop:new"):
            assert admin.type("shop:new") != b"hash" or admin.hget("shop:new", "mail") != b"taken", name
            admin.delete("shop:new")
        admin.execute_command("FT.CREATE documents ON JSON PREFIX 1 document: SCHEMA $.mail AS mail TAG UNIQUE")
        pieces = [kv.KeyValue(key=b"document:1", value=b'{"mail":', has_more=True),
                  kv.KeyValue(key=b"document:1", value=b'"a"}', piece=1)]
        assert "unique index" in call(Stub(node), "/fluxkv.v1.Migration/BatchSet", pieces)[1]
        admin.set("ballast", "x" * 70_000)
        cluster.ctl("quota", "set", "default", "--bytes", "64KiB")
        wait_for("a full quota", lambda: ask(node.http, "PUT", "/kv/ballast", b"x" * 70_000)[0] != 204 and
                 ask(node.http, "PUT", "/kv/probe", b"x")[0] != 204)
        for name, _ in walk([node], "writer", "shop:new"):
            assert not admin.exists("shop:new"), name


def test_what_needs_a_dangerous_right_or_exports_leaves_a_line():
    with marked() as (cluster, admin, stream):
        node, users, expected = cluster.nodes[0], (f"admin{number}" for number in itertools.count()), {}
        add_user(admin, "describer", DESCRIBES)
        for name, *request in routes_of(node, "foreign:string"):
            if ask(node.http, *request, Authorization=basic("describer"))[0] == 403:
                add_user(admin, user := next(users), "~* +@all")
                if ask(node.http, *request, Authorization=basic(user))[0] != 400:
                    expected[user] = name
        describer = Stub(node, basic("describer"))
        for path, messages in methods_of("foreign:string"):
            if "Migration" in path or call(describer, path, messages)[0] == grpc.StatusCode.PERMISSION_DENIED:
                add_user(admin, user := next(users), "~* +@all")
                if call(Stub(node, basic(user)), path, messages)[0] != grpc.StatusCode.INVALID_ARGUMENT:
                    expected[user] = path
        admin.flushall()
        stream.find("FLUSHALL")
        recorded = {line["user"] for line in stream.lines()}
        assert not {name for user, name in expected.items() if user not in recorded} and len(expected) > 40


def etcd_routes():
    sources = "".join(path.read_text() for path in (ROOT / "src/server/etcd").glob("*_methods.cc"))
    return re.findall(r'"/[\w.]+/\w+",\s+"([\w/-]+)"', sources)


def test_etcd_shows_a_limited_user_nothing_and_records_what_root_does():
    only_read = {"maintenance/hash", "maintenance/hashkv", "auth/user/get", "auth/user/list", "auth/role/get",
                 "auth/role/list"}
    for_all = ("lease/", "cluster/", "auth/status", "auth/authenticate", "maintenance/status", "maintenance/alarm")
    with marked() as (cluster, _, stream):
        port = cluster.nodes[0].etcd
        for words in (f"user add root:{SECRET}", "user grant-role root root", "user add clerk:any", "auth enable"):
            etcdctl(port, *words.split())
        stream.find("etcd user add", details="root", door="etcd", outcome="ok", address="127.0.0.1:")
        root, clerk = (cluster.client().authenticate(name=name, password=password).token
                       for name, password in (("root", SECRET), ("clerk", "any")))
        of_keys = json.dumps({"key": "AA==", "range_end": "AA==",
                              "create_request": {"key": "AA==", "range_end": "AA==", "start_revision": 1}})
        for route in sorted(etcd_routes(), key=lambda each: each == "auth/disable"):
            is_of_keys = route.startswith(("kv/", "watch", "lock/", "election/")) and route != "kv/compaction"
            body = of_keys if is_of_keys else '{"name": "x", "user": "x", "role": "x"}'
            status, text = ask(port, "POST", "/v3/" + route, body, Authorization=clerk)
            assert not marks_in(text), (route, text)
            assert status == 403 or is_of_keys or route.startswith(for_all), route
            if status == 403 and not is_of_keys and route not in only_read:
                count = sum(line["user"] == "root" for line in stream.lines())
                ask(port, "POST", "/v3/" + route, body, Authorization=root)
                wait_for(f"a line of {route}",
                         lambda n=count: sum(each["user"] == "root" for each in stream.lines()) > n)
        assert len(etcd_routes()) > 45
        stream.find("etcd auth disable", user="root", outcome="ok")
        stream.find("etcd snapshot save", user="clerk", outcome="denied")
        stream.find("etcd kv/range", user="clerk", outcome="denied")
        etcdctl(port, "del", KEY[:-1], "--prefix")
        stream.find("etcd del", details="a range of keys", outcome="ok")
        etcdctl(port, "del", "", "--prefix")
        stream.find("etcd del", details="all keys", outcome="ok")
        assert not marks_in(stream.path.read_text())


def test_wrong_passwords_at_the_door_of_etcd_are_counted_and_delayed():
    with marked() as (cluster, _, stream):
        for words in ("user add root:right", "user grant-role root root", "auth enable"):
            etcdctl(cluster.nodes[0].etcd, *words.split())
        assert cluster.client().authenticate(name="root", password="right").token
        began = time.monotonic()
        for name in ["root"] * 9 + [SECRET]:
            refusal = etcd_api.refusal(cluster.client().authenticate, name=name, password=SECRET)
            assert "authentication failed" in refusal[1]
        assert time.monotonic() - began > 0.7 and cluster.metric_sum("fluxkv_failed_logins_total") == 10
        stream.find("login", user="root", door="etcd", outcome="denied")
        stream.find("login", user="(no such user)", door="etcd")
        assert cluster.client().authenticate(name="root", password="right").token


def test_no_log_bundle_or_setting_has_a_value_or_a_secret():
    with marked() as (cluster, admin, stream):
        node = cluster.nodes[0]
        cluster.ctl("debug", "bundle", str(cluster.dir / "bundle"))
        texts = {path.name: path.read_text() for path in (stream.path, *(cluster.dir / "bundle").iterdir())}
        texts |= {path: ask(node.http, "GET", path)[1] for path in ("/debug/settings", "/debug/log", "/debug/slow")}
        texts["CONFIG GET"] = str(admin.config_get("*"))
        assert not {name: found for name, text in texts.items() if (found := marks_in(text, (VALUE, SECRET)))}
        assert "a script says: " + VALUE in node.log.read_text() and SECRET not in node.log.read_text()


def test_a_session_serves_only_its_user():
    with marked() as (cluster, admin, _), Gateway(cluster) as gateway:
        node = cluster.nodes[0]
        add_user(admin, "owner", "~* +@all")
        add_user(admin, "shop", LIMITED["shop"])
        for owner, thief in (("owner", "shop"), ("default", "shop"), ("owner", "default")):
            session = json.loads(ask(node.http, "POST", "/session", Authorization=basic(owner))[1])["session"]

            def send(server, user, key, session=session):
                return ask(server.http, "POST", "/command", json.dumps(["GETSET", key, owner]),  # noqa: B023
                           Authorization=basic(user), Flux_Session=f"{session}:1")
            admin.set("foreign:string", VALUE)
            assert VALUE in send(node, owner, "foreign:string")[1]
            for server in (node, gateway):
                assert "session_expired" in send(server, thief, "shop:own")[1]
                ask(server.http, "DELETE", f"/session/{session}", Authorization=basic(thief))
            request = kv.ExecuteRequest(words=[b"GETSET", b"shop:own", b"x"],
                                        session={"id": int(session), "sequence": 1})
            assert VALUE not in call(Stub(node, basic(thief)), "/fluxkv.v1.KV/Execute", [request])[1]
            assert all(VALUE in send(server, owner, "foreign:string")[1] for server in (node, gateway))
