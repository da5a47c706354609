"""Runs the stage. Usage: stage.py SEEDLOG"""
import sys
import tempfile
from pathlib import Path

import logs
import origins
import pages
import users
from shop import shop
from viewer import Viewer, chromium


def main(binary: str, folder: Path) -> None:
    with origins.site() as listed, origins.site() as other, shop(binary, folder, listed) as running:
        with chromium() as browser:
            origins.run(browser, running.urls[1].console, listed, other)
            users.run(browser, running)
            logs.run(browser, running.urls[1].console)
            viewer = Viewer(browser, running.urls[1].console)
            walk = (pages.cluster, pages.topics, pages.records, pages.tail, pages.groups, pages.transactions)
            try:
                for step in (*walk, pages.failures):
                    step(viewer, running)
            except BaseException:
                print("The page:", viewer.page.locator("body").inner_text()[:3000], *viewer.faults, sep="\n")
                raise


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(sys.argv[1], Path(scratch))
