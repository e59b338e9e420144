"""Measurements on a venue under load: the rate of orders, many sessions, a resend, and takeovers."""

import contextlib
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from exchange.answers import percentiles_us
from sequencer.local.processes import rss_kib
from sequencer.node import Timing
from support.fix.quickfix import Acceptor, Terms
from support.fix.venue import Venue
from support.fix.wire import ACCEPTOR

from bench.fix_gateway.client import Client, after
from bench.fix_gateway.figures import Figure, comp_ids, costs, spread, times, used_s, venue_for

WINDOW: Final = 100
CROWD: Final = 500
CROWD_RATE: Final = 1000
WARMUP_ORDERS: Final = 50_000
GROWTH_MIB_MAX: Final = 1.0
RESENT: Final = 100_000
OTHERS: Final = 10
OTHERS_RATE: Final = 500
TAKEOVER_MS_MAX: Final = {"handover": 100, "crash": 500}


def rate(scale: float) -> Iterator[Figure]:
    """Orders answered per second, beside a QuickFIX/J acceptor whose file store syncs. One session of one client."""
    with venue_for(1) as venue, contextlib.ExitStack() as stack:
        terms = [Terms(comp_id) for comp_id in comp_ids(1)]
        peer = Acceptor(venue.cluster.directory / "quickfix", terms, store="synced", is_frugal=False)
        ports = {"this gateway": venue.port, "QuickFIX/J": stack.enter_context(peer).port}
        clients = {
            name: stack.enter_context(Client([port], comp_ids(1), ACCEPTOR)) for name, port in ports.items()
        }
        for client, warmup_s in zip(clients.values(), (1, 15), strict=True):
            client.fill_windows(client.sessions, WINDOW, after(warmup_s * scale))
        for window in (WINDOW, 1):
            rates, trips_s = defaultdict[str, list[float]](list), defaultdict[str, list[float]](list)
            before_s = used_s(venue)
            for name, client in 5 * list(clients.items()):
                began_s = time.monotonic()
                found = client.fill_windows(client.sessions, window, after(1.5 * scale))
                rates[name].append(len(found) / (time.monotonic() - began_s))
                trips_s[name] += found
            for name in clients:
                yield Figure(
                    f"{window} in flight, {name}: {spread(rates[name], '/s')}; {times(trips_s[name])}"
                )
            ours, theirs = map(statistics.median, rates.values())
            text = f"{window} in flight, ratio: {ours / theirs:.2f}"
            if window == 1:
                yield Figure(text)
            else:
                yield Figure(text, "at least 1", ours >= theirs)
                yield Figure(costs(before_s, used_s(venue), len(trips_s["this gateway"])))


def sessions(scale: float) -> Iterator[Figure]:
    """500 sessions with HeartBtInt 1, at 1,000 orders/s in all; then with four orders of each session in flight."""
    with venue_for(CROWD) as venue, _crowd(venue) as client:
        crowd, memory_mib = client.sessions, defaultdict[str, list[float]](list)
        # The gateway's session has a ring buffer of 8 MiB, whose pages count as memory from their first use.
        client.fill_windows(crowd, 1, lambda: len(crowd[0].trips_s) >= WARMUP_ORDERS / CROWD * scale)
        client.offer(crowd, CROWD_RATE, after(2 * scale))
        trips_s, before_s, heartbeats = [], used_s(venue), sum(one.heartbeats for one in crowd)
        for _ in range(4):
            trips_s += client.offer(crowd, CROWD_RATE, after(10 * scale))
            for name, gateway in venue.gateways.items():
                memory_mib[name].append(rss_kib(gateway.process.pid) / 1024)
        heartbeats = sum(one.heartbeats for one in crowd) - heartbeats
        yield Figure(f"{times(trips_s)} orders, with {heartbeats:,} heartbeats")
        yield Figure(costs(before_s, used_s(venue), len(trips_s)))
        for role, found in zip(("active", "warm"), memory_mib.values(), strict=True):
            text = f"memory of the {role} gateway after each quarter: {', '.join(f'{it:.1f}' for it in found)} MiB"
            yield Figure(
                text, f"grows by at most {GROWTH_MIB_MAX:g} MiB", found[-1] - found[0] <= GROWTH_MIB_MAX
            )
        rates, trips_s, before_s = [], [], used_s(venue)
        for _ in range(3):
            began_s = time.monotonic()
            found = client.fill_windows(crowd, 4, after(3 * scale))
            rates.append(len(found) / (time.monotonic() - began_s))
            trips_s += found
        yield Figure(f"highest rate: {spread(rates, '/s')}; {times(trips_s)}")
        yield Figure(costs(before_s, used_s(venue), len(trips_s)))
        drops = sum(one.drops for one in crowd)
        yield Figure(f"dropped connections: {drops}", "none", not drops)


