#!/usr/bin/env python3
"""Sends the same bytes to redis-server and to fluxkv. The answers must be the same, except for the differences in
docs/reference/differences.md.

    resp_differential.py [--seconds S] [--cases N] [--from SEED] [--seed N] [--gateway] [--groups N] [--only KIND] [FILE...]

Without --seed or files, it runs the cases in tests/fuzz/resp_differential and then new ones until the time is over,
beginning with SEED or a random one. A case is all input of one connection: commands as clients send them, incompatible
options, numbers at the limits, binary keys, protocol errors. A case with different answers is reduced and stored in
build/fuzz/failures; pass it as FILE to run it again.
"""
import argparse
import itertools
import json
import os
import pathlib
import random
import re
import socket
import subprocess
import sys
import tempfile
import time

import redis

import since_7_0
import type_replies
from type_cases import ONE_SHAPE as KEEP_WHOLE, SCRIPTS, TypeMaker
from value_cases import ValueMaker

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT / "tests/cluster"))
from cluster import Cluster, free_ports, wait_for  # noqa: E402  (its folder must be known first)
from gateway import Gateway  # noqa: E402

KEPT = ROOT / "tests/fuzz/resp_differential"
FAILURES = ROOT / "build/fuzz/failures"
TYPES = ("list", "set", "zset", "stream")
BUILT_ON_TYPES = ("hll", "geo", "sort", "bitmap")
END = b"*2\r\n$4\r\nECHO\r\n$8\r\n<the-end\r\n"
END_REPLY = b"$8\r\n<the-end\r\n"


# --- Cases -----------------------------------------------------------------------------------------------------------
# A list of items: {"command": [...]}, {"inline": "..."}, {"raw": "..."}; text is latin-1. A first item {"resp3": true}
# asks for RESP3 before anything else.

NUMBERS = ["0", "1", "-1", "2", "7", "10", "100", "-100", "1000", "1000000", "2147483647", "2147483648", "-2147483649",
           "4294967296", "9223372036854775807", "9223372036854775808", "-9223372036854775808", "-9223372036854775809",
           "99999999999999999999", "00", "01", "-0", "+1", " 1", "1 ", "1.0", "1.5", "-1.5", "1e3", "1e400", "-1e400",
           "inf", "-inf", "nan", "0x10", "abc", "", "1a", "3.14159265358979", "0.1", "-0.0", ".5", "5.", "1e-7",
           "17179869184.5", "\x00", "1\x00"]
VALUES = NUMBERS + ["v", "hello world", "\x00\r\n\xff", "\xf0\x9f\x98\x80", "x" * 100, "\r\n", "*1\r\n", "'", '"']
KEYS = ["a", "b", "c", "d", "key:1", "{t}1", "{t}2", "\x00\xff", "", " ", "k" * 300]
# Times far from now in both directions, so that both servers decide alike although their clocks differ. Two relative
# deadlines could still compare differently.
FAR = ["1000", "5000", "100000", "999999999"]
FAR_AT = ["9999999999", "99999999999", "4102444800"]
FAR_AT_MS = ["9999999999999", "99999999999999", "4102444800000"]
TIMES = FAR + ["0", "-1", "-5", "abc", "", "9223372036854775807", "-9223372036854775808", "9223372036854775",
               "9223372036854776", "99999999999999999999", "1.5"]
DUMPED = "\x00\xc0\n\t\x00\xbem\x06\x89Z(\x00\n"  # the string "10"
ODD_WORDS = ["FOO", "NX", "XX", "GET", "KEEPTTL", "PERSIST", "GT", "LT", "REPLACE", "EX", "PX", "COUNT", "MATCH", "", "DB"]


# With other arguments, these would use one of Redis's other databases, have partial effects although they are refused,
# continue a scan that never was, wait for replicas that this Redis does not have, or get several replies.
ONE_SHAPE = ("SETBIT", "BITFIELD", "HRANDFIELD", "HSCAN",  # these would be huge, or random
             "SELECT", "COPY", "HELLO", "SCAN", "WAIT", "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE")
