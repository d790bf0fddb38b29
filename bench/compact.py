"""Measures the resident memory of small collections on one node and on Valkey. Prints a table in Markdown. Needs
micromamba."""
import time

from compare.data import Data, key
from compare.meter import number_after
from compare.servers import Setup, started
from options import end_as_on_ctrl_c

SHAPES = (Data("hash", 200, "short"), Data("hash", 500, "numeric"), Data("list", 200, "numeric"),
          Data("list", 2_000, "numeric"), Data("set", 200, "numeric"), Data("set", 2_000, "numeric"),
          Data("sorted-set", 100, "numeric"), Data("sorted-set", 2_000, "numeric"))
ELEMENTS = 4_000_000  # of a step
PURGE_SECONDS = 2  # in which the allocators return freed pages


def bytes_of_element(data: Data, is_peer: bool) -> float:
    """Only the growth in a second step counts, because the first one also fills buffers."""
    keys, sizes = ELEMENTS // data.count, []
    with started(Setup("valkey"), is_peer) as server:
        for prefix in ("first", "other"):
            server.store(data, [key(number, prefix) for number in range(keys)])
            time.sleep(PURGE_SECONDS)
            sizes.append(number_after("RssAnon", server.read(server.pids[0], "status")) * 1024)
    return (sizes[1] - sizes[0]) / ELEMENTS


def main() -> None:
    end_as_on_ctrl_c()
    print("| Each key is a | Bytes an element | Valkey | Ratio |\n|---|--:|--:|--:|")
    for data in SHAPES:
        ours, theirs = bytes_of_element(data, False), bytes_of_element(data, True)
        print(f"| {data} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.2f} |", flush=True)


if __name__ == "__main__":
    main()
