"""One broker and one tab, for the steps that change the broker's state behind the page's back."""
import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from harness.broker import Broker, configs, server
from harness.process import free_port
from playwright.sync_api import Locator
from viewer import Viewer, chromium

SETTINGS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "remote.object.bytes": 1024}
PASSWORD = "a-password-of-this-desk"


class Desk(NamedTuple):
    broker: Broker
    viewer: Viewer
    # A second listener with the console, which wants a password.
    login_url: str

    def run(self, line: str, text: str = "") -> str:
        return self.broker.seedlog(*line.split(), text=text)

    def write(self, topic: str, records: Sequence[dict[str, Any]]) -> None:
        self.run(f"produce {topic} -f json", "".join(json.dumps(it) + "\n" for it in records))

    def read(self, topic: str) -> list[dict[str, Any]]:
        lines = self.run(f"consume {topic} --until-end --isolation read_committed -o json").splitlines()
        return [json.loads(it) for it in lines]

    def http(self, method: str, path: str, body: object = None) -> Any:
        response = self.viewer.page.request.fetch(self.viewer.url + path, method=method, data=body)
        assert response.ok, response.text()
        return response.json()

    def dialog(self, button: str) -> Locator:
        self.viewer.press(button)
        return self.viewer.page.get_by_role("dialog")


def confirm(dialog: Locator, name: str) -> None:
    dialog.get_by_label("to confirm").fill(name)
    dialog.locator("button.primary").click()


@contextmanager
def desk(binary: str, folder: Path) -> Iterator[Desk]:
    address, console, login = (f"127.0.0.1:{free_port()}" for _ in range(3))
    (folder / "store").mkdir()
    options = [f"--listen={address}", f"--listener=http://{console}?console&admin&registry", "--shards=1",
               f"--listener=login://{login}?http&console&admin&sasl=PLAIN", f"--remote-store={folder}/store"]
    with server(binary, folder, address, *options, *configs(SETTINGS)) as broker, chromium() as browser:
        yield Desk(broker, Viewer(browser, f"http://{console}"), f"http://{login}")


def part(*steps: Callable[[Desk], None]) -> Callable[[str, Path], None]:
    def run(binary: str, folder: Path) -> None:
        with desk(binary, folder) as it:
            for step in steps:
                with it.viewer.shown_on_failure():
                    step(it)
                assert not it.viewer.faults, it.viewer.faults

    return run
