"""Goal: clients cannot fill the memory of a node, whatever they ask for and however slowly they read."""
import contextlib
import socket

import redis

from cluster import Cluster
from test_resp_door import bulk, connect, read


def resident_most(node):
    """Returns the most memory that the process has used, in MiB."""
    status = open(f"/proc/{node.process.pid}/status", encoding="ascii").read()
    return int(status.split("VmHWM:")[1].split()[0]) // 1024


def test_replies_do_not_fill_the_memory():
    """A few kilobytes of requests ask for gigabytes, through the leader and through another node."""
    with Cluster(3) as cluster:
        size, times = 16 << 20, 40
        for node in (cluster.leader(), cluster.follower()):
            with connect(node) as connection:
                connection.sendall(bulk("SET", "k", bytes(size)))
                read(connection, 5)
                connection.sendall(bulk("MGET", *["k"] * 900))
                assert b"read fewer at once" in connection.recv(200)
                connection.sendall(bulk("EXISTS", *["k"] * 900))
                assert connection.recv(200) == b":900\r\n"
                connection.sendall(bulk("GET", "k") * times)
                left = times * (size + len(b"$%d\r\n\r\n" % size))
                while left > 0:
                    got = len(connection.recv(min(left, 1 << 22)))
                    assert got > 0, "the connection was closed"
                    left -= got
                # Reads between writes take another way.
                connection.sendall(bulk("SET", "other", 1) + bulk("GETEX", "k") * times)
                connection.settimeout(60)
                ends = read(connection, 5)
                assert ends == b"+OK\r\n"
        for node in cluster.nodes:
            most = resident_most(node)
            print(f"   {node.name} used {most} MiB at most")
            assert most < 1500, f"{node.name} used {most} MiB"


def test_scripts_leave_the_memory_to_the_data():
    with Cluster(1, flags=["--max-memory", "64MiB"]) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        for number in range(400):
            sha = client.script_load(f"return {number} --" + "y" * 100_000)
        assert client.info("memory")["used_memory"] < 40 << 20
        assert client.set("a", 1) and client.evalsha(sha, 0) == 399


def test_clients_that_do_not_read_share_one_limit():
    """Each of many clients may leave 16 MiB unread, but not all of them at once."""
    with Cluster(1) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[0]
        size, times = 4 << 20, 4
        redis.Redis(port=node.resp).set("k", bytes(size))
        clients = [stack.enter_context(connect(node)) for _ in range(150)]
        for client in clients:
            client.sendall(bulk("GET", "k") * times)
            assert client.recv(1, socket.MSG_PEEK) == b"$", "each gets an answer"
        used = resident_most(node)
        print(f"   {node.name} used {used} MiB at most")
        assert used < 2000, f"{node.name} used {used} MiB, and the clients asked for 2400"
        # A client that reads gets everything.
        left = times * (size + len(b"$%d\r\n\r\n" % size))
        while left > 0:
            got = len(clients[-1].recv(min(left, 1 << 20)))
            assert got > 0, "the connection was closed"
            left -= got
