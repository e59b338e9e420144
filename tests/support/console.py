"""Reads the pages of a console, without a browser or in one."""

import contextlib
import html
import json
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from urllib.parse import urlsplit

from axe_playwright_python.async_playwright import Axe
from playwright.async_api import expect
from sequencer.cli.web.server import ConsoleServer
from support.exchange.browser import shot
from support.processes.dev_cluster import WAIT_S


class Console:
    """The console at the address that it has printed."""

    def __init__(self, url: str) -> None:
        self.url, parts = url, urlsplit(url)
        self.port, self.token = parts.port, parts.fragment.removeprefix("token=")

    def at(self, target: str) -> str:
        """Return the address of a page, with the token."""
        return self.url.replace("/#", f"{target}#")

    def send(self, target: str, headers: dict[str, str], method: str = "GET") -> tuple[int, HTTPMessage, str]:
        """Return status, headers and body."""
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)) as connection:
            connection.request(method, target, headers=headers)
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read().decode()

    def html(self, target: str, status: int = 200) -> str:
        """Return a part as the script gets it."""
        found, _, body = self.send(target, {"Authorization": f"Bearer {self.token}"})
        assert found == status, body
        return body

    def text(self, target: str, status: int = 200) -> str:
        """Return the words of a part."""
        return _words(self.html(target, status))

    def texts(self, target: str, tag: str, classes: str = "", status: int = 200) -> list[str]:
        """Return the words of each element with this tag whose classes begin so. It must not contain its own tag."""
        start = f'<{tag} class="{classes}[^>]*>' if classes else rf"<{tag}\b[^>]*>"
        return [_words(one) for one in re.findall(f"(?s){start}(.*?)</{tag}>", self.html(target, status))]

    def search(self, query: str) -> tuple[list[int], str | None]:
        """Follow a search as the script does. Return the positions, and the target of "Search further" or None."""
        positions, target = list[int](), query if query.startswith("/") else f"/parts/search?{query}"
        while True:
            body = self.html(target)
            positions += map(int, re.findall(r'href="/messages/(\d+)', body))
            following, goes_on = self.next_of(body)
            if following is None or not goes_on:
                return positions, following
            target = following

    @staticmethod
    def next_of(body: str) -> tuple[str | None, bool]:
        """Return the target that continues some results, or None; and whether the script gets it without a click."""
        found = re.search(r'<(\w+) [^>]*data-next="([^"]+)"', body)
        return (html.unescape(found[2]), found[1] != "button") if found else (None, False)


def _words(markup: str) -> str:
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", markup)).split())


@contextlib.contextmanager
def serving(connection, services=None):
    """Run a console in this process."""
    with contextlib.closing(ConsoleServer(connection, services or {}, port=0)) as server:
        yield Console(server.url)


@contextlib.contextmanager
def started(command: Sequence[str | Path], environment: Mapping[str, str] | None = None) -> Iterator[Console]:
    """Run a command line that starts a console. It must end by itself, once its input has."""
    words = [*command, "--port", "0", "-o", "json", "--stop-with-stdin"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment) as process:
        assert process.stdout is not None
        yield Console(json.loads(process.stdout.readline())["console"])
    assert process.returncode == 0


async def check_page(page, name):
    """Wait until a page has loaded. It must fit each window, and axe must find nothing, in both colour schemes."""
    await expect(page.locator("main > *").first).to_be_visible()
    await expect(page.locator(".loading")).to_have_count(0)
    for scheme, width in (("dark", 360), ("light", 1200)):
        await page.emulate_media(color_scheme=scheme)
        await page.set_viewport_size({"width": width, "height": 800})
        await shot(page, f"{name}-{scheme}")
        assert await page.evaluate("document.documentElement.scrollWidth") <= width, name
        found = await Axe().run(page)
        assert not found.violations_count, f"{name}: {found.generate_report()}"
