"""Seeded changes to the types of cluster version 2.

Each function changes a value of the Model (values.py) in place, and yields the commands that do the same to a key.
`grow` adds elements. `change` makes a random change, which leaves at least one element.
"""
import copy

from . import hyperloglog, stream_changes
from .values import FAR_MS, NO_DEADLINE, raw

LARGE = 600  # elements of about 100 bytes, which fill some 60 pages
PREFIX = "new:"  # in the keyspace `orders`, these keys are in the shard that moves


def element(rng, is_large=False):
    """Returns a new element. A large collection gets longer ones, and a few that need a part of their own."""
    size = 0 if not is_large else 3000 if rng.random() < 0.01 else 90
    return f"{rng.getrandbits(40):x}\xff\0".ljust(size, "e")


def elements(rng, count):
    return [element(rng, count >= LARGE) for _ in range(count)]


def grow_list(rng, key, items, count):
    added = elements(rng, count)
    items += added
    yield "RPUSH", key, *added


def change_list(rng, key, items):
    at, new = rng.randrange(len(items)), element(rng)
    yield "LINSERT", key, "BEFORE", items[at], new
    items.insert(at, new)
    items[-1] = element(rng)
    yield "LSET", key, -1, items[-1]
    yield from grow_list(rng, key, items, 1)
    del items[0]
    yield "LPOP", key
    yield "LREM", key, 1, items.pop(rng.randrange(len(items)))


def grow_set(rng, key, members, count):
    added = elements(rng, count)
    members.update(dict.fromkeys(added, True))
    yield "SADD", key, *added


def change_set(rng, key, members):
    removed = rng.choice(list(members))
    yield from grow_set(rng, key, members, 1)
    del members[removed]
    yield "SREM", key, removed


def grow_sorted_set(rng, key, scores, count):
    added = {member: rng.randrange(-200, 200) / 8 for member in elements(rng, count)}
    scores.update(added)
    yield "ZADD", key, *(word for member, score in added.items() for word in (score, member))


def change_sorted_set(rng, key, scores):
    yield from grow_sorted_set(rng, key, scores, 1)
    member = rng.choice(list(scores))
    scores[member] += 0.1
    yield "ZINCRBY", key, 0.1, member
    del scores[min(scores, key=lambda each: (scores[each], each))]
    yield "ZPOPMIN", key


def geohash(longitude, latitude):
    """Returns the score of a place: 26 bits of each coordinate, interleaved."""
    east, north = (int((at + limit) / (2 * limit) * 2 ** 26)
                   for at, limit in ((longitude, 180), (latitude, 85.05112878)))
    return float(sum((east >> bit & 1) << (2 * bit + 1) | (north >> bit & 1) << 2 * bit for bit in range(26)))


def grow_places(rng, key, scores, count):
    added = {element(rng): (rng.randrange(-1790, 1790) / 10, rng.randrange(-800, 800) / 10) for _ in range(count)}
    scores.update({member: geohash(*place) for member, place in added.items()})
    yield "GEOADD", key, *(word for member, place in added.items() for word in (*place, member))


def grow_hash(rng, key, fields, count):
    """All added fields get a deadline, so a small hash expires with its last field."""
    added, deadline = dict(zip(elements(rng, count), elements(rng, count))), FAR_MS + rng.randrange(1000)
    fields.update({name: [value, deadline] for name, value in added.items()})
    yield "HSETEX", key, "PXAT", deadline, "FIELDS", count, *(word for pair in added.items() for word in pair)


def change_hash(rng, key, fields):
    removed, changed = rng.sample(list(fields), 2)
    del fields[removed]
    yield "HDEL", key, removed
    if len(fields) > 100 and rng.random() < 0.5:
        fields[changed][1] = NO_DEADLINE
        yield "HPERSIST", key, "FIELDS", 1, changed
    else:
        fields[changed][1] = FAR_MS + rng.randrange(1000)
        yield "HPEXPIREAT", key, fields[changed][1], "FIELDS", 1, changed
    yield from grow_hash(rng, key, fields, 1)


def grow_hyperloglog(rng, key, registers, count):
    added = [element(rng) for _ in range(count)]
    for each in added:
        hyperloglog.add(registers, raw(each))
    yield "PFADD", key, *added


def grow_bitmap(rng, key, bitmap, count):
    """The first bit makes the string too large for GET."""
    for _ in range(count):
        bit = rng.randrange(bitmap["bytes"] * 8) if bitmap["bits"] else bitmap["bytes"] * 8 - 3
        bitmap["bits"] = sorted({*bitmap["bits"], bit})
        yield "SETBIT", key, bit, 1


def change_bitmap(rng, key, bitmap):
    yield from grow_bitmap(rng, key, bitmap, 1)
    yield "SETBIT", key, bitmap["bits"].pop(0), 0


def adding_one(grow):
    return lambda rng, key, value: grow(rng, key, value, 1)


# name: the empty value, grow, change, the numbers of elements of its keys
KINDS = {
    "list": (["list", []], grow_list, change_list, (4, LARGE)),
    "set": (["set", {}], grow_set, change_set, (4, LARGE)),
    "zset": (["zset", {}], grow_sorted_set, change_sorted_set, (4, LARGE)),
    "places": (["zset", {}], grow_places, adding_one(grow_places), (2, 200)),
    "fields": (["hash", {}], grow_hash, change_hash, (3, 200)),
    "stream": (["stream", stream_changes.EMPTY], stream_changes.grow, stream_changes.change, (4, 300)),
    "hyperloglog": (["hyperloglog", {}], grow_hyperloglog, adding_one(grow_hyperloglog), (5, 2500)),
    "bitmap": (["bitmap", {"bytes": 17 << 20, "bits": []}], grow_bitmap, change_bitmap, (3,)),
}


def change_string(rng, key, keys, size):
    """Writes into a string of about `size` bytes, most of them zeros. Above 16 KiB, it is stored in parts."""
    record = keys.setdefault(key, ["", NO_DEADLINE])
    string, word = bytearray(raw(record[0])).ljust(size, b"\0"), element(rng)
    if not record[0]:
        yield "SETBIT", key, size * 8 - 1, 0
    at, bit = rng.randrange(size - len(word)), rng.randrange(size * 8)
    string[at:at + len(word)] = raw(word)
    yield "SETRANGE", key, at, word
    string[bit // 8] |= 0x80 >> bit % 8
    yield "SETBIT", key, bit, 1
    record[0] = string.decode("latin-1") + word
    yield "APPEND", key, word


def change_all(rng, keys):
    """Creates or changes a small and a large key of each kind. `keys` are those of one keyspace of the Model."""
    for name, (empty, grow, change, counts) in KINDS.items():
        for count in counts:
            key = f"{PREFIX}{name}:{count}"
            if key not in keys:
                keys[key] = [copy.deepcopy(empty), NO_DEADLINE]
                yield from grow(rng, key, keys[key][0][1], count)
            yield from change(rng, key, keys[key][0][1])
            if rng.random() < 0.05:
                keys[key][1] = FAR_MS + count
                yield "PEXPIREAT", key, FAR_MS + count
    for size in (40, 50_000):
        yield from change_string(rng, f"{PREFIX}string:{size}", keys, size)


def expire_field(deadline):
    """Returns a command that adds a field with a near deadline to the large hash. The Model never has that field."""
    return "HSETEX", f"{PREFIX}fields:200", "PXAT", deadline, "FIELDS", 1, f"near:{deadline}", "gone"
