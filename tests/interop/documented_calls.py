"""Makes cases with the commands on keys, whose options it draws from the COMMAND DOCS of a server.

All servers must stay in the same state, so no call leaves a choice to the server or depends on its clock.
"""
from type_cases import SCRIPTS, TypeMaker
from type_replies import parse

KEYS = {"string": ["t", "t2"], "bitmap": ["b", "b2", "b3"], "hash": ["h", "h2"], "list": ["l", "l2"],
        "set": ["s", "s2"], "sorted-set": ["z", "z2", "z3"], "geo": ["g", "g2"], "stream": ["x", "x2"],
        "hyperloglog": ["p", "p2"], "generic": ["l", "l2", "t2"]}
# These are about the server, or show how it stores a value.
LEFT_OUT = "dump restore keys scan randomkey move migrate wait waitaof object pfdebug pfselftest".split()
# With these options, a server chooses the result or another database.
CHOICES = ("~", "ANY", "DB")
# These get a count that takes all elements.
TAKING_ALL = ("spop", "srandmember", "zrandmember", "hrandfield", "hscan", "sscan", "zscan")
# The ids of streams are so far ahead that "*" only counts on.
AHEAD = "9000000000000"
HOUR = 3_600_000
FILL_STREAM = f"""for i = 1, ARGV[1] do
  redis.call('XADD', KEYS[1], '{AHEAD}-' .. i, 'f', i % 9 == 0 and ARGV[2] or i)
end"""


def as_map(pairs):
    return dict(zip(pairs[::2], pairs[1::2]))


def read_docs(door):
    """Returns the group and the arguments of each command and subcommand, by its name."""
    def read_arguments(of):
        return [{**each, "arguments": read_arguments(each)} for each in map(as_map, of.get("arguments", []))]

    def read_commands(pairs):
        for name, facts in as_map(pairs).items():
            facts = as_map(facts)
            yield from read_commands(facts["subcommands"]) if "subcommands" in facts else [
                (name, (facts["group"], read_arguments(facts)))]

    def plain(reply):
        return [plain(each) for each in reply.value] if isinstance(reply.value, list) else reply.value.decode()

    # The parser of redis-py cannot take so many levels.
    return dict(read_commands(plain(parse(door.answers([{"command": ["COMMAND", "DOCS"]}], 30))[0])))


def tokens_of(arguments):
    return {token for each in arguments for token in {each.get("token")} | tokens_of(each["arguments"]) if token}


