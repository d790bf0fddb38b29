"""Makes cases for resp_differential.py with the commands on lists, sets, sorted sets and streams.

Both servers must stay in the same state, so no command here leaves a choice to the server: random draws take all
members or come from a collection with one member, stream ids are given, and `~` trims nothing or everything.
"""

LISTS, SETS, SORTED_SETS, STREAMS = ["l", "l2"], ["s", "s2", "s3"], ["z", "z2", "z3"], ["x", "x2"]
KEYS = LISTS + SETS + SORTED_SETS + STREAMS + ["string", "hash", "", "\x00\xff"]
# No command stores another member in the first two keys, or another score in the third.
SET_OF_ONE, SORTED_SET_OF_ONE, EQUAL_SCORES = "one member", "one score", "equal scores"

MAX, MIN, MAX_ID = str(2**63 - 1), str(-2**63), str(2**64 - 1)
LONG = ["L" * 256, "L" * 257, "L" * 300 + "a", "L" * 300 + "b", "M" * 3000]
ELEMENTS = ["", "0", "1", "-1", "7", "007", "1.5", MAX, MIN, str(2**63), "\x00\r\n\xff", "ab", "n" * 65] + LONG
ODD_INTEGERS = [MAX, MIN, str(-2**63 + 1), str(2**63), str(2**31), str(-2**31 - 1), str(2**32), "", "x", "1.5", "01",
                "+1"]
ODD_SCORES = ["inf", "-inf", "+inf", "Infinity", "nan", "-0", "0.1", "1e-7", "1e17", "1e308", "-1e308", "1e400",
              "5e-324",
              "9007199254740993", "3.14159265358979", ".5", "5.", "0x10", "", " 1", "1 ", "x"]
ODD_IDS = ["0", "0-0", "0-1", MAX_ID, f"{MAX_ID}-{MAX_ID}", f"5-{MAX_ID}", str(2**64), "1-", "-1", "1-2-3", "x", "",
           "-", "+"]
# The shortest wait that a client can ask for, and timeouts that are refused.
SECONDS = ["0.01"] * 8 + ["-1", "x", "", "nan"]
MILLISECONDS = ["10"] * 8 + ["-1", "x", "0.5"]
# With other arguments, these could wait for long, or leave a choice to the server.
ONE_SHAPE = """BLPOP BRPOP BLMOVE BRPOPLPUSH BLMPOP BZPOPMIN BZPOPMAX BZMPOP XREAD XREADGROUP SPOP SRANDMEMBER
ZRANDMEMBER SSCAN ZSCAN HGETDEL COPY EXPIRE EVAL""".split()
# Scripts of Redis 7.0 refuse commands with these words. In FluxKV they answer at once, as in Redis 7.2.
NOT_IN_SCRIPTS = {"BLPOP", "BRPOP", "BLMOVE", "BRPOPLPUSH", "BZPOPMIN", "BZPOPMAX", "BLOCK", "HGETDEL"}
FILL_STREAM = "for i = 1, ARGV[1] do redis.pcall('XADD', KEYS[1], i .. '-1', 'f', i % 50 == 0 and ARGV[2] or i) end"
SCRIPTS = ["return redis.pcall(unpack(ARGV))", "redis.setresp(3) return redis.pcall(unpack(ARGV))"]


