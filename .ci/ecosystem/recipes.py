"""Takes the files of the recipes from the manual, so that the stage runs what a reader copies."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = ("docs/ecosystem.md", "docs/migration.md")


def recipe(name: str, replacements: dict[str, str]) -> str:
    """The code block after the paragraph that ends with "`name`:". Each replacement must apply."""
    manual = "".join((ROOT / page).read_text() for page in PAGES)
    blocks: list[str] = re.findall(rf"`{re.escape(name)}`:\n\n```\w+\n(.*?)^```", manual, re.M | re.S)
    assert len(blocks) == 1, f"the manual shows {name} {len(blocks)} times"
    text = blocks[0]
    for old, new in replacements.items():
        assert old in text, f"{name} in the manual has no {old!r}"
        text = text.replace(old, new)
    return text


def properties(settings: dict[str, object]) -> str:
    return "".join(f"{name}={value}\n" for name, value in settings.items())
