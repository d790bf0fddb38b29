"""The fields of JSON values."""
import json
import re

TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}


def fields(source, value, path=""):
    """Yields a line with the path and the type of each field."""
    if isinstance(value, list):
        for each in value:
            yield from fields(source, each, f"{path}[]")
    elif isinstance(value, dict):
        for name, each in value.items():
            yield f"{source} json {path}.{name} {TYPES.get(type(each), 'null')}"
            yield from fields(source, each, f"{path}.{name}")


def fields_in_text(source, text):
    """Like fields(), for each JSON value that begins a line or is the data of a server-sent event."""
    for start in re.finditer(r'^(data: )?(?=\{|\[[\s{"])', text, re.M):
        yield from fields(source, json.JSONDecoder().raw_decode(text, start.end())[0])
