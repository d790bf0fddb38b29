"""Measures commands on one member of JSON documents of 1 KB, 100 KB and 1 MB, on three nodes.

The results are medians of interleaved rounds: the processor time of all servers for a request, in microseconds.
"""
import argparse
import importlib
import json
import statistics
import types
from typing import Any

from transactions import Flux, command

redis = importlib.import_module("redis")  # it has no type annotations

SIZES = (1_000, 100_000, 1_000_000)
# Each request has one of so many documents, so that an array does not grow much during a round.
DOCUMENTS = 20
KEY = "doc:__rand_int__"
CALLS = {
    "JSON.GET of a member": ["json.get", KEY, "$.members.m7"],
    "JSON.GET of an element": ["json.get", KEY, "$.list[-2].id"],
    "JSON.NUMINCRBY": ["json.numincrby", KEY, "$.members.m7", "1"],
    "JSON.ARRAPPEND": ["json.arrappend", KEY, "$.list", '{"kind":"k1"}'],
    "JSON.SET of a member": ["json.set", KEY, "$.members.m8", "\"__rand_int__\""],
    "JSON.SET in an element": ["json.set", KEY, "$.list[3].kind", "\"__rand_int__\""],
}
INDEX = "FT.CREATE i ON JSON SCHEMA $.members.m7 AS n NUMERIC $.list[0].kind AS kind TAG"
INDEX_OF_ALL = "FT.CREATE i ON JSON SCHEMA $.list[*].kind AS kind TAG"


def document_of(size: int) -> str:
    """Half of it is an object with numbers, and half an array of small objects."""
    members = {f"m{number}": number for number in range(size // 2 // (8 + len(str(size))))}
    elements = [{"id": number, "kind": f"k{number % 9}"} for number in range(size // 2 // (17 + len(str(size))))]
    return json.dumps({"members": members, "list": elements}, separators=(",", ":"))


def measure(system: Any, port: int, words: list[str], size: int, requests: int) -> float:
    client, text = redis.Redis(port=system.port), document_of(size)
    for number in range(DOCUMENTS):
        client.execute_command("JSON.SET", f"doc:{number:012}", "$", text)
    for each in system.resp_ports:  # a follower answers when it has applied the documents
        redis.Redis(port=each).exists("doc")
    target = types.SimpleNamespace(port=port, pids=system.pids)
    return command(words, requests, keys=DOCUMENTS, clients=8)(target)[1]


def show(name: str, system: Any, port: int, words: list[str], rounds: int, requests: int) -> None:
    costs = [[measure(system, port, words, size, requests) for size in SIZES] for _ in range(rounds)]
    medians = "".join(f"{statistics.median(column):9.0f}" for column in zip(*costs))
    print(f"  {name:34}{medians}{statistics.median(each[-1] / each[0] for each in costs):9.1f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--requests", type=int, default=2_000)
    parser.add_argument("--engine", default="memory")
    options = parser.parse_args()
    print(f"{'':36}{'1 KB':>9}{'100 KB':>9}{'1 MB':>9}{'ratio':>9}")
    for setting in ("plain", "with an index and a feed", "with an index of all elements"):
        with Flux(3, [], options.engine) as system:
            print(setting)
            if setting != "plain":
                redis.Redis(port=system.port).execute_command(*(INDEX if "feed" in setting else INDEX_OF_ALL).split())
            if "feed" in setting:
                system.cluster.ctl("keyspace", "feed", "default", "on")
            for name, words in CALLS.items():
                if setting == "plain" or words[0] != "json.get":
                    show(name, system, system.port, words, options.rounds, options.requests)
            if setting != "plain":
                continue
            follower = next(port for port in system.resp_ports if port != system.port)
            show("JSON.GET at a follower", system, follower, CALLS["JSON.GET of a member"], options.rounds,
                 options.requests)
            show("JSON.GET of the whole", system, system.port, ["json.get", KEY], options.rounds, options.requests // 4)


if __name__ == "__main__":
    main()
