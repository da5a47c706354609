"""Generates Avro schemas, changed copies of them, and records."""
import copy
import struct
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL: list[dict[str, Any]] = [
    {"type": "int", "logicalType": "date"}, {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
    {"type": "bytes", "logicalType": "decimal", "precision": 5}, {"type": "string", "logicalType": "uuid"}]
DEFAULTS: dict[str, Any] = {"null": None, "boolean": True, "int": -1, "long": 2**40, "float": 1.5, "double": 2,
                            "bytes": "\u00ff", "string": "", "array": [], "map": {}}
NAMED = ("record", "enum", "fixed")
TEXTS = ["", "a", "Köln", "\"\\\n\0", "\U0001f600\u2028"]


def kind(schema: Any) -> str:
    """The type of a schema, or the name that it refers to."""
    return "union" if isinstance(schema, list) else schema if isinstance(schema, str) else str(schema["type"])


class Generator:
    """Generates one schema, and then records of it."""

    def __init__(self, random: Random) -> None:
        self.random, self.count = random, 0
        # The complete types, and the records that are being defined, by full name.
        self.complete: dict[str, Any] = {}
        self.open: dict[str, Any] = {}

    def named(self, type_name: str, depth: int, space: str) -> Any:
        random, self.count = self.random, self.count + 1
        own = random.choice([space, space, "a", "b.c"]) or "a"
        name, full = f"T{self.count}", f"{own}.T{self.count}"
        schema: dict[str, Any] = {"type": type_name, "name": name}
        if own != space:
            schema |= random.choice([{"name": full}, {"namespace": own}])
        if type_name == "fixed":
            schema["size"] = random.randint(1, 4)
        elif type_name == "enum":
            schema["symbols"] = random.sample("ABCD", random.randint(1, 3))
        else:
            self.open[full] = schema
            schema["fields"] = [self.field(it, depth, own) for it in random.sample("vwxyz", random.randint(1, 4))]
            del self.open[full]
        self.complete[full] = schema
        return schema

    def field(self, name: str, depth: int, space: str) -> Any:
        field = {"name": name, "type": self.schema(depth + 1, space)}
        return field | self.default(field["type"]) if self.random.random() < 0.4 else field

    def default(self, schema: Any) -> dict[str, Any]:
        first = kind(schema[0] if isinstance(schema, list) else schema)
        return {"default": DEFAULTS[first]} if first in DEFAULTS else {}

    def union(self, depth: int, space: str) -> Any:
        branches: list[Any] = []
        for _ in range(self.random.randint(1, 4)):
            before = dict(self.complete)
            branch = self.schema(depth + 1, space)
            is_new = kind(branch) in NAMED or kind(branch) not in map(kind, branches)
            if kind(branch) != "union" and is_new and not any(self.complete.get(kind(branch)) is it for it in branches):
                branches.append(branch)
            else:
                self.complete = before
        return branches or ["null"]

    def schema(self, depth: int = 0, space: str = "") -> Any:
        random = self.random
        nested = ["record", "array", "map", "union", "union"] if depth < 3 else []
        choice = random.choice([*nested, "enum", "fixed", "name", "logical", *["primitive"] * 4])
        choice = "record" if depth == 0 and random.random() < 0.7 else choice
        if choice in NAMED:
            return self.named(choice, depth, space)
        if choice in ("array", "map"):
            return {"type": choice, "items" if choice == "array" else "values": self.schema(depth + 1, space)}
        if choice == "union":
            return self.union(depth, space)
        if choice == "name" and (names := [*self.complete, *self.open]):
            name = random.choice(names)
            return name if name in self.complete else ["null", name]
        return dict(random.choice(LOGICAL)) if choice == "logical" else random.choice(PRIMITIVES)

    def blocks(self, item: Callable[[int], bytes], depth: int) -> bytes:
        """The items of an array or a map. A block may state its size."""
        out = b""
        for block in range(self.random.randint(0, 2) if depth < 6 else 0):
            count = self.random.randint(1, 2)
            items = b"".join(item(2 * block + nth) for nth in range(count))
            out += self.random.choice([zigzag(count), zigzag(-count) + zigzag(len(items))]) + items
        return out + b"\0"

    def record(self, schema: Any, depth: int = 0) -> bytes:
        random, schema = self.random, self.complete.get(kind(schema), schema)
        match kind(schema):
            case "null":
                return b""
            case "boolean":
                return bytes([random.randint(0, 1)])
            case "int" | "long" as name:
                end = 2 ** (31 if name == "int" else 63)
                return zigzag(random.choice([0, -1, -end, end - 1, random.randrange(-end, end)]))
            case "float" | "double" as name:
                form = f"<{name[0]}"
                special = struct.pack(form, random.choice([0.1, -0.0, 1e10, float("-inf"), float("nan")]))
                return random.choice([special, random.randbytes(len(special))])
            case "bytes":
                return sized(random.randbytes(random.randint(1, 2)))
            case "string":
                return sized(random.choice(TEXTS).encode())
            case "fixed":
                return random.randbytes(schema["size"])
            case "enum":
                return zigzag(random.randrange(len(schema["symbols"])))
            case "array":
                return self.blocks(lambda _: self.record(schema["items"], depth + 1), depth)
            case "map":
                keys = [sized(it.encode()) for it in TEXTS]
                return self.blocks(lambda it: keys[it] + self.record(schema["values"], depth + 1), depth)
            case "union":
                # The first branch ends a recursion.
                index = random.randrange(len(schema)) if depth < 6 else 0
                return zigzag(index) + self.record(schema[index], depth + 1)
        return b"".join(self.record(it["type"], depth + 1) for it in schema["fields"])


def zigzag(number: int) -> bytes:
    bits, out = (number << 1) ^ (number >> 63), bytearray()
    while bits >= 0x80:
        out.append(bits & 0x7f | 0x80)
        bits >>= 7
    return bytes([*out, bits])


def sized(content: bytes) -> bytes:
    return zigzag(len(content)) + content


def places(holder: Any, key: Any) -> Iterator[tuple[Any, Any]]:
    """Where each schema within `holder[key]` is."""
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from places(schema, index)
    elif isinstance(schema, dict):
        for inner in sorted(schema.keys() & {"items", "values"}):
            yield from places(schema, inner)
        for field in schema.get("fields", []):
            yield from places(field, "type")


def change_record(generator: Generator, schema: Any) -> None:
    random, fields = generator.random, schema["fields"]
    field = random.choice(fields) if fields else {"name": "none"}
    match random.randrange(5):
        case 0:
            fields.append(generator.field("added", 2, "a"))
        case 1:
            schema["fields"] = [it for it in fields if it is not field]
        case 2:
            field |= {"name": "renamed", "aliases": random.choice([[field["name"]], ["other"]])}
        case 3:
            field["default"] = random.choice([*DEFAULTS.values()])
        case _:
            random.shuffle(fields)


def change(generator: Generator, schema: Any) -> Any:
    random = generator.random
    if kind(schema) in NAMED and random.random() < 0.3:
        short = schema["name"].split(".")[-1]
        names = [{"name": f"N{short}"}, {"name": f"moved.{short}"}, {"name": f"N{short}", "aliases": [schema["name"]]},
                 {"name": f"moved.N{short}", "aliases": [random.choice([short, f"a.{short}"])]}]
        return schema | random.choice(names)
    match kind(schema) if random.random() < 0.8 else "":
        case "record":
            change_record(generator, schema)
        case "enum":
            schema["symbols"] = random.sample("ABCD", random.randint(1, 4))
            schema |= random.choice([{}, {"default": schema["symbols"][0]}])
        case "fixed":
            schema["size"] += 1
        case "union":
            return random.choice([schema[::-1], schema[1:], *schema[:1], [*schema, random.choice(PRIMITIVES)]])
        case _:
            return random.choice([random.choice(PRIMITIVES), dict(random.choice(LOGICAL)), ["null", schema]])
    return schema


def changed(generator: Generator, schema: Any) -> Any:
    """A copy with up to three changes. It may be invalid."""
    holder = [copy.deepcopy(schema)]
    for _ in range(generator.random.randint(1, 3)):
        parent, key = generator.random.choice([*places(holder, 0)])
        parent[key] = change(generator, parent[key])
    return holder[0]
