"""Goal: the same random requests get the same answers from FluxKV and from Debian's etcd.

FLUX_ETCD_REQUESTS sets their number, and FLUX_ETCD_SEED the seed. The requests avoid the known differences
(docs/reference/etcd-differences.md).
"""
import collections
import os
import random

import grpc

from etcd_api import Client, EtcdCluster, kv
from services import Etcd

ROUND = 200
LEASES = (1, 2, 3, -7, 2**62)
STEMS = (b"a", b"b", b"a\0", b"a\0\1", b"a\xff", b"\xff", b"\0", b"/registry/pods/default/", b"long" * 100)


def operations_of(txn):
    for operation in txn["success"] + txn["failure"]:
        yield from operations_of(operation["request_txn"]) if "request_txn" in operation else [operation]


def without_crash(txn):
    """etcd crashes if a put keeps something of a key that a deletion without an end has just taken."""
    operations = list(operations_of(txn))
    if any(each.get("request_delete_range", {}).get("range_end") == b"\0" for each in operations):
        for each in operations:
            each.get("request_put", {}).update(ignore_value=False, ignore_lease=False)
    return txn


class Requests:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.revision, self.compacted, self.spread = 1, 0, 3

    def chance(self, probability):
        return self.random.random() < probability

    def key(self):
        ending = b"%d" % self.random.randrange(self.spread) if self.chance(0.8) else b""
        return b"" if self.chance(0.003) else self.random.choice(STEMS) + ending

    def keys(self, share_of_ranges):
        key = self.key()
        if not self.chance(share_of_ranges):
            return {"key": key}
        return {"key": key, "range_end": self.random.choice((b"\0", self.key(), key + b"\xff", key + b"5", key))}

    def value(self):
        return self.random.choice((b"", b"x", b"y", b"%d" % self.random.randrange(1000), b"v" * 3000))

    def some_revision(self):
        return max(1, self.random.randint(self.compacted - 2, self.revision + 1))

    def range(self):
        fields = {**self.keys(0.7), "keys_only": self.chance(0.2), "count_only": self.chance(0.1),
                  "serializable": self.chance(0.1), "revision": self.some_revision() if self.chance(0.4) else 0}
        for name in ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"):
            fields[name] = self.some_revision() if self.chance(0.05) else 0
        if self.chance(0.25):
            fields.update(sort_order=self.random.randrange(3), sort_target=self.random.randrange(5))
        # Only an order by key has no ties, which a limit would cut in any way.
        if self.chance(0.5) and not fields.get("sort_target"):
            fields["limit"] = self.random.choice((-1, 1, 2, 5, 50))
        return fields

    def put(self, is_alone=False):
        keeps_value, keeps_lease = self.chance(0.05), self.chance(0.05)
        has_lease = self.chance(0.01 if keeps_lease else 0.15) and not (is_alone and keeps_value)
        return {"key": self.key(), "value": b"" if keeps_value and self.chance(0.9) else self.value(),
                "lease": self.random.choice(LEASES) if has_lease else 0, "prev_kv": self.chance(0.3),
                "ignore_value": keeps_value, "ignore_lease": keeps_lease}

    def delete(self):
        return {**self.keys(0.1), "prev_kv": self.chance(0.5)}

    def compare(self):
        operands = (("version", self.random.randrange(3)), ("create_revision", self.some_revision()),
                    ("mod_revision", self.some_revision()), ("value", self.value()),
                    ("lease", self.random.choice((0, *LEASES))))
        target = self.random.randrange(5)
        name, operand = operands[target] if self.chance(0.95) else self.random.choice(operands)
        return {**self.keys(0.2), "target": target, "result": self.random.randrange(4), name: operand}

    def branch(self, depth):
        makers = [("request_range", self.range), ("request_put", self.put), ("request_put", self.put),
                  ("request_delete_range", self.delete)]
        operations = [{name: make()} for name, make in self.random.choices(makers, k=self.random.randrange(5))]
        if depth < 3 and self.chance(0.2):
            operations.insert(self.random.randint(0, len(operations)), {"request_txn": self.txn(depth + 1)})
        return operations

    def txn(self, depth=0):
        return {"compare": [self.compare() for _ in range(self.random.choice((0, 1, 1, 2)))],
                "success": self.branch(depth), "failure": self.branch(depth)}

    def next(self):
        lease = self.random.choice(LEASES)
        choices = (("range", 30, self.range), ("put", 30, lambda: self.put(True)), ("delete", 5, self.delete),
                   ("txn", 30, lambda: without_crash(self.txn())),
                   ("grant", 2, lambda: {"ID": lease, "TTL": self.random.choice((10**6, 10**10))}),
                   ("revoke", 0.5, lambda: {"ID": lease}), ("leases", 0.5, dict),
                   ("time_to_live", 1, lambda: {"ID": lease, "keys": self.chance(0.7)}))
        name, _, make = self.random.choices(choices, [weight for _, weight, _ in choices])[0]
        return name, make()

    def watch(self):
        keys = self.keys(0.8)
        return {**keys, "key": keys["key"] or b"a", "prev_kv": self.chance(0.5),
                "filters": [self.random.randrange(2)] if self.chance(0.2) else []}