IN_PROGRAMS = """GET SET SETNX SETEX GETSET GETDEL MGET MSET MSETNX DEL EXISTS TYPE STRLEN APPEND GETRANGE INCR DECRBY EXPIRE
PERSIST RENAME RENAMENX HSET HSETNX HGET HMGET HDEL HLEN HINCRBY HEXISTS SETBIT GETBIT BITOP BITFIELD PING""".split()


class Maker:
    def __init__(self, rng):
        self.rng = rng

    def pick(self, *choices):
        return self.rng.choice(choices)

    def key(self):
        return self.rng.choice(KEYS[:4]) if self.rng.random() < 0.8 else self.rng.choice(KEYS)

    def number(self):
        return str(self.rng.randrange(-20, 20)) if self.rng.random() < 0.5 else self.rng.choice(NUMBERS)

    def value(self):
        return self.rng.choice(VALUES)

    def some(self, make, low=1, high=4):
        return [make() for _ in range(self.rng.randrange(low, high + 1))]

    def pairs(self):
        return [each for _ in range(self.rng.randrange(1, 4)) for each in (self.key(), self.value())]

    def expiry(self):
        return self.pick(["EX", self.pick(*TIMES)], ["PX", self.pick("1000000", "99999999", *TIMES[4:])],
                         ["EXAT", self.pick(*FAR_AT, *TIMES[4:])], ["PXAT", self.pick(*FAR_AT_MS, *TIMES[4:])])

    def set_options(self):
        options = []
        for _ in range(self.rng.randrange(0, 4)):
            options += self.pick(["NX"], ["XX"], ["GET"], ["KEEPTTL"], self.expiry(), [self.pick(*ODD_WORDS)])
        return options

    def of_hash(self):
        key, pick = self.key, self.pick

        def field():
            return pick("f", "g", "f", "7", "", "\x00\xff", "n" * 65)
        return pick(
            [pick("HSET", "HMSET"), key()] + sum(self.some(lambda: [field(), self.value()]), []),
            [pick("HSET", "HSETNX"), key(), field(), self.value()],
            [pick("HGET", "HEXISTS", "HSTRLEN"), key(), field()], [pick("HMGET", "HDEL"), key()] + self.some(field),
            [pick("HGETALL", "HKEYS", "HVALS", "HLEN"), key()],
            [pick("HINCRBY", "HINCRBYFLOAT"), key(), field(), self.number()],
            ["HRANDFIELD", key(), pick("0", "100", "x", str(2**62), str(-2**63))] + pick([], ["WITHVALUES"], ["FOO"]),
            ["HSCAN", key(), pick("0", "0", "x")] + pick([], ["MATCH", pick("*", "?", "f*")], ["COUNT", pick("0", "99")]))

    def of_bits(self):
        key, pick = self.key, self.pick

        def offset():
            return pick(str(self.rng.randrange(200)), str(self.rng.randrange(20)), pick("#2", "#0", "-1", "x", str(2**32)))

        def operation():
            place = [pick("u1", "u8", "i8", "i5", "u63", "i64", "i32", pick("i1", "u13", "u64", "i0", "")), offset()]
            number = pick(str(self.rng.randrange(-300, 300)), str(self.rng.randrange(-2**63, 2**63)))
            return pick(["GET", *place], ["SET", *place, number], ["INCRBY", *place, number],
                        ["OVERFLOW", pick("WRAP", "sat", "FAIL", "SAT", "FOO")])
        ends = pick([], [self.number()], [self.number(), self.number()] + pick([], ["BIT"], ["byte"]), ["0", "1", "FOO"])
        return pick(
            ["SETBIT", key(), offset(), pick("0", "1", "1", "2")], ["GETBIT", key(), offset()],
            ["BITCOUNT", key()] + ends, ["BITPOS", key(), pick("0", "1", "0", "1", "2", "x")] + ends,
            ["BITOP", pick("AND", "or", "XOR", "NOT", "FOO"), key()] + self.some(key, 1, 3),
            [pick("BITFIELD", "BITFIELD", "BITFIELD_RO"), key()] + sum(self.some(operation, 0, 4), []))

    def command(self):
        key, pick = self.key, self.pick
        command = self.rng.choice([
            lambda: ["SET", key(), self.value()] + self.set_options(),
            lambda: ["GET", key()], lambda: ["GETDEL", key()], lambda: ["STRLEN", key()], lambda: ["TYPE", key()],
            lambda: ["GETSET", key(), self.value()], lambda: ["SETNX", key(), self.value()],
            lambda: [pick("SETEX", "PSETEX"), key(), pick(*TIMES), self.value()],
            lambda: ["GETEX", key()] + pick([], ["PERSIST"], self.expiry(), self.expiry() + ["PERSIST"], ["FOO"]),
            lambda: ["MGET"] + self.some(key), lambda: ["MSET"] + self.pairs(), lambda: ["MSETNX"] + self.pairs(),
            lambda: ["MSET", key(), self.value(), key()],
            lambda: [pick("DEL", "UNLINK", "EXISTS", "TOUCH")] + self.some(key),
            *[self.of_hash] * 8, *[self.of_bits] * 6,
            lambda: ["LCS", key(), key()] + sum(self.some(
                lambda: pick(["LEN"], ["IDX"], ["WITHMATCHLEN"], ["MINMATCHLEN", self.number()]), 0, 3), []),
            lambda: pick(["OBJECT", pick("FREQ", "FOO"), key()], ["MEMORY", "USAGE", key()]),
            lambda: ["RESTORE", key(), pick("0", "-1", "x", "1000000"), pick(DUMPED, DUMPED[1:])] + pick(
                [], ["REPLACE"], ["ABSTTL", "REPLACE"], ["FREQ", self.number()], ["IDLETIME", "1", "FREQ", "1"]),
            lambda: ["APPEND", key(), self.value()],
            lambda: [pick("GETRANGE", "SUBSTR"), key(), self.number(), self.number()],
            lambda: ["SETRANGE", key(), pick("0", "1", "5", "40", "-1", "abc", "536870912", "9223372036854775807"),
                     self.value()],
            lambda: [pick("INCR", "DECR"), key()],
            lambda: [pick("INCRBY", "DECRBY", "INCRBYFLOAT"), key(), self.number()],
            lambda: ["EXPIRE", key(), pick(*TIMES)] + self.some(lambda: pick("NX", "XX", "FOO"), 0, 2),
            lambda: ["PEXPIRE", key(), pick("1000000", "99999999", *TIMES[4:])] + self.some(
                lambda: pick("NX", "XX"), 0, 2),
            lambda: ["EXPIREAT", key(), pick(*FAR_AT, *TIMES[4:])] + self.some(lambda: pick("NX", "XX", "GT", "LT"), 0, 2),
            lambda: ["PEXPIREAT", key(), pick(*FAR_AT_MS, *TIMES[4:])] + self.some(
                lambda: pick("NX", "XX", "GT", "LT"), 0, 2),
            lambda: [pick("TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME", "PERSIST"), key()],
            lambda: [pick("RENAME", "RENAMENX"), key(), key()],
            lambda: ["COPY", key(), key()] + pick([], ["REPLACE"], ["DB", "0"], ["DB", "0", "REPLACE"], ["DB", "x"],
                                                  ["DB", "99"], ["DB", "-1"], ["DB"], ["FOO"]),
            lambda: ["DBSIZE"], lambda: ["KEYS", pick("*", "?", "[ab]", "key:*", "[^a]", "\\*", "", "{t}?", "[a-", "*\xff")],
            lambda: ["SCAN", pick("abc", "1.5", "99999999999999999999")],
            lambda: ["SCAN", "0", pick("COUNT", "MATCH", "TYPE", "FOO"), pick("0", "-1", "abc")][:self.rng.randrange(3, 5)],
            lambda: ["PING"] + self.some(self.value, 0, 2), lambda: ["ECHO"] + self.some(self.value, 0, 2),
            lambda: ["SELECT", pick("0", "x", "-1", "16", "99999999999", "")],
            lambda: ["CLIENT", pick("GETNAME", "getname")],
            lambda: ["CLIENT", "SETNAME", pick("me", "", "a b", "a\nb", "\xff", "x" * 50)],
            lambda: ["CLIENT", "NO-EVICT", pick("on", "OFF", "x")], lambda: ["CLIENT", pick("FOO", "SETNAME", "ID", "")] + [
                "a"] * self.rng.randrange(2, 4),
            lambda: ["HELLO", pick("abc", "1", "4", "3 ", "-1")], lambda: ["HELLO", "3", pick("FOO", "SETNAME", "AUTH")],
            lambda: ["WAIT", pick("x", "0"), pick("x", "-1")],
            # tests/cluster/test_pubsub.py compares the answers to subscribers: in RESP2 these cannot ask for the last one.
            lambda: [pick("PUBLISH", "SPUBLISH"), key(), self.value()],
            lambda: [pick("UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE")] + self.some(key, 0, 1),
            lambda: ["PUBSUB", pick("CHANNELS", "NUMSUB", "numpat", "SHARDCHANNELS", "SHARDNUMSUB", "FOO")] + self.some(key, 0, 2),
            lambda: [pick("FLUSHDB", "FLUSHALL")] + pick([], ["ASYNC"], ["SYNC"], ["FOO"], ["SYNC", "SYNC"]),
            lambda: [pick("NOSUCH", "GETT", "", "\x00", "nosuch\r\ncommand", "x" * 200)] + self.some(self.value, 0, 30),
        ])()
        if self.rng.random() < 0.04 and command[0] not in ONE_SHAPE:  # a wrong number of arguments
            command = command[:self.rng.randrange(1, len(command) + 1)] + self.some(self.value, 0, 2)
        if self.rng.random() < 0.2:
            command[0] = "".join(pick(c.lower(), c.upper()) for c in command[0])
        return command

    def inline(self):
        def quoted(word):
            if re.fullmatch(r"[!#-&(-\[\]-~]+", word) and self.rng.random() < 0.7:
                return word
            if "'" not in word and self.rng.random() < 0.3 and all(" " <= c <= "~" for c in word):
                return "'" + word + "'"
            return '"' + "".join(c if " " <= c <= "~" and c not in '\\"' else f"\\x{ord(c):02x}" for c in word) + '"'
        words = since_7_0.with_both_ends(self.command())  # only an array can be rewritten for Redis
        line = self.pick(" ", "  ", "\t").join(quoted(word) for word in words)
        return self.pick("", "", "", " ") + line + self.pick("", "", "", " ") + self.pick("\r\n", "\r\n", "\n")

    def raw(self):
        """Data that no client should send."""
        return self.pick(
            "\r\n", "\n", "*0\r\n", "*-1\r\n", "*-5\r\n", "*abc\r\n", "*\r\n", "*2147483648\r\n", "*99999999999999999999\r\n",
            "*1\r\n$-1\r\n", "*1\r\n$-5\r\n", "*1\r\n$abc\r\n", "*1\r\n$\r\n", "*1\r\n+PING\r\n", "*1\r\n:1\r\n", "*1\r\n\r\n",
            "*1\r\n$99999999999\r\n", "*1\r\n$4\r\nPINGxx", "*1\r\n$4\r\nPING\n\n", "*1\r\n$04\r\nPING\r\n", "*01\r\n$4\r\nPING\r\n",
            "*+1\r\n$4\r\nPING\r\n", "* 1\r\n$4\r\nPING\r\n", "*1\r\n$+4\r\nPING\r\n", '"unbalanced\r\n', "'a'b\r\n", '"a"b\r\n',
            '"\\x4"\r\n', "$4\r\nPING\r\n", "+OK\r\n", "-ERR\r\n", ":1\r\n", "GET a\rb\r\n",
            "GET '\\'a'\r\n", 'SET a "\\n\\r\\t\\b\\a\\q"\r\n', "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$0\r\n\r\n")

    def program(self):
        """Commands in a transaction or in scripts, or in both. Their replies must be those of Redis exactly."""
        commands = [each for each in self.some(self.command, 5, 40) if each[0].upper() in IN_PROGRAMS]
        script = self.pick("return redis.pcall(unpack(ARGV))", "return {redis.call(unpack(ARGV))}")
        share = self.pick(0, 0.5, 1)
        commands = [["EVAL", script, "0", *each] if self.rng.random() < share else each for each in commands]
        if share < 1:
            commands = [["WATCH", self.key()], *commands[:1], ["MULTI"], *commands[1:], ["EXEC"]]
        return [{"command": each} for each in commands + [["MGET", *KEYS]]]

    def case(self):
        items = [{"resp3": True}] if self.rng.random() < 0.25 else []
        if self.rng.random() < 0.3:
            return items + self.program()
        for _ in range(self.rng.randrange(1, 40)):
            items.append({"command": self.command()} if self.rng.random() < 0.8 else {"inline": self.inline()})
        if self.rng.random() < 0.3:  # at the end, because no later reply could be assigned to its request
            items.append({"raw": self.raw()})
        return items


