"""Goal: connections behave as clients of Redis expect, whatever they send and however slowly."""
import socket

import redis

from cluster import Cluster, http, wait_for


def bulk(*words):
    """Returns a request as clients send it."""
    parts = [w if isinstance(w, bytes) else str(w).encode() for w in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts)


def connect(node):
    return socket.create_connection(("127.0.0.1", node.resp), timeout=20)


def read(connection, size):
    out = b""
    while len(out) < size:
        data = connection.recv(size - len(out))
        assert data, f"the connection was closed after {out[-100:]}"
        out += data
    return out


def read_all(connection):
    """Reads until the server closes the connection."""
    out = b""
    while data := connection.recv(65536):
        out += data
    return out


def syncs(node):
    for line in http("GET", node.http, "/metrics")[1].splitlines():
        if line.startswith("fluxkv_wal_syncs_total "):
            return int(float(line.split()[1]))
    raise AssertionError("there is no count of syncs")


def test_reads_and_writes_in_turn_share_syncs():
    """All requests of a program in node.js go through one connection, so its reads and writes alternate."""
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        pairs = 1000
        before = syncs(node)
        with connect(node) as connection:
            for i in range(pairs):
                connection.sendall(bulk("SET", f"a{i}", i) + bulk("GET", f"a{i}" if i % 2 else f"b{i}"))
            expected = b"".join(b"+OK\r\n" + (b"$%d\r\n%d\r\n" % (len(str(i)), i) if i % 2 else b"$-1\r\n")
                                for i in range(pairs))
            replies = read(connection, len(expected))
        assert replies == expected, replies[:200]
        used = syncs(node) - before
        assert used < pairs / 2, f"{used} syncs for {pairs} pairs"
        print(f"   {used} syncs for {pairs} pairs of SET and GET")


def test_a_web_page_cannot_write():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        body = b"SET stolen 1\r\n"
        for head in (b"POST / HTTP/1.1\r\nHost: localhost\r\n", b"PUT / HTTP/1.1\r\nhost: localhost\r\n"):
            with connect(node) as connection:
                connection.sendall(head + b"Content-Length: %d\r\n\r\n" % len(body) + body)
                assert b"+OK" not in read_all(connection)
        assert redis.Redis(port=node.resp).exists("stolen") == 0
        wait_for("a warning", lambda: "HTTP request to the RESP door" in node.log.read_text())


def test_a_client_that_ends_its_input_gets_its_replies():
    with Cluster(3) as cluster:
        for node in cluster.nodes:
            with connect(node) as connection:
                connection.sendall(bulk("SET", "k", 1) + bulk("TTL", "k") + bulk("INCR", "k") + bulk("INFO", "cpu"))
                connection.shutdown(socket.SHUT_WR)
                replies = read_all(connection)
            assert replies.startswith(b"+OK\r\n:-1\r\n:2\r\n$") and b"used_cpu_user:" in replies, replies


def test_a_slow_request_costs_little():
    """The last bytes of a request arrive one by one. They must not cost more after a long beginning: the server's CPU
    time is compared with that for a short one."""
    # Under ThreadSanitizer the deletion over several groups, which is not measured, takes seconds.
    with Cluster(1, flags=["--workers", "1", "--request-timeout", "60s"]) as cluster:
        node = cluster.nodes[0]
        pieces = 3000

        def cpu():
            fields = open(f"/proc/{node.process.pid}/stat", encoding="ascii").read().rsplit(") ", 1)[1].split()
            return int(fields[11]) + int(fields[12])

        def answered():
            with connect(node) as other:
                other.sendall(bulk("PING"))
                assert other.recv(100) == b"+PONG\r\n"

        def cost(keys):
            with connect(node) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                request = bulk("DEL", *[b"k%06d" % i for i in range(keys)])
                connection.sendall(request[:-pieces])
                answered()
                before = cpu()
                for i in range(pieces, 1, -1):
                    connection.sendall(request[-i:len(request) - i + 1])
                    if i % 10 == 0:
                        answered()  # so that the server reads the pieces one by one
                answered()
                spent = cpu() - before  # without the deletions
                connection.sendall(request[-1:])
                reply = connection.recv(200)
                assert reply == b":0\r\n", reply
                return spent

        short, long = cost(300), cost(60_000)
        print(f"   {short / 100:.2f} and {long / 100:.2f} s of CPU time for {pieces} bytes that arrive slowly")
        assert long < 4 * short + 20, (short, long)


def test_a_slow_client_gets_all_replies_before_its_connection_closes():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        size, times = 4 << 20, 4
        redis.Redis(port=node.resp).set("k", bytes(size))
        one = len(b"$%d\r\n\r\n" % size) + size
        for end in ("QUIT", "half-close"):
            with socket.socket() as connection:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
                connection.settimeout(20)
                connection.connect(("127.0.0.1", node.resp))
                connection.sendall(bulk("GET", "k") * times + (bulk("QUIT") if end == "QUIT" else b""))
                if end == "half-close":
                    connection.shutdown(socket.SHUT_WR)
                got = 0
                while data := connection.recv(8192):
                    got += len(data)
                assert got == one * times + (len(b"+OK\r\n") if end == "QUIT" else 0), (end, got)


def test_numbered_databases_exist():
    with Cluster(3) as cluster:
        nodes = cluster.nodes
        with connect(nodes[0]) as connection:
            connection.sendall(bulk("SELECT", 1) + bulk("SET", "k", "one") + bulk("SELECT", 0) + bulk("GET", "k"))
            expected = b"+OK\r\n+OK\r\n+OK\r\n$-1\r\n"
            assert read(connection, len(expected)) == expected
        for database in range(16):
            client = redis.Redis(port=nodes[database % 3].resp, db=database)
            assert client.get("k") == (b"one" if database == 1 else None)
        assert redis.Redis(port=nodes[0].resp).config_get("databases") == {"databases": "16"}


def test_any_node_continues_a_scan():
    with Cluster(3) as cluster:
        clients = [redis.Redis(port=node.resp, decode_responses=True) for node in cluster.nodes]
        keys = {f"k{i}" for i in range(2000)} | {f"{{tag}}{i}" for i in range(500)}
        clients[0].mset({key: 1 for key in keys})
        seen, cursor, pages = [], 0, 0
        while pages == 0 or cursor != 0:
            cursor, page = clients[pages % 3].scan(cursor, count=50)
            assert cursor < 2**53
            seen += page
            pages += 1
            assert pages < 500, "the scan does not end"
        assert sorted(seen) == sorted(keys)
        clients[0].flushall()
        clients[0].mset({f"few{i}": 1 for i in range(5)})
        cursor, page = clients[1].scan(0)
        assert cursor == 0 and len(page) == 5, (cursor, page)


def test_masters_answer_for_their_own_slots():
    with Cluster(3, flags=["--resp-cluster", "yes"]) as cluster:
        client = redis.RedisCluster(host="127.0.0.1", port=cluster.nodes[0].resp)
        for i in range(100):
            client.set(f"k{i}", i)

        def once():
            nodes = [redis.Redis(port=node.resp) for node in cluster.nodes]
            scanned = [key for node in nodes for key in node.scan_iter()]
            listed = [key for node in nodes for key in node.keys()]
            return len(scanned) == len(listed) == len(set(scanned)) == sum(node.dbsize() for node in nodes) == 100

        # Leaders may still change.
        wait_for("each key from one master", once)
        names = [redis.Redis(port=node.resp).execute_command("CLUSTER", "MYID") for node in cluster.nodes]
        assert len({name[:8] for name in names}) == 3, names


test_a_slow_request_costs_little.alone = True