class TypeMaker:
    def __init__(self, rng, is_for_7_0=False):
        self.rng = rng
        self.is_for_7_0 = is_for_7_0
        self.size = self.pick(6, 6, 20, 150, 600)  # about the number of elements in a collection
        self.last_id = 0
        self.has_transaction = rng.random() < 0.25

    def pick(self, *choices):
        return self.rng.choice(choices)

    def rarely(self, odd, usual, share=0.1):
        return self.rng.choice(odd) if self.rng.random() < share else usual

    def maybe(self, *words, share=0.5):
        return list(words) if self.rng.random() < share else []

    def some(self, make, low=1, high=4):
        return [make() for _ in range(self.rng.randint(low, high))]

    def joined(self, make, low=1, high=4):
        return [word for words in self.some(make, low, high) for word in words]

    def key(self, usual):
        return self.rarely(KEYS, self.pick(usual[0], *usual), 0.07)

    def counted_keys(self, usual):
        keys = self.some(lambda: self.key(usual), 1, 3)
        return [self.rarely(["0", "-1", "x", "9", MAX], str(len(keys)), 0.05), *keys]

    def element(self):
        number = self.rng.randrange(self.size)
        return self.rarely(ELEMENTS, self.pick(f"e{number}", f"e{number}", str(number)), 0.2)

    def many_elements(self):
        shape = self.pick("e{}", "e{}", "{}", "e{}" + "w" * 40, "L" * 300 + "{}")
        return [self.rarely(LONG, shape.format(self.rng.randrange(self.size)), 0.01) for _ in range(self.size)]

    def index(self):
        usual = self.pick(self.rng.randint(-3, 3), self.rng.randint(-self.size - 2, self.size + 2))
        return self.rarely(ODD_INTEGERS, str(usual))

    def count(self):
        return self.rarely(ODD_INTEGERS + ["-1", "0"], str(self.pick(1, 2, 3, self.rng.randrange(self.size))))

    def count_of_claims(self):
        """Redis allocates room for so many ids, and whether that succeeds depends on the machine."""
        count = self.count()
        return "100000" if count.isdigit() and 100_000 < int(count) < 2**48 else count

    def count_of_all(self):
        return self.pick("100000", "100000", "0", "x", str(2**63), MIN)

    def scan_options(self):
        return [self.pick("0", "0", "0", "x"), "COUNT", self.rarely(["0", "x"], "100000")] + self.maybe(
            "MATCH", self.pick("*", "e1*", "?", "L*a")) + self.maybe("FOO", share=0.05)

    # --- Lists ---

    def of_list(self):
        pick, maybe, element, index, count = self.pick, self.maybe, self.element, self.index, self.count
        key, other = self.key(LISTS), self.key(LISTS)

        def end():
            return self.rarely(["UP", ""], pick("LEFT", "RIGHT", "left"), 0.03)

        def search_option():
            return pick(["RANK", pick(index(), "-1", "2")], ["COUNT", pick("0", count())], ["MAXLEN", count()])
        return pick(
            lambda: [pick("LPUSH", "RPUSH", "LPUSHX", "RPUSHX"), key] + self.some(element),
            lambda: [pick("LPUSH", "RPUSH"), key] + pick(self.many_elements(), [element()]),
            lambda: [pick("LPOP", "RPOP"), key] + maybe(count()),
            lambda: ["LLEN", key], lambda: ["LINDEX", key, index()], lambda: ["LSET", key, index(), element()],
            lambda: [pick("LRANGE", "LRANGE", "LTRIM"), key, index(), index()],
            lambda: ["LINSERT", key, self.rarely(["AT"], pick("BEFORE", "after")), element(), element()],
            lambda: ["LREM", key, pick("0", index()), element()],
            lambda: ["LPOS", key, element()] + self.joined(search_option, 0, 3),
            lambda: pick(["LMOVE", key, other, end(), end()], ["RPOPLPUSH", key, other]),
            lambda: ["LMPOP", *self.counted_keys(LISTS), end()] + maybe("COUNT", count()),
            lambda: pick([pick("BLPOP", "BRPOP"), key, *maybe(other), pick(*SECONDS)],
                         ["BLMOVE", key, other, end(), end(), pick(*SECONDS)],
                         ["BRPOPLPUSH", key, other, pick(*SECONDS)],
                         ["BLMPOP", pick(*SECONDS), *self.counted_keys(LISTS), end()] + maybe("COUNT", count())))()

    # --- Sets ---

    def of_set(self):
        pick, maybe, element = self.pick, self.maybe, self.element
        key, keys = self.key(SETS), self.some(lambda: self.key(SETS), 1, 3)
        return pick(
            lambda: [pick("SADD", "SADD", "SREM", "SMISMEMBER"), key] + self.some(element),
            lambda: [pick("SADD", "SADD", "SREM"), key] + self.many_elements(),
            lambda: [pick("SCARD", "SMEMBERS"), key], lambda: ["SISMEMBER", key, element()],
            lambda: ["SMOVE", key, keys[0], element()],
            lambda: [pick("SINTER", "SUNION", "SDIFF"), *keys],
            lambda: [pick("SINTERSTORE", "SUNIONSTORE", "SDIFFSTORE"), key, *keys],
            lambda: ["SINTERCARD", *self.counted_keys(SETS)] + maybe("LIMIT", self.count()),
            lambda: [pick("SPOP", "SRANDMEMBER", "SRANDMEMBER"), key, self.count_of_all()] + maybe("FOO", share=0.05),
            lambda: pick(["SADD", SET_OF_ONE, "m"], [pick("SPOP", "SRANDMEMBER"), SET_OF_ONE] + maybe(pick("1", "-3"))),
            lambda: ["SSCAN", key] + self.scan_options())()

    # --- Sorted sets ---

    def score(self):
        return self.rarely(ODD_SCORES, str(self.rng.randint(-self.size, self.size) / self.pick(1, 1, 4)), 0.15)

    def score_range(self):
        return [self.pick("", "", "(") + self.rarely([end], self.score(), 0.3) for end in ("-inf", "+inf")]

    def member_range(self):
        return [self.rarely(["-", "+", "", "e1", "-x"], self.pick(end, "[" + self.element(), "(" + self.element()))
                for end in "-+"]

    def limit(self, share=0.4):
        return self.maybe("LIMIT", self.pick("0", self.count()), self.pick("-1", self.count()), share=share)

    def of_ranges(self):
        """The order of members is defined only if they have equal scores, so BYLEX reads a key of its own."""
        pick, maybe = self.pick, self.maybe
        key, ranks = self.key(SORTED_SETS), self.some(self.index, 2, 2)
        scores, members = self.score_range(), self.member_range()
        step, reverse = pick((1, []), (-1, ["REV"]))
        selection = pick([key, *ranks, *self.limit(0.05)], [key, *scores[::step], "BYSCORE", *self.limit()],
                         [EQUAL_SCORES, *members[::step], "BYLEX", *self.limit()]) + reverse
        return pick(
            ["ZRANGE", *selection] + maybe("WITHSCORES"), ["ZRANGE", *selection],
            ["ZRANGESTORE", self.key(SORTED_SETS), *selection] + maybe("WITHSCORES", share=0.05),
            ["ZREVRANGE", key, *ranks] + maybe("WITHSCORES"), ["ZREMRANGEBYRANK", key, *ranks],
            ["ZREVRANGEBYSCORE" if reverse else "ZRANGEBYSCORE", key, *scores[::step], *maybe("WITHSCORES"),
             *self.limit()],
            ["ZREVRANGEBYLEX" if reverse else "ZRANGEBYLEX", EQUAL_SCORES, *members[::step], *self.limit()],
            [pick("ZCOUNT", "ZREMRANGEBYSCORE"), key, *scores],
            [pick("ZLEXCOUNT", "ZREMRANGEBYLEX"), EQUAL_SCORES, *members])

    def of_combinations(self):
        pick, maybe = self.pick, self.maybe
        keys = self.counted_keys(SORTED_SETS + SETS[:1])
        name = pick("ZUNION", "ZINTER", "ZDIFF")
        share = 0.05 if name == "ZDIFF" else 0.5
        weights = [self.rarely(["inf", "-inf", "nan", "x"], pick("0", "1", "2", "-1", "0.5")) for _ in keys[1:]]
        options = maybe("WEIGHTS", *weights, share=share)
        options += maybe("AGGREGATE", pick("SUM", "min", "MAX", "AVG"), share=share)
        return pick([name, *keys, *options] + maybe("WITHSCORES", share=0.8),
                    [name + "STORE", self.key(SORTED_SETS), *keys, *options] + maybe("WITHSCORES", share=0.05),
                    ["ZINTERCARD", *keys] + maybe("LIMIT", self.count()))

    def fill_sorted_set(self, key):
        spread = 0 if key == EQUAL_SCORES else self.pick(2, self.size)
        return ["ZADD", key] + [word for member in self.many_elements()
                                for word in (str(self.rng.randint(-spread, spread)), member)]

    def of_sorted_set(self):
        pick, maybe, element, count = self.pick, self.maybe, self.element, self.count
        key, end = self.key(SORTED_SETS), self.rarely(["LEFT"], pick("MIN", "max"), 0.05)
        return pick(
            lambda: ["ZADD", key] + self.some(lambda: pick("NX", "XX", "GT", "LT", "CH", "INCR"), 0, 2) + self.joined(
                lambda: [self.score(), element()], 1, pick(1, 4)),
            lambda: ["ZADD", key, self.score(), element()], lambda: ["ZINCRBY", key, self.score(), element()],
            lambda: self.fill_sorted_set(pick(key, EQUAL_SCORES)),
            lambda: [pick("ZREM", "ZMSCORE"), key] + pick(self.some(element), self.many_elements()),
            lambda: pick([pick("ZSCORE", "ZRANK", "ZREVRANK"), key, element()], ["ZCARD", key]),
            *[self.of_ranges] * 5, *[self.of_combinations] * 3,
            lambda: pick([pick("ZPOPMIN", "ZPOPMAX"), key] + maybe(count()),
                         ["ZMPOP", *self.counted_keys(SORTED_SETS), end] + maybe("COUNT", count())),
            lambda: pick([pick("BZPOPMIN", "BZPOPMAX"), key, *maybe(self.key(SORTED_SETS)), pick(*SECONDS)],
                         ["BZMPOP", pick(*SECONDS), *self.counted_keys(SORTED_SETS), end] + maybe("COUNT", count())),
            lambda: pick(["ZRANDMEMBER", key, self.count_of_all()] + pick([], ["WITHSCORES"], ["FOO"]),
                         ["ZADD", SORTED_SET_OF_ONE, "1.5", "m"],
                         ["ZRANDMEMBER", SORTED_SET_OF_ONE] + pick([], ["-3"], ["-2", "WITHSCORES"])),
            lambda: ["ZSCAN", key] + self.scan_options())()

    # --- Streams ---

    def id(self):
        time = self.pick(self.rng.randint(1, 5), self.rng.randint(1, self.last_id + 2))
        return self.rarely(ODD_IDS, f"{time}{self.pick('-1', '-1', '-1', '-0', '')}", 0.07)

    def id_range(self):
        return [self.pick(end, end, self.id(), "(" + self.id()) for end in "-+"]

    def trimming(self):
        return self.rarely(
            [["MAXLEN", "~", "100000"], ["MAXLEN", "~", "0"], ["MINID", "~", "0", "LIMIT", self.count()],
             ["MAXLEN", "~"],
             ["MAXLEN", "1", "LIMIT", "1"], ["MAXLEN", "1", "MINID", "1"]],
            self.pick(["MAXLEN", *self.maybe("="), self.count()], ["MINID", *self.maybe("="), self.id()]), 0.25)

    def add_entry(self, key):
        self.last_id += self.pick(0, 1, 1, 1)
        new_id = self.rarely([self.id()], f"{self.last_id}{self.pick('-1', '-1', '-*', '')}")
        return ["XADD", key, *self.maybe("NOMKSTREAM", share=0.1), *self.maybe(*self.trimming(), share=0.15), new_id,
                *self.joined(lambda: [self.pick("f", "g", self.element()), self.element()], 1, 3)]

    def read_streams(self, *special_ids):
        keys = self.some(lambda: self.key(STREAMS), 1, self.pick(1, 2))
        ids = [self.pick(self.id(), "0", *special_ids) for _ in keys]
        ids = ["0" if each == f"{MAX_ID}-{MAX_ID}" else each for each in ids]  # Redis takes the highest id for ">"
        ids = ["-" if each == "+" and self.is_for_7_0 else each for each in ids]
        return [*self.maybe("COUNT", self.count()), *self.maybe("BLOCK", self.pick(*MILLISECONDS), share=0.2),
                "STREAMS",
                *keys, *ids, *self.maybe("0", share=0.03)]

    def of_stream(self):
        pick, maybe, count = self.pick, self.maybe, self.count
        key = self.key(STREAMS)
        return pick(
            *[lambda: self.add_entry(key)] * 4, lambda: ["XLEN", key], lambda: ["XTRIM", key, *self.trimming()],
            lambda: ["XRANGE", key, *self.id_range()] + maybe("COUNT", count()),
            lambda: ["XREVRANGE", key, *self.id_range()[::-1]] + maybe("COUNT", count()),
            lambda: ["XDEL", key] + self.some(self.id), lambda: ["XREAD", *self.read_streams("$", "0", pick("0", ">"))],
            lambda: ["XSETID", key, pick(self.id(), str(self.last_id + 1))] +
            maybe("ENTRIESADDED", pick("1000", count())) +
            maybe("MAXDELETEDID", self.id(), share=0.3),
            lambda: ["XINFO", "STREAM", key] + pick([], ["FULL"], ["FULL", "COUNT", count()], ["FOO"]),
            *[lambda: self.of_group(key)] * 14)()

    def of_group(self, key):
        pick, maybe, count = self.pick, self.maybe, self.count
        group, consumer = self.rarely(["h", "", LONG[2]], "g", 0.2), self.rarely(["", LONG[2]], pick("c", "d"))
        # An entry is idle for a few milliseconds, or for hours after XCLAIM has said so.
        idle = self.rarely(["1000000", "-1", "x"], "0", 0.25)

        def claim_option():
            return pick(["IDLE", pick("0", "9000000", "x")], ["TIME", "1000"],
                        ["RETRYCOUNT", pick("0", "7", "-1", "x")],
                        ["FORCE"], ["JUSTID"], ["LASTID", self.id()])
        return pick(
            lambda: ["XGROUP", pick("CREATE", "CREATE", "SETID"), key, group, pick("0", "$", self.id())] +
            maybe("MKSTREAM", share=0.3) + maybe("ENTRIESREAD", pick("0", "-1", "-2", "3"), share=0.2),
            lambda: pick(["XGROUP", pick("CREATECONSUMER", "DELCONSUMER"), key, group, consumer],
                         ["XGROUP", pick("DESTROY", "FOO"), key, group]),
            *[lambda: ["XREADGROUP", "GROUP", group, consumer, *maybe("NOACK", share=0.1),
                       *self.read_streams(*">>>>>", pick(">", "$"))]] * 3,
            lambda: ["XACK", key, group] + self.some(self.id),
            lambda: ["XPENDING", key, group] + maybe(*maybe("IDLE", idle), *self.id_range(), count(), *maybe(consumer)),
            lambda: ["XCLAIM", key, group, consumer, idle] + self.some(self.id) + self.joined(claim_option, 0, 2),
            lambda: ["XAUTOCLAIM", key, group, consumer, idle, self.id_range()[0]] +
            maybe("COUNT", self.count_of_claims()) + maybe("JUSTID"),
            lambda: pick(["XINFO", "GROUPS", key], ["XINFO", "CONSUMERS", key, group]))()

    # --- Cases ---

    def of_any_key(self, usual):
        pick, key, other = self.pick, self.key(usual), self.key(usual)
        fields = self.some(lambda: pick("f", "g", "h"))
        return pick(
            [pick("RENAME", "RENAMENX"), key, other], ["COPY", key, other] + self.maybe("REPLACE"),
            ["EXPIRE", key, pick("100000", "100000", "-1")], [pick("TTL", "PERSIST", "TYPE", "EXISTS", "DEL"), key],
            pick(["GET", key], ["INCR", key], ["HLEN", key], ["MGET", key, other], ["SET", key, "v"]),
            ["HGETDEL", pick("hash", key), "FIELDS", str(len(fields)), *fields])

    def beginning(self, keys):
        """Returns commands that fill most of the keys."""
        commands = [["SET", "string", "v"], ["HSET", "hash", "f", "1", "g", "2"]]
        for key in (key for key in keys if self.rng.random() < 0.75):
            if key in STREAMS:
                self.last_id = self.size
                commands += [["EVAL", FILL_STREAM, "1", key, str(self.size), LONG[-1]],
                             ["XGROUP", "CREATE", key, "g", "0"],
                             ["XREADGROUP", "GROUP", "g", "c", "COUNT", str(self.size // 2), "STREAMS", key, ">"]]
            elif key in LISTS + SETS:
                commands.append(["RPUSH" if key in LISTS else "SADD", key, *self.many_elements()])
            else:
                commands.append(self.fill_sorted_set(key))
        return commands

    @staticmethod
    def contents(key):
        """Returns commands that read all of a key."""
        if key in STREAMS:
            return [["XINFO", "STREAM", key, "FULL", "COUNT", "0"], ["TTL", key]]
        read = ["LRANGE", key, "0", "-1"] if key in LISTS else ["SMEMBERS", key] if key in SETS else [
            "ZRANGE", key, "0", "-1", "WITHSCORES"]
        return [read, ["TTL", key]]

    def command(self, make, usual):
        command = self.of_any_key(usual) if self.rng.random() < 0.08 else make()
        is_fixed = command[0] in ONE_SHAPE or {"~", SET_OF_ONE, SORTED_SET_OF_ONE} & set(command)
        # In MULTI, FluxKV counts the arguments of a subcommand only when it runs.
        is_fixed = is_fixed or (self.has_transaction and command[0] in ("XGROUP", "XINFO"))
        if self.rng.random() < 0.03 and not is_fixed:
            return command[:self.rng.randint(1, len(command))] + self.maybe("FOO")  # a wrong number of arguments
        return command

    @staticmethod
    def creations_of_consumers(command):
        """Redis 7.0 creates a consumer only when it gets an entry. So these commands come first."""
        if command[0] in ("XCLAIM", "XAUTOCLAIM") and command[3:]:
            return [["XGROUP", "CREATECONSUMER", *command[1:4]]]
        streams = command[command.index("STREAMS") + 1:] if command[0] == "XREADGROUP" else []
        return [["XGROUP", "CREATECONSUMER", key, *command[2:4]] for key in streams[:len(streams) // 2]]

    def case(self, kinds):
        """Returns the items of a case about one of the kinds: list, set, zset or stream."""
        make, usual, others = {
            "list": (self.of_list, LISTS, []), "set": (self.of_set, SETS, []), "stream": (self.of_stream, STREAMS, []),
            "zset": (self.of_sorted_set, SORTED_SETS, [EQUAL_SCORES, SETS[0]])}[self.pick(*kinds)]
        commands = self.beginning(usual + others)
        first = len(commands)
        share_in_scripts = self.pick(0, 0, 0, 0.5)
        for command in self.some(lambda: self.command(make, usual), 5, 40):
            in_script = self.rng.random() < share_in_scripts and NOT_IN_SCRIPTS.isdisjoint(command)
            commands += self.creations_of_consumers(command) if self.is_for_7_0 else []
            commands.append(["EVAL", self.pick(*SCRIPTS), "0", *command] if in_script else command)
        if self.has_transaction:
            commands.insert(self.rng.randint(first, len(commands)), ["MULTI"])
            commands.append(["EXEC"])
        commands += [command for key in usual + others for command in self.contents(key)]
        return self.maybe({"resp3": True}, share=0.35) + [{"command": command} for command in commands]