def make_case(seed, only, is_for_7_0=True):
    """A third of the cases is about TYPES and a third about BUILT_ON_TYPES, unless `only` names a kind."""
    rng = random.Random(seed)
    if only in TYPES or (only is None and seed % 3 == 1):
        return TypeMaker(rng, is_for_7_0).case([only] if only else TYPES)
    if only in BUILT_ON_TYPES or (only is None and seed % 3 == 2):
        return ValueMaker(rng).case([only] if only else BUILT_ON_TYPES)
    return Maker(rng).case()


def encode(item):
    if "command" in item:
        words = [word.encode("latin-1") for word in item["command"]]
        return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    return item.get("inline", item.get("raw", "")).encode("latin-1")


# --- Answers ---------------------------------------------------------------------------------------------------------

def take_reply(data):
    """Returns the first complete reply; None if there is none."""
    try:
        end = type_replies.parse(data)[1]
    except ValueError:
        return None
    return data[:end] if end <= len(data) else None


def split_replies(data):
    replies = []
    while data:
        reply = take_reply(data) or data
        replies.append(reply)
        data = data[len(reply):]
    return replies


def name_of(item):
    """Returns the name of an item's command in capitals."""
    if "command" in item:
        return item["command"][0].upper()
    words = item.get("inline", "").split()
    return words[0].strip("\"'").upper() if words else ""


