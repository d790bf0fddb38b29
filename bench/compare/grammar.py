"""Draws commands with their options from the syntax that a peer gives in COMMAND DOCS. Nothing here knows what a
command costs; an argument's name only decides which values make sense for it."""
import dataclasses
import random
from typing import Any

from .data import GROUP, HOUR, KINDS, Data
from .resp import Connection, Word

# These need another server or a dump, or are for the peer's own tests.
LEFT_OUT = ("migrate", "restore", "wait", "waitaof", "pfdebug", "pfselftest", "xidmprecord")
DESTINATIONS = ("destination", "destkey", "dst", "newkey", "storekey", "storedistkey")
COUNTS_OF_NEXT = ("numkeys", "numfields", "numids", "num-vertices")
# No peer has JSON. After the key come these words.
JSON = ("GET", "GET $.n", "GET $.items.f0", "MGET $.n", "SET $.n 2", "SET $.items.f0 7", 'MERGE $ {"n":3}', "TYPE $.n",
        "NUMINCRBY $.n 1", "NUMMULTBY $.n 1", "TOGGLE $.on", 'STRAPPEND $.text "x"', "STRLEN $.text", "DEL $.items.f0",
        "ARRAPPEND $.list 1", "ARRINSERT $.list 0 1", "ARRINDEX $.list 2", "ARRLEN $.list", "ARRPOP $.list",
        "ARRTRIM $.list 0 0", "CLEAR $.list", "OBJLEN $.items", "OBJKEYS $", "RESP $.list")


@dataclasses.dataclass(frozen=True)
class Key:
    """Stands for a key: the n-th of those that have the data, or a new one."""
    number: int
    is_new: bool = False


Command = list[Word | Key]


@dataclasses.dataclass
class Syntax:
    name: list[str]
    kinds: tuple[str, ...]  # of data, on which it can work
    arguments: list[dict[str, Any]]


def as_dict(pairs: list[Any]) -> dict[str, Any]:
    return {name.decode(): value.decode() if isinstance(value, bytes) else value
            for name, value in zip(pairs[::2], pairs[1::2])}


def argument_of(pairs: list[Any]) -> dict[str, Any]:
    argument = as_dict(pairs)
    return argument | {"arguments": list(map(argument_of, argument.get("arguments", [])))}


def has_key(arguments: list[dict[str, Any]]) -> bool:
    return any(each["type"] == "key" or has_key(each["arguments"]) for each in arguments)


def syntaxes(docs: list[Any]) -> list[Syntax]:
    found = []
    for name, pairs in sorted(as_dict(docs).items()):
        about = as_dict(pairs)
        found += syntaxes(about.get("subcommands", []))
        arguments = list(map(argument_of, about.get("arguments", [])))
        is_generic = about["group"] == "generic" or name == "publish"
        kinds = tuple(kind for kind in KINDS if kind == about["group"] or (is_generic and kind != "json"))
        if kinds and name not in LEFT_OUT and (has_key(arguments) or name == "publish"):
            found.append(Syntax(name.upper().split("|"), kinds, arguments))
    return found


def table_of(peer: Connection) -> list[Syntax]:
    """A command for all kinds of data stands in it three times."""
    table = [each for each in syntaxes(peer.call("COMMAND", "DOCS")) for _ in range(min(len(each.kinds), 3))]
    for name, *words in map(str.split, JSON):
        tokens = [{"type": "pure-token", "token": word} for word in words]
        table.append(Syntax([f"JSON.{name}"], ("json",), [{"type": "key", "name": "key"}, *tokens]))
    return table


class Drawer:
    """Draws one command. The peer may still refuse it."""

    def __init__(self, rng: random.Random, syntax: Syntax, data: Data) -> None:
        self.rng, self.syntax, self.data = rng, syntax, data
        self.keys = 0
        self.repeats = rng.choice((1, 1, 2, 10))
        self.is_by_text = "LEX" in syntax.name[0]

    def command(self) -> Command:
        return [*self.syntax.name, *self.sequence(self.syntax.arguments)]

    def sequence(self, arguments: list[dict[str, Any]]) -> Command:
        return [word for each in arguments for word in self.argument(each)]

    def argument(self, argument: dict[str, Any]) -> Command:
        flags = argument.get("flags", [])
        if b"optional" in flags and self.rng.random() < 0.55:
            return []
        token: Command = [argument["token"]] if "token" in argument else []
        values = [self.value(argument) for _ in range(self.repeats if b"multiple" in flags else 1)]
        if b"multiple_token" in flags:
            return [word for value in values for word in token + value]
        return token + [word for value in values for word in value]

    def value(self, argument: dict[str, Any]) -> Command:
        if argument["type"] == "pure-token":
            return []
        if argument["type"] == "oneof":
            return self.argument(self.rng.choice(argument["arguments"]))
        if argument["type"] == "block":
            return self.sequence(argument["arguments"])
        if argument["type"] != "key":
            return [self.word(argument["name"].lower(), argument["type"])]
        is_new = argument["name"] in DESTINATIONS
        self.keys += not is_new
        return [Key(0 if is_new else self.keys - 1, is_new)]

    def word(self, name: str, kind: str) -> Word:
        data, pick = self.data, self.rng.choice
        place = pick((0, data.count // 2, data.count - 1, self.rng.randrange(data.count)))
        element = data.element(pick((place, place, data.count + self.rng.randrange(1000))))
        is_first, is_last = name in ("start", "min"), name in ("end", "stop", "max")
        if name in COUNTS_OF_NEXT:
            return self.repeats
        if data.kind == "stream" and (is_first or is_last or name.endswith("id")):
            named = {"XADD": "*", "XREADGROUP": pick(">0"), "XSETID": f"{data.count + 9}-0"}.get(self.syntax.name[0])
            return named or (pick(("-", str(place))) if is_first else "+" if is_last else f"{place + 1}-0")
        if self.is_by_text and (is_first or is_last):
            return pick((b"-" if is_first else b"+", b"[" + data.element(place)))
        if is_first or is_last:
            return pick((0, 0, place)) if is_first else pick((9, data.count - 1, data.count - 1, place))
        if kind == "integer" and name in ("value", "bit"):
            return 1
        if name == "milliseconds" and data.kind == "stream":
            return 1
        by_name: dict[str, Word] = {
            "field": data.field(pick((place, data.count + 1))), "index": place, "offset": place, "score": place,
            "count": pick((1, 10, 100)), "threshold": pick((10, data.count)), "cursor": 0, "encoding": "u8",
            "seconds": HOUR, "milliseconds": HOUR * 1000, "unix-time-seconds": 4_000_000_000,
            "unix-time-milliseconds": 4_000_000_000_000, "timeout": "0.001", "min-idle-time": 0,
            "group": pick((GROUP, GROUP, "others")), "consumer": pick(("ann", "bob")), "channel": "news",
            "longitude": data.place(place)[0], "latitude": data.place(place)[1], "db": 2, "destination-db": 0,
            "pattern": pick(("*", "*7*")), "by-pattern": "nosort", "get-pattern": "#"}
        if name in by_name:
            return by_name[name]
        if kind != "string":
            return pick((1, 5))
        return pick((element, element[:12])) if data.kind == "string" else element
