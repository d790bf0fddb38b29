"""The loads of `./x bench peers`, as flags of `fluxctl bench`. An operation is all commands of one --mix."""
import hashlib

FEW_KEYS = 10_000
LIMITER = """
local count = redis.call('incr', KEYS[1])
if count == 1 then redis.call('expire', KEYS[1], ARGV[1]) end
return count
"""
LONG_LIMITER = LIMITER + "-- a script that comes with its library\n" * 400
SCRIPTS = (LIMITER, LONG_LIMITER)


def command(text: str, *flags: str) -> list[str]:
    return ["--command", text, *flags]


def mix(*operations: str) -> list[str]:
    return [word for operation in operations for word in ("--mix", operation)]


def script(text: str) -> list[str]:
    return command(f"EVALSHA {hashlib.sha1(text.encode()).hexdigest()} 1 l:{{key}} 600", "--key-space", str(FEW_KEYS))


def ten_fields(key: str) -> str:
    return f"HSET {key}" + "".join(f" f{i} {{value}}" for i in range(10))


SMALL = ["--key-space", str(FEW_KEYS), "--value-size", "16"]
ONE_KIND = {
    "GET": command("GET {key}"),
    "SET": command("SET {key} {value}"),
    "INCR": command("INCR c:{key}"),
    # Kvrocks writes nothing if the value stays the same.
    "HSET": command("HSET h:{key} f{digit} " + "{digit}" * 4 + "{value}", *SMALL[:-1], "12"),
    "HGET": command("HGET h:{key} f{digit}", *SMALL),
    "MSET": command("MSET" + " {key} {value}" * 10),
    "MGET": command("MGET" + " {key}" * 10),
    "script": script(LIMITER),
    "script of 16 KB": script(LONG_LIMITER),
}
MIXED = {
    "GET and SET 9:1": mix("9: GET {key}", "SET {key} {value}"),
    "GET and SET 1:1, Zipf": [*mix("GET {key}", "SET {key} {value}"), "--distribution", "zipf"],
    "SET, GET of one key, one client": [*mix("SET one {value}; GET one"), "--connections", "1"],
    "GET then SET": mix("GET {key}; SET {same} {value}"),
    "SET then TTL": mix("SET {key} {value}; TTL {same}"),
    "GET among MGETs and SETs": mix("2: GET {key}", "MGET {key} {key} {key} {key}", "SET {key} {value}"),
    "HGETALL then EXPIRE": mix("HGETALL h:{key}; EXPIRE h:{same} 6000") + SMALL,
    "MULTI, INCR, EXPIRE, EXEC": mix("MULTI; INCR m:{key}; EXPIRE m:{same} 6000; EXEC") + SMALL,
}
# A record is a hash of ten fields of 100 bytes. A scan reads ten names from a sorted set, and ten records. The driver
# does not look at replies, so it draws these records, and its inserts replace records.
RECORDS = ["--key-space", str(FEW_KEYS), "--value-size", "100", "--distribution", "zipf"]
READ, UPDATE = "HGETALL y:{same}", "HSET y:{same} f{digit} {digit}{value}"
INSERT = ten_fields("y:{same}") + "; ZADD index {rank} y:{same}"
SCAN = "ZRANGEBYSCORE index {rank} +inf LIMIT 0 10" + "; HGETALL y:{key}" * 10
YCSB = {
    "YCSB A": mix(READ, UPDATE) + RECORDS,
    "YCSB B": mix(f"19: {READ}", UPDATE) + RECORDS,
    "YCSB E": mix(f"19: {SCAN}", INSERT) + RECORDS,
    "YCSB F": mix(READ, f"{READ}; {UPDATE}") + RECORDS,
}
COLLECTIONS = {
    "RPUSH then LPOP": mix("RPUSH list:{digit} {value}; LPOP list:{digit}") + SMALL,
    "SADD of known members": command("SADD set {key}", *SMALL),
    "ZADD": command("ZADD ranks {digit}{digit}{digit} {key}", *SMALL),
    "ZRANGE of ten": command("ZRANGE ranks 0 9", *SMALL),
}
LOADS = ONE_KIND | MIXED | YCSB | COLLECTIONS
# These store what the loads need beside strings.
FILLS = (mix("; ".join([ten_fields("h:{key}"), "SADD set {key}", "ZADD ranks {rank} {key}",
                        "RPUSH list:{digit}" + " {value}" * 10])) + SMALL,
         mix(INSERT) + RECORDS)
