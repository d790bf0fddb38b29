"""A case of work on a whole database: it is loaded, and then meets most of the jobs below."""
import contextlib
import dataclasses
import importlib
import json
import random
import time
from collections.abc import Callable

from .data import GROWTH, KINDS, Data, draw_data, key
from .meter import MEASURES, MIB, Figures, measure
from .resp import Refused, encode
from .results import Result
from .servers import Server, Setup, draw_setup, started

backups = importlib.import_module("backups")  # it has no type annotations

BYTES_MAX, SPARSE_BYTES_MAX = 30_000_000, 130_000_000
ELEMENTS_MAX = 600_000
CPU_FLOOR_MS = 10  # the peers' children count in ticks
SECONDS_MAX = 60
Work = Callable[[], object]


@dataclasses.dataclass
class Database:
    server: Server
    data: Data
    keys: list[str]
    cleanups: contextlib.ExitStack

    def call(self, *words: str | int) -> object:
        return self.server.client.call(*words)

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        until = time.monotonic() + SECONDS_MAX
        while not condition():
            if time.monotonic() > until:
                raise Refused(f"no {what} within {SECONDS_MAX} s")
            time.sleep(0.02)

    def info(self, name: str) -> int:
        return int(self.server.client.call("INFO").split(f"\n{name}:".encode())[1].split()[0])

    def store(self) -> None:
        if not self.call("DBSIZE"):
            self.server.store(self.data, self.keys)

    # Each job prepares itself, and returns the work that is measured.

    def load(self) -> Work:
        commands = self.data.commands(self.keys)
        return lambda: self.server.client.pipeline(commands)

    def keys_by_pattern(self) -> Work:
        return lambda: self.server.client.pipeline([encode("KEYS", "*77*")] * 10)

    def scan(self) -> Work:
        def walk() -> None:
            cursor, rounds = b"0", 0
            while rounds < 10:
                cursor = self.server.client.call("SCAN", cursor, "COUNT", 1000, "MATCH", "*77*")[0]
                rounds += cursor == b"0"
        return walk

    def count_and_sample(self) -> Work:
        return lambda: [self.call(name) for name in ("DBSIZE", "RANDOMKEY") * 100]

    def snapshot(self) -> Work:
        def save_in_child() -> None:
            self.call("BGSAVE")
            self.wait_until("snapshot", lambda: not self.info("rdb_bgsave_in_progress"))
        return (lambda: self.call("SAVE")) if self.server.cluster else save_in_child

    def backup(self) -> Work:
        if not self.server.cluster:
            return self.snapshot()
        self.server.repository = self.cleanups.enter_context(backups.Repository())
        return lambda: self.server.repository.create(self.server.cluster)

    def restore(self) -> Work:
        """The peer loads its file, and saves the result, which makes it durable."""
        self.backup()()
        if not self.server.cluster:
            return lambda: [self.call("DEBUG", "RELOAD", "NOSAVE"), self.call("SAVE")]
        self.call("FLUSHDB")
        return lambda: self.server.repository.restore(self.server.cluster, "--keyspace", "default", "--yes")

    def move(self) -> Work:
        cluster = self.server.cluster
        cluster.ctl("balance", "off")
        shards = json.loads(cluster.ctl("-o", "json", "shard", "list", "--keyspace", "default", "--group", "1"))
        return lambda: [cluster.ctl("shard", "move", str(shard["id"]), "2", "--wait") for shard in shards[:2]]

    def swap(self) -> Work:
        self.server.store(self.data, self.keys, database=3)
        return lambda: self.call("SWAPDB", 0, 3)

    def flush(self) -> Work:
        return lambda: self.call("FLUSHDB", "ASYNC")

    def expire(self) -> Work:
        due = time.time() + 0.3 + len(self.keys) / 50_000
        self.server.client.pipeline([encode("PEXPIREAT", each, int(due * 1000)) for each in self.keys])

        def wait() -> None:
            time.sleep(max(due - time.time(), 0))
            self.wait_until("expiry", lambda: not self.call("DBSIZE"))
        return wait

    def evict(self) -> Work:
        """The memory is full, and as much data comes again."""
        self.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        self.call("CONFIG", "SET", "maxmemory", max(self.info("used_memory"), 64 << 20))
        commands = self.data.commands([key(number, "more") for number in range(len(self.keys))])

        def write() -> None:
            for at in range(0, len(commands), 100):
                self.server.client.pipeline(commands[at:at + 100])
        return write


