"""Prints COUNT lines for SEED: an import or nothing, a random schema, and a mutation of it."""

import copy
import json
import random
import sys
from random import choice, randint, sample

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL = [
    {"type": "int", "logicalType": "date"},
    {"type": "int", "logicalType": "time-millis"},
    {"type": "long", "logicalType": "timestamp-micros"},
    {"type": "long", "logicalType": "local-timestamp-millis"},
    {"type": "string", "logicalType": "uuid"},
    {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 4},
    {"scale": 0, "precision": 5, "logicalType": "decimal", "type": "bytes"},
]
NAMESPACES = ["", "a", "a.b", "é"]
VALUES = [None, True, 0, -(2**63), 1.0, 1.5e-7, 1e10, 0.1, "NaN", "2.5", "\x1f\"/é😀", [], {}]
VALUES.append({"z": [1.25], "a": None})


def chance(probability):
    return random.random() < probability


def shuffled(attributes):
    return dict(sample(list(attributes.items()), len(attributes)))


def decorated(attributes):
    for key in ["doc", "x.y", "b"]:
        if chance(0.06):
            attributes[key] = copy.deepcopy(choice(VALUES))
    return shuffled(attributes)


def any_type(names, namespace, depth):
    """`names` holds the full names that are defined so far."""
    kinds = ["primitive"] * 3 + ["logical", "enum", "fixed"] + ["name"] * 2 * bool(names)
    kind = choice(kinds + (["record", "union"] * 3 + ["array", "map"]) * (depth > 0))
    if kind == "primitive":
        return decorated({"type": choice(PRIMITIVES)}) if chance(0.2) else choice(PRIMITIVES)
    if kind == "logical":
        return dict(choice(LOGICAL))
    if kind == "name":
        name = choice(names)
        space, _, short = name.rpartition(".")
        name = short if space == namespace and chance(0.7) else name
        return {"type": name} if chance(0.1) else name
    if kind == "union":
        return union([any_type(names, namespace, depth - 1) for _ in range(randint(1, 3))])
    if kind in ("array", "map"):
        key = "items" if kind == "array" else "values"
        return decorated({"type": kind, key: any_type(names, namespace, depth - 1)})
    return named(kind, names, namespace, depth)


def union(branches):
    by_label = {}
    for branch in ["null"] * chance(0.4) + branches:
        for one in branch if isinstance(branch, list) else [branch]:
            by_label[one if isinstance(one, str) else one.get("name", one["type"])] = one
    return list(by_label.values())


def named(kind, names, outer, depth):
    namespace = choice(NAMESPACES) if chance(0.3) else outer
    full = None
    while full is None or full in names:
        short = choice("ABC") + str(randint(0, len(names) // 2))
        full = f"{namespace}.{short}".lstrip(".")
    names.append(full)
    schema = {"type": kind, "name": short}
    if namespace and chance(0.2):
        schema["name"] = full
    elif namespace != outer or chance(0.2):
        schema["namespace"] = namespace
    if kind == "enum":
        schema["symbols"] = sample("PQRS", randint(1, 3))
    elif kind == "fixed":
        schema["size"] = randint(0, 4)
        if chance(0.3):
            schema.update(logicalType="decimal", precision=randint(1, 6), scale=1)
    else:
        fields = sample("fghi", randint(0, 3))
        schema["fields"] = [field(name, names, namespace, depth - 1) for name in fields]
    return decorated(schema)


def field(name, names, namespace, depth):
    attributes = {"name": name, "type": any_type(names, namespace, depth)}
    if chance(0.25):
        attributes["default"] = copy.deepcopy(choice(VALUES))
    if chance(0.05):
        attributes["order"] = choice(["ascending", "DESCENDING", "ignore"])
    return decorated(attributes)


def places(holder, key):
    """Each place that holds a type, as its container and key."""
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from places(schema, index)
    elif isinstance(schema, dict):
        for inner in ["items", "values"]:
            if inner in schema:
                yield from places(schema, inner)
        for one in schema.get("fields", []):
            yield from places(one, "type")


def rename(attributes, new):
    if chance(0.7):
        old = attributes["name"]
        attributes["aliases"] = sample([old, choice([old, "a.A0", "B0", "f"])], randint(1, 2))
    attributes["name"] = new


def mutate_members(members, new):
    action = choice(["add", "remove", "shuffle"])
    if action == "add" or not members:
        members.insert(randint(0, len(members)), new)
    elif action == "remove":
        members.pop(randint(0, len(members) - 1))
    else:
        random.shuffle(members)


def mutate(holder, key, names):
    schema = holder[key]
    if chance(0.1) and not isinstance(holder, list):
        holder[key] = union([schema, choice(PRIMITIVES)])
    elif isinstance(schema, list):
        mutate_members(schema, any_type(names, "", 0))
    elif isinstance(schema, str) or "name" not in schema:
        holder[key] = choice(PRIMITIVES[2:]) if chance(0.7) else any_type(names, "", 1)
    elif chance(0.2):
        rename(schema, choice(["N", "a.N"]))
    elif chance(0.15):
        schema["namespace"] = choice(NAMESPACES)
    elif "size" in schema:
        schema[choice(["size", "precision"])] = randint(1, 4)
    elif "symbols" in schema:
        mutate_members(schema["symbols"], "T")
        if chance(0.4):
            schema["default"] = choice(schema["symbols"] * 4 + ["P"])
    elif schema["fields"] and chance(0.3):
        rename(choice(schema["fields"]), "r")
    else:
        mutate_members(schema["fields"], field(choice("jkl"), names, "", 0))


def misleads_java(schema, names, namespace="", around=()):
    """Java 1.12 learns a record's name only at its end. Before that, it finds no type or the wrong
    one for a name that also exists without a namespace. Highwater finds the record."""
    if isinstance(schema, list):
        return any(misleads_java(one, names, namespace, around) for one in schema)
    if isinstance(schema, str):
        is_open = schema in around or f"{namespace}.{schema}" in around
        return namespace and "." not in schema and schema in names and is_open
    if "fields" in schema:
        space, _, short = schema["name"].rpartition(".")
        namespace = space or schema.get("namespace", namespace)
        around = (*around, f"{namespace}.{short}".lstrip("."))
    inner = [schema[key] for key in ["type", "items", "values", "fields"] if key in schema]
    return misleads_java(inner, names, namespace, around)


def line():
    names = []
    imported = named("record", names, "", 1) if chance(0.15) else None
    first = named("record", names, "", randint(1, 3)) if chance(0.7) else any_type(names, "", 3)
    second = {"root": copy.deepcopy(first)}
    for _ in range(randint(1, 2)):
        mutate(*choice(list(places(second, "root"))), names)
    schemas = [imported, first, second["root"]]
    if misleads_java(schemas[1:], names):
        return line()
    return "\t".join("" if one is None else json.dumps(one, separators=",:") for one in schemas)


random.seed(int(sys.argv[2]))
for _ in range(int(sys.argv[1])):
    print(line())
