"""A day on which QuickFIX/J trades through our gateways while they, and the cluster, fail and change.

Three sessions, one for each version of FIX, trade with each other. Each fault strikes within a burst of orders, and
another burst follows at once. The day then waits until every order is acknowledged.
"""

import contextlib
import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random

from sequencer.backup import LogArchive
from sequencer.local.setup import free_ports
from sequencer.object_store import ObjectStore
from support.fix.audit import Evidence, read_log, resend_whole_day
from support.fix.desk import TRADED_SYMBOL, Place, Report
from support.fix.operation import fix
from support.fix.quickfix import Initiator, Session, Terms
from support.fix.venue import GATEWAY, Venue, cluster_with_lifelines, counterparties, mutual_tls
from support.fix.wire import order
from support.processes.archiver import CopyProcess
from support.processes.dev_cluster import wait_for

SESSIONS = (
    Terms("ACME", "FIX.4.4", username="acme", password="open-sesame"),  # noqa: S106
    Terms("BOLT", "FIX.4.2"),
    Terms("CORE", "FIXT.1.1", uses_next_expected=True),
)
UPGRADED = "support.fix.upgraded:DeskGateway"
_CANARY = "c"
_PROMOTED = "message=active"


class Trader:
    """Sends the orders of one session, and knows which of them have no answer yet."""

    def __init__(self, session: Session, random: Random) -> None:
        self.session = session
        self.sent: list[str] = []
        self.lost_orders: set[str] = set()
        self.lost_numbers: set[int] = set()
        self._random = random
        self._open: set[str] = set()
        self._read = self._logons = 0

    def send(self, count: int, side: str | None = None, symbol: str = TRADED_SYMBOL) -> None:
        """Send a burst."""
        names = [f"{self.session.terms.comp_id}-{len(self.sent) + index}" for index in range(count)]
        self.sent += names
        self._open.update(names)
        prices = (f"{self._random.randrange(1, 10**6)}.{self._random.randrange(10**4):04}" for _ in names)
        self.session.send(
            *(
                order(name, side=side or self._random.choice("12"), symbol=symbol, price=price)
                for name, price in zip(names, prices, strict=True)
            )
        )

    def wait(self, unanswered: int = 0) -> None:
        """Wait until at most so many orders lack an acknowledgement or a reject."""

        def is_done() -> bool:
            for message in self.session.delivered[self._read :]:
                self._open.discard(message.get(11) or message[379])
                self._read += 1
            return len(self._open) <= unanswered

        while not is_done():
            if self._logons < self.session.logons:
                # QuickFIX/J only stores what it gets during a logon. The gateway sees that gap at the next message.
                self._logons = self.session.logons
                self.session.send("35=0")
            self.session.wait(
                lambda: is_done() or self._logons < self.session.logons, "answers to its orders"
            )

    def lose(self, first_order: int, first_delivery: int) -> None:
        """Note that a restore loses everything since these counts. The orders then need a new answer."""
        self.lost_orders.update(self.sent[first_order:])
        self.lost_numbers.update(message.number for message in self.session.delivered[first_delivery:])
        self._open.update(self.sent[first_order:])
        self._read = len(self.session.delivered)


