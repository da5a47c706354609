"""A real Prometheus that scrapes the brokers and evaluates the shipped alert rules."""

import json
import re
import time
import urllib.parse
from pathlib import Path
from typing import Any

from harness.process import Process, free_port, get, wait_until

SHIPPED = Path("docs/deploy/monitoring")
RULES = (SHIPPED / "alerts.yml").read_text()
# What Grafana would put in for the dashboard's variables.
VARIABLES = {"$job": "seedlog", "$instance": ".*", "$__rate_interval": "10s"}


def dashboard_queries() -> list[str]:
    panels = json.loads((SHIPPED / "dashboard.json").read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel.get("targets", [])]


class Prometheus:
    """Loads the shipped rules, and a copy that fires after 2 s instead of minutes. The copy's alerts have a label."""

    def __init__(self, binary: str, root: Path, targets: list[str]) -> None:
        self.address, self.began = f"127.0.0.1:{free_port()}", time.time()
        quick = re.sub(r"(?m)^( +for): \w+$", r"\1: 2s", RULES).replace("labels: {", "labels: {copy: quick, ")
        (root / "quick.yml").write_text(quick)
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str((SHIPPED / "alerts.yml").resolve()), str(root / "quick.yml")],
            "scrape_configs": [{"job_name": "seedlog", "static_configs": [{"targets": targets}]}],
        }
        (root / "prometheus.yml").write_text(json.dumps(config))
        flags = {
            "config.file": root / "prometheus.yml",
            "storage.tsdb.path": root / "tsdb",
            "web.listen-address": self.address,
        }
        server = Process([binary, *(f"--{name}={value}" for name, value in flags.items())], root / "prometheus.log")
        server.start()
        wait_until("Prometheus", lambda: server.has_printed("Server is ready"))

    def api(self, path: str, **parameters: object) -> Any:
        return json.loads(get(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]

    def values(self, query: str) -> list[float]:
        return [float(it["value"][1]) for it in self.api("query", query=query)["result"]]

    def alerts(self, **labels: str) -> list[Any]:
        """The pending and the firing alerts that have these labels."""
        return [it for it in self.api("alerts")["alerts"] if labels.items() <= it["labels"].items()]

    def wait_for_alert(self, name: str, **labels: str) -> None:
        """Waits until the quick copy fires, while the shipped rule is pending or fires too."""

        def fires() -> bool:
            found = self.alerts(alertname=name, **labels)
            quick = [it for it in found if "copy" in it["labels"]]
            return any(it["state"] == "firing" for it in quick) and len(found) > len(quick)

        wait_until(f"the alert {name} {labels}", fires)

    def has_returned_data(self, query: str) -> bool:
        """Whether a dashboard's query has a number for any second since the start."""
        for name, value in VARIABLES.items():
            query = query.replace(name, value)
        series = self.api("query_range", query=query, start=self.began, end=time.time(), step=1)["result"]
        return any(value != "NaN" for it in series for _, value in it["values"])