def resend(scale: float) -> Iterator[Figure]:
    """Ten sessions at 500 orders/s in all, with and without a resend of 100,000 reports to another one."""
    count = round(RESENT * scale)
    with venue_for(1 + OTHERS) as venue, Client([venue.port], comp_ids(1 + OTHERS), ACCEPTOR) as client:
        asker, *others = client.sessions
        client.fill_windows([asker], WINDOW, lambda: len(asker.trips_s) >= count)
        client.offer(others, OTHERS_RATE, after(2 * scale))
        during_s, without_s, durations_ms = list[float](), list[float](), list[float]()
        for _ in range(3):
            asker.resent, began_s = 0, time.monotonic()
            # Message 1 is the Logon. The session has been too busy for heartbeats since.
            asker.ask_again(2, count + 1)
            during_s += client.offer(others, OTHERS_RATE, lambda: asker.resent >= count or asker.drops > 0)
            took_s = time.monotonic() - began_s
            durations_ms.append(took_s * 1000)
            without_s += client.offer(others, OTHERS_RATE, after(took_s))
        assert not any(one.drops for one in client.sessions), "a connection was dropped"
        yield Figure(f"resend of {count:,} reports: {spread(durations_ms, ' ms')}")
        yield Figure(f"the others without it: {times(without_s)}")
        yield Figure(f"the others during it: {times(during_s)}")
        ratio = percentiles_us(during_s)["p99"] / percentiles_us(without_s)["p99"]
        yield Figure(f"ratio of p99: {ratio:.2f}", "at most 2", ratio <= 2)


def takeover(scale: float) -> Iterator[Figure]:
    """From SIGUSR1 or SIGKILL until the answer to an order on a new connection. One session at 200 orders/s."""
    setups = {
        "with the lifeline": (True, Timing()),
        "without it, and a takeover timeout of 1.2 s": (False, Timing()),
        "without it, and one of 0.4 s": (False, Timing(election_timeout_ms=100, heartbeat_ms=20)),
    }
    for setup, (has_lifeline, timing) in setups.items():
        with (
            venue_for(1, has_lifeline=has_lifeline, timing=timing) as venue,
            Client(list(venue.ports.values()), comp_ids(1), ACCEPTOR, retry_s=0.005) as client,
        ):
            for fault in TAKEOVER_MS_MAX if has_lifeline else ("crash",):
                count = max(1, round((9 if has_lifeline else 5) * scale))
                waits_ms = [_fail(venue, client, fault, 200)[0] for _ in range(count)]
                text, limit_ms = f"{fault}, {setup}: {spread(waits_ms, ' ms')}", TAKEOVER_MS_MAX[fault]
                is_met = statistics.median(waits_ms) <= limit_ms
                yield Figure(text, f"at most {limit_ms} ms", is_met) if has_lifeline else Figure(text)


def crowd_takeover(scale: float) -> Iterator[Figure]:
    """The same with the lifeline, for 500 sessions at 1,000 orders/s in all."""
    with venue_for(CROWD) as venue, _crowd(venue) as client:
        for fault in TAKEOVER_MS_MAX:
            runs = [sorted(_fail(venue, client, fault, CROWD_RATE)) for _ in range(max(1, round(5 * scale)))]
            places = {"first": 0, "median": CROWD // 2, "last": -1}
            parts = (f"{name} {spread([run[at] for run in runs], ' ms')}" for name, at in places.items())
            yield Figure(f"{fault}, by session: {', '.join(parts)}")


def _crowd(venue: Venue) -> Client:
    return Client(list(venue.ports.values()), comp_ids(CROWD), ACCEPTOR, heartbeat_s=1)


def _fail(venue: Venue, client: Client, fault: str, orders_per_s: float) -> list[float]:
    """Cause one fault under load, restore the pair, and return the wait of each session in ms."""
    active, failed_s, is_due = venue.active(), 0.0, after(0.5)
    lines = active.session_count()
    left = list(client.sessions)

    def has_resumed() -> bool:
        nonlocal failed_s
        if not failed_s and is_due():
            failed_s = time.monotonic()
            (active.hand_over if fault == "handover" else active.process.kill)()
        while failed_s and left and left[-1].resumed_s > failed_s:
            left.pop()
        return not left

    client.offer(client.sessions, orders_per_s, has_resumed)
    waits_ms = [(one.resumed_s - failed_s) * 1000 for one in client.sessions]
    if fault == "crash":
        active.wait()
        active.again()
    client.wait(lambda: active.session_count() > lines, "a warm gateway")
    return waits_ms
