"""Libraries of functions. The library NAME has NAME_append, and NAME_read, which returns the library's name."""
from .values import NO_DEADLINE, as_map, ask

CODE = """#!lua name={name}
redis.register_function('{name}_append', function(keys, args) return redis.call('APPEND', keys[1], args[1]) end)
redis.register_function{{function_name='{name}_read', callback=function() return '{result}' end,
                        flags={{'no-writes'}}, description='Names its library'}}
"""


def load(work):
    """Adds a library and writes with it. The first library replaces another one, and a further one is deleted."""
    client, name = work.cluster.client(), f"library{len(work.model.libraries)}"
    if not work.model.libraries:
        for each in (name, "deleted"):
            ask(client, "FUNCTION", "LOAD", CODE.format(name=each, result="replaced"))
        ask(client, "FUNCTION", "DELETE", "deleted")
    work.model.libraries[name] = CODE.format(name=name, result=name)
    ask(client, "FUNCTION", "LOAD", "REPLACE", work.model.libraries[name])
    ask(client, "FCALL", f"{name}_append", 1, f"function:{name}", "called")
    work.model.keys["default"][f"function:{name}"] = ["called", NO_DEADLINE]


def compare(model, cluster, node):
    client = cluster.client(node=node)
    listed = {each["library_name"]: each for each in map(as_map, ask(client, "FUNCTION", "LIST", "WITHCODE"))}
    assert {name: each["library_code"] for name, each in listed.items()} == model.libraries
    for name, library in listed.items():
        functions = {each["name"]: (each["description"], each["flags"]) for each in map(as_map, library["functions"])}
        assert functions == {f"{name}_append": (None, []), f"{name}_read": ("Names its library", ["no-writes"])}
        assert ask(client, "FCALL_RO", f"{name}_read", 0) == name
