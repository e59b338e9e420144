"""The service, its mappings and the configuration of the gateways. The service does not notice repeated orders."""

import os
from collections import deque

import msgspec
from life.edges.cluster import PAYLOAD_BYTES_MAX
from life.edges.ground import START_NS
from life.edges.scripted_service import ScriptedService, register_schema
from life.fix.wire import stamp
from sequencer.fix import FixGateway, FixMessage, Mapping, Refuse, receives, sends
from sequencer.state_machine import message, notices
from sequencer.types import FrameKind

PLACE, CANCEL_ALL, REPORT, NOTICE = 3801, 3802, 3803, 3804
_FILL, _ALERT = 3805, 3806
UNREAD, UNWATCHED, TIMED = "unread", "unwatched", "timed"
"""An order for one of these gets a notice of the desk, of the watcher, or of a timer. Only the first gets no report."""
PASSWORD = "open-sesame"  # noqa: S105  # of no system
GRACE_S = 3
TOLERANCE_S = 30
BREAK_S = 4
"""Time between two periods of a schedule."""
BAD_SYMBOLS = ("refused", "raising", "huge", "")
"""An order for one of these gets a reject."""


@message(schema=PLACE)
class Place(msgspec.Struct, frozen=True, array_like=True):
    """An order. Its symbol is the account of the other side, if it trades."""

    account: str
    client_id: str
    symbol: str


@message(schema=CANCEL_ALL)
class CancelAll(msgspec.Struct, frozen=True, array_like=True):
    """The command for a counterparty that stays away."""

    account: str
    name: str


@message(schema=REPORT)
class Report(msgspec.Struct, frozen=True, array_like=True):
    """An acknowledgement, a fill or a cancellation."""

    account: str
    id: int
    symbol: str


@message(schema=NOTICE)
class Notice(msgspec.Struct, frozen=True, array_like=True):
    """An output that only the second version of the mapping knows. It becomes two messages."""

    account: str
    id: int


@message(schema=_ALERT)
class Alert(msgspec.Struct, frozen=True):
    """An output that no mapping knows."""


DESK = ScriptedService(900, "desk", (Place, CancelAll), (Report, Notice))
WATCHER = ScriptedService(901, "watcher", (Place, CancelAll), (Alert,))
"""It only reads the orders. It always reports a halt, which must not keep any order out."""


class Service:
    """Answers each command after a delay, exactly once.

    Attributes:
        halts: Beginning and end of each halt of the desk.
        banned: Until when the gateways may not use a schema, by its id.
    """

    def __init__(self, cluster):
        self._ground, self._outbox, self._fills = cluster.ground, deque(), deque()
        self.slow_until_s, self.halts, self.banned, self._is_due = 0.0, [], {}, False
        DESK.register(cluster)
        WATCHER.register(cluster)
        register_schema(cluster, _FILL)
        self.follow(cluster)

    @property
    def is_idle(self):
        """Whether all commands are answered."""
        return not (self._outbox or self._fills)

    def follow(self, cluster):
        """Read the log of the first cluster, or of a restored one."""
        self._cluster = cluster
        self._outbox.clear()
        for frame in cluster.frames:
            self._read(frame)
        cluster.readers.append(self._read)
        self.update_leader()

    def fill(self, account):
        """Cause a report, as another client of the cluster would."""
        self._fills.append(msgspec.msgpack.encode([account, ""]))
        self._wake()

    def halt(self, seconds):
        """Halt the desk for a while."""
        self.slow_until_s = self._ground.time() + seconds
        self.halts.append((self._ground.time(), self.slow_until_s))
        self.update_leader()
        self._ground.after(seconds, self.update_leader)

    def ban(self, schema_id, seconds):
        """Give a schema to another class of clients for a while."""
        self.banned[schema_id] = self._ground.time() + seconds
        self.update_leader()
        self._ground.after(seconds, self.update_leader)

    def update_leader(self):
        """Send the present halts and bans to the leader, if there is one."""
        cluster, now_s = self._cluster, self._ground.time()
        if cluster.is_up:
            WATCHER.report(cluster, has_halted=True)
            DESK.report(cluster, has_halted=any(now_s < end_s for _, end_s in self.halts))
            for schema_id, until_s in self.banned.items():
                register_schema(cluster, schema_id, owner=int(now_s < until_s))

    def _read(self, frame):
        if frame.kind == FrameKind.OUTPUT:
            self._outbox.popleft()
        elif frame.schema_id:
            self._wake()
            account, *_, symbol = msgspec.msgpack.decode(frame.payload)
            outputs = [(REPORT, Report(account, frame.at, symbol))]
            if symbol.isdecimal():
                outputs += [
                    (REPORT, Report(symbol, frame.at + 1, "")),
                    (NOTICE, Notice(symbol, frame.at + 2)),
                ]
            notice = 0, notices.Notice("undecodable", frame.schema_id, 1)
            if symbol == UNREAD:
                outputs = [notice]
            elif symbol == UNWATCHED:
                self._outbox.append((WATCHER, frame.at, *notice))
            elif symbol == TIMED:
                outputs.insert(0, (0, notices.TimerNotice(7)))
            self._outbox += [(DESK, frame.at, *one) for one in outputs]

    def _wake(self, pause_s=0.0):
        if not self._is_due:
            self._is_due = True
            self._ground.after(pause_s + self._ground.delay_s(), self._answer)

    def _answer(self):
        self._is_due, cluster = False, self._cluster
        while self._fills and cluster.has_room:
            cluster.hand().publish(self._fills.popleft(), (_FILL, 1))
        if not cluster.has_room or self._ground.time() < self.slow_until_s:
            self._wake(0.05)
            return
        for _ in range(min(len(self._outbox), self._ground.dice.choice((1, 5, 100)))):
            service, cause, schema_id, output = self._outbox[0]
            service.emit(cluster, cause, schema_id, msgspec.msgpack.encode(output))
        if self._outbox:
            self._wake()