# The allowed differences, by command. Each function returns whether both of two different replies are right.
def number_within(allowed):
    def alike(theirs, ours):
        numbers = [re.fullmatch(rb":(-?\d+)\r\n", each) for each in (theirs, ours)]
        return all(numbers) and abs(int(numbers[0].group(1)) - int(numbers[1].group(1))) <= allowed and \
            int(numbers[0].group(1)) > 100
    return alike


def in_any_order(theirs, ours):
    return sorted(split_replies(theirs.partition(b"\r\n")[2])) == sorted(split_replies(ours.partition(b"\r\n")[2]))


def time_of_no_key(theirs, ours):
    """Redis looks for the key before it checks the time."""
    return theirs.startswith((b"$-1\r\n", b"_\r\n", b"-WRONGTYPE ")) and ours in (
        b"-ERR value is not an integer or out of range\r\n", b"-ERR invalid expire time in 'getex' command\r\n")


def arguments_first(*for_no_key):
    """Redis looks at the key before it checks these arguments."""
    def alike(theirs, ours):
        is_about_key = theirs.startswith((b"-WRONGTYPE ", b"-ERR The specified keys must", *for_no_key))
        return is_about_key and ours.startswith(
            (b"-ERR syntax error", b"-ERR value is not ", b"-ERR string exceeds ", b"-ERR If you want both "))
    return alike


