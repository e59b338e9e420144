"""The cluster, the gateways and the counterparties of a history, and the checks at its end."""

import asyncio

import msgspec
from life.edges.cluster import Cluster
from life.fix.audit import Audit
from life.fix.desk import GRACE_S, Service, gateway_class, write_config
from life.fix.peer import Peer
from life.fix.process import GatewayProcess
from life.fix.wire import Pipe, fields_of
from life.story import Violation, require
from sequencer.fix._requests import Changed, ListSessions, Reply

SETTLE_S = 40


class System:
    """See the module's description.

    Attributes:
        hosts: The newest process of each gateway, by name.
        terms: What the configuration says about each counterparty.
        harmed: Names of the gateways whose files may have lacked something.
    """

    def __init__(self, ground):
        self.ground, self.setting, self.tell = ground, ground.setting, ground.story.tell
        self.cluster = Cluster(ground)
        self.service = Service(self.cluster)
        self.audit = Audit(self.cluster, self._may_lack, self.service)
        self._states = {}
        self.hosts, self.peers, self.terms, self.snapshots, self.harmed = {}, {}, {}, {}, set()

    @property
    def books(self):
        """The sessions according to the oracle."""
        return self.audit.ledger.books

    @property
    def active(self):
        """The active gateway; None without one."""
        return next((one for one in self.hosts.values() if one.may_speak), None)

    async def begin(self):
        """Start everything, and wait until all counterparties are logged on."""
        dice = self.ground.dice
        for _ in range(self.setting.peers):
            self.add_peer(dice)
        for name in "ABC"[: self.setting.gateways]:
            self.start(name, dice)
        await self.settle()

    def add_peer(self, dice):
        """Add a counterparty to the configuration, and start it."""
        name = f"firm{len(self.peers) + 1}"
        self.terms[name] = {
            "version": dice.choice(("FIX.4.2", "FIX.4.4", "FIXT.1.1")),
            "account": dice.choice("12"),
            "mapping": 1,
            "desk": "x",
            "dictionary": 0,
            "cancels": dice.random() < 0.6,
            "end_s": 0 if self.peers else self.setting.period_s,
        }
        write_config(self.ground, self.terms)
        self.peers[name] = Peer(self.ground, name, self.terms[name], self.connect, self.audit)

    def start(self, name, dice, code=""):
        """Start a gateway, from any snapshot that the log continues, or from the beginning."""
        usable = [0] * (not self.cluster.floor) + self.usable_snapshots()
        start = usable[-1] if dice.random() < 0.5 else dice.choice(usable)
        if start and (name not in self.hosts or start > self.hosts[name].position):
            self.harmed.add(name)
        code = code or ("old" if self.setting.has_old_code and dice.random() < 0.5 else "current")
        self.tell(f"{name} starts with {code} code at position {start}")
        covered = {one: book.reports[2] for one, book in self.books.items()}
        self.hosts[name] = GatewayProcess(
            self.cluster, name, gateway_class(code, covered), code, self.snapshots, self._states, start
        )

    def usable_snapshots(self):
        """Return the positions of the snapshots that the log continues, in order."""
        floor = self.cluster.floor
        return [one.end for one in self.cluster.frames if one.end >= floor and one.end in self.snapshots]

    def connect(self, peer):
        """Connect a counterparty with a gateway whose port is open."""
        if hosts := [one for one in self.hosts.values() if one.is_listening]:
            host = self.ground.dice.choice(hosts)
            return Pipe(host, peer, self.audit.tap(host, peer))
        return None

    async def until(self, condition, name, text):
        """Wait for a condition. If it does not come, the property with this name is broken."""
        end_s = self.ground.time() + SETTLE_S
        while not (found := condition()):
            require(self.ground.time() < end_s, name, text)
            await asyncio.sleep(0.05)
        return found

    async def request(self, make):
        """Send a request of an administrator to the active gateway, until one carries it out.

        Args:
            make: Returns the request, given the status of each session by its name.
        """

        async def ask(host, request):
            reply = await host.spawn(host.gateway.on_request(msgspec.msgpack.encode(request)))
            return reply and msgspec.msgpack.decode(reply, type=Reply)

        reply, end_s = None, self.ground.time() + SETTLE_S
        while not isinstance(reply, Changed):
            require(self.ground.time() < end_s, "the session comes back", f"a request ends with {reply}")
            await asyncio.sleep(0.2 if reply else 0.02)
            if (host := self.active) is not None and (listed := await ask(host, ListSessions())):
                reply = await ask(host, make({one.name: one for one in listed.status.sessions}))

    async def settle(self):
        """Wait until each session is live, each order is decided, and each report has arrived."""
        end_s = self.ground.time() + SETTLE_S
        while True:
            await asyncio.sleep(0.25)
            for name in sorted(self.audit.needs_reset):
                self.tell(f"{name} follows the advice of a person, and resets its numbers")
                self.peers[name].log_on_with_reset()
            self.audit.needs_reset.clear()
            point = next(filter(None, map(self.audit.open_point, self.peers.values())), None)
            if point is None and self.service.is_idle:
                return
            if point is not None and self.ground.time() > end_s:
                raise Violation(*point)

    async def finish(self):
        """Let all counterparties leave. Then check the cancels, the files, and that nothing is left over."""
        for peer in self.peers.values():
            peer.away_until_s = float("inf")
            if peer.pipe is not None:
                peer.pipe.garbles = False
            peer.log_out()
        for name in (one for one, terms in self.terms.items() if terms["cancels"]):
            await self.until(
                lambda book=self.books[name]: book.cancelled_logon == book.logons,
                "one cancel after the grace",
                f"the orders of {name} are not cancelled",
            )
        await asyncio.sleep(GRACE_S)
        for host in self.hosts.values():
            await self.until(
                lambda it=host: not self._leftovers(it), "all comes to rest", f"{host.name} does not"
            )
            self._check_files(host)

    def _leftovers(self, host):
        acceptor = host.gateway._acceptor
        return (
            host.position < self.cluster.end
            or any(acceptor.publisher.in_flight.values())
            or acceptor.publisher._futures
            or acceptor.connections
            or acceptor.handshakes
            or acceptor.waiting
            or acceptor.state.doubts
            or acceptor.state.facts.notices
            or host.pipes
            or any(one.unwritten for one in acceptor.store.days.values())
            or not all(one.trusted.is_beginning or one.trouble for one in acceptor.store.days.values())
        )

    def _check_files(self, host):
        for name, book in self.books.items():
            files, day = host.gateway._acceptor.store.days[name], book.days[-1]
            require(
                not files.trouble or self._may_lack(host, day),
                "the day can be resent",
                f"{host.name}: {files.trouble}",
            )
            number, found = files.trusted.number, {}
            # A read that finds damage returns nothing.
            while number < day.next_out and (entries := files.read(number, 100)):
                found |= {it[0]: (it[3].decode(), fields_of(it[4]), it[2]) for it in entries if it[3]}
                number = entries[-1][0] + entries[-1][1]
            logged = {
                one: it
                for one, it in day.messages.items()
                if one in found or files.trusted.number <= one < number
            }
            is_whole = number == day.next_out or host.name in self.harmed
            require(found == logged and is_whole, "gateways agree", f"{host.name} has other files for {name}")

    def _may_lack(self, host, day):
        return host.code in ("altered", "failing") or (
            host.name in self.harmed and self.cluster.floor > day.position
        )
