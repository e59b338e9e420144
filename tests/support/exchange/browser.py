"""Runs the host's Chromium with Playwright: one browser for all tests of a module, and a new page for each test."""

import asyncio
import contextlib
import os
import re
from collections.abc import AsyncIterator, Coroutine, Iterator
from pathlib import Path
from typing import Any

from playwright.async_api import Browser, Page, async_playwright, expect
from support.processes.needs import need

WAIT_MS = 30_000
expect.set_options(timeout=WAIT_MS)


class Chromium:
    """A running browser. Tests use it within its event loop."""

    def __init__(self, runner: asyncio.Runner, browser: Browser) -> None:
        self._runner = runner
        self._browser = browser

    def run(self, story: Coroutine[Any, Any, None]) -> None:
        """Run a test in the browser's event loop."""
        self._runner.run(story)

    @contextlib.asynccontextmanager
    async def page(self, place: int | Path | str, width: int = 1200) -> AsyncIterator[Page]:
        """Open the page at a port, in a file or at a URL, during the body. An error in the page fails the test."""
        page = await self._browser.new_page(viewport={"width": width, "height": 800})
        faults: list[str] = []
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.set_default_timeout(WAIT_MS)
        try:
            url = place.as_uri() if isinstance(place, Path) else place
            await page.goto(f"http://127.0.0.1:{url}/" if isinstance(url, int) else url)
            yield page
        finally:
            await page.close()
        assert not faults, faults


@contextlib.contextmanager
def chromium_running() -> Iterator[Chromium]:
    """Run the browser; without Chromium, the test is skipped (see needs.py)."""
    path = need("chromium", "chromium-browser", "google-chrome")
    with asyncio.Runner() as runner:
        playwright = runner.run(async_playwright().start())
        try:
            browser = runner.run(playwright.chromium.launch(executable_path=path, args=["--no-sandbox"]))
            yield Chromium(runner, browser)
            runner.run(browser.close())
        finally:
            runner.run(playwright.stop())


async def log_in(page: Page, token: str) -> None:
    """Log in at the exchange's page with the keyboard; the token field has the focus."""
    await page.keyboard.type(token)
    await page.keyboard.press("Enter")


async def wait_for_answer(page: Page, word: str, *values: object) -> None:
    """Wait until the exchange's page shows an outcome, such as `accepted`, in a text with these values in order."""
    pattern = ".*".join(rf"\b{value}\b" for value in values)
    await expect(page.locator(f'#answer[data-word="{word}"]')).to_have_text(
        re.compile(pattern, re.IGNORECASE)
    )


async def shot(page: Page, name: str) -> None:
    """Save a screenshot in the directory PAGE_SCREENSHOTS, if it is set."""
    directory = os.environ.get("PAGE_SCREENSHOTS")
    if directory:
        await page.screenshot(path=Path(directory) / f"{name}.png", full_page=True)