def same_fields(theirs, ours):
    return theirs[:1] in b"*%" and theirs[:1] == ours[:1] and in_any_order(theirs, ours)


def another_hash_walk(theirs, ours):
    return another_walk(theirs, ours) or arguments_first(b"*2\r\n$1\r\n0\r\n*0")(theirs, ours)


def another_id(theirs, ours):
    """Each server numbers its own connections and names its own release. FluxKV has no passwords, so none is wrong."""
    theirs = re.sub(rb"(version\r\n)\$\d+\r\n[\d.]+", rb"\1$5\r\n7.4.0", theirs)
    if theirs.startswith(b"-WRONGPASS "):
        return ours.startswith(b"-ERR AUTH <password> called without any password configured ")
    return re.sub(rb"(id\r\n):\d+", rb"\1", theirs) == re.sub(rb"(id\r\n):\d+", rb"\1", ours)


def another_walk(theirs, ours):
    """Complete scans must return the same keys, and a cursor must be one that was returned."""
    end = b"*2\r\n$1\r\n0\r\n"
    if ours == b"-ERR invalid cursor\r\n":
        return theirs.startswith(end) or theirs == b"-ERR syntax error\r\n"
    return theirs.startswith(end) and ours.startswith(end) and in_any_order(theirs[len(end):], ours[len(end):])


