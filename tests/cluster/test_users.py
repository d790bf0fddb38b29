"""Goal: who may do what is decided by the users of the cluster, with the rules and answers of Redis, on every door and every
node."""
import base64
import contextlib
import pathlib
import re
import socket
import subprocess
import tempfile
import time
import urllib.request

import redis

from cluster import BIN, Cluster, free_ports, wait_for
from system_redis import IS_NEWER

KEYS = ["app:1", "cfg:1", "other"]

# The replies of both servers must be equal.
ANSWERS = r"""
ACL WHOAMI
ACL WHOAMI x
ACL USERS
ACL LIST
ACL CAT
ACL CAT nosuch
ACL FOO
ACL GETUSER
ACL GETUSER nobody
ACL SETUSER
ACL SETUSER alice on >secret ~app:* %R~cfg:* +@all -@dangerous -set +config|get (~log:* +append)
ACL SETUSER alice >x '~a b'
ACL SETUSER bob +nosuch
ACL SETUSER bob +@nosuch
ACL SETUSER bob &chan %X~a
ACL SETUSER 'a b' on
ACL SETUSER bob <nopw
ACL SETUSER bob #123
ACL SETUSER bob '(~x' +get
ACL SETUSER bob allkeys ~foo
ACL SETUSER bob allchannels &foo
ACL SETUSER bob +client|list|x
ACL SETUSER bob +select|
ACL USERS
ACL SETUSER bob ON nopass %RW~x %r~y %R~x &c +@all
ACL LIST
ACL GETUSER bob
ACL DELUSER bob nobody
ACL DELUSER default
ACL DRYRUN nobody GET x
ACL DRYRUN alice NOSUCH
ACL DRYRUN alice GET
ACL DRYRUN alice CONFIG GET x
ACL DRYRUN alice CONFIG SET x y
ACL GENPASS 5000
ACL GENPASS 0
ACL GENPASS x
ACL LOAD
ACL SAVE
ACL LOG x
ACL LOG RESET
AUTH nobody x
AUTH alice bad
AUTH onlypass
AUTH a b c
HELLO 3 AUTH alice bad
AUTH alice secret
ACL WHOAMI
GET other
SET cfg:a 1
APPEND log:a 1
APPEND other 1
FLUSHALL
CONFIG GET maxmemory-policy
CONFIG SET x y
MGET app:1 other
RESET
ACL WHOAMI
ACL SETUSER default on resetpass >p
RESET
PING
HELLO 3
GET a
AUTH bad
AUTH p
PING
"""

CATEGORIES_OF_MODULES = (b"json", b"search", b"bloom")
NOT_IN_REDIS_7_0 = (b"flux.", b"hgetdel", b"hgetex", b"hsetex", b"hexpire", b"hpexpire", b"hpersist", b"httl", b"hpttl",
                    b"delex", b"delifeq", b"digest", b"msetex", b"waitaof", b"xackdel", b"xdelex", b"ft.", b"json.",
                    b"bf.", b"increx", b"xidmprecord", b"xnack",
                    b"sentinel", b"commandlog", b"xcfgset", b"client|capa", b"client|no-touch", b"client|scope",
                    b"client|setinfo", b"script|show")

# A way to call each command of FluxKV that has keys.
CALLS = ["APPEND {0} x", "COPY {0} {1}", "DECR {0}", "DECRBY {0} 1", "DEL {0} {1}", "EXISTS {0} {1}", "EXPIRE {0} 9",
         "EXPIREAT {0} 9", "EXPIRETIME {0}", "GET {0}", "GETDEL {0}", "GETEX {0}", "GETRANGE {0} 0 1", "GETSET {0} x",
         "INCR {0}", "INCRBY {0} 1", "INCRBYFLOAT {0} 1", "MGET {0} {1}", "MSET {0} x {1} x", "MSETNX {0} x {1} x",
         "PERSIST {0}", "PEXPIRE {0} 9", "PEXPIREAT {0} 9", "PEXPIRETIME {0}", "PSETEX {0} 9 x", "PTTL {0}",
         "RENAME {0} {1}", "RENAMENX {0} {1}", "SET {0} x", "SET {0} x GET", "SETEX {0} 9 x", "SETNX {0} x",
         "SETRANGE {0} 0 x", "STRLEN {0}", "SUBSTR {0} 0 1", "TOUCH {0}", "TTL {0}", "TYPE {0}", "UNLINK {0}"]


