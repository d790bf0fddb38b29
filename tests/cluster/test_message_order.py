"""Goal: messages have the order that one server would give them, whichever nodes and gateways their clients use. The
judges are the stored values and the replies."""
import concurrent.futures
import itertools

from test_one_server import Wire, all_doors, wait_until_linked

GROUPS = ("--groups", "3")
COUNTS = "if KEYS[2] then redis.call('set', KEYS[2], 1) end " \
         "return redis.call('publish', ARGV[1], redis.call('incr', KEYS[1]))"


def subscriber(server, *channels):
    wire = Wire(server)
    for channel in channels:
        assert wire("SUBSCRIBE", channel)[0] == "subscribe"
    return wire


def heard(wire, count):
    return [wire.read()[2] for _ in range(count)]


def at_once(work, servers):
    with concurrent.futures.ThreadPoolExecutor(len(servers)) as pool:
        return list(pool.map(work, itertools.count(), [Wire(server) for server in servers]))


def test_the_messages_of_programs_have_the_order_of_their_commits():
    with all_doors(GROUPS) as (_, servers):
        listeners = [subscriber(server, "count") for server in servers]

        def count(client, wire):
            for batch in range(10):
                for i in range(3):
                    keys = ["count", f"other:{client}:{i}"] if batch % 3 == 0 else ["count"]
                    wire.send("EVAL", COUNTS, len(keys), *keys, "count")
                assert [wire.read() for _ in range(3)] == [len(servers)] * 3

        at_once(count, servers)
        total = 30 * len(servers)
        for listener in listeners:
            assert heard(listener, total) == [str(i + 1) for i in range(total)]

        for turn in range(20):
            def store(client, wire, turn=turn):
                value = f"{turn}:{client}"
                for words in (["MULTI"], ["SET", "k", value], ["PUBLISH", "count", value], ["EXEC"]):
                    wire.send(*words)
                assert [wire.read() for _ in range(4)][-1] == ["OK", len(servers)]

            at_once(store, servers)
            assert {heard(listener, len(servers))[-1] for listener in listeners} == {Wire(servers[0])("GET", "k")}


def test_acknowledged_messages_keep_their_order_over_a_pool_of_connections():
    with all_doors() as (_, servers):
        listeners = [subscriber(server, "pool") for server in servers]
        pool = [Wire(server) for server in servers]
        for i in range(300):
            # A large message is still on its way when a small one starts.
            text = f"{i} " + "x" * (200_000 if i % 20 == 0 else 0)
            assert pool[i % len(pool)]("PUBLISH", "pool", text) == len(servers)
        for listener in listeners:
            assert [int(text.split()[0]) for text in heard(listener, 300)] == list(range(300))


def test_a_pipeline_keeps_the_order_of_its_messages_over_groups():
    with all_doors(GROUPS) as (_, servers):
        listener = subscriber(servers[1], "piped")
        for server in (servers[0], servers[-1]):
            wire, requests = Wire(server), []
            for i in range(60):
                requests += [[["PUBLISH", "piped", i]],
                             [["MULTI"], ["SET", f"k{i}", i], ["PUBLISH", "piped", i], ["EXEC"], ["GET", f"k{i}"]],
                             [["EVAL", "redis.call('incr', KEYS[1]) return redis.call('publish', 'piped', ARGV[1])", 1,
                               f"c{i}", i]]][i % 3]
            for words in requests:
                wire.send(*words)
            assert not any(str(wire.read()).startswith(("ERR", "UNKNOWN")) for _ in requests)
            assert heard(listener, 60) == [str(i) for i in range(60)]


def test_a_later_subscription_does_not_get_the_message_of_a_transaction():
    with all_doors() as (_, servers):
        for server in (servers[0], servers[-1]):
            wire = Wire(server)
            channel = f"own:{server.resp}"
            wire.socket.sendall(f"MULTI\nSET k v\nPUBLISH {channel} m\nEXEC\nSUBSCRIBE {channel}\nPING\n".encode())
            assert [wire.read() for _ in range(6)][3:] == [["OK", 0], ["subscribe", channel, 1], ["pong", ""]]