def gateway_class(code, altered):
    """Return a gateway.

    Args:
        code: `current`; `old`, which has only the first mapping; `failing`, which fails on reports for the symbol
            `poison`; or `altered`, which has changed without a new version.
        altered: For each counterparty, the id of the last report that the altered code writes differently.
    """

    class First(Mapping):
        commands = (Place, CancelAll)

        @receives("NewOrderSingle")
        def order(self, order, counterparty):
            symbol = order["Symbol"]
            if symbol == "refused":
                raise Refuse("No such symbol.")
            if symbol == "raising":
                raise ZeroDivisionError
            size = PAYLOAD_BYTES_MAX if symbol == "huge" else 1
            return Place(counterparty.account, order["ClOrdID"], symbol * size)

        @sends(Report, to="account")
        def report(self, report, counterparty):
            if code == "failing" and report.symbol == "poison":
                raise ZeroDivisionError
            is_altered = code == "altered" and report.id <= altered.get(counterparty.name, 0)
            text = "altered" if is_altered else f"{self.version}{counterparty.options['desk']}"
            return FixMessage("ExecutionReport", ExecID=str(report.id), Text=text)

        def on_disconnect(self, counterparty):
            return CancelAll(counterparty.account, counterparty.name)

    class Second(First):
        version = 2

        @sends(Notice, to="account")
        def notice(self, notice, counterparty):
            return [
                FixMessage("ExecutionReport", ExecID=str(notice.id + more), Text="notice") for more in (0, 1)
            ]

    class DeskGateway(FixGateway):
        mappings = (First,) if code == "old" else (First, Second)

    return DeskGateway


_DICTIONARY = """<fix><messages>
<message name="NewOrderSingle" msgtype="D" msgcat="app">
  <field name="ClOrdID" required="Y"/><field name="Symbol" required="Y"/></message>
<message name="ExecutionReport" msgtype="8" msgcat="app">
  <field name="ExecID" required="Y"/><field name="Text" required="Y"/></message>
</messages><fields>
<field number="11" name="ClOrdID" type="STRING"/><field number="17" name="ExecID" type="STRING"/>
<field number="55" name="Symbol" type="STRING"/><field number="{tag}" name="Spare" type="STRING"/>
</fields></fix>"""


def write_config(ground, parties):
    """Write the file that all gateways read, with the terms of each counterparty by its name."""
    lines = ["port = 9878", 'comp_id = "DESK"']
    for name, terms in parties.items():
        if not (path := ground.directory / f"{terms['dictionary']}.xml").exists():
            _write(ground, path, _DICTIONARY.format(tag=5000 + terms["dictionary"]))
        lines += [
            f"[counterparties.{name}]",
            f'comp_id = "{name}"\nversion = "{terms["version"]}"\ndictionary = "{path.name}"',
            f'account = "{terms["account"]}"\nmapping = {terms["mapping"]}\noptions.desk = "{terms["desk"]}"',
            f'password = "{PASSWORD}"\nclock_tolerance_s = {TOLERANCE_S}',
            f"confirm_every_s = {(1, 5, 3600)[ground.setting.seed % 3]}",
            f"messages_per_s_max = {ground.setting.rate}",
            f"cancel_on_disconnect_s = {GRACE_S}" * terms["cancels"],
        ]
        if end_s := terms["end_s"]:
            start, end = (stamp(START_NS + one * 10**9)[9:17] for one in (end_s + BREAK_S, end_s))
            lines.append(f'schedule = {{ start = "{start}", end = "{end}" }}')
    _write(ground, ground.directory / "fix.toml", "\n".join(lines))


def _write(ground, path, text):
    path.write_text(text)
    os.utime(path, ns=(ground.now_ns(), ground.now_ns()))