def two_numbers(theirs, ours):
    return all(re.fullmatch(rb":\d+\r\n", each) for each in (theirs, ours))


def overdue_keys_count(theirs, ours):
    """Redis counts a key that was set with a deadline in the past until it finds it expired."""
    return two_numbers(theirs, ours) and int(ours[1:]) < int(theirs[1:])


def no_such_keyspace(expected, got):
    """In FluxKV a database has a name, so a name that is not a number is one that does not exist."""
    return expected == b"-ERR value is not an integer or out of range\r\n" and got.startswith(b"-ERR there is no keyspace ")


EXCEPTIONS = {
    "SELECT": no_such_keyspace, "COPY": no_such_keyspace,
    "CLIENT": two_numbers,  # CLIENT ID
    "HELLO": another_id,
    # A relative deadline starts when each server gets the command, and the remaining time is read a little later.
    "TTL": number_within(5), "PTTL": number_within(5000), "EXPIRETIME": number_within(5), "PEXPIRETIME": number_within(5000),
    # Each store returns keys in its own order.
    "KEYS": in_any_order, "SCAN": another_walk,
    "GETEX": time_of_no_key,
    **dict.fromkeys(("HGETALL", "HKEYS", "HVALS", "HRANDFIELD"), same_fields), "HSCAN": another_hash_walk,
    **dict.fromkeys(("INCRBYFLOAT", "SETRANGE", "LCS"), arguments_first()),
    **dict.fromkeys(("BITCOUNT", "BITPOS"), arguments_first(b":0\r\n", b":-1\r\n")),
    "MEMORY": two_numbers,
    "DBSIZE": overdue_keys_count,
}


def up_to_the_advice(reply):
    """Returns the error without the list of subcommands, which differs between the servers."""
    return reply.partition(b". Try ")[0] if reply.startswith(b"-ERR unknown subcommand ") else reply


def words_of(item):
    """Returns the words of an item's command, also if a script calls it. Of an inline command, only the name."""
    return type_replies.without_script(item.get("command", [name_of(item)]))


def are_alike(item, expected, got):
    """Returns whether both replies to an item are right."""
    if up_to_the_advice(expected) == up_to_the_advice(got):
        return True
    if item is None:
        return False
    words = words_of(item)
    name = words[0].upper()
    if name == "XINFO" and SCRIPTS[1] in item.get("command", []) and expected and got:
        expected, got = (type_replies.encode(type_replies.with_sorted_facts(type_replies.parse(each)[0]))
                         for each in (expected, got))
    if name in EXCEPTIONS:
        return EXCEPTIONS[name](expected, got)
    return type_replies.are_alike(words, expected, got)


def with_transactions_opened(answered):
    """Yields (item, reply of redis, reply of fluxkv). The elements of EXEC's replies come with their own items."""
    queued = []
    for item, expected, got in answered:
        if item is not None and name_of(item) == "EXEC" and all(
                each.startswith(b"*%d\r\n" % len(queued)) for each in (expected, got)):
            yield from zip(queued, *(split_replies(each.partition(b"\r\n")[2]) for each in (expected, got)))
        else:
            yield item, expected, got
        queued = queued + [item] if expected == b"+QUEUED\r\n" else []


