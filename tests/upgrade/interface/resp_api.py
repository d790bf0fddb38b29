"""RESP commands and subcommands, INFO fields and CONFIG names."""
import re

import redis

from cluster import ROOT


def ask(port, *words):
    """Returns the unparsed reply, or the error, of one command on a connection of its own."""
    connection = redis.Connection("127.0.0.1", port, socket_timeout=20, decode_responses=True,
                                  encoding_errors="replace")
    try:
        connection.send_command(*words)
        return connection.read_response()
    except redis.ResponseError as error:
        return error
    finally:
        connection.disconnect()


def has_subcommand(port, *words):
    """Tries several numbers of arguments, since version 0 calls a subcommand with a wrong number unknown."""
    return any("unknown subcommand" not in str(ask(port, *words, *["x"] * count)).lower() for count in range(3))


def gather(program, port):
    for words in (["INFO"], ["INFO", "everything"], ["CLUSTER", "INFO"]):
        for name in re.findall(r"^(\w+):", str(ask(port, *words)), re.M):
            if not name.startswith(("cmdstat_", "errorstat_", "latency_percentiles_")):  # these depend on the load
                yield f"{program} resp {' '.join(words)} field {name}"
    yield from (f"{program} resp CLIENT INFO field {name}"
                for name in re.findall(r"([\w-]+)=", ask(port, "CLIENT", "INFO")))
    yield from (f"{program} resp HELLO field {name}" for name in ask(port, "HELLO")[::2])
    settings = ask(port, "CONFIG", "GET", "*")
    for name, value in zip(settings[::2], settings[1::2]):
        yield f"{program} resp CONFIG GET {name}"
        if ask(port, "CONFIG", "SET", name, value) == "OK":
            yield f"{program} resp CONFIG SET {name}"
    commands = ask(port, "COMMAND", "LIST")
    yield from (f"{program} resp command {name}" for name in commands)
    # In releases up to version 2, COMMAND LIST leaves out subcommands, so those of Redis are tried.
    for name, sub in re.findall(r'"(\w+)\|([\w-]+)"', (ROOT / "src/acl/redis_commands.inc").read_text()):
        if name in commands and has_subcommand(port, name, sub):
            yield f"{program} resp command {name}|{sub}"
