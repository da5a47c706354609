"""Runs the stage. Usage: stage.py SEEDLOG CLASS_PATH"""
import sys
import tempfile
from pathlib import Path

import actions
import logs
import origins
import pages
import schemas
import search
import users
from shop import shop
from viewer import Viewer, chromium


def main(binary: str, class_path: str, folder: Path) -> None:
    with origins.site() as listed, origins.site() as other, shop(binary, folder, listed) as running:
        with chromium() as browser:
            origins.run(browser, running.urls[1].console, listed, other)
            origins.changes(browser, running.urls[1].console, [listed, other], folder)
            origins.behind_proxy(browser, running.urls[1].console)
            users.run(browser, running)
            actions.run(browser, running, class_path)
            logs.run(browser, running.urls[1].console)
            viewer = Viewer(browser, running.urls[1].console)
            walk = (pages.cluster, pages.broker, pages.topics, pages.records, search.run, pages.tail,
                    schemas.run, pages.groups, pages.queues)
            try:
                for step in (*walk, pages.transactions, pages.failures):
                    step(viewer, running)
            except BaseException:
                print("The page:", viewer.page.locator("body").inner_text()[:3000], *viewer.faults, sep="\n")
                raise


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(sys.argv[1], sys.argv[2], Path(scratch))
