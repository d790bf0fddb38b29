"""Goal: docs/guides/api.md is true and complete."""
import json
import pathlib
import re

from cluster import Cluster, http
from pages import run_examples

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/guides/api.md").read_text()


def test_every_example_prints_what_the_page_shows():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        assert run_examples(PAGE, node, {":8379": f":{node.http}"}) > 25


def test_every_call_is_on_the_page():
    protocols = "".join((ROOT / "docs/protocols" / name).read_text() for name in ("http.md", "grpc.md"))
    with Cluster(1) as cluster:
        paths = json.loads(http("GET", cluster.nodes[0].http, "/openapi.json")[1])["paths"]
    for path in paths:
        if not path.startswith("/cluster/") and path not in ("/", "/openapi.json"):
            assert path in PAGE, f"{path} is not in docs/guides/api.md"
        assert path.removeprefix("/cluster/").split("{")[0] in protocols, f"{path} is not in docs/protocols/http.md"
    for file in (ROOT / "proto/fluxkv/v1").glob("*.proto"):
        for name in re.findall(r"rpc (\w+)\(", file.read_text()):
            assert re.search(rf"\b{name}\b", PAGE), f"{name} of {file.name} is not in docs/guides/api.md"
