"""Measures texts and vectors on one node, beside the vector sets of Redis 8 and Debian 12's RediSearch 1.2.

The results are medians of interleaved rounds: the processor time of the server for an operation, background work
included. Vectors lie in clusters, and words follow Zipf's law.
"""
import argparse
import importlib
import itertools
import json
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from peer_systems import program
from transactions import Flux, cpu_seconds

redis = importlib.import_module("redis")  # these have no type annotations
numpy = importlib.import_module("numpy")
Source = importlib.import_module("transfers").Source

BATCH = 100
CLUSTERS = 200
LATENT_DIMENSIONS = 32
VOCABULARY = 30_000
WORDS_OF_TEXT = 48
NEAREST = 10
Costs = dict[str, float]
Command = list[Any]


class Server:
    def __init__(self, port: int, pid: int) -> None:
        self.client, self.pid = redis.Redis(port=port), pid
        self.client.response_callbacks = {}
        self.replies: list[Any] = []

    def cost_of(self, commands: Iterable[Command], then: Callable[[], None] = lambda: None) -> float:
        """Returns microseconds for each command."""
        self.replies, before, left = [], cpu_seconds([self.pid]), iter(commands)
        while batch := list(itertools.islice(left, BATCH)):
            pipeline = self.client.pipeline(transaction=False)
            for command in batch:
                pipeline.execute_command(*command)
            self.replies += pipeline.execute()
        then()
        return float((cpu_seconds([self.pid]) - before) / len(self.replies) * 1e6)

    def fact(self, name: bytes) -> float:
        facts = self.client.execute_command("FT.INFO", "i")
        return float(facts[facts.index(name) + 1])

    def await_index(self) -> None:
        while self.fact(b"indexing") or self.fact(b"unlinked_vectors"):
            time.sleep(0.05)


class Vectors:
    def __init__(self, count: int, dimensions: int, queries: int) -> None:
        chance = numpy.random.default_rng(1)
        latent = chance.normal(size=(CLUSTERS, LATENT_DIMENSIONS))[chance.integers(CLUSTERS, size=count + queries)]
        latent += chance.normal(size=latent.shape)
        every = latent.astype("<f4") @ chance.normal(size=(LATENT_DIMENSIONS, dimensions)).astype("<f4")
        every += chance.standard_normal(size=every.shape, dtype="f")
        every /= numpy.linalg.norm(every, axis=1, keepdims=True)
        self.stored, self.queries = every[:count], every[count:]
        self.truths = [set(numpy.argpartition(-(self.stored @ query), NEAREST)[:NEAREST])
                       for query in self.queries[:200]]

    def recall(self, replies: list[list[bytes]]) -> float:
        return statistics.mean(len(truth & set(map(int, keys))) / NEAREST for truth, keys in zip(self.truths, replies))

    def writes(self, on_json: bool) -> Iterator[Command]:
        for number, vector in enumerate(self.stored):
            yield (["JSON.SET", number, "$", json.dumps({"v": vector.tolist()})] if on_json else
                   ["HSET", number, "v", vector.tobytes()])


def measure_our_vectors(vectors: Vectors, options: argparse.Namespace) -> Costs:
    costs = {}
    for algorithm in ("HNSW", "FLAT"):
        with Flux(1, [], options.engine) as system:
            node = system.cluster.nodes[0]
            server = Server(system.port, node.process.pid)
            server.client.execute_command(
                "FT.CREATE", "i", "ON", "JSON" if options.json else "HASH", "SCHEMA", "$.v" if options.json else "v",
                "AS", "v", "VECTOR", algorithm, 6, "TYPE", "FLOAT32", "DIM", options.dimensions,
                "DISTANCE_METRIC", "COSINE")
            costs[f"adding to {algorithm}"] = server.cost_of(vectors.writes(options.json), server.await_index)
            queries = vectors.queries if algorithm == "HNSW" else vectors.queries[:500]
            costs[algorithm] = server.cost_of(
                ["FT.SEARCH", "i", f"*=>[KNN {NEAREST} @v $v]", "NOCONTENT", "PARAMS", 2, "v", query.tobytes()]
                for query in queries)
            costs[f"recall of {algorithm}"] = vectors.recall([reply[1:] for reply in server.replies])
            if algorithm == "FLAT":
                continue
            costs["FT.INFO"] = server.cost_of(["FT.INFO", "i"] for _ in range(2_000))
            costs["bytes of a vector in HNSW"] = server.fact(b"vector_index_sz_mb") * 2 ** 20 / len(vectors.stored)
            node.terminate(120)
            node.start()
            system.cluster.wait_ready(600)
            Server(system.port, node.process.pid).await_index()
            costs["restarting, for each vector"] = cpu_seconds([node.process.pid]) / len(vectors.stored) * 1e6
    return costs