def first_difference(items, theirs, ours, is_of_7_0=False):
    """Returns None, or (item or None, reply of redis, reply of fluxkv)."""
    commands = [item for item in items if "resp3" not in item]
    known = next((i for i, item in enumerate(commands) if "raw" in item), len(commands))
    theirs, ours = split_replies(theirs), split_replies(ours)
    replies = itertools.zip_longest(theirs, ours, fillvalue=b"")
    answered = ((commands[i] if i < known else None, *both) for i, both in enumerate(replies))
    earlier = []
    for item, expected, got in with_transactions_opened(answered):
        # Redis accepts any two bytes as the end of a bulk string; FluxKV closes the connection.
        if got == b"-ERR Protocol error: bulk string does not end with CRLF\r\n" and item is None:
            return None
        is_translated = is_of_7_0 and item is not None and expected and got
        both = since_7_0.comparable(words_of(item), expected, got, earlier) if is_translated else (expected, got)
        if not are_alike(item, *both):
            return item, expected, got
        earlier.append(words_of(item) if item else [""])
    return None


# --- Servers ---------------------------------------------------------------------------------------------------------

class Door:
    def __init__(self, port):
        self.port = port
        self.steady = self.connect()

    def connect(self):
        connection = socket.create_connection(("127.0.0.1", self.port), timeout=10)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def empty(self):
        self.steady.sendall(b"FLUSHALL\r\n")
        assert self.steady.recv(100) == b"+OK\r\n"

    def answers(self, items, silence):
        """Returns all data of one connection: up to the final answer, the end of the connection, or a timeout."""
        self.empty()
        with self.connect() as connection:
            if items and "resp3" in items[0]:
                connection.sendall(b"HELLO 3\r\n")
                greeting = b""
                while take_reply(greeting) is None:
                    greeting += connection.recv(65536)
            data = b""
            connection.settimeout(silence)
            try:
                connection.sendall(b"".join(encode(item) for item in items if "resp3" not in item) + END)
                while not data.endswith(END_REPLY):
                    more = connection.recv(1 << 20)
                    if not more:
                        break
                    data += more
            except OSError:  # closed in the middle, or a timeout
                pass
        return data


