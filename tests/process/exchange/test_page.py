"""The exchange's page in a real browser: log in, trade by keyboard, see the book, and reconnect to the other gateway.

Input: the host's Chromium, driven by Playwright, and two gateways on one in-memory log; the test decides which is
active. Checked: the content of the page, at a width of 360 pixels and on a desktop, and that it has no errors.
Screenshots are saved in the directory PAGE_SCREENSHOTS.
"""

import re
from collections.abc import Iterator
from contextlib import AsyncExitStack, nullcontext
from unittest.mock import patch

import pytest
from exchange.messages import CASH, CancelOrder, Deposit, Kind, NewOrder, Side, TooLate
from playwright.async_api import Page, expect
from support import expected
from support.exchange.browser import Chromium, chromium_running, log_in, shot, wait_for_answer
from support.exchange.memory_gateway import Door, door
from support.exchange.processes import until


@pytest.fixture(scope="module")
def chromium() -> Iterator[Chromium]:
    """Run the browser."""
    with chromium_running() as one:
        yield one


def rest(one: Door, key: int, side: Side, quantity: int, price: int, account: int = 2) -> None:
    """Add another client's order to the book."""
    one.link.log.publish(NewOrder(account, key, 1, side, Kind.LIMIT, quantity, price, key))
    one.link.read()


async def enter(page: Page, quantity: int, price: int | None, kind: str = "limit") -> None:
    """Send an order to buy."""
    await page.locator("#kind").select_option(kind)
    if price is not None:
        await page.locator("#price").fill(str(price))
    await page.locator("#quantity").fill(str(quantity))
    await page.locator("#quantity").press("Enter")


async def expect_orders(page: Page, *rows: tuple[str, str]) -> None:
    """Wait until the own orders, the newest first, have these filled lots and these states."""
    await expect(page.locator("#orders tbody .lots")).to_have_text([lots for lots, _ in rows])
    await expect(page.locator("#orders tbody .state")).to_have_text(
        [re.compile(f"^{word}") for _, word in rows]
    )


