"""Prints the licences of everything in the binary: licences.py TARGET

A crate's folder is searched whole, because some crates hold a C library that has a licence of its own.
"""
import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

NAME = re.compile(r"(licen[sc]e|copying|copyright|notice|unlicense)(?!.*\.(rs|c|h|py|toml)$)", re.IGNORECASE)
RULE = "=" * 100
CHOICES = """Rust's standard library is used under the Apache License 2.0, whose text is Seedlog's own licence.
zstd offers a choice of two licences, and is used under its BSD licence."""


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], check=True, stdout=subprocess.PIPE, text=True).stdout


def main(target: str) -> None:
    tree = cargo("tree", "-p", "seedlog-node", "--edges", "normal", "--prefix", "none", "--target", target)
    used = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata", "--format-version", "1", "--filter-platform", target))["packages"]
    users: dict[str, list[str]] = defaultdict(list)
    print(f"{CHOICES}\n\nThese crates are part of the binary, or have generated some of its code:\n")
    for package in packages:
        if package["source"] is None or (package["name"], f"v{package['version']}") not in used:
            continue
        name, folder = f"{package['name']} {package['version']}", Path(package["manifest_path"]).parent
        print(f"{name}: {package['license']}")
        files = sorted(it for it in folder.rglob("*") if NAME.match(it.name) and it.is_file())
        # Other licences require the notice of their own authors.
        if not files and not re.search(r"(^| OR |/)Apache-2\.0($| OR |/)", package["license"]):
            sys.exit(f"{name} has no file with its licence")
        for file in files:
            users[file.read_text(errors="replace").strip()].append(f"{name}: {file.relative_to(folder)}")
    for text, names in users.items():
        print("", RULE, *names, RULE, "", text, sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