def measure_vector_sets(vectors: Vectors) -> Costs:
    with Source(program=program("redis")) as source:
        server = Server(source.port, source.process.pid)
        costs = {"adding to HNSW": server.cost_of(["VADD", "i", "FP32", vector.tobytes(), number, "NOQUANT"]
                                                  for number, vector in enumerate(vectors.stored))}
        for name, queries, way in (("HNSW", vectors.queries, ["EF", "64"]), ("FLAT", vectors.queries[:200], ["TRUTH"])):
            costs[name] = server.cost_of(["VSIM", "i", "FP32", query.tobytes(), "COUNT", NEAREST, *way, "NOTHREAD"]
                                         for query in queries)
            costs[f"recall of {name}"] = vectors.recall(server.replies)
        return costs


def measure_texts(server: Server, write: Callable[[int, str], Command], count: int, is_ours: bool) -> Costs:
    chance = numpy.random.default_rng(2)
    shares = 1 / numpy.arange(20, VOCABULARY + 20)
    texts = chance.choice(VOCABULARY, size=(count, WORDS_OF_TEXT), p=shares / shares.sum())
    server.client.execute_command("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
    writes = (write(number, " ".join(f"w{word}x" for word in text)) for number, text in enumerate(texts))
    adding = server.cost_of(writes, server.await_index if is_ours else lambda: None)
    queries = ("|".join(f"w{word}x" for word in words) for words in chance.integers(50, 500, size=(3_000, 4)))
    ranking = server.cost_of(["FT.SEARCH", "i", query, "NOCONTENT", "WITHSCORES", "SCORER", "BM25"]
                             for query in queries)
    return {"adding texts": adding, "ranking": ranking, "matches": statistics.mean(each[0] for each in server.replies)}


def measure_ours(vectors: Vectors, options: argparse.Namespace) -> Costs:
    with Flux(1, [], options.engine) as system:
        costs = measure_texts(Server(system.port, system.pids()[0]), lambda number, text: ["HSET", number, "t", text],
                              options.count, True)
    return costs | measure_our_vectors(vectors, options)


def measure_peers(vectors: Vectors, options: argparse.Namespace) -> Costs:
    files = subprocess.run(["dpkg", "--listfiles", "redis-redisearch"], capture_output=True, text=True).stdout.split()
    costs = {}
    for module in (each for each in files if each.endswith(".so") and not pathlib.Path(each).is_symlink()):
        with Source("--loadmodule", module) as source:
            costs = measure_texts(Server(source.port, source.process.pid),
                                  lambda number, text: ["FT.ADD", "i", number, 1, "FIELDS", "t", text], options.count,
                                  False)
    return costs | measure_vector_sets(vectors)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--count", type=int, default=20_000)
    parser.add_argument("--dimensions", type=int, default=384)
    parser.add_argument("--engine", default="memory")
    parser.add_argument("--json", action="store_true", help="store the vectors in documents, and not in hashes")
    parser.add_argument("--alone", action="store_true", help="run no peer")
    options = parser.parse_args()
    vectors = Vectors(options.count, options.dimensions, 3_000)
    rounds = [(measure_ours(vectors, options), {} if options.alone else measure_peers(vectors, options))
              for _ in range(options.rounds)]
    print(f"{'µs, unless the row says otherwise':36}{'FluxKV':>10}{'peer':>10}{'peer / FluxKV':>15}")
    for name in rounds[0][0]:
        line = f"{name:36}{statistics.median(ours[name] for ours, _ in rounds):10.4g}"
        if name in rounds[0][1]:
            line += f"{statistics.median(theirs[name] for _, theirs in rounds):10.4g}"
            line += f"{statistics.median(theirs[name] / ours[name] for ours, theirs in rounds):15.2f}"
        print(line)


if __name__ == "__main__":
    main()
