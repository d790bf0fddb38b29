#!/usr/bin/env python3
"""Prints src/acl/redis_commands.inc: what access rules need to know of each command.

Usage: redis-server --port 7777 & scripts/acl_commands.py 7777 > src/acl/redis_commands.inc
"""
import sys

import redis

# The commands that Redis 7.0 does not have: name, categories, what they do with keys.
OWN = [
    *[(f"bf.{name}", ["write", "fast", "bloom"], 3) for name in ("add", "insert", "loadchunk", "madd", "reserve")],
    *[(f"bf.{name}", ["read", "fast", "bloom"], 1) for name in ("card", "exists", "info", "mexists", "scandump")],
    *[(f"client|{name}", ["slow", "connection"], 0) for name in ("capa", "no-touch", "scope", "setinfo")],
    ("commandlog", ["slow"], 0),
    ("commandlog|help", ["slow"], 0),
    *[(f"commandlog|{name}", ["admin", "slow", "dangerous"], 0) for name in ("get", "len", "reset")],
    ("delex", ["write", "string", "fast"], 3),
    ("delifeq", ["write", "string", "fast"], 3),
    ("digest", ["read", "string", "fast"], 1),
    ("increx", ["write", "string", "fast"], 3),
    ("flux.backup", ["admin", "slow", "dangerous"], 0),
    ("flux.cluster", ["admin", "slow", "dangerous"], 0),
    ("flux.forward", ["fast", "connection"], 0),
    ("flux.restore", ["admin", "slow", "dangerous"], 0),
    ("flux.rpc", ["slow"], 0),
    ("flux.scan", ["keyspace", "read", "slow"], 1),
    ("flux.watch", ["keyspace", "read", "slow"], 1),
    *[(name, ["write", "slow", "search"], 3) for name in ("ft.create", "ft.drop", "ft.dropindex")],
    *[(name, ["read", "slow", "search"], 1)
      for name in ("ft._list", "ft.aggregate", "ft.cursor", "ft.info", "ft.search")],
    *[(name, ["write", "hash", "fast"], 2)
      for name in ("hexpire", "hexpireat", "hpersist", "hpexpire", "hpexpireat", "hsetex")],
    *[(name, ["read", "hash", "fast"], 1) for name in ("hexpiretime", "hpexpiretime", "hpttl", "httl")],
    ("hgetdel", ["write", "hash", "fast"], 3),
    ("hgetex", ["write", "hash", "fast"], 3),
    *[(f"json.{name}", ["read", "string", "slow", "json"], 1)
      for name in ("arrindex", "arrlen", "debug|memory", "get", "mget", "objkeys", "objlen", "resp", "strlen", "type")],
    *[(f"json.{name}", ["write", "string", "slow", "json"], 3)
      for name in ("arrappend", "arrinsert", "arrpop", "arrtrim", "clear", "del", "forget", "merge", "mset",
                   "numincrby", "nummultby", "numpowby", "set", "strappend", "toggle")],
    ("json.debug", ["slow"], 0),
    ("json.debug|help", ["string", "slow", "json"], 0),
    ("msetex", ["write", "string", "slow"], 2),
    ("script|show", ["slow", "scripting"], 0),
    ("sentinel", ["slow"], 0),
    *[(f"sentinel|{name}", ["slow", "connection"], 0)
      for name in ("get-master-addr-by-name", "help", "master", "masters", "replicas", "sentinels", "slaves")],
    ("waitaof", ["slow", "connection"], 0),
    ("xackdel", ["write", "stream", "fast"], 2),
    ("xcfgset", ["write", "stream", "fast"], 2),
    ("xidmprecord", ["write", "stream", "fast"], 2),
    ("xnack", ["write", "stream", "fast"], 2),
    ("xdelex", ["write", "stream", "fast"], 2),
]
# As acl::kKeyFlags.
KEY_FLAGS = ["RO", "RW", "OW", "RM", "access", "update", "insert", "delete"]


def access(spec: dict) -> int:
    """1: the value is read; 2: it is written. Redis's ACLSelectorCheckKey judges by the same flags."""
    flags = set(spec[b"flags"])
    return (1 if b"access" in flags else 0) | (2 if flags & {b"insert", b"delete", b"update"} else 0)


def flag_bits(spec: dict) -> int:
    return sum(1 << place for place, name in enumerate(KEY_FLAGS) if name.encode() in spec[b"flags"])


def rows(command: list) -> list:
    name, flags, categories, specs, subcommands = command[0], command[2], command[6], command[8], command[9]
    specs = [dict(zip(spec[::2], spec[1::2])) for spec in specs]
    keys = [(access(spec), flag_bits(spec)) for spec in specs] or [(0, 0)]
    found = [(name.decode(), [c.decode()[1:] for c in categories], keys[0], keys[-1], b"no_auth" in flags)]
    for each in subcommands:
        found += rows(each)
    return found


def main() -> None:
    server = redis.Redis(port=int(sys.argv[1]))
    server.response_callbacks.clear()
    names = [name.decode() for name in server.execute_command("ACL", "CAT")] + ["json", "search", "bloom"]
    table = [(name, categories, (keys, 0), (keys, 0), False) for name, categories, keys in OWN]
    for command in server.execute_command("COMMAND"):
        table += rows(command)
    print("// Made by scripts/acl_commands.py from the answers of a redis-server 7.0.")
    print("constexpr std::string_view kCategories[] = {")
    for name in names:
        print(f'    "{name}",')
    print("};")
    print("constexpr Command kCommands[] = {")
    for name, categories, first, other, public in sorted(table):
        bits = sum(1 << names.index(each) for each in categories)
        print(f'    {{"{name}", {bits:#x}, {first[0]}, {other[0]}, {str(public).lower()}, '
              f'{first[1]:#x}, {other[1]:#x}}},')
    print("};")


main()