def test_a_redirected_invalidation_comes_from_any_door_before_a_later_message():
    with all_doors(GROUPS) as (_, servers):
        writer = Wire(servers[1])
        for at_source, at_target in itertools.product([servers[0], servers[3]], [servers[0], servers[2], *servers[3:]]):
            target, source = Wire(at_target), Wire(at_source)
            number = target("CLIENT", "ID")
            channel = f"news:{number}"
            assert [target("SUBSCRIBE", name)[0] for name in ("__redis__:invalidate", channel)] == ["subscribe"] * 2
            assert source("CLIENT", "TRACKING", "ON", "REDIRECT", number) == "OK"
            for i in range(10):
                key = f"{channel}:{i}"
                assert source("GET", key) is None and writer("SET", key, 1) == "OK"
                assert writer("PUBLISH", channel, i) == 1
                assert heard(target, 2) == [[key], str(i)]
            source.close()
            assert writer("PUBLISH", channel, "alone") == 1 and heard(target, 1) == ["alone"]
        assert writer("CLIENT", "TRACKING", "ON", "REDIRECT", 2**40).startswith("ERR no connection")


def test_a_program_with_many_messages_keeps_their_order_through_a_gateway():
    with all_doors() as (_, servers):
        listener, wire = subscriber(servers[1], "many"), Wire(servers[-1])
        wire.send("EVAL", "for i = 1, 10000 do redis.call('publish', 'many', i) end", 0)
        wire.send("PUBLISH", "many", 10_001)
        assert heard(listener, 10_001) == [str(i + 1) for i in range(10_001)]


def test_a_connection_keeps_its_order_at_a_node_that_was_not_waited_for():
    with all_doors() as (cluster, servers):
        late = cluster.follower()
        listener, wire = subscriber(late, "late"), Wire(cluster.leader())
        late.pause()
        try:
            wire("EVAL", "redis.call('incr', 'k') return redis.call('publish', 'late', 1)", 0)
            wire("PUBLISH", "late", 2)
        finally:
            late.resume()
        assert heard(listener, 2) == ["1", "2"]


def test_a_redirection_does_not_reach_a_stranger_after_a_restart():
    with all_doors() as (cluster, servers):
        node = cluster.follower()
        target = [Wire(node) for _ in range(20)][-1]
        number = target("CLIENT", "ID")
        source, writer = Wire(cluster.leader()), Wire(cluster.leader())
        assert source("HELLO", 3) and source("CLIENT", "TRACKING", "ON", "REDIRECT", number) == "OK"
        assert source("GET", "k") is None
        target.close()
        node.kill()
        node.start()
        cluster.wait_ready()
        wait_until_linked(cluster.nodes)
        stranger = next(wire for wire in (Wire(node) for _ in range(100)) if wire("CLIENT", "ID") == number)
        assert stranger("HELLO", 3) and writer("SET", "k", 1) == "OK"
        assert source.read() == ["tracking-redir-broken", number] and stranger("PING") == "PONG"


def test_scripts_count_subscribers_and_copies():
    with all_doors() as (_, servers):
        listeners = [subscriber(server, "a") for server in servers]
        for wire in (Wire(servers[0]), Wire(servers[-1])):
            def call(*words, wire=wire):
                return wire("EVAL", "return redis.pcall(unpack(ARGV))", 0, *words)

            for words in (["NUMSUB", "a", "b"], ["CHANNELS"], ["NUMPAT"], ["SHARDCHANNELS", "*"]):
                assert call("PUBSUB", *words) == wire("PUBSUB", *words)
            assert call("PUBSUB", "NUMSUB", "a") == ["a", len(listeners)]
            assert call("PUBSUB", "CHANNELS", "a", "b").startswith("ERR")
            assert call("WAIT", 5, 0) == 1 and call("WAITAOF", 1, 5, 0) == [1, 1]
            assert call("WAIT", 1, -1) == "ERR timeout is negative"