def test_orders_by_keyboard_show_in_the_book_and_among_ones_own(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as page:
            for key in range(1, 4):
                rest(one, key, Side.SELL, 10 * key, 101 + key)
            await log_in(page, "token-1")
            await expect(page.locator("#connection")).to_have_attribute("data-state", "active")
            await expect(page.locator("#asks tbody tr")).to_have_count(3)
            # The focus starts at the quantity, then moves to the price; Enter sends the order.
            await page.keyboard.press("Control+A")
            await page.keyboard.type("15")
            await page.keyboard.press("Tab")
            await page.keyboard.type("102")
            await page.keyboard.press("Enter")
            await wait_for_answer(page, "accepted", "buy", 15, 102)
            await expect(page.locator("#trades tbody tr").first).to_have_text("10210bought")
            await expect(page.locator("#last")).to_have_text("102")
            own = page.locator("#orders tbody tr").first
            await expect(own).to_contain_text("10 / 15open")
            await expect(page.locator("#bids tbody tr")).to_have_text(["5102"])
            await shot(page, "desk")
            await own.get_by_role("button", name="Cancel order 1").press("Enter")
            await expect(own).to_contain_text("10 / 15cancelled")
            await wait_for_answer(page, "done", "cancel", 1)
            await expect(page.locator("#bids tbody tr")).to_have_count(0)

    chromium.run(story())


def test_cash_and_position_follow_trades_and_deposits_also_across_a_pause(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as page:
            await log_in(page, "token-3")
            figures = page.locator("#balance dd")
            await expect(figures).to_have_text(["0", "0"])
            one.link.log.publish(Deposit(3, CASH, 5_000))
            rest(one, 1, Side.SELL, 10, 100)
            await expect(figures).to_have_text(["5,000", "0"])
            await page.locator("#quantity").press("Enter")
            await expect(figures).to_have_text(["4,900", "1"])
            one.link.demote()
            await expect(page.locator("#connection")).to_have_attribute("data-state", "standby")
            rest(one, 2, Side.BUY, 2, 100, account=3)
            one.link.promote()
            await expect(figures).to_have_text(["4,700", "3"])

    chromium.run(story())


def test_a_price_that_is_pressed_stays_under_the_finger_while_the_book_moves(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as page:
            rest(one, 1, Side.SELL, 10, 103)
            await log_in(page, "token-1")
            price = page.get_by_role("button", name="103")
            await price.hover()
            await page.mouse.down()
            rest(one, 2, Side.SELL, 5, 103)
            rest(one, 3, Side.SELL, 5, 104)
            await expect(page.locator("#asks tbody tr")).to_have_text(["10315", "1045"])
            await page.mouse.up()
            await expect(page.locator("#price")).to_have_value("103")
            await expect(page.locator("#send")).to_have_text(re.compile(r"Buy\D+1\D+103"))

    chromium.run(story())


def test_it_fits_a_telephone_and_says_what_was_refused(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port, width=360) as page:
            rest(one, 1, Side.SELL, 10, 101)
            await log_in(page, "token-3")
            await page.locator("#quantity").press("Alt+S")
            await page.keyboard.press("Enter")
            await wait_for_answer(page, "rejected", "sell", 1, 100, "bad.account")
            assert await page.locator('input[value="sell"]').is_checked()
            assert await page.evaluate("document.documentElement.scrollWidth") <= 360
            await shot(page, "telephone")

    chromium.run(story())


def test_a_wrong_token_is_said_and_may_be_mended(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as page:
            await log_in(page, "nobody's")
            await expect(page.locator("#refusal")).not_to_be_empty()
            expected.expect(await page.locator("#refusal").text_content())
            await page.locator("#token").fill("")
            await log_in(page, "token-1")
            await expect(page.locator("#account")).to_have_text(re.compile(r"\b1$"))

    chromium.run(story())


def test_when_its_gateway_is_gone_it_goes_on_at_the_other_with_nothing_lost_or_twice(
    chromium: Chromium,
) -> None:
    async def story() -> None:
        async with AsyncExitStack() as stack:
            west = await stack.enter_async_context(door())
            west.link.demote()
            gone = await stack.enter_async_context(AsyncExitStack())
            east = await gone.enter_async_context(door(log=west.link.log, others=[west.url]))
            page = await stack.enter_async_context(chromium.page(east.port))
            rest(east, 1, Side.SELL, 10, 101)
            await log_in(page, "token-1")
            await expect(page.locator("#asks tbody tr")).to_have_text(["10110"])
            # Of two orders, only one enters the log, and the client does not receive its decision.
            # A heartbeat would notice the lapse, and put the page on standby before that.
            east.gateway._audience._heard_s = float("inf")
            east.link.is_lapsed = True
            await page.locator("#quantity").press("Enter")
            await wait_for_answer(page, "sent", "buy", 1, 100)
            (connection,) = east.gateway._connections
            west.link.log.publish(NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 1, 100, 1, connection.client))
            await page.locator("#quantity").press("Enter")
            # The gateway address in the log is outdated.
            west.link.active_address = east.url
            await gone.aclose()
            await expect(page.locator("#connection")).to_have_attribute("data-state", "standby")
            rest(west, 2, Side.SELL, 7, 103)
            west.link.promote()
            await expect(page.locator("#gateway")).to_contain_text(re.compile(r"epoch 2\b"))
            await expect(page.locator("#asks tbody tr")).to_have_text(["10110", "1037"])
            await expect(page.locator("#orders tbody .state")).to_have_text(["open", "open"])
            assert [order.key for order in west.link.published if isinstance(order, NewOrder)] == [2]

    chromium.run(story())


def test_after_more_than_a_gateway_keeps_it_shows_the_orders_that_are_open(chromium: Chromium) -> None:
    async def story() -> None:
        async with door(kept=4) as one, chromium.page(one.port) as page:
            await log_in(page, "token-1")
            await page.locator("#quantity").press("Enter")
            await expect(page.locator("#orders tbody tr")).to_have_count(1)
            one.link.demote()
            await expect(page.locator("#connection")).to_have_attribute("data-state", "standby")
            for key in range(2, 22):
                rest(one, key, Side.BUY, 1, 50 + key, account=1)
            one.link.log.publish(CancelOrder(1, 1, 22))
            one.link.promote()
            await expect(page.locator("#orders tbody tr")).to_have_count(20)
            await expect(page.locator("#orders tbody tr").first).to_contain_text("21buy71")
            await page.locator("#quantity").press("Enter")
            await wait_for_answer(page, "accepted", "buy", 1, 100)

    chromium.run(story())


def test_filled_counts_only_trades_and_a_double_click_sends_one_order(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as page:
            await log_in(page, "token-1")
            await page.locator("#quantity").fill("5")
            await page.locator("#send").dblclick()
            await page.get_by_role("button", name="Cancel order 1").dblclick()
            await wait_for_answer(page, "done", "cancel", 1)
            await enter(page, 4, 100, "immediate")
            await wait_for_answer(page, "accepted", "buy", 4)
            rest(one, 1, Side.SELL, 2, 101)
            await enter(page, 3, None, "market")
            await expect_orders(page, ("2 / 3", "cancelled"), ("0 / 4", "cancelled"), ("0 / 5", "cancelled"))
            assert [type(it) for it in one.link.published] == [NewOrder, CancelOrder, NewOrder, NewOrder]

    chromium.run(story())


@pytest.mark.parametrize("passes_risk", [False, True])
def test_the_cancel_of_an_order_that_fills_first_is_too_late(chromium: Chromium, passes_risk: bool) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as page:
            await log_in(page, "token-1")
            await enter(page, 5, 100)
            await expect_orders(page, ("0 / 5", "open"))
            one.link.is_held = True
            await page.get_by_role("button", name="Cancel order 1").click()
            await until(lambda: len(one.link.published) == 2, "the cancel")
            sell = NewOrder(2, 1, 1, Side.SELL, Kind.LIMIT, 5, 100, 1)
            # If both commands are in the log before any output, risk does not know of the trade yet.
            with patch.object(one.link.log, "_settle") if passes_risk else nullcontext():
                one.link.log.publish(sell)
            one.link.release()
            await wait_for_answer(page, "too late", "cancel", 1)
            await expect_orders(page, ("5 / 5", "filled"))
            assert any(isinstance(it.message, TooLate) for it in one.link.log.frames) == passes_risk

    chromium.run(story())


def test_each_order_that_waits_for_a_connection_has_its_row_and_keeps_the_page_open(
    chromium: Chromium,
) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port, width=360) as page:
            await log_in(page, "token-1")
            await expect(page.locator("#connection")).to_have_attribute("data-state", "active")
            one.link.demote()
            await expect(page.locator("#connection")).to_have_attribute("data-state", "standby")
            await enter(page, 20_000_000, 100)
            await enter(page, 2, 100)
            await expect_orders(page, ("0 / 2", "waiting"), ("0 / 20000000", "waiting"))
            async with page.expect_event("dialog") as asked:
                await page.evaluate("setTimeout(() => location.reload())")
            await (await asked.value).dismiss()
            one.link.promote()
            await expect_orders(page, ("0 / 2", "open"), ("0 / 20000000", "rejected: too little money"))
            assert await page.evaluate("document.documentElement.scrollWidth") <= 360
            await shot(page, "rejected-narrow")

    chromium.run(story())


def test_an_order_whose_number_another_browser_has_used_is_not_placed(chromium: Chromium) -> None:
    async def story() -> None:
        async with door() as one, chromium.page(one.port) as first, chromium.page(one.port) as second:
            is_cut = False

            def relay(browser) -> None:
                if not is_cut:
                    gateway = browser.connect_to_server()
                    browser.on_message(lambda text: is_cut or gateway.send(text))
                    gateway.on_message(lambda text: is_cut or browser.send(text))
                    gateway.on_close(lambda *_: None)

            await first.route_web_socket("**/ws", relay)
            await first.reload()
            await log_in(first, "token-1")
            await expect(first.locator("#connection")).to_have_attribute("data-state", "active")
            is_cut = True
            # Both orders are equal, so only their clients tell them apart.
            await enter(first, 1, 100)
            await log_in(second, "token-1")
            await enter(second, 1, 100)
            await expect_orders(second, ("0 / 1", "open"))
            is_cut = False
            await expect_orders(first, ("0 / 1", "open"), ("0 / 1", "not placed"))
            await wait_for_answer(first, "not placed", "buy", 1, 100)
            await shot(first, "not-placed")
            await enter(first, 1, 100)
            await expect_orders(first, ("0 / 1", "open"), ("0 / 1", "open"), ("0 / 1", "not placed"))
            assert [it.key for it in one.link.published] == [1, 2]

    chromium.run(story())
