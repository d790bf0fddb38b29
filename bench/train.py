"""Sends the loads of `./x bench peers` to clusters on loopback, whose servers write a profile when they end."""
import importlib
import pathlib
import socket
import sys

from peer_loads import FILLS, LOADS, SCRIPTS

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests/cluster"))
clusters = importlib.import_module("cluster")  # it has no type annotations

# Nodes, their engine and groups, and the requests of each load.
CLUSTERS = ((1, "memory", 1, 40_000), (3, "memory", 3, 4_000), (1, "rocksdb", 1, 4_000))


def load_script(port: int, text: str) -> None:
    with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
        connection.sendall(f"*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n${len(text)}\r\n{text}\r\n".encode())
        connection.recv(100)


def train(nodes: int, engine: str, groups: int, requests: int) -> None:
    print(f"Training: {nodes} x {engine}", flush=True)
    with clusters.Cluster(nodes, engine, ["--groups", str(groups)]) as cluster:
        port = cluster.nodes[0].resp
        for text in SCRIPTS:
            load_script(port, text)
        fills = [[*flags, "--load", "--pipeline", "16"] for flags in (LOADS["SET"], *FILLS)]
        loads = [[*flags, "--pipeline", str(pipeline), "--requests", str(count)]
                 for flags in LOADS.values() for pipeline, count in ((16, requests), (1, requests // 8))]
        for flags in fills + loads:
            cluster.ctl("--resp", f"127.0.0.1:{port}", "bench", "--quiet", *flags, seconds=600)
        for node in cluster.nodes:
            node.terminate(60)


if __name__ == "__main__":
    for shape in CLUSTERS:
        train(*shape)