class DocumentedMaker(TypeMaker):
    """`docs`: a result of read_docs(), with only the commands to draw."""

    def __init__(self, rng, docs):
        super().__init__(rng)
        self.docs, self.times = docs, 0
        self.padding = self.pick("", "", "w" * 70, "w" * 300, "w" * (5_000 if self.size < 100 else 500))

    def element(self):
        return f"e{self.rng.randrange(self.size)}{self.padding}"

    def id(self):
        return f"{AHEAD}-{self.rng.randint(1, self.size + 4)}"

    def later(self):
        """Returns hours. Relative times of different calls must never be near each other."""
        self.times += 1
        return self.pick(1, 2, 3) * 1_000 + self.times

    def value_for_stream(self, name):
        pick, command = self.pick, self.command_name
        if name == "id":
            # Redis forgets CLAIM for all streams behind one whose history is read.
            return {"xadd": "*", "xread": pick(self.id(), "0", "$", "+"),
                    "xreadgroup": pick(">", ">", ">" if "CLAIM" in self.words else self.id())}.get(command, self.id())
        return {
            "group": self.rarely(["none"], pick("g", "g", "g2")), "consumer": pick("c", "d", "e" + self.padding),
            "start": pick("-", self.id(), "(" + self.id()), "end": pick("+", self.id()),
            "threshold": self.id() if "MINID" in self.words else self.rng.randint(0, self.size + 2),
            **dict.fromkeys(("last-id", "lastid", "max-deleted-id"), self.id()),
            # The order in which CLAIM takes entries of the same millisecond is not defined.
            "min-idle-time": HOUR // 2 if command == "xreadgroup" else pick(0, 0, HOUR // 2),
            "ms": self.later() * HOUR, "unix-time-milliseconds": self.later() * HOUR, "milliseconds": 1,
            "entries-added": self.size + pick(0, 9), "entriesread": pick(0, 3, self.size),
            "pid": pick("p", "q" + self.padding), "iid": pick("1", "2", "3", "4" + self.padding),
            "idmp-duration": pick(0, 100, 500), "idmp-maxsize": pick(1, 2, 100), "field": pick("f", "g"),
            "value": pick("v", "w" + self.padding)}.get(name)

    def value_of(self, argument):
        pick, name, kind, command = self.pick, argument["name"], argument["type"], self.command_name
        if kind == "key" and self.group == "geo" and name in ("destination", "storekey", "storedistkey"):
            return "near"  # with distances as scores, its places would be equally far
        if kind == "key":
            is_lexical = "lex" in command or (self.range_kind == "BYLEX" and name != "dst")
            odd = ["other"] if command == "xadd" else ["other", "none"]  # a new stream would get the time as its id
            return "equal" if is_lexical else self.rarely(odd, pick(*KEYS[self.group]), 0.05)
        if self.group == "stream" and self.value_for_stream(name) is not None:
            return self.value_for_stream(name)
        if self.group == "sorted-set" and name in ("min", "max", "start", "stop"):
            if "lex" in command or self.range_kind == "BYLEX":
                return pick("-", "+", "[" + self.element(), "(" + self.element())
            is_by_score = kind == "double" or self.range_kind == "BYSCORE"
            return pick("-inf", "+inf", self.number(), f"({self.number()}") if is_by_score else self.small()
        named = {
            **dict.fromkeys(("numkeys", "numfields", "numids", "num-vertices"), self.repeats),
            "count": 100_000 if command in TAKING_ALL else pick(1, 2, 5, self.size), "cursor": 0, "timeout": 0.001,
            "seconds": self.later() * 3_600, "milliseconds": self.later() * HOUR,
            "unix-time-seconds": pick(4_000_000_000, 4_000_000_001), "unix-time-milliseconds": 4_000_000_000_499,
            "longitude": round(self.rng.uniform(10, 16), 5), "latitude": round(self.rng.uniform(36, 42), 5),
            **dict.fromkeys(("radius", "width", "height"), pick(0, 100, 400, 200_000)),
            "encoding": pick("u8", "i5", "i64"), "bit": pick(0, 1),
            "offset": pick(0, 1, 3, 70, 40_000 if self.padding else 900),
            "pattern": pick("*", "e1*"), "by-pattern": "nosort", "get-pattern": "#",
            "weight": pick(0, 2, -1, 0.1), "ifdeq-digest": "0" * 16, "ifdne-digest": "0" * 16}
        if name in named:
            return named[name]
        if (command, name) == ("setbit", "value"):
            return pick(0, 1)
        return self.small() if kind == "integer" else self.number() if kind == "double" else self.element()

    def small(self):
        return self.pick(0, 1, 2, -1, -3, self.rng.randint(-self.size, self.size))

    def number(self):
        return self.small() / self.pick(1, 1, 4, 10, 1e7, 1e-18)

    def add_words(self, argument):
        flags, token, inner = argument.get("flags", []), argument.get("token"), argument["arguments"]
        if self.range_kind is not None and argument["name"] == "sortby":
            self.words += [self.range_kind] if self.range_kind else []
            return
        if "optional" in flags and self.rng.random() < 0.5:
            return
        for turn in range(self.repeats if "multiple" in flags else 1):
            if token and token not in CHOICES and (turn == 0 or "multiple_token" in flags):
                self.words.append(token)
            if argument["type"] == "oneof":
                self.add_words(self.pick(*inner))
            elif argument["type"] == "block":
                for each in inner:
                    self.add_words(each)
            elif argument["type"] != "pure-token" and token not in CHOICES:
                self.words.append(str(self.value_of(argument)))

    def call(self, name):
        self.command_name, self.words = name, name.upper().split("|")
        self.group, arguments = self.docs[name]
        self.repeats = self.rng.randint(3, 5) if name.startswith("geosearch") else self.rng.randint(1, 3)
        self.repeats = 1 if name == "xclaim" else self.repeats  # so that all times of delivery differ
        self.range_kind = self.pick("", "BYSCORE", "BYLEX") if name in ("zrange", "zrangestore") else None
        for each in arguments:
            self.add_words(each)
        # Redis looks for acknowledged entries only up to the node of its tree in which MAXLEN would end.
        if {"ACKED", "MAXLEN"} <= set(self.words) and (self.size > 20 or self.padding):
            place = self.words.index("MAXLEN") + 1
            self.words[place + (self.words[place] == "=")] = "0"
        is_random = name in TAKING_ALL and "100000" not in self.words
        return self.call(name) if is_random else self.words

    def filling(self, group, key):
        elements = [self.element() for _ in range(self.size)]
        if group == "stream":
            return [["EVAL", FILL_STREAM, "1", key, str(self.size), "v" + self.padding],
                    *(["XGROUP", "CREATE", key, name, "0"] for name in ("g", "g2")),
                    *(["XREADGROUP", "GROUP", name, "c", "COUNT", str(self.size // share), "STREAMS", key, ">"]
                      for name, share in (("g", 2), ("g2", 1))),
                    *(["XACK", key, name, *self.some(self.id, self.size, 2 * self.size)] for name in ("g", "g2")),
                    *(["XCLAIM", key, "g", "c", "0", self.id(), "IDLE", str(self.later() * HOUR)] for _ in range(5))]
        before = {"hash": lambda: [self.element()], "sorted-set": lambda: [str(self.number())],
                  "geo": lambda: [f"{self.rng.uniform(10, 16):.5f}", f"{self.rng.uniform(36, 42):.5f}"]}
        if group in ("string", "bitmap"):
            return [["SET", key, self.pick("7", elements[0], "".join(elements[:self.rng.randint(1, 40)]))]]
        name = {"hash": "HSET", "set": "SADD", "sorted-set": "ZADD", "geo": "GEOADD", "hyperloglog": "PFADD"}
        return [[name.get(group, "RPUSH"), key,
                 *(word for each in elements for word in (*before.get(group, list)(), each))]]

    def reading(self, group, key):
        return {"hash": ["HGETALL", key], "set": ["SMEMBERS", key], "stream": ["XINFO", "STREAM", key, "FULL"],
                "sorted-set": ["ZRANGE", key, "0", "-1", "WITHSCORES"],
                "geo": ["ZRANGE", "near", "0", "-1", "WITHSCORES"],
                "string": ["GET", key], "bitmap": ["GET", key], "hyperloglog": ["PFCOUNT", key]}.get(
                    group, ["LRANGE", key, "0", "-1"])

    def case(self, group):
        names = [name for name, (of, _) in self.docs.items() if of == group]
        names = [name for name in names if name != "lcs" or not self.padding]  # it has a limit
        commands = [["SADD" if group != "set" else "RPUSH", "other", "e"]]
        commands += [each for key in KEYS[group] if group == "stream" or self.rng.random() < 0.8
                     for each in self.filling(group, key)]
        if group == "sorted-set":
            commands.append(["ZADD", "equal", *(word for _ in range(self.size) for word in ("0", self.element()))])
        # A command comes the more often, the more options it has.
        weights = [1 + len(tokens_of(self.docs[name][1])) for name in names]
        calls = [self.call(name) for name in self.rng.choices(names, weights, k=30)]
        if self.rng.random() < 0.2:
            calls = [each if "BLOCK" in each else ["EVAL", SCRIPTS[0], "0", *each] for each in calls]
        commands += [["MULTI"], *calls, ["EXEC"]] if self.has_transaction else calls
        commands += [self.reading(group, key) for key in KEYS[group]]
        return self.maybe({"resp3": True}) + [{"command": each} for each in commands]
