"""Makes cases for resp_differential.py with HyperLogLogs, places, SORT and large strings."""
from type_cases import SCRIPTS, TypeMaker

SKETCHES, MAPS, BITMAPS = ["p", "p2", "p3"], ["g", "g2"], ["b", "b2", "b3"]
SORTED = ["l", "s", "z", "numbers"]
FORGED = ["HYLL", "HYLL\x01" + "\x00" * 11, "HYLL\x00" + "\x00" * 20, "HYLL\x02" + "\x00" * 11 + "\x7f\xff", "text"]
WEIGHTS = """for i = 0, ARGV[1] do
  if i % 7 > 0 then redis.call('SET', 'w' .. i, i * 7919 % 1009 / 4) redis.call('HSET', 'o' .. i, 'f', -i) end
end"""


class ValueMaker(TypeMaker):
    def of_sketch(self):
        pick, key, keys = self.pick, self.key(SKETCHES), self.some(lambda: self.key(SKETCHES), 1, 3)
        many = [str(self.rng.random()) for _ in range(self.size * pick(1, 1, 4))]
        # Redis's PFCOUNT also writes the count into the header, so only the registers are compared.
        return pick(["PFADD", key, *self.some(self.element, 0, 3)], ["PFADD", key, *many], ["PFADD", key, *many],
                    ["PFCOUNT", *keys], ["PFMERGE", key, *keys[1:]], ["GETRANGE", key, "16", "-1"],
                    pick(["STRLEN", key], ["PFCOUNT", "forged"], ["PFMERGE", key, "forged"]))

    def place(self):
        longitude, latitude = self.middle
        usual = [f"{(longitude + self.rng.gauss(0, self.spread) + 180) % 360 - 180:.7f}",
                 f"{latitude + self.rng.uniform(-self.spread, self.spread):.7f}"]
        return self.rarely([["181", "0"], ["0", "85.06"], ["x", "1"], ["1", "nan"]], usual, 0.02)

    def length(self):
        return self.rarely(["0"], f"{self.rng.uniform(0, self.spread * 150):.3f}", 0.04)

    def fill_map(self, key):
        places = (self.place() for _ in range(self.size))
        return ["GEOADD", key] + [word for i, place in enumerate(places) if "." in place[0] and "." in place[1]
                                  and len(place[1]) > 6 for word in (*place, f"e{i}")]

    def of_map(self):
        pick, maybe, key = self.pick, self.maybe, self.key(MAPS)
        member, unit = f"e{self.rng.randrange(self.size + 1)}", self.rarely(["m", "ft"], pick("km", "MI"))
        order = maybe(pick("ASC", "desc")) + maybe("COUNT", self.rarely(["0", "x"], pick("1", "5")), share=0.3)
        details = maybe("WITHDIST") + maybe("WITHCOORD") + maybe("WITHHASH") + maybe("FOO", share=0.03)
        store = pick(details, [pick("STORE", "STOREDIST"), "near"])
        area = pick(["FROMMEMBER", member], ["FROMLONLAT", *self.place()]) + pick(
            ["BYRADIUS", self.length(), unit], ["BYBOX", self.length(), self.length(), unit])
        return pick(
            ["GEOADD", key, *self.some(lambda: pick("NX", "XX", "CH"), 0, 2), *self.place(), member],
            [pick("GEOPOS", "GEOHASH"), key, member, "e0"], ["GEODIST", key, member, "e1", *maybe(pick(unit, "yd"))],
            ["GEOSEARCH", key, *area, *order, *details], ["GEOSEARCH", key, *area, *order, *details],
            ["GEOSEARCHSTORE", "near", key, *area, *order, *maybe("STOREDIST")],
            [pick("GEORADIUS", "GEORADIUS_RO"), key, *self.place(), self.length(), unit, *order, *store],
            [pick("GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO"), key, member, self.length(), unit, *order, *store],
            ["GEORADIUS", key, "0", "0", pick("-1", "x", "1"), pick("m", "yd")],
            ["ZRANGE", "near", "0", "-1", "WITHSCORES"])

    def of_sort(self):
        """Redis leaves the order of a set, and that of equal weights with ALPHA, to chance."""
        pick, maybe, key = self.pick, self.maybe, self.key(SORTED)
        by = pick([], ["ALPHA"], ["BY", pick("w*", "o*->f", "o*->", "o*")], ["BY", "nosort"] if key != "s" else [])
        gets = self.joined(lambda: ["GET", pick("#", "w*", "o*->f", "o*->g", "constant")], 0, 2)
        return [pick("SORT", "SORT", "SORT_RO"), key, *by, *maybe(pick("ASC", "DESC")), *gets,
                *maybe("LIMIT", self.index(), self.index()), *maybe("STORE", "l2", share=0.3)]

    def of_bitmap(self):
        pick, maybe, key = self.pick, self.maybe, self.key(BITMAPS)

        def byte():
            return pick(0, 1, 3, 4, 5, 9) * 4096 + self.rng.randint(0, 4) + pick(0, 4093)

        def bit():
            return str(8 * byte() + self.rng.randrange(8))

        def ends(make):
            return [pick("", "", "-") + str(int(make()) + 1) for _ in range(2)]
        text = pick("\xff", "\x00", "ab\x00") * pick(1, 5, 4096, 9000)
        bits = pick([], ends(byte), [*ends(bit), "BIT"])
        return pick(
            ["SETBIT", key, bit(), pick("0", "1", "1")], ["GETBIT", key, bit()], ["APPEND", key, text],
            ["SETRANGE", key, str(byte()), text], ["SETRANGE", key, "0", text * 3], ["GETRANGE", key, *ends(byte)],
            ["BITFIELD", key, *self.joined(lambda: [pick("SET", "INCRBY"), pick("i64", "u63", "u5"), bit(), "-7"])],
            ["BITFIELD_RO", key, "GET", "i64", bit()], ["BITCOUNT", key, *bits], ["STRLEN", key],
            ["BITPOS", key, pick("0", "1"), *pick(bits, bits[:1])],
            ["BITOP", pick("AND", "OR", "XOR"), key, *self.some(lambda: self.key(BITMAPS), 1, 3)],
            pick(["GETDEL", key], ["GETEX", key, "PERSIST"], ["SET", key, text * 3, *maybe("GET")], ["MGET", *BITMAPS],
                 ["INCRBYFLOAT", key, "1"], ["BITOP", "NOT", key, key]))

    def case(self, kinds):
        """Returns the items of a case about one of the kinds: hll, geo, sort or bitmap."""
        self.middle = self.pick(0, 179.9, self.rng.uniform(-180, 180)), self.pick(0, self.rng.uniform(-55, 55))
        self.spread = self.pick(0.01, 1, 3)
        numbers = [str(self.rng.randrange(self.size)) for _ in range(self.size)]
        make, keys, beginning, reads = {
            "hll": (self.of_sketch, SKETCHES, [["SET", "forged", self.pick(*FORGED)]], [["GETRANGE", "16", "-1"]]),
            "geo": (self.of_map, MAPS, [self.fill_map("g")], [["ZRANGE", "0", "-1", "WITHSCORES"]]),
            "sort": (self.of_sort, ["l2"],
                     [["RPUSH", "l", *self.many_elements()], ["RPUSH", "numbers", *numbers], ["SADD", "s", *numbers],
                      ["ZADD", "z", *(word for each in numbers for word in (each[::-1], each))],
                      ["EVAL", WEIGHTS, "0", str(self.size)]], [["LRANGE", "0", "-1"]]),
            "bitmap": (self.of_bitmap, BITMAPS, [], [["GET"]])}[self.pick(*kinds)]
        commands = self.some(lambda: self.of_any_key(keys) if make == self.of_bitmap and self.rng.random() < 0.1
                             else make(), 5, 40)
        if self.rng.random() < 0.2:
            commands = [["EVAL", SCRIPTS[0], "0", *each] if each[0] != "HGETDEL" else each for each in commands]
        if self.has_transaction:
            commands = [["MULTI"], *commands, ["EXEC"]]
        commands = [["SET", "string", "v"], *beginning, *commands,
                    *([read[0], key, *read[1:]] for key in keys for read in reads)]
        return self.maybe({"resp3": True}, share=0.35) + [{"command": command} for command in commands]
