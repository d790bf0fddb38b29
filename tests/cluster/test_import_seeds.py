"""Goal: whatever a seed writes and whenever it kills the import, only an exact copy passes the cut-over, and the export
gives the same data back. FLUX_SEEDS=N runs more seeds."""
import os
import random

from cluster import Cluster
from transfers import LATER, Follow, Source, assert_same, contents, fill, random_commands, run_case

SEEDS = int(os.environ.get("FLUX_SEEDS", "2"))
CHANGES_OF_A_SEED = 6
ADDED = "added"
UNREPLICATED = "redis.set_repl(redis.REPL_NONE) for _, call in ipairs(cjson.decode(table.remove(ARGV))) do " \
               "for i, word in ipairs(call) do call[i] = ARGV[word] end redis.call(unpack(call)) end"


def changes_of(key, value, deadline, rng):
    """Returns small changes of a key from contents(), each as a list of commands. Most of them keep its length."""
    found = [[("DEL", key)], [("COPY", key, ADDED)], [("PEXPIREAT", key, LATER + 10**9)]]
    if deadline > 0:
        found.append([("PERSIST", key)])
    if isinstance(value, bytes):
        at = rng.randrange(len(value) or 1)
        return found + [[("APPEND", key, "\0")], *3 * [[("BITFIELD", key, "INCRBY", "u8", 8 * at, 1)]]]
    if isinstance(value, set):
        return found + 3 * [[("SADD", key, "changed"), ("SREM", key, rng.choice(sorted(value)))]]
    if isinstance(value, list) and isinstance(value[0], bytes):
        if value[0] != value[-1]:
            found.append([("LSET", key, 0, value[-1]), ("LSET", key, -1, value[0])])
        return found + [[("LSET", key, rng.randrange(len(value)), "changed")]]
    if isinstance(value, list):
        member, score = rng.choice(value)
        return found + 2 * [[("ZADD", key, 41.5, member)], [("ZADD", key, score, "changed"), ("ZREM", key, member)]]
    if isinstance(value[0], dict):
        field = rng.choice(sorted(value[0]))
        return found + 2 * [[("HSET", key, field, "changed")],
                            [("HSET", key, "changed", value[0][field]), ("HDEL", key, field)]]
    entries, _, groups = value
    found.append([("XGROUP", "CREATE", key, "changed", 0)])
    if entries:
        found.append([("XDEL", key, rng.choice(entries)[0])])
    for group, (_, pending) in groups.items():
        found.append([("XGROUP", "SETID", key, group, "77777-7")])
        # The digest leaves out a pending id whose entry is gone.
        if ids := sorted({each[0] for each in pending} & {each[0] for each in entries}):
            found.append([("XACK", key, group, rng.choice(ids))])
    return found


def run_unreplicated(source, commands):
    """The script gets each command as the places of its words, because JSON cannot hold all bytes."""
    words, places = [], []
    for command in commands:
        places.append(list(range(len(words) + 1, len(words) + len(command) + 1)))
        words += command
    source.client.eval(UNREPLICATED, 0, *words, str(places))


def draw_changes(keys, rng):
    """Yields keys with a change: some by chance, and the last ones of changes_of() for a key of each type."""
    for key in rng.choices(sorted(keys.keys() - {b"mark"}), k=CHANGES_OF_A_SEED):
        yield key, rng.choice(changes_of(key, *keys[key], rng))
    for key in (b"packed", b"list100", b"set100", b"hash100", b"zset100", b"stream100"):
        for change in changes_of(key, *keys[key], rng)[-2:]:
            yield key, change


def check_change_is_found(cluster, source, follow, keys, key, change):
    """REQUIRES: the source refuses CONFIG SET. So each cut-over fails, after it has fetched the keys that differ."""
    before = source.client.dump(key)
    run_unreplicated(source, change)
    try:
        refusal = cluster.ctl("import", "--cut-over", *follow.dir, ok=False)
        assert "config|set" in refusal, refusal
        assert_same(contents(source.port), contents(cluster.nodes[0].resp))
    except AssertionError as error:
        raise AssertionError(f"after {str(change)[:200]}: {error}") from None
    source.client.delete(ADDED)
    source.client.execute_command("RESTORE", key, max(keys[key][1], 0), before, "REPLACE", "ABSTTL")


def run_seed(seed):
    rng = random.Random(seed)
    engine, groups = [("rocksdb", "3"), ("memory", "1"), ("memory", "3"), ("rocksdb", "1")][(seed - 1) % 4]
    with Source("--repl-backlog-size", rng.choice(["16kb", "64mb"])) as source, \
            Cluster(1, engine, ["--groups", groups]) as cluster:
        with Follow(cluster, source.address) as follow:
            for step in range(10):
                commands = random_commands(rng.randrange(10**9))
                run_case(source, [each for each in commands if "FLUSH" not in each[0].upper()])
                if step == 7:
                    fill(source.port)
                if rng.random() < 0.4:
                    follow.kill()
                    follow.start()
            follow.wait_caught_up()
            follow.wait_applied(source)
            keys = contents(source.port)
            source.run("ACL SETUSER default -config|set")
            for key, change in draw_changes(keys, rng):
                check_change_is_found(cluster, source, follow, keys, key, change)
            source.run("ACL SETUSER default +config|set")
            follow.cut_over()
        assert_same(keys, contents(cluster.nodes[0].resp))
        cluster.ctl("export", str(cluster.dir / "out.rdb"))
        with Source(file=cluster.dir / "out.rdb") as back:
            assert_same(keys, contents(back.port))


def test_only_an_exact_copy_is_cut_over():
    for seed in range(1, SEEDS + 1):
        print(f"   seed {seed}")
        run_seed(seed)
