"""Seeded changes to a stream with its consumer groups, as in type_changes.py."""
EMPTY = {"entries": [], "last": "0-0", "added": 0, "groups": {}}
DELIVERED_MS = 1_700_000_000_000


def order(entry_id):
    return tuple(map(int, entry_id.split("-")))


def append(rng, key, stream):
    """Most entries have the names of the first one, which the stream then stores only once."""
    stream["added"] += 1
    stream["last"] = f"{1000 + stream['added'] // 3}-{stream['added'] % 3}"
    words = ["job", str(rng.randrange(1000)), "note", "n" * (3000 if stream["added"] == 100 else 10)]
    words += ["other\xff", ""] * (rng.random() < 0.2)
    stream["entries"].append([stream["last"], words])
    yield "XADD", key, stream["last"], *words


def deliver(rng, key, stream, name, count):
    """Lets a consumer read entries. The times of delivery and the group's counter are then set to known values."""
    group, consumer = stream["groups"][name], rng.choice(["ann", "bob"])
    ids = [each for each, _ in stream["entries"] if order(each) > order(group["last"])][:count]
    yield "XREADGROUP", "GROUP", name, consumer, "COUNT", count, "STREAMS", key, ">"
    delivery = [consumer, DELIVERED_MS + rng.randrange(1000), rng.randint(1, 5)]
    yield "XCLAIM", key, name, consumer, 0, *ids, "TIME", delivery[1], "RETRYCOUNT", delivery[2], "JUSTID"
    group["pending"].update(dict.fromkeys(ids, delivery))
    group.update(last=ids[-1], read=group["read"] + len(ids), consumers=sorted({*group["consumers"], consumer}))
    yield "XGROUP", "SETID", key, name, group["last"], "ENTRIESREAD", group["read"]


def grow(rng, key, stream, count):
    for _ in range(count):
        yield from append(rng, key, stream)
    for name, share in (("fast", 2), ("slow", 4)):
        stream["groups"][name] = {"last": "0-0", "read": 0, "consumers": ["idle"], "pending": {}}
        yield "XGROUP", "CREATE", key, name, 0
        yield "XGROUP", "CREATECONSUMER", key, name, "idle"
        yield from deliver(rng, key, stream, name, count // share)


def change(rng, key, stream):
    """An entry that is deleted or trimmed may stay pending."""
    yield from append(rng, key, stream)
    name = rng.choice(list(stream["groups"]))
    yield from deliver(rng, key, stream, name, 1)
    pending = stream["groups"][name]["pending"]
    acknowledged = rng.choice(list(pending))
    del pending[acknowledged]
    yield "XACK", key, name, acknowledged
    if rng.random() < 0.5:
        yield "XDEL", key, stream["entries"].pop(rng.randrange(len(stream["entries"])))[0]
    else:
        del stream["entries"][0]
        yield "XTRIM", key, "MAXLEN", len(stream["entries"])
