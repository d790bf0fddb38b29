"""The values on which commands and background work run."""
import dataclasses
import json
import random

from .resp import Word, encode

KINDS = ("string", "bitmap", "hash", "list", "set", "sorted-set", "stream", "geo", "hyperloglog", "json")
GROWTH = 100  # from small to large
VALUE_BYTES_MAX = 2_000_000
TEXT_BYTES = {"short": 12, "numeric": 6, "1 KB": 1_000, "100 KB": 100_000}
GROUP = "workers"
HOUR = 3600


def key(number: int, prefix: str = "item") -> str:
    return f"{prefix}:{number:06}"


@dataclasses.dataclass(frozen=True)
class Data:
    kind: str
    count: int  # of elements; of a string, its bytes; of a bitmap, its bits
    style: str  # of elements, a key of TEXT_BYTES; of a bitmap, dense or sparse
    has_deadline: bool = False
    has_extras: bool = False  # deadlines of a hash's fields; pending entries of a stream

    def __str__(self) -> str:
        unit = {"string": "bytes", "bitmap": f"bits, {self.style}"}.get(self.kind, f"{self.style} elements")
        extras = {"hash": " with deadlines", "stream": ", all pending"}.get(self.kind, "") if self.has_extras else ""
        what = "number" if self.is_number() else f"{self.kind} of {self.count:,} {unit}{extras}"
        return what + (", with a deadline" if self.has_deadline else "")

    def is_number(self) -> bool:
        return (self.kind, self.style) == ("string", "numeric")

    def size(self) -> int:
        """Returns about the bytes of the value."""
        if self.kind in ("string", "bitmap"):
            return self.count // 8 if self.kind == "bitmap" else self.count
        return self.count * (TEXT_BYTES[self.style] + 8)

    def smaller(self) -> "Data":
        return dataclasses.replace(self, count=max(self.count // GROWTH, 1))

    def element(self, number: int) -> bytes:
        """Random text does not compress."""
        if self.style == "numeric":
            return b"%d" % (100_000 + number)
        size = self.count if self.kind == "string" else TEXT_BYTES.get(self.style, 12)
        rest = b"x" * 6 if size <= 12 else random.Random(number).randbytes(size // 2 - 3).hex().encode()
        return b"%06d" % number + rest

    def field(self, number: int) -> str:
        return f"f{number}"

    def place(self, number: int) -> tuple[str, str]:
        """Returns a longitude and a latitude, within a square of some 100 km."""
        return f"{13 + number * 0.618034 % 1:.5f}", f"{52 + number * 0.414214 % 1:.5f}"

    def additions(self) -> list[list[Word]]:
        """Returns the commands that make the value, each without its key."""
        if self.kind == "string":
            return [["SET", self.element(0)]]
        if self.kind == "bitmap":
            is_sparse = self.style == "sparse"
            return [["SETBIT", self.count, 1] if is_sparse else ["SET", random.Random(1).randbytes(self.size())]]
        if self.kind == "json":
            items = {self.field(number): self.element(number).decode() for number in range(self.count)}
            return [["JSON.SET", "$", json.dumps({"items": items, "text": "t", "list": [1, 2], "on": True, "n": 1})]]
        if self.kind == "stream":
            return [["XADD", f"{number + 1}-0", "f", self.element(number)] for number in range(self.count)]
        name = {"hash": "HSET", "list": "RPUSH", "set": "SADD", "sorted-set": "ZADD", "geo": "GEOADD",
                "hyperloglog": "PFADD"}[self.kind]
        return [[name, *(word for number in part for word in self.words_of(number))] for part in self.parts()]

    def parts(self) -> list[range]:
        return [range(first, min(first + 1000, self.count)) for first in range(0, self.count, 1000)]

    def words_of(self, number: int) -> list[Word]:
        before: dict[str, list[Word]] = {"hash": [self.field(number)], "sorted-set": [number],
                                         "geo": list(self.place(number))}
        return [*before.get(self.kind, []), self.element(number)]

    def commands(self, keys: list[str]) -> list[bytes]:
        """Returns encoded commands that store the value at each key. The keys have one length."""
        first = keys[0]
        made = [encode(name, first, *words) for name, *words in self.additions()]
        if self.kind == "stream":
            made.append(encode("XGROUP", "CREATE", first, GROUP, 0))
        if self.has_extras and self.kind == "stream":
            script = "return #redis.call('XREADGROUP', 'GROUP', ARGV[1], 'ann', 'STREAMS', KEYS[1], '>')"
            made.append(encode("EVAL", script, 1, first, GROUP))
        if self.has_extras and self.kind == "hash":
            made += [encode("HEXPIRE", first, HOUR, "FIELDS", len(part), *map(self.field, part))
                     for part in self.parts()]
        if self.has_deadline:
            made.append(encode("EXPIRE", first, HOUR))
        together = b"".join(made)
        return [together.replace(first.encode(), each.encode()) for each in keys]


def draw_data(rng: random.Random, kind: str, is_large: bool) -> Data:
    if kind == "string":
        style, count = ("numeric", 1) if rng.random() < 0.15 else ("short", rng.choice((100, 1_000, 10_000)))
    elif kind == "bitmap":
        style, count = rng.choice((("dense", 800), ("dense", 80_000), ("sparse", 1_000_000)))
    else:
        is_sized = kind not in ("hyperloglog", "geo")
        style = rng.choice(("short", "short", "numeric", "numeric", *(("1 KB", "100 KB") if is_sized else ())))
        count = rng.choice((2, 20, 200))
    count *= GROWTH if is_large else 1
    if kind not in ("string", "bitmap"):
        count = min(count, VALUE_BYTES_MAX // TEXT_BYTES[style] // (1 if is_large else 10))
    return Data(kind, count, style, rng.random() < 0.3, rng.random() < 0.4)