class TradingDay(contextlib.ExitStack):
    """Cluster, archiver, two gateways and the initiator.

    Args:
        burst: Orders of each session in a burst.
        has_tls: Whether the sessions use TLS with certificates on both sides.
        relays: Whether warm gateways relay their connections to the active one.
        restored_nodes: Nodes of each cluster after the first. With one, no leader can be killed there.
    """

    def __init__(
        self,
        directory: Path,
        *,
        burst: int,
        seed: int = 1,
        has_tls: bool = False,
        relays: bool = False,
        restored_nodes: int = 3,
    ) -> None:
        super().__init__()
        self._directory, self._burst, self._random = directory, burst, Random(seed)  # noqa: S311
        self._store = (directory / "store").as_uri()
        self._ports = dict(zip(("a", "b", _CANARY), free_ports(3), strict=True))
        self._code, self._counterparties = GATEWAY, counterparties(*SESSIONS)
        self._site = self.enter_context(contextlib.ExitStack())
        self._sites, self._restored_nodes = 0, restored_nodes
        self._options = ("--snapshot-mib", "0.5", *(("--relay-host", "127.0.0.1") if relays else ()))
        self._settings, self._tls = mutual_tls(directory / "tls") if has_tls else (None, None)

    def begin(self) -> None:
        """Start everything, and log on."""
        (self._directory / "store").mkdir()
        self._start_site()
        initiator = self.enter_context(
            Initiator(self._directory / "quickfix", list(self._ports.values()), SESSIONS, tls=self._tls)
        )
        self.traders = [Trader(session, self._random) for session in initiator.sessions.values()]
        for trader in self.traders:
            trader.session.log_on()

    def trade(self) -> None:
        """Send a burst, and wait for the answers."""
        self._send()
        self._wait()

    # The faults.

    def kill_gateway(self) -> None:
        """Kill the active gateway, and start it again."""
        active = self.venue.active()
        with self._within_burst():
            active.kill()
        self.venue.restart(active)

    def kill_gateway_before_the_reports(self) -> None:
        """Kill the active gateway when orders are in the log, and their reports are not."""
        active = self.venue.active()
        self._send_without_reports()
        active.kill()
        self.venue.replica.resume()
        self.trade()
        self.venue.restart(active)

    def pause_gateway(self) -> None:
        """Stop the active gateway until another has the role. It then wakes up with open connections."""
        promotions, active = self._count(_PROMOTED), self.venue.active()
        with self._within_burst():
            active.pause()
            wait_for(lambda: self._count(_PROMOTED) > promotions or None, "a takeover")
            active.resume()

    def kill_leader(self) -> None:
        """Kill the leader of the cluster, and start it again."""
        cluster = self.venue.cluster
        leader = cluster.leader()
        with self._within_burst():
            cluster.kill(leader)
        cluster.start(leader)
        cluster.wait_until_all_agree()

    def hand_over(self) -> None:
        """Let the active gateway hand over its role."""
        promotions, active = self._count(_PROMOTED), self.venue.active()
        with self._within_burst():
            active.hand_over()
        wait_for(lambda: self._count(_PROMOTED) > promotions or None, "a hand-over")

    def disconnect(self) -> None:
        """Break all connections from the side of the counterparties."""
        with self._within_burst():
            for trader in self.traders:
                trader.session.disconnect()

    def trade_with_an_absent_counterparty(self) -> None:
        """Fill the orders of a counterparty that has logged out, and kill the gateway before it returns."""
        absent, other = self._random.sample(self.traders, 2)
        absent.send(3 * self._burst, side="1")
        absent.wait()
        absent.session.log_out()
        other.send(3 * self._burst, side="2")
        other.wait()
        active = self.venue.active()
        active.kill()
        absent.session.log_on()
        self.trade()
        self.venue.restart(active)

    def lose_disk(self) -> None:
        """Kill the active gateway and delete its files. When it is back, it gets the role again."""
        active = self.venue.active()
        with self._within_burst():
            active.kill()
        shutil.rmtree(active.state)
        self.venue.restart(active)
        while self.venue.active() is not active:
            self.hand_over()

    def upgrade(self) -> None:
        """Prove new code as a canary, restart both gateways with it, and switch to its second mapping."""
        self._code = UPGRADED
        canary = self.venue.start(_CANARY, "--check-code", gateway=UPGRADED)
        canary.wait_for_state("canary")
        wait_for(lambda: canary.session_count() > 0 or self.trade(), "a proof of the new code")
        active = self.venue.active()
        for old in sorted(self._pair(), key=lambda it: it is active):
            with self._within_burst():
                assert old.stop() == 0
            lined_up = old.session_count()
            self.venue.start(old.name, "--check-code", gateway=UPGRADED).wait_until_in_line(lined_up + 1)
        with self._within_burst():
            assert canary.stop() == 0
        self._counterparties = self.venue.counterparties = counterparties(*SESSIONS, mapping=2)
        self.venue.rewrite()
        wait_for(
            lambda: all(it.session.delivered[-1].get(30) for it in self.traders) or self.trade(),
            "reports of the second mapping",
        )

    def restore(self) -> None:
        """Lose the cluster and all gateways, and restore a backup.

        The backup ends behind a burst of orders, and in front of their reports. It lacks the next burst, although the
        counterparties have all its reports.
        """
        old = self.venue.cluster
        self._wait_for_all_reports()
        self._send_without_reports()
        end = old.wait_until_all_agree()
        archive = LogArchive(ObjectStore(self._store), cluster=old.name)
        wait_for(lambda: any(part.end >= end for part in archive.parts()) or None, "the backup")
        self._archiver.kill()
        counts = [(len(trader.sent), len(trader.session.delivered)) for trader in self.traders]
        self.venue.replica.resume()
        self.trade()
        self._site.close()
        for trader, count in zip(self.traders, counts, strict=True):
            trader.session.wait(lambda it=trader: not it.session.is_logged_on, "the end of its connection")
            trader.lose(*count)
        logons = [trader.session.logons for trader in self.traders]
        shutil.rmtree(old.directory)

        replace = ("--restore-cluster", old.name, "--replace", "--assume-dead", "--wait", "0")
        self._start_site("--init", "--restore", "latest", "--store", self._store, *replace)
        for trader, before in zip(self.traders, logons, strict=True):
            name = trader.session.terms.comp_id.lower()
            wait_for(lambda it=name: self._count(f"`sequencer fix release {it}`") or None, "a refused logon")
            assert trader.session.logons == before, "a held session has logged on"
            released = fix(self.venue, "release", name)
            assert released.code == 0, released.error
            trader.wait()
        self.trade()

    def switch_over(self) -> None:
        """Replace the living cluster. The counterparties go on by themselves, but one that a person holds stays out."""
        old, (held, *others) = self.venue.cluster, self.traders
        name = held.session.terms.comp_id.lower()
        self._wait_for_all_reports()
        held.session.log_out()
        assert fix(self.venue, "hold", name).code == 0
        earlier, logons = self._site.pop_all(), [trader.session.logons for trader in self.traders]
        with earlier:
            for gateway in self._pair():
                gateway.kill()
            replace = ("--restore-cluster", old.name, "--replace")
            self._start_site("--init", "--restore", "latest", "--store", self._store, *replace)
        for trader, before in zip(others, logons[1:], strict=True):
            trader.session.wait(
                lambda it=trader, count=before: it.session.logons > count, "a logon without a release"
            )
        assert json.loads(fix(self.venue, "release", name, "-o", "json").out)["changed"] == [name]
        held.session.log_on()
        self.trade()

    # The end of the day.

    def evidence(self) -> list[Evidence]:
        """Let each session ask for the whole day again, and collect what the audit needs."""
        orders, reports = self._wait_for_all_reports()
        found = []
        for trader in self.traders:
            session, account = trader.session, trader.session.terms.comp_id.lower()
            resent = resend_whole_day(session)
            found.append(
                Evidence(
                    stored=[message for _, message in sorted(session.stored().items())],
                    received=session.received[:],
                    delivered=session.delivered[:],
                    resent=resent,
                    orders=[it for it in orders if it.account == account],
                    reports=[it for it in reports if it.account == account],
                    lost_orders=trader.lost_orders,
                    lost_numbers=trader.lost_numbers,
                )
            )
        return found

    def _start_site(self, *options: str) -> None:
        self._sites += 1
        site, nodes = self._site, self._restored_nodes if options else 3
        cluster = site.enter_context(
            cluster_with_lifelines(self._directory / f"site-{self._sites}", nodes=nodes, options=options)
        )
        cluster.leader()
        self._archiver = CopyProcess(cluster, None, url=self._store)
        site.callback(lambda it=self._archiver: it.process.poll() is None and it.kill())
        self.venue = site.enter_context(
            Venue(
                cluster,
                self._counterparties,
                gateway=self._code,
                options=self._options,
                settings=self._settings,
                stores=("--store", self._store),
                ports=self._ports,
            )
        )

    def _pair(self) -> list:
        return [self.venue.gateways[name] for name in ("a", "b")]

    def _count(self, text: str) -> int:
        """Count a text in the logs of both gateways. On a busy host, the role may move at any time."""
        return sum(gateway.text().count(text) for gateway in self._pair())

    def _send(self) -> None:
        for trader in self.traders:
            trader.send(self._burst)

    def _send_without_reports(self) -> None:
        """Stop the service, and wait until a burst is in the log."""
        self.venue.replica.pause()
        self._send()
        last = {trader.sent[-1] for trader in self.traders}
        wait_for(lambda: last <= {it.client_id for it in self._read_log()[0]} or None, "orders in the log")

    def _read_log(self) -> tuple[list[Place], list[Report]]:
        return read_log(self.venue.cluster, [self._store])

    def _wait(self) -> None:
        for trader in self.traders:
            trader.wait()

    @contextlib.contextmanager
    def _within_burst(self) -> Iterator[None]:
        """Run the body when a random part of a burst has its answers."""
        self._send()
        self.traders[0].wait(unanswered=self._random.randrange(self._burst // 2, self._burst))
        yield
        self.trade()

    def _wait_for_all_reports(self) -> tuple[list[Place], list[Report]]:
        """Wait until each session has all its fills, and return the log."""
        # The service answers in order, so an order that trades with nothing is answered behind all fills.
        for trader in self.traders:
            trader.send(1, symbol="QUIET")
        self._wait()
        return self._read_log()
