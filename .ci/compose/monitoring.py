"""The profile `monitoring` of compose.yaml. Debian's Prometheus stands for that image, and no Grafana runs."""
import json
import os
import shlex
from pathlib import Path
from typing import Any

import yaml
from containers import ROOT, get, inside
from harness.process import held, wait_until


def check(services: dict[str, Any], brokers: list[str]) -> None:
    """Needs the containers of all services, with the brokers running."""
    process = inside("prometheus", ["prometheus", *shlex.split(services["prometheus"]["command"])])
    published = "http://" + services["prometheus"]["ports"][0].rsplit(":", 1)[0]

    def scraped(url: str) -> set[str]:
        found = get(f"{url}/api/v1/query?query=seedlog_cluster_partitions%7Bjob=%22seedlog%22%7D")
        series = json.loads(found)["data"]["result"] if found else []
        return {it["metric"]["instance"].split(":")[0] for it in series}

    wait_until("a scrape of every broker", lambda: scraped(published) == set(brokers))
    loaded = json.loads(get(f"{published}/api/v1/rules") or "")["data"]["groups"]
    written = yaml.safe_load(Path("docs/deploy/monitoring/alerts.yml").read_text())["groups"]
    count = sum(len(it["rules"]) for it in loaded)
    assert count == sum(len(it["rules"]) for it in written) > 0
    held(f"Prometheus scrapes {len(brokers)} brokers and has loaded {count} rules")

    def in_grafana(path: str) -> Any:
        return yaml.safe_load(Path(f"{ROOT}/grafana{path}").read_text())

    (source,) = in_grafana("/etc/grafana/provisioning/datasources/seedlog.yml")["datasources"]
    assert scraped(source["url"]) == set(brokers)
    (provider,) = in_grafana("/etc/grafana/provisioning/dashboards/seedlog.yml")["providers"]
    home = services["grafana"]["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"]
    assert os.path.dirname(home) == provider["options"]["path"]
    assert json.loads(Path(f"{ROOT}/grafana{home}").read_text())["panels"]
    held("Grafana's provisioning files lead to that Prometheus and to the dashboard")
    process.kill()
    process.wait()
