"""A tab of Chromium that shows the console, and that notes every script error and violation of the CSP."""
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlencode

from playwright.sync_api import Browser, Locator, expect, sync_playwright

LIMIT_MS = 45_000
WIDE, NARROW = 1280, 390
WATCH_POLICY = "addEventListener('securitypolicyviolation', (it) => console.error('CSP', it.violatedDirective))"
ADD_SCRIPT = "{ const it = document.createElement('script'); it.append('ran = 1'); document.head.append(it); }"


@contextmanager
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=LIMIT_MS)
    with sync_playwright() as driver:
        # No name resolves, so the browser reaches only this stage's servers.
        arguments = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-gpu"]
        yield driver.chromium.launch(executable_path=shutil.which("chromium"), args=arguments)


class Viewer:
    def __init__(self, browser: Browser, url: str, **options: Any) -> None:
        self.url = url
        self.page = browser.new_page(viewport={"width": WIDE, "height": 800}, timezone_id="UTC", **options)
        self.page.set_default_timeout(LIMIT_MS)
        self.faults: list[str] = []
        self.values = self.page.locator("summary .value")
        self.page.add_init_script(WATCH_POLICY)
        self.page.on("pageerror", lambda it: self.faults.append(f"{it.message}\n{it.stack}"))
        self.page.on("console", lambda it: self.note(it.type, it.text))
        self.page.on("request", lambda it: self.note_request(it.url))

    def note(self, kind: str, text: str) -> None:
        # Chromium logs each status of 400 or more.
        if kind == "error" and not text.startswith("Failed to load resource"):
            self.faults.append(text)

    def note_request(self, url: str) -> None:
        if not url.startswith((f"{self.url}/", f"blob:{self.url}/")):
            self.faults.append(f"a request to {url}")

    @contextmanager
    def shown_on_failure(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            print("The page:", self.page.locator("body").inner_text()[:3000], *self.faults, sep="\n")
            raise

    def open(self, name: str, /, **query: object) -> None:
        self.page.goto(f"{self.url}/ui/#/{name}?{urlencode(query)}")

    def card(self, title: str) -> Locator:
        return self.page.locator("section.card", has=self.page.get_by_role("heading", name=title))

    def row(self, text: str) -> Locator:
        return self.page.locator("tbody tr", has_text=text)

    def figure(self, label: str) -> Locator:
        term = self.page.locator("dt", has_text=re.compile(f"^{label}$"))
        return self.page.locator(".stats > div", has=term).locator(".figure")

    def press(self, name: str) -> None:
        self.page.get_by_role("button", name=name, exact=True).click()

    def sees(self, text: str) -> None:
        expect(self.page.locator("main")).to_contain_text(text)

    def check(self, name: str) -> None:
        """Fails if the page has had a fault, has made an element from data, or overflows a narrow window."""
        assert not self.faults, self.faults
        assert self.page.evaluate("window.ran") is None, "a script from the data has run"
        assert self.page.locator("#app :is(script, img:not([src='icon.svg']))").count() == 0, "data became markup"
        assert "\u202e" not in self.page.content(), "a direction character is not escaped"
        self.picture(f"{name}-light")
        self.page.emulate_media(color_scheme="dark")
        self.picture(f"{name}-dark")
        self.page.emulate_media(color_scheme="light")
        self.page.set_viewport_size({"width": NARROW, "height": 800})
        self.picture(f"{name}-narrow")
        assert self.page.evaluate("document.documentElement.scrollWidth") <= NARROW, f"{name} is too wide"
        for dialog in self.page.get_by_role("dialog").all():
            assert dialog.evaluate("(it) => it.scrollWidth <= it.clientWidth"), f"{name} is too wide"
        self.page.set_viewport_size({"width": WIDE, "height": 800})

    def check_policy(self) -> None:
        """Violates the CSP on purpose. Without a policy, no other check could see a violation."""
        policy = self.page.request.get(self.page.url).headers["content-security-policy"]
        assert "default-src 'none'; script-src 'self';" in policy and "unsafe-" not in policy, policy
        with self.page.expect_console_message(lambda it: it.text.startswith("CSP ")):
            self.page.evaluate(ADD_SCRIPT)
        assert self.page.evaluate("window.ran") is None, "an inline script has run"
        assert self.faults, "the violation is not noted"
        self.page.reload()
        self.faults.clear()

    def picture(self, name: str) -> None:
        if folder := os.environ.get("SCREENSHOTS"):
            self.page.screenshot(path=f"{folder}/{name}.png", full_page=not name.startswith("dialog"))
