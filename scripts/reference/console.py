"""Writes the console's types from the schemas in the OpenAPI document of a node."""
import json
from typing import Any

# The answers that the console reads.
PATHS = ("findings", "samples", "load", "slow", "replication", "backups", "audit", "settings", "quotas", "busy-keys",
         "can-stop", "etcd", "etcd/contents")
HEAD = "// Written by ./x reference from the descriptions in src/admin. Do not edit.\n"
PLAIN_TYPES = {"boolean": "boolean", "integer": "number", "null": "null", "string": "string"}
LINE_MAX = 120


def type_of(schema: dict[str, Any], interfaces: dict[str, str]) -> str:
    """Returns the TypeScript type of a schema, and adds the interfaces that it needs."""
    if "anyOf" in schema:
        return " | ".join(type_of(each, interfaces) for each in schema["anyOf"])
    if "enum" in schema:
        return " | ".join(json.dumps(word) for word in schema["enum"])
    if schema["type"] == "array":
        return type_of(schema["items"], interfaces) + "[]"
    if schema["type"] != "object":
        return PLAIN_TYPES[schema["type"]]
    lines = []
    for name, field in schema["properties"].items():
        head, text = f"  {name}{'' if name in schema['required'] else '?'}:", type_of(field, interfaces)
        # Prettier breaks a long union like this.
        is_long = len(f"{head} {text};") > LINE_MAX
        lines.append(head + (f" | {text}".replace(" | ", "\n    | ") if is_long else f" {text}") + ";\n")
    interfaces[schema["title"]] = f"\nexport interface {schema['title']} {{\n{''.join(lines)}}}\n"
    return str(schema["title"])


def answers(openapi: dict[str, Any]) -> str:
    interfaces: dict[str, str] = {}
    for path in PATHS:
        answer = openapi["paths"][f"/cluster/{path}"]["get"]["responses"]["200"]
        type_of(answer["content"]["application/json"]["schema"], interfaces)
    return HEAD + "".join(interfaces.values())