def settle_ties(request, response):
    """etcd sorts keys with equal fields in any order."""
    if isinstance(request, kv.TxnRequest):
        for operation, result in zip(request.success if response.succeeded else request.failure, response.responses):
            kind = operation.WhichOneof("request")
            settle_ties(getattr(operation, kind), getattr(result, kind.replace("request", "response")))
    elif isinstance(request, kv.RangeRequest) and request.sort_target:
        field = ("key", "version", "create_revision", "mod_revision", "value")[request.sort_target]
        fields = [getattr(pair, field) for pair in response.kvs]
        assert fields == sorted(fields, reverse=request.sort_order == kv.RangeRequest.DESCEND), (request, response)
        response.kvs.sort(key=lambda pair: pair.key)


def outcome(name, fields, future):
    try:
        response = future.result()
    except grpc.RpcError as error:
        return error.code(), error.details()
    response.header.CopyFrom(kv.ResponseHeader(revision=response.header.revision))
    if name == "time_to_live":
        response.TTL = min(response.TTL, 0)
        response.keys.sort()
    elif name == "leases":
        response.leases.sort(key=lambda lease: lease.ID)
    elif name in ("range", "txn"):
        settle_ties((kv.RangeRequest if name == "range" else kv.TxnRequest)(**fields), response)
    return response


class Pair:
    def __init__(self, clients, seed):
        self.clients, self.requests, self.outcomes = clients, Requests(seed), collections.Counter()

    def ask(self, name, fields):
        theirs, ours = (outcome(name, fields, each) for each in [c.begin(name, **fields) for c in self.clients])
        assert ours == theirs, f"{name} {fields}\netcd: {theirs}\nFluxKV: {ours}"
        self.outcomes[ours[1] if isinstance(ours, tuple) else name] += 1
        if not isinstance(ours, tuple):
            self.requests.revision = ours.header.revision
        return ours

    def begin_watch(self, fields):
        streams = [client.watch() for client in self.clients]
        theirs, ours = ((r.created, r.canceled, r.watch_id, r.cancel_reason, r.header.revision)
                        for r in [stream.create(**fields) for stream in streams])
        assert ours == theirs, (fields, theirs, ours)
        return fields, streams, ours[1]

    def end_watch(self, fields, streams, is_refused):
        with streams[0], streams[1]:
            if is_refused:
                return
            put = self.ask("put", {"key": fields["key"]}).header.revision
            deletion = self.ask("delete", {"key": fields["key"]}).header.revision
            last = put if fields["filters"] == [kv.WatchCreateRequest.NODELETE] else deletion
            theirs, ours = (stream.events_through(last) for stream in streams)
            for one, other in zip(theirs, ours):
                assert one == other, (fields, one, other)
            assert len(theirs) == len(ours)
            self.outcomes["event"] += len(ours)

    def run_round(self):
        requests = self.requests
        requests.spread = requests.random.choice((3, 3, 10, 100))
        live = self.begin_watch(requests.watch())
        for _ in range(ROUND):
            self.ask(*requests.next())
        self.end_watch(*live)
        if requests.chance(0.2):  # etcd serves the past only ten times a second
            start = requests.random.randint(requests.compacted + 1, requests.revision)
            self.end_watch(*self.begin_watch({**requests.watch(), "start_revision": start}))
        revision = requests.some_revision()
        if requests.chance(0.5) and not isinstance(
                self.ask("compact", {"revision": revision, "physical": requests.chance(0.5)}), tuple):
            requests.compacted = revision


def compare_with_etcd(engine, count, seed):
    etcd = Etcd()
    etcd.flags.append("--unsafe-no-fsync")
    with etcd, EtcdCluster(1, engine, ["--fsync", "no"]) as cluster:
        pair = Pair([Client(etcd.port), cluster.client()], seed)
        for number in range(1, count // ROUND + 1):
            pair.run_round()
            if number % 250 == 0:
                print(f"   {number * ROUND} requests are equal", flush=True)
        assert pair.clients[0].everything() == pair.clients[1].everything()
        assert len(pair.outcomes) >= 18 and pair.outcomes["event"] > count / 100, pair.outcomes


def test_random_requests_get_the_answers_of_etcd():
    count, seed = int(os.environ.get("FLUX_ETCD_REQUESTS", 12_000)), int(os.environ.get("FLUX_ETCD_SEED", 1))
    compare_with_etcd("memory", count // 2, seed)
    compare_with_etcd("rocksdb", count // 2, seed + 1)
