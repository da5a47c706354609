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


def origin(package: dict[str, str]) -> tuple[str, str]:
    return package["repository"], package["license"]


def licences_of(package: dict[str, str]) -> dict[Path, str]:
    """The texts of a crate's licences, by their paths in it."""
    folder = Path(package["manifest_path"]).parent
    files = sorted(it for it in folder.rglob("*") if NAME.match(it.name) and it.is_file())
    return {it.relative_to(folder): it.read_text(errors="replace").strip() for it in files}


def main(target: str) -> None:
    tree = cargo("tree", "-p", "seedlog-node", "--edges", "normal", "--prefix", "none", "--target", target)
    used = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata", "--format-version", "1", "--filter-platform", target))["packages"]
    users: dict[str, list[str]] = defaultdict(list)
    print(f"{CHOICES}\n\nThese crates are part of the binary, or have generated some of its code:\n")
    packages = [it for it in packages if it["source"] and (it["name"], f"v{it['version']}") in used]
    for package in packages:
        name = f"{package['name']} {package['version']}"
        print(f"{name}: {package['license']}")
        # mimalloc lacks the file that libmimalloc-sys has from their common repository.
        siblings = (it for it in packages if it["repository"] and origin(it) == origin(package))
        texts = licences_of(package) or next(filter(None, map(licences_of, siblings)), {})
        # Other licences require the notice of their own authors.
        if not texts and not re.search(r"(^| OR |/)Apache-2\.0($| OR |/)", package["license"]):
            sys.exit(f"{name} has no file with its licence")
        for path, text in texts.items():
            users[text].append(f"{name}: {path}")
    for text, names in users.items():
        print("", RULE, *names, RULE, "", text, sep="\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
