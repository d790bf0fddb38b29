"""Measures what long commands do to a cluster of three nodes and three groups.

For each command it prints its time, the elections and errors that it has caused, the peak memory of any node, and the
longest turn of any loop in processor time. A turn counts only if it is longer than all before it in that cluster.
"""
import argparse
import functools
import importlib
import pathlib
import re
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/cluster"))
# These modules have no type annotations.
clusters = importlib.import_module("cluster")
redis = importlib.import_module("redis")

Case = tuple[str, Callable[[], object]]
STEP = 2_000


def fill(client: Any, command: str, key: str, count: int, words_of: Callable[[int], tuple[object, ...]]) -> None:
    for first in range(0, count, STEP):
        client.execute_command(command, key, *(word for i in range(first, first + STEP) for word in words_of(i)))


def pipelined(client: Any, commands: Iterator[tuple[object, ...]], transaction: bool = False) -> object:
    pipeline = client.pipeline(transaction=transaction)
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute()


def sets(client: Any, size: int) -> Iterator[Case]:
    fill(client, "SADD", "{s}a", size, lambda i: (f"member:{i}",))
    fill(client, "SADD", "{s}b", size, lambda i: (f"member:{i + size // 2}",))
    yield "SINTERCARD", lambda: client.execute_command("SINTERCARD", 14, *["{s}a", "{s}b"] * 7)
    yield "SUNIONSTORE", lambda: client.sunionstore("{s}c", "{s}a", "{s}b")
    script = "return redis.call('sunionstore', unpack(KEYS))"
    yield "SUNIONSTORE in a script", lambda: client.eval(script, 2, "{s}c", "{s}a")
    store: list[tuple[object, ...]] = [("SUNIONSTORE", "{s}c", "{s}a"), ("DEL", "{s}c")]
    yield "SUNIONSTORE in MULTI", lambda: pipelined(client, iter(store), True)
    yield "SORT STORE", lambda: client.sort("{s}a", alpha=True, store="{s}l")
    yield "SMEMBERS", lambda: client.smembers("{s}a")
    yield "SUNIONSTORE over groups", lambda: [client.sunionstore(key, "{s}a") for key in "abc"]


def sorted_sets(client: Any, size: int) -> Iterator[Case]:
    fill(client, "ZADD", "{z}a", size, lambda i: (i * 7_919 % size, f"member:{i}"))
    yield "ZUNIONSTORE", lambda: client.zunionstore("{z}b", ["{z}a", "{z}a"])
    yield "COPY of a sorted set", lambda: client.copy("{z}a", "{z}c")
    yield "ZRANGE WITHSCORES", lambda: client.zrange("{z}a", 0, -1, withscores=True)
    yield "ZREMRANGEBYSCORE", lambda: client.zremrangebyscore("{z}a", 1, "+inf")


def lists(client: Any, size: int) -> Iterator[Case]:
    fill(client, "RPUSH", "short", 100_000, lambda i: (f"job:{i}",))
    yield "300 LREMs", lambda: pipelined(client, (("LREM", "short", 0, f"job:{i}") for i in range(300)))
    fill(client, "RPUSH", "long", size, lambda i: ("j" * 80,))
    trim: list[tuple[object, ...]] = [("LTRIM", "long", 0, 9), *(("INCR", key) for key in "abc")]
    yield "LTRIM in MULTI over groups", lambda: pipelined(client, iter(trim), True)