class RedisServer:
    def __init__(self, program="redis-server"):
        self.program = program

    def __enter__(self):
        (self.port,) = free_ports(1)
        self.dir = tempfile.TemporaryDirectory(prefix="fluxkv-redis-")
        self.process = subprocess.Popen(
            [self.program, "--port", str(self.port), "--bind", "127.0.0.1", "--save", "", "--dir", self.dir.name,
             "--hz", "200"],  # Redis notices the timeouts of blocked clients this often
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for("redis-server", self.listens)
        return self

    def listens(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.dir.cleanup()


class Pair:
    def __init__(self, redis_port, flux_port):
        self.redis = Door(redis_port)
        self.flux = Door(flux_port)

    def difference(self, items, patience=0.2):
        theirs = self.redis.answers([since_7_0.for_redis(item) for item in items], patience)
        # Where Redis waits for more bytes, FluxKV must wait, too.
        ours = self.flux.answers(items, 5.0 if theirs.endswith(END_REPLY) else patience)
        return first_difference(items, theirs, ours, is_of_7_0=True)

    def shrink(self, items):
        """Removes items and then arguments, as long as there is still a difference."""
        size = len(items) // 2
        while size > 0:
            at = 0
            while at < len(items):
                fewer = items[:at] + items[at + size:]
                if fewer and self.difference(fewer):
                    items = fewer
                else:
                    at += size
            size //= 2
        for i, item in enumerate(items):
            words = type_replies.without_script(item.get("command", [""]))
            if words[0] in KEEP_WHOLE or len(words) > 40:
                continue
            for word in reversed(range(len(item.get("command", [])) - len(words) + 1, len(item.get("command", [])))):
                shorter = {"command": item["command"][:word] + item["command"][word + 1:]}
                if self.difference(items[:i] + [shorter] + items[i + 1:]):
                    item = items[i] = shorter
        return items


def exchange_dumps(ports):
    """Each server must restore the dumps of the other, in all encodings that Redis chooses."""
    numbers = [b"%d" % (sign * 2**bits) for bits in (0, 6, 7, 11, 14, 22, 30, 62) for sign in (1, -1)]
    texts = [b"", b"x" * 63, b"ab" * 32, b"abc" * 9_000, random.Random(1).randbytes(20_000)]
    hashes = [dict(zip(numbers, numbers)), dict(zip(texts[:3], texts)), dict(zip(texts, texts)),
              {b"%d" % i: b"value" for i in range(1_000)}]
    clients = [redis.Redis(port=port) for port in ports]
    for source, destination in (clients, clients[::-1]):
        for value in numbers + texts + hashes:
            is_hash = isinstance(value, dict)
            source.delete("dumped")
            source.hset("dumped", mapping=value) if is_hash else source.set("dumped", value)
            destination.restore("dumped", 0, source.dump("dumped"), replace=True)
            assert (destination.hgetall if is_hash else destination.get)("dumped") == value


def tell(items, difference):
    item, expected, got = difference
    lines = [f"     {json.dumps(each)[:300]}" for each in items]
    start = max(0, len(os.path.commonprefix([expected, got])) - 150)
    expected, got = expected[start:], got[start:]
    return "\n".join(lines + [f"   at     {json.dumps(item)[:300]}", f"   redis  {expected[:300]}", f"   fluxkv {got[:300]}"])


def load(path):
    return [json.loads(line) for line in path.read_text().splitlines() if line]


def save(name, items):
    FAILURES.mkdir(parents=True, exist_ok=True)
    path = FAILURES / f"resp_differential-{name}"
    path.write_text("".join(json.dumps(item) + "\n" for item in items))
    return path


def main():
    parser = argparse.ArgumentParser(description="Compares the answers of fluxkv with those of redis-server.")
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--cases", type=int, help="stop after so many new cases")
    parser.add_argument("--from", type=int, dest="first", metavar="SEED", help="the first new case; default: random")
    parser.add_argument("--seed", type=int, help="run only this case")
    parser.add_argument("--gateway", action="store_true", help="send the cases through a gateway")
    parser.add_argument("--groups", type=int, default=1, help="spread the keys over so many groups")
    parser.add_argument("--only", choices=(*TYPES, *BUILT_ON_TYPES, "other"),
                        help="make only cases of this kind, and exchange no dumps")
    parser.add_argument("files", nargs="*", type=pathlib.Path, help="stored cases to run")
    options = parser.parse_args()
    problems, cases = [], 0
    flags = ["--groups", str(options.groups)]
    # Later releases answer many random requests differently.
    redis_7_0 = subprocess.check_output([ROOT / "scripts/get-redis"], text=True).strip()
    with RedisServer(redis_7_0) as theirs, Cluster(1, flags=flags) as cluster, Gateway(cluster) as gateway:
        ours = gateway if options.gateway else cluster.nodes[0]
        pair = Pair(theirs.port, ours.resp)
        if options.only is None:
            exchange_dumps([theirs.port, ours.resp])
            type_replies.exchange_dumps([theirs.port, ours.resp])

        def run(name, items):
            # On a busy machine, a missing answer may only be late.
            if not pair.difference(items) or not pair.difference(items, patience=3.0):
                return
            items = pair.shrink(items)
            difference = pair.difference(items, patience=3.0)
            if difference is None:
                return
            path = save(name, items)
            problems.append(name)
            print(f"DIFFERENT: {name}, stored in {path.relative_to(ROOT)}\n{tell(items, difference)}", flush=True)

        files = options.files or ([] if options.seed is not None else sorted(KEPT.iterdir()))
        for path in files:
            run(path.name, load(path))
        if options.seed is not None:
            run(options.seed, make_case(options.seed, options.only))
        elif not options.files:
            until = time.monotonic() + options.seconds
            base = random.SystemRandom().randrange(1 << 40) if options.first is None else options.first
            while time.monotonic() < until and len(problems) < 10 and cases != options.cases:
                run(base + cases, make_case(base + cases, options.only))
                cases += 1
    print(f"{len(files)} stored and {cases} new cases, {len(problems)} with different answers")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
