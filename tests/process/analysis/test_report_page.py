"""The report in a real browser: it fetches nothing, hostile text stays text, and it fits a phone.

The log has planned frames, with markup in each text that a client or a service can choose.
"""

import re

import msgspec
from playwright.async_api import expect
from sequencer._records._switch_records import Converted, SwitchKind, SwitchMethod, SwitchRecord, encode
from sequencer.cli.app import run
from sequencer.types import FrameKind, service_id
from support import expected
from support.exchange.browser import chromium_running, shot
from support.logs.timed import TimedLog
from support.machines.shop import Order

PAYLOAD = "</code><script>document.title='lost'</script><img src=x.png>"
SERVICE = '"></title></svg><img src=s.png>`\u202e'
SESSION = "<iframe src=f.html>\x07"
IMAGE = "<link rel=stylesheet href=i.css>"


def write_report(directory):
    log = TimedLog(SERVICE)
    log.session(0, SESSION)
    log.ticks(0, 60)
    for time_s in range(20):
        log.call(time_s, SERVICE)
    log.output(30, SERVICE, log.message(20, msgspec.msgpack.encode(Order(PAYLOAD, "x" * 500, 1)), schema=101))
    how = {"kind": SwitchKind.PROMOTION, "method": SwitchMethod.TRANSFER, "image": IMAGE}
    for record in (
        SwitchRecord(seen=1, version=2, continues=1, **how),
        Converted(request=8, epoch=2, version=2, start=8, digest=0),
    ):
        log.add(40, FrameKind.CLUSTER_VERSION, encode(record), source_id=service_id(SERVICE))
    path = directory / "report.html"
    assert run(["analyze", str(path), f"--log={log.write(directory)}", "--types=support.machines.shop"]) == 0
    return path


def test_the_report_fetches_nothing_and_text_stays_text(tmp_path):
    path = write_report(tmp_path)

    async def story():
        async with chromium.page(path, width=360) as page:
            requests, complaints = [], []
            page.on("request", lambda request: requests.append(request.url))
            page.on("console", lambda message: complaints.append(message.text))
            await page.reload()
            assert (requests, complaints) == ([path.as_uri()], [])
            expected.expect(title := await page.title())
            await expect(page.locator("script, img, iframe, link, a")).to_have_count(0)
            text = await page.locator("body").inner_text()
            shown = SERVICE.replace("\u202e", "\\u202e")
            for part in (PAYLOAD, "<iframe src=f.html>\\u0007", IMAGE):
                assert part in text
            silence = next(one for one in text.splitlines() if shown in one and "10 s" in one)
            expected.expect(silence)
            charts = await page.get_by_role("img", name=re.compile(r"\w")).all()
            expected.expect("\n".join([(await one.aria_snapshot()).split('"')[1] for one in charts]))
            # The policy admits the style sheet, by which nothing is wider than the window.
            assert await page.evaluate("document.documentElement.scrollWidth") == 360
            await shot(page, "analysis")

            # Even markup that got into the page could neither run nor fetch.
            hostile = tmp_path / "hostile.html"
            hostile.write_text(path.read_text().replace("<main>", f"<main>{PAYLOAD}"))
            async with page.expect_event("requestfailed") as failed:
                await page.goto(hostile.as_uri())
            assert ((await failed.value).failure, await page.title()) == ("csp", title)

    with chromium_running() as chromium:
        chromium.run(story())