def hashes(client: Any, size: int) -> Iterator[Case]:
    fill(client, "HSET", "h", 4 * size, lambda i: (f"field:{i}", "v"))
    yield "UNLINK of a hash", lambda: client.unlink("h")
    for number in range(size // STEP):
        fill(client, "HSET", f"h{number}", STEP, lambda i: (f"field:{i}", "v"))

    def expire_together() -> None:
        at = int(time.time() * 1_000) + 1_000
        pipelined(client, (("PEXPIREAT", f"h{number}", at) for number in range(size // STEP)))
        clusters.wait_for("the expiry", lambda: client.dbsize() == 0)

    yield "hashes with one deadline", expire_together


def others(client: Any, _: int) -> Iterator[Case]:
    subscriber = client.pubsub()
    subscriber.psubscribe(*(f"*:pattern:{i}" for i in range(10_000)))
    clusters.wait_for("the patterns", lambda: client.pubsub_numpat() == 10_000)
    yield "4,000 messages, 10,000 patterns", lambda: pipelined(client, (("PUBLISH", "news", i) for i in range(4_000)))
    subscriber.close()
    client.setbit("{b}a", 8 * 200_000_000, 1)
    yield "BITOP NOT of 200 MB", lambda: client.bitop("NOT", "{b}b", "{b}a")


def large_values(client: Any, _: int) -> Iterator[Case]:
    for mib in (17, 128):
        value = b"v" * (mib << 20)
        yield f"SET of {mib} MiB", functools.partial(client.set, "page", value)
        yield f"GET of {mib} MiB", lambda: client.get("page")
    yield "GETDEL of 128 MiB", lambda: client.getdel("page")
    client.setbit("bitmap", (512 << 23) - 1, 1)
    yield "GET of 512 MiB", lambda: client.get("bitmap")


def many_keys(client: Any, _: int) -> Iterator[Case]:
    script = "for _, key in ipairs(KEYS) do redis.call('del', key) end"
    for count in (70_000, 1 << 20):
        keys = [f"key:{i}" for i in range(count)]
        fill_keys = functools.partial(client.mset, dict.fromkeys(keys, "v"))
        yield f"MSET of {count:,} keys", fill_keys
        yield f"MGET of {count:,} keys", functools.partial(client.mget, keys)
        yield f"DEL of {count:,} keys", functools.partial(client.delete, *keys)
        yield f"MULTI of {count:,} SETs", functools.partial(pipelined, client, (("SET", k, "v") for k in keys), True)
        yield f"script of {count:,} DELs", functools.partial(client.eval, script, count, *keys)
        yield f"HSET of {count:,} fields", functools.partial(client.hset, "built", mapping=dict.fromkeys(keys, "v"))
        yield f"RENAME of {count:,} fields", lambda: client.rename("built", "live")
        yield f"HGETALL of {count:,} fields", lambda: client.hgetall("live")


def peak_mib(cluster: Any) -> int:
    pages = (pathlib.Path(f"/proc/{node.process.pid}/status").read_text() for node in cluster.nodes)
    return max(int(page.split("VmHWM:")[1].split()[0]) for page in pages) >> 10


def longest_turn(cluster: Any) -> tuple[float, str]:
    pages = "".join(clusters.http("GET", node.http, "/metrics")[1] for node in cluster.nodes)
    turns = re.findall(r'^fluxkv_loop_longest_turn_seconds\{.*activity="(.*?)".*\} (\S+)', pages, re.M)
    return max(((float(seconds), activity) for activity, seconds in turns), default=(0.0, ""))


def terms(cluster: Any) -> int:
    return sum(group["term"] for group in cluster.nodes[0].status()["groups"])


def measure(cases: Callable[[Any, int], Iterator[Case]], options: argparse.Namespace) -> None:
    with clusters.Cluster(options.nodes, options.engine, ["--groups", str(options.groups)]) as cluster:
        cluster.ctl("balance", "off")
        client = redis.Redis(port=cluster.nodes[0].resp, socket_timeout=120)
        for name, run in cases(client, options.size):
            terms_before, turn_before, began, error = terms(cluster), longest_turn(cluster), time.monotonic(), ""
            try:
                run()
            except redis.RedisError as refusal:
                error = str(refusal)[:90]
            took = time.monotonic() - began
            cluster.wait_converged()
            turn = longest_turn(cluster)
            activity = turn[1] if turn > turn_before else "earlier"
            print(f"{name:32} {took:6.2f} s  {terms(cluster) - terms_before} elections  "
                  f"peak {peak_mib(cluster):4} MiB  turn {turn[0] * 1_000:4.0f} ms ({activity})  {error}", flush=True)


def main() -> None:
    kinds = {each.__name__: each for each in (sets, sorted_sets, lists, hashes, others, large_values, many_keys)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=", ".join(kinds))
    parser.add_argument("--engine", default="memory", choices=("memory", "rocksdb"))
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--groups", type=int, default=3)
    parser.add_argument("--size", type=int, default=500_000, help="elements of a large collection")
    options = parser.parse_args()
    if unknown := set(options.kinds) - set(kinds):
        parser.error(f"there is no kind {unknown.pop()}")
    for kind in options.kinds or kinds:
        measure(kinds[kind], options)


if __name__ == "__main__":
    main()
