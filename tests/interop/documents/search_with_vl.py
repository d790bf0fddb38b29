"""Usage: python search_with_vl.py SECONDS. Searches, caches and routes through RedisVL, at REDIS_URL."""
import os
import string
import sys
import time

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.message_history import SemanticMessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query import AggregateHybridQuery, CountQuery, FilterQuery, RangeQuery, TextQuery, VectorQuery
from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
from redisvl.redis.utils import array_to_buffer
from redisvl.utils.vectorize import CustomVectorizer

URL = os.environ["REDIS_URL"]
GOODS = [("apple pie", "food", 4, "10.7,59.9"), ("maple syrup", "food", 9, "12.5,41.9"),
         ("apple tree", "plant", 30, "10.8,59.9")]


def letters(text, **_):
    return [float(text.count(letter)) for letter in string.ascii_lowercase]


def search(storage, algorithm):
    vectors = {"dims": 26, "algorithm": algorithm, "distance_metric": "cosine", "datatype": "float32"}
    index = SearchIndex.from_dict({
        "index": {"name": "goods", "prefix": "goods", "storage_type": storage},
        "fields": [{"name": "name", "type": "text", "attrs": {"weight": 2}}, {"name": "kind", "type": "tag"},
                   {"name": "price", "type": "numeric", "attrs": {"sortable": True}}, {"name": "place", "type": "geo"},
                   {"name": "v", "type": "vector", "attrs": vectors}]}, redis_url=URL)
    index.create(overwrite=True, drop=True)
    index.load([{"name": name, "kind": kind, "price": price, "place": place,
                 "v": letters(name) if storage == "json" else array_to_buffer(letters(name), "float32")}
                for name, kind, price, place in GOODS])
    assert SearchIndex.from_existing("goods", redis_url=URL).schema.field_names == index.schema.field_names

    def names(query):
        return [each["name"] for each in index.query(query)]

    origin, shown = letters("apple pies"), {"return_fields": ["name"]}
    assert names(VectorQuery(origin, "v", num_results=2, **shown)) == ["apple pie", "apple tree"]
    assert names(VectorQuery(origin, "v", filter_expression=(Tag("kind") == "food") & (Num("price") > 5), **shown)) == [
        "maple syrup"]
    assert names(RangeQuery(origin, "v", distance_threshold=0.05, **shown)) == ["apple pie"]
    assert names(TextQuery("trees of apples", "name", stopwords=None, **shown)) == ["apple tree", "apple pie"]
    assert names(FilterQuery((Geo("place") == GeoRadius(10.7, 59.9, 20)) & (Text("name") % "tr*"),
                             **shown)) == ["apple tree"]
    assert names(AggregateHybridQuery("syrup", "name", origin, "v", alpha=0.1, stopwords=None,
                                      **shown))[0] == "maple syrup"
    assert index.query(CountQuery(Tag("kind") != "food")) == 1
    assert sum(map(len, index.paginate(FilterQuery(**shown), 2))) == index.clear() == 3


def cache_and_route():
    shared = {"vectorizer": CustomVectorizer(letters), "redis_url": URL}
    for _ in range(2):  # the second one compares its schema with that of the index
        cache = SemanticCache("answers", distance_threshold=0.05, **shared)
    cache.store("what is the capital of norway", "Oslo")
    assert [hit["response"] for hit in cache.check("what is norways capital of the")] == ["Oslo"]
    assert cache.check("zzz") == []
    cache.clear()
    router = SemanticRouter("topics", [Route(name="greeting", references=["hello", "hi there"]),
                                       Route(name="parting", references=["goodbye", "bye"])], overwrite=True, **shared)
    assert (router("hell").name, router("bye bye").name, router("zzz").name) == ("greeting", "parting", None)
    history = SemanticMessageHistory("chat", **shared)
    history.store("my dog barks", "walk it")
    assert history.get_relevant("my dogs bark", as_text=True) == ["my dog barks"]
    history.clear()


until = time.monotonic() + float(sys.argv[1])
while True:
    search("hash", "hnsw")
    search("json", "flat")
    cache_and_route()
    if time.monotonic() > until:
        break
print("ok")
