"""Goal: rules that name databases allow and refuse what they do in Valkey 9.1, and its users come as it prints them."""
import random

from cluster import Cluster
from test_newer_sources import valkey_9
from test_queues import Client
from transfers import Source

CALLS = ("SELECT {0}", "SELECT {0}", "GET k", "SET k v", "DEL j", "DBSIZE", "KEYS *", "FLUSHDB", "FLUSHALL", "PING",
         "MOVE k {0}", "COPY k j DB {0}", "SWAPDB {0} {1}", "EVAL return(1) 0", "WATCH k", "PUBLISH c m", "TIME",
         "EVAL redis.call('select',{0})return(redis.call('get','k')) 0")


def draw_selector(rng):
    """Returns its text, and its databases."""
    listed = rng.sample("0123", rng.randint(1, 3))
    rule, databases = rng.choice([("alldbs", "0123"), ("resetdbs", ""), *[("db=" + ",".join(listed), listed)] * 5])
    return f"~* &* {rule} {rng.choice(['+@all', '+@all', '+@all -set', '+@all -flushdb -del'])}", set(databases)


def test_random_rules_refuse_the_same_calls():
    rng = random.Random(1)
    with Source(program=valkey_9()) as source, Cluster(1, flags=["--groups", "2"]) as cluster:
        users = {f"u{number}": [draw_selector(rng) for _ in range(rng.choice([1, 1, 2]))] for number in range(60)}
        for name, ((root, _), *others) in users.items():
            source.run(f"ACL SETUSER {name} on >secret {root} " + " ".join(f"({text})" for text, _ in others))
        for database in range(4):
            assert Client(cluster.nodes[0].resp)("SELECT", database) == "OK"
        assert "Imported 60 users" in cluster.ctl("import", "--users", "--follow", source.address)
        for name, selectors in users.items():
            selected, both = "0", (Client(source.port), Client(cluster.nodes[0].resp))
            assert [client("AUTH", name, "secret") for client in both] == ["OK", "OK"]
            for _ in range(60):
                line = rng.choice(CALLS).format(*rng.sample(range(4), 2))
                replies = [str(client(line)) for client in both]
                theirs, ours = ("ermission" in reply or "can't access" in reply for reply in replies)
                if line.startswith("SELECT") and not theirs:
                    selected = line[-1]
                if line.startswith(("MOVE", "COPY")):  # Valkey 9.1.0 does not check the database that the key leaves
                    theirs = theirs or not any({selected, line[-1]} <= databases for _, databases in selectors)
                assert ours == theirs, (source.run(f"ACL GETUSER {name}"), line, replies)