def reply(connection, words):
    """Returns the raw answer, errors as text."""
    connection.send_command(*words)
    try:
        return connection.read_response(disable_decoding=True)
    except redis.RedisError as error:
        return f"{type(error).__name__}: {error}"


def connect(port, user=None, password=None):
    return redis.Redis(port=port, username=user, password=password, socket_timeout=5)


def refused(port, user, password):
    """Whether a new connection of the user is refused."""
    try:
        with connect(port, user, password) as client:
            client.get("app:1")
        return False
    except (redis.AuthenticationError, redis.ResponseError) as error:
        assert "Authentication required" in str(error) or "WRONGPASS" in str(error), error
        return True


def ask_http(port, path, user="", password="", method="GET", token=""):
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", method=method)
    if token:
        request.add_header("Authorization", f"Bearer {token}")
    elif user:
        request.add_header("Authorization", "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode())
    try:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # no proxy for this machine
        with direct.open(request, timeout=5) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_answers_are_those_of_redis():
    with tempfile.TemporaryDirectory() as folder, Cluster(1) as cluster:
        port = free_ports(1)[0]
        server = subprocess.Popen(["redis-server", "--port", str(port), "--save", "", "--dir", folder],
                                  stdout=subprocess.DEVNULL)
        try:
            wait_for("redis-server", lambda: subprocess.run(["redis-cli", "-p", str(port), "ping"],
                                                            capture_output=True).stdout == b"PONG\n")
            ours = redis.Connection(port=cluster.nodes[0].resp)
            theirs = redis.Connection(port=port)
            for each in (ours, theirs):
                each.lib_name = each.lib_version = None  # or a newer redis-py sends them, and fails without a login
            compare_permissions(ours, theirs)
            for line in ANSWERS.strip().split("\n"):
                words = [word.strip("'") for word in split_quoted(line)]
                mine, wanted = reply(ours, words), as_in_7_0(reply(theirs, words))
                assert normal(mine) == normal(wanted), f"{line}\n fluxkv: {mine}\n redis:  {wanted}"
        finally:
            server.kill()
            server.wait()


def split_quoted(line):
    words = []
    for i, part in enumerate(line.split("'")):
        words += [part] if i % 2 else part.split()
    return words


def normal(answer):
    """Redis 7.0 describes commands anew in ACL LIST, and hashes passwords with SHA-256: these parts are left out."""
    if isinstance(answer, list):
        return [normal(each) for each in answer if each not in CATEGORIES_OF_MODULES]
    if isinstance(answer, bytes) and answer.startswith(b"user "):
        return b" ".join(w for w in answer.split() if not w.startswith((b"#", b"+", b"-", b"(")) and not w.endswith(b")"))
    return answer


def as_in_7_0(answer):
    """Later releases of Redis word their refusals differently, and show a flag that 7.0 shows only if it was set."""
    if not IS_NEWER:
        return answer
    if isinstance(answer, list):
        return [as_in_7_0(each) for each in answer if each != b"sanitize-payload"]
    if isinstance(answer, bytes):
        return re.sub(rb"^User \w+ has no", b"This user has no", answer).replace(b" sanitize-payload", b"")
    if isinstance(answer, str):
        return re.sub(r"User \w+ has no", "this user has no", answer).replace("HELLO <proto> ", "HELLO ").replace(
            "No permissions to access a key", "this user has no permissions to access one of the keys used as arguments")
    return answer


def commands_of_7_0(category, names):
    added = (b"cluster|myshardid", *([b"wait"] * (category == b"blocking")))
    return {name for name in names if not (IS_NEWER and (name in added or name.startswith(NOT_IN_REDIS_7_0)))}


def compare_permissions(ours, theirs):
    """The generated table of commands is that of the redis-server: categories, and what commands do with keys."""
    for category in reply(theirs, ["ACL", "CAT"]):
        mine = {name for name in reply(ours, ["ACL", "CAT", category]) if not name.startswith(NOT_IN_REDIS_7_0)}
        assert mine == commands_of_7_0(category, reply(theirs, ["ACL", "CAT", category])), category
    for rules in (["%R~a", "%W~b"], ["%W~a", "%R~b"], ["~a"], ["%R~a", "%R~b"], ["%W~*"]):
        for connection in (ours, theirs):
            assert reply(connection, ["ACL", "SETUSER", "probe", "reset", "on", "+@all", *rules]) == b"OK"
        for call in CALLS:
            words = ["ACL", "DRYRUN", "probe", *call.format("a", "b").split()]
            assert reply(ours, words) == as_in_7_0(reply(theirs, words)), (rules, call)
    for connection in (ours, theirs):
        assert reply(connection, ["ACL", "DELUSER", "probe"]) == 1


def test_a_revoked_user_is_out_on_all_nodes():
    with Cluster(3) as cluster:
        first, second, third = cluster.nodes
        root = connect(first.resp)
        for name in ("alice", "bob"):
            root.execute_command("ACL", "SETUSER", name, "on", f">{name}", "~app:*", "+@read", "+@write")
        wait_for("users everywhere", lambda: not any(refused(n.resp, "bob", "bob") for n in cluster.nodes))
        open_clients = [connect(node.resp, "alice", "alice") for node in cluster.nodes]
        for client in open_clients:
            client.set("app:1", "x")
        root.execute_command("ACL", "SETUSER", "alice", "off")
        for node, client in zip(cluster.nodes, open_clients):
            # A scenario of the simulator bounds this wait. The next request after it must be refused.
            wait_for("the change", lambda: any("alice off" in line for line in connect(node.resp).acl_list()))
            try:
                client.get("app:1")
            except redis.AuthenticationError:
                continue
            raise AssertionError(f"{node.name} still serves the user")
        assert all(refused(node.resp, "alice", "alice") for node in cluster.nodes)

        # A node that was away learns of it before a second has passed.
        third.kill()
        root.execute_command("ACL", "DELUSER", "bob")
        third.start()
        wait_for("refusal", lambda: third.ready() and refused(third.resp, "bob", "bob"), 20)
        time_ready = time.monotonic()
        while time.monotonic() < time_ready + 1:
            assert refused(third.resp, "bob", "bob")


def test_every_door_asks_who_it_is_and_tells_no_secret():
    with tempfile.TemporaryDirectory() as folder:
        secret = pathlib.Path(folder) / "password"
        secret.write_text("first-secret\n")
        with Cluster(3, flags=["--password-file", str(secret), "--log-level", "debug"]) as cluster:
            node = cluster.nodes[0]
            assert refused(node.resp, None, None) and refused(node.resp, "default", "wrong")
            root = connect(node.resp, "default", "first-secret")
            token = root.acl_genpass()
            root.execute_command("ACL", "SETUSER", "reader", "on", ">second-secret", "~*", "+@read", "+info", "+flux.scan")
            root.execute_command("ACL", "SETUSER", "robot", "on", "#" + __import__("hashlib").sha256(token.encode()).hexdigest(),
                                 "as:reader")
            root.set("a", "1")
            hashes = [w[1:] for line in root.execute_command("ACL", "LIST") for w in str(line).split() if w.startswith("#")]
            assert len(hashes) == 3, hashes

            status = [ask_http(node.http, "/status", *login)[0]
                      for login in ((), ("default", "first-secret"), ("reader", "bad"), ("reader", "second-secret"))]
            assert status == [401, 200, 401, 200], status
            assert ask_http(node.http, "/kv/a", token=token) == (200, "1")
            assert ask_http(node.http, "/kv/a", token=token[:-1])[0] == 401
            assert ask_http(node.http, "/kv/a", "reader", "second-secret", "DELETE")[0] == 403

            ctl = [str(BIN / "fluxctl"), "--endpoints", f"127.0.0.1:{node.http}"]
            def run(arguments, password, user="default"):
                return subprocess.run([*ctl, *arguments], capture_output=True, text=True, timeout=60,
                                      env={"FLUXCTL_USER": user, "FLUXCTL_PASSWORD": password})
            assert "wants a user and a password" in run(["status"], "").stderr
            assert "wrong" in run(["status"], "bad").stderr
            for works in (["status"], ["get", "a"], ["put", "a", "2"], ["shard", "list"],
                          ["bench", "--quiet", "--requests", "1000", "--key-space", "100"],
                          ["verify", "--seconds", "1", "--quiet"], ["verify", "--wire", "--seconds", "1", "--quiet"]):
                done = run(works, "first-secret")
                assert done.returncode == 0, (works, done.stderr)
            assert run(["keyspace", "create", "k"], "second-secret", "reader").returncode != 0
            assert run(["verify", "--wire", "--seconds", "1", "--quiet", "--timeout", "1"], "bad").returncode != 0

            # All nodes come back without a leader at first: even then nobody gets in without the password.
            for each in cluster.nodes:
                each.kill()
            node.start()
            wait_for("an answer", lambda: ask_http_quietly(node.http))
            assert refused(node.resp, None, None)
            assert ask_http(node.http, "/status")[0] == 401
            assert ask_http(node.http, "/status", "reader", "second-secret")[0] == 200
            for each in cluster.nodes[1:]:
                each.start()
            cluster.wait_ready()

            root = connect(node.resp, "default", "first-secret")
            shown = [str(root.execute_command("INFO", "everything")), str(root.execute_command("CLIENT", "LIST"))]
            shown += [ask_http(node.http, path, "default", "first-secret")[1]
                      for path in ("/status", "/cluster", "/metrics", "/openapi.json")]
            shown += [n.log.read_text(errors="replace") for n in cluster.nodes]
            assert any("audit: 'default' from 127.0.0.1" in text for text in shown)
            for text in shown:
                for word in [*hashes, token, "first-secret", "second-secret"]:
                    assert word not in text and word[-64:] not in text


def ask_http_quietly(port):
    try:
        return ask_http(port, "/livez")[0] == 200
    except OSError:
        return False


def test_a_login_at_the_first_start_holds():
    cluster = Cluster(3)
    (cluster.dir / "password").write_text("secret\n")
    cluster.flags = ["--password-file", str(cluster.dir / "password")]
    first, *others = cluster.nodes

    def connect():
        with contextlib.suppress(ConnectionRefusedError):
            return socket.create_connection(("127.0.0.1", first.resp), 10)

    with contextlib.ExitStack() as stack:
        stack.push(cluster)
        first.start()
        early = stack.enter_context(wait_for("the port", connect))
        early.sendall(b"AUTH secret\r\n")
        for node in others:
            node.start()
        assert early.recv(100) == b"+OK\r\n"
        cluster.wait_ready()
        early.sendall(b"SET k v\r\n")
        assert early.recv(100) == b"+OK\r\n"


def test_a_node_that_others_can_reach_needs_protection():
    with tempfile.TemporaryDirectory() as folder:
        ports = free_ports(3)
        for door in ("resp", "http", "peer"):
            flags = [f"--listen-{name}={'127.0.0.2' if name != door else '0.0.0.0'}:{port}"
                     for name, port in zip(("resp", "http", "peer"), ports)]
            done = subprocess.run([str(BIN / "fluxkv"), "server", "--data-dir", folder + "/d", *flags,
                                   f"--advertise-{door}", "127.0.0.1:9"], capture_output=True, text=True, timeout=10)
            assert done.returncode == 2 and "--password-file" in done.stderr and "--insecure" in done.stderr, done
        done = subprocess.run([str(BIN / "fluxkv"), "server", "--data-dir", folder + "/d", "--password-file", "/nowhere"],
                              capture_output=True, text=True, timeout=10)
        assert done.returncode == 1 and "--password-file" in done.stderr, done


for quick in (test_answers_are_those_of_redis, test_a_node_that_others_can_reach_needs_protection):
    quick.quick = True
