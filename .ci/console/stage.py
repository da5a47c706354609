"""Runs the stage. Usage: stage.py SEEDLOG [PART...], with Java's classes in CLASS_PATH"""
import os
from pathlib import Path

import actions
import dialogs
import editing
import figures
import hanging
import logins
import logs
import origins
import pages
import schemas
import search
import tails
import users
from desk import part
from harness.parts import run_parts
from shop import shop
from viewer import Viewer, chromium


def walk_shop(binary: str, folder: Path) -> None:
    with origins.site() as listed, origins.site() as other, shop(binary, folder, listed) as running:
        with chromium() as browser:
            origins.run(browser, running.urls[1].console, listed, other)
            origins.changes(browser, running.urls[1].console, [listed, other], folder)
            origins.behind_proxy(browser, running.urls[1].console)
            users.run(browser, running)
            actions.run(browser, running, os.environ["CLASS_PATH"])
            logs.run(browser, running.urls[1].console)
            viewer = Viewer(browser, running.urls[1].console)
            walk = (pages.cluster, pages.broker, pages.topics, pages.records, search.run, pages.tail,
                    schemas.run, pages.groups, pages.queues)
            with viewer.shown_on_failure():
                for step in (*walk, pages.transactions, pages.failures):
                    step(viewer, running)


PARTS = {"shop": walk_shop, "dialogs": part(*dialogs.STEPS), "editing": part(*editing.STEPS),
         "tail": part(*tails.STEPS), "figures": part(*figures.STEPS), "logins": logins.run,
         "hanging": hanging.run}

if __name__ == "__main__":
    run_parts(PARTS, {})
