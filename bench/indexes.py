"""Measures writes with and without an index, and a query with ten matches among few and many keys.

The results are medians of interleaved rounds, with the processor time of all servers for a request.
"""
import argparse
import importlib
import subprocess
import time
from typing import Any

from transactions import RANDOM_KEY, Flux, command, compare

redis = importlib.import_module("redis")  # it has no type annotations

CREATE = "FT.CREATE people PREFIX 1 person: SCHEMA city TAG age NUMERIC serial NUMERIC".split()


def fill(system: Any, keys: int) -> None:
    lines = "".join(f"HSET person:{number} city c{number % 100} age {number % 90} serial {number}\r\n"
                    for number in range(keys))
    subprocess.run(["redis-cli", "-p", str(system.port), "--pipe"], input=lines.encode(), check=True,
                   capture_output=True)


def build(system: Any, keys: int) -> None:
    client = redis.Redis(port=system.port)
    began = time.monotonic()
    client.execute_command(*CREATE)
    while True:
        try:
            assert client.execute_command("FT.SEARCH", "people", "@serial:[1 10]", "LIMIT", 0, 0) == [10]
            break
        except redis.ResponseError as error:
            if "being built" not in str(error):
                raise
    print(f"  an index of {keys} keys is built in {time.monotonic() - began:.1f} s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--engine", default="memory")
    options = parser.parse_args()
    flags = ["--groups", "3"]
    print(f"{'A against B':44}{'A/s':>9}{'B/s':>9}{'ratio':>7}{'A us':>8}{'B us':>8}")
    with Flux(3, flags, options.engine) as indexed, Flux(3, flags, options.engine) as plain:
        redis.Redis(port=indexed.port).execute_command(*CREATE)
        print("with an index against without")
        fields = ["city", "c__rand_int__", "age", "__rand_int__"]
        for name, words in (("SET outside the index", ["set", RANDOM_KEY, "value"]),
                            ("HSET outside the index", ["hset", "other:__rand_int__", *fields]),
                            ("HSET of two indexed fields", ["hset", "person:__rand_int__", *fields])):
            compare(f"  {name}", options.rounds, command(words, 20_000), indexed, plain)
        compare("  the same in pipelines of 16", options.rounds, command(words, 50_000, pipeline=16), indexed, plain)
        redis.Redis(port=indexed.port).execute_command(*"FT.CREATE users PREFIX 1 user: SCHEMA mail TAG UNIQUE".split())
        claims = command(["hset", "user:__rand_int__", "mail", "__rand_int____rand_int__"], 3_000)
        compare("  HSET of a new unique value", options.rounds, claims, indexed, plain)
    with Flux(3, flags, options.engine) as many, Flux(3, flags, options.engine) as few:
        print(f"{options.keys} keys against {options.keys // 10}")
        for system, keys in ((many, options.keys), (few, options.keys // 10)):
            fill(system, keys)
            build(system, keys)
        for name, query in (("ten matches of one range", "@serial:[5000 5009]"),
                            ("ten matches of a tag and a range", "@city:{c7} @serial:[5000 5999]")):
            compare(f"  {name}", options.rounds, command(["ft.search", "people", query], 1_000, clients=8), many, few)


if __name__ == "__main__":
    main()