JOBS: dict[str, Callable[[Database], Work]] = {
    "load": Database.load, "KEYS": Database.keys_by_pattern, "SCAN": Database.scan,
    "DBSIZE and RANDOMKEY": Database.count_and_sample, "snapshot": Database.snapshot, "backup": Database.backup,
    "move": Database.move, "restore": Database.restore, "flush": Database.flush, "expiry": Database.expire,
    "SWAPDB": Database.swap, "eviction": Database.evict}


def costs(setup: Setup, is_peer: bool, data: Data, keys: int, jobs: list[str]) -> dict[str, Figures | str]:
    """Returns the figures of each job, up to the first that is refused."""
    found: dict[str, Figures | str] = {}
    with started(setup, is_peer) as server, contextlib.ExitStack() as cleanups:
        database = Database(server, data, [key(number) for number in range(keys)], cleanups)
        for job in jobs:
            try:
                if job != "load":
                    database.store()
                found[job] = measure(server, JOBS[job](database))
            except (Refused, AssertionError) as refusal:  # a tool that fails trips an assertion
                found[job] = str(refusal)[-300:]
                break
    return found


def judge(number: int) -> tuple[Setup, list[Result]]:
    """Without a peer, the judge is FluxKV with a hundredth of the keys, whose cost is scaled up, and for
    memory the size of the data."""
    rng = random.Random(f"work {number}")
    setup, kind = draw_setup(rng), KINDS[number % len(KINDS)]
    data = draw_data(rng, kind, is_large=rng.random() < 0.4)
    elements = 1 if kind in ("string", "bitmap", "json") else data.count * (5 if kind == "stream" else 1)
    fitting = (SPARSE_BYTES_MAX if data.style == "sparse" else BYTES_MAX) // max(data.size(), 1)
    keys = max(min(rng.choice((1_000, 100_000, 100_000)), fitting, ELEMENTS_MAX // elements), 2)
    fits = {"move": setup.groups > 1, "eviction": setup.engine == "memory" and kind != "json",
            **dict.fromkeys(("KEYS", "SCAN", "DBSIZE and RANDOMKEY"), keys >= 10_000)}
    chances = {"SWAPDB": 0.15, "eviction": 0.3}  # they take long
    jobs = [job for job in JOBS if job == "load" or (fits.get(job, True) and rng.random() < chances.get(job, 0.7))]
    ours = costs(setup, False, data, keys, jobs)
    unjudged = [job for job in ours if kind == "json" or job in ("load", "move")]
    of_peer = {} if kind == "json" else costs(setup, True, data, keys, [job for job in ours if job != "move"])
    fewer = max(keys // GROWTH, 1)
    of_fewer = costs(setup, False, data, fewer, unjudged) if set(unjudged) - set(of_peer) else {}
    results = []
    for job, figures in ours.items():
        theirs = of_peer.get(job, of_fewer.get(job))
        if isinstance(theirs, str) and job not in of_peer:
            figures = f"with fewer keys: {theirs}"
        result = Result(f"--work {number}", f"{job} of {kind}", f"{job} of {keys:,} keys, each a {data}",
                        str(setup), setup.peer if job in of_peer else "1/100", cpu_floor=CPU_FLOOR_MS)
        if isinstance(figures, str) and (job not in of_peer or isinstance(theirs, dict)):
            results.append(dataclasses.replace(result, refusal=figures))
        if not isinstance(theirs, dict) or isinstance(figures, str):
            continue
        if job not in of_peer:
            theirs = {name: figure * (keys / fewer if MEASURES[name].adds_up else 1) for name, figure in theirs.items()}
            theirs["memory"] = keys * data.size() / MIB
        if job in ("backup", "restore") and job in of_peer:  # the peer's file would have to travel, too
            theirs["sent"] += theirs["written"]
        results.append(dataclasses.replace(result, ours=figures, theirs=theirs))
    return setup, results
