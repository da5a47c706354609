"""Takes the files of the recipes from the manual, so that the stages run what a reader copies. Calls Connect."""

import json
import re
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from harness import ROOT

PAGE = "docs/ecosystem.md"


def recipe(name: str, replacements: dict[str, str], page: str = PAGE) -> str:
    """The code block after the paragraph that ends with "`name`:". Each replacement must apply."""
    manual = (ROOT / page).read_text()
    blocks: list[str] = re.findall(rf"`{re.escape(name)}`:\n\n```\w+\n(.*?)^```", manual, re.M | re.S)
    assert len(blocks) == 1, f"the manual shows {name} {len(blocks)} times"
    text = blocks[0]
    for old, new in replacements.items():
        assert old in text, f"{name} in the manual has no {old!r}"
        text = text.replace(old, new)
    return text


def ask(worker: str, path: str, body: str | None = None) -> Any:
    """A Connect worker's response, or None while it starts or rebalances."""
    request = Request(f"http://{worker}{path}", body.encode() if body else None, {"Content-Type": "application/json"})
    try:
        with urlopen(request, timeout=60) as response:
            return json.load(response)
    except HTTPError as error:
        assert error.code in (404, 409, 500, 503), f"{path}: {error.code} {error.read()!r}"
    except OSError:
        pass
    return None


def task_owner(worker: str, connector: str) -> str | None:
    for task in (ask(worker, f"/connectors/{connector}/status") or {}).get("tasks", []):
        assert task["state"] != "FAILED", f"{connector} failed: {task['trace']}"
        if task["state"] == "RUNNING":
            return str(task["worker_id"])
    return None
