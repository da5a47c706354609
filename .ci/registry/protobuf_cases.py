"""Generates Protobuf schemas, and messages of them."""
import re
from itertools import count
from random import Random
from typing import Any

from google.protobuf.descriptor import FieldDescriptor as Field

KEYS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64", "bool",
        "string"]
SCALARS = [*KEYS, "float", "double", "bytes"]
IMPORTED = {"timestamp": "Timestamp", "duration": "Duration", "wrappers": "Int64Value"}
DEFAULTS = {"sint64": "-9223372036854775808", "uint32": "0x10", "bool": "true", "string": r'"é\"\n" "b"',
            "float": "-inf", "double": "1.5e-3", "bytes": r'"\377\0a"'}
FILE_OPTIONS = ['java_package = "com.example"', "java_multiple_files = true", "optimize_for = CODE_SIZE",
                '(label) = { text: "a" sizes: [1, 2] }']
CUSTOM_OPTIONS = """import "google/protobuf/descriptor.proto";
extend google.protobuf.FileOptions { optional Label label = 50000; }
extend google.protobuf.FieldOptions { repeated string tags = 50001; }
message Label { optional string text = 1; repeated int32 sizes = 2; }"""
VALUES: dict[int, list[Any]] = {
    Field.CPPTYPE_INT32: [0, -1, 2**31 - 1], Field.CPPTYPE_INT64: [0, -2**63, 2**53 + 1],
    Field.CPPTYPE_UINT32: [0, 2**32 - 1], Field.CPPTYPE_UINT64: [0, 2**64 - 1], Field.CPPTYPE_BOOL: [False, True],
    Field.CPPTYPE_FLOAT: [0, 0.1, float("inf")], Field.CPPTYPE_DOUBLE: [0, -1e300, 0.1, float("-inf")],
    Field.CPPTYPE_STRING: ["", "Köln\"\n\U0001f600"],
}


class Generator:
    """Generates one schema."""

    def __init__(self, random: Random) -> None:
        self.random, self.names = random, count(1)
        self.is_proto3, self.has_options = random.random() < 0.6, random.random() < 0.3
        self.imports = random.sample([*IMPORTED], random.randint(0, 2))
        self.types = [f"google.protobuf.{IMPORTED[it]}" for it in self.imports]

    def enum(self, scope: str) -> str:
        name = f"E{next(self.names)}"
        self.types.append(scope + name)
        alias = self.random.choice(["", f"option allow_alias = true; {name}_ALIAS = 5;", "reserved 7, 9 to max;"])
        return f"enum {name} {{ {name}_NONE = 0; {name}_LOW = -3 [deprecated = true]; {name}_HIGH = 5; {alias} }}"

    def field(self, number: int, labels: list[str]) -> str:
        random = self.random
        label, type_name = random.choice(labels), random.choice(random.choice([SCALARS, self.types or SCALARS]))
        name = random.choice(["f{}", "snake_case_{}", "camelCase{}", "_x{}"]).format(number)
        options = random.sample(["deprecated = true", f'json_name = "j{number}"'], random.choice([0, 0, 0, 1, 2]))
        options += ['(tags) = "b"', '(tags) = "a"'] * (self.has_options and random.random() < 0.3)
        if label == "map":
            label, type_name = "", f"map<{random.choice(KEYS)}, {type_name}>"
        elif label == "repeated" and type_name in KEYS[:-1]:
            options += random.choice([[], ["packed = true"], ["packed = false"]])
        elif label != "repeated" and not self.is_proto3 and type_name in DEFAULTS:
            options += random.choice([[], [f"default = {DEFAULTS[type_name]}"]])
        # A required message could need itself.
        label = "optional" if label == "required" and type_name not in SCALARS else label
        return f"{label} {type_name} {name} = {number}{f' [{chr(44).join(options)}]' if options else ''};"

    def message(self, scope: str, depth: int) -> str:
        random, name = self.random, f"M{next(self.names)}"
        self.types.append(scope + name)
        numbers = iter(random.sample([*range(1, 20), 2_047, 536_870_911], 12))
        lines = [self.message(f"{scope}{name}.", depth + 1) for _ in range(random.randint(0, 2 - depth))]
        lines += [self.enum(f"{scope}{name}.") for _ in range(random.randint(0, 1))]
        labels = ["optional", "repeated", "map", *(["", ""] if self.is_proto3 else ["optional", "required"])]
        lines += [self.field(next(numbers), labels) for _ in range(random.randint(0, 5))]
        if random.random() < 0.4:
            lines.append(f"oneof choice {{ {' '.join(self.field(next(numbers), ['']) for _ in range(2))} }}")
        if not self.is_proto3 and random.random() < 0.2:
            lines.append(f"optional group Extra = {next(numbers)} {{ optional bool on = 1; }}")
        lines += random.choice([[], ['reserved 30, 40 to 50; reserved "old";'], ["/* a comment */ ;"]])
        lines += ["extensions 100 to 199;"] * (not self.is_proto3 and random.random() < 0.2)
        random.shuffle(lines)
        return f"message {name} {{ // a comment\n" + "\n".join(lines) + "\n}"

    def schema(self) -> str:
        random = self.random
        lines = ['syntax = "proto3";' if self.is_proto3 else random.choice(['syntax = "proto2";', ""])]
        lines += [random.choice(["", "package shop;", "package com.example.v1;"])]
        lines += [f'import "google/protobuf/{it}.proto";' for it in self.imports]
        lines += [f"option {it};" for it in FILE_OPTIONS[:None if self.has_options else -1] if random.random() < 0.4]
        lines += [self.enum("") for _ in range(random.randint(0, 2))]
        lines += [self.message("", 0) for _ in range(random.randint(1, 3))]
        first = next(it for it in self.types if it.startswith("M"))
        lines += random.choice([[], [f"service S {{ rpc Call({first}) returns (stream {first}); }}"]])
        return "\n".join(lines + [CUSTOM_OPTIONS] * self.has_options) + "\n"


def damaged(random: Random, schema: str) -> str:
    """Drops, repeats or replaces one token. The result may be valid."""
    tokens = [*re.finditer(r'\w+|"[^"]*"|[^\w\s]', schema)]
    token = random.choice(tokens)
    new = random.choice(["", f"{token[0]} {token[0]}", random.choice(tokens)[0]])
    return schema[:token.start()] + new + schema[token.end():]


def scalar(random: Random, field: Any) -> Any:
    if field.enum_type:
        return random.choice(field.enum_type.values).number
    return random.randbytes(random.randint(0, 4)) if field.type == Field.TYPE_BYTES else random.choice(
        VALUES[field.cpp_type])


def fill(random: Random, message: Any, depth: int = 0) -> None:
    message.SetInParent()
    if message.DESCRIPTOR.name in ("Timestamp", "Duration"):
        message.seconds, message.nanos = random.randrange(2**31), random.choice([0, 5_000_000, 7])
        return
    for field in message.DESCRIPTOR.fields:
        if not field.is_required and random.random() < 0.3 + 0.25 * depth:
            continue
        value, of = getattr(message, field.name), field.message_type
        if of and of.GetOptions().map_entry:
            key, item = scalar(random, of.fields[0]), of.fields[1]
            if item.message_type:
                fill(random, value[key], depth + 1)
            else:
                value[key] = scalar(random, item)
        elif of:
            fill(random, value.add() if field.is_repeated else value, depth + 1)
        elif field.is_repeated:
            value.extend(scalar(random, field) for _ in range(3))
        else:
            setattr(message, field.name, scalar(random, field))
