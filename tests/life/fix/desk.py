"""The service, its mappings and the configuration of the gateways. The service does not notice repeated orders."""

import asyncio
import os
from collections import deque

import msgspec
from life.fix.cluster import PAYLOAD_BYTES_MAX
from life.fix.ground import START_NS
from life.fix.wire import stamp
from sequencer.fix import FixGateway, FixMessage, Mapping, Refuse, receives, sends
from sequencer.gateway._services import Traffic
from sequencer.state_machine import message, notices
from sequencer.types import FrameKind

PLACE, CANCEL_ALL, REPORT, NOTICE = 3801, 3802, 3803, 3804
_FILL, _ALERT = 3805, 3806
DESK, WATCHER = 900, 901
"""The service that answers orders, and one that only reads them."""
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


class Service:
    """Answers each command after a delay, exactly once. It is also what the leader says about the services.

    Attributes:
        halts: Beginning and end of each halt of the desk.
    """

    def __init__(self, cluster):
        self._cluster, self._outbox, self.slow_until_s = cluster, deque(), 0.0
        self.halts = []
        cluster.readers.append(self._read)

    async def traffic(self):
        """Return what both services have declared."""
        await asyncio.sleep(0.001)
        commands = frozenset({PLACE, CANCEL_ALL})
        return {
            DESK: Traffic(commands, frozenset({REPORT, NOTICE})),
            WATCHER: Traffic(commands, frozenset({_ALERT})),
        }

    async def has_halted(self, service):
        """Return whether a service has halted. The watcher always has, which must not keep any order out."""
        await asyncio.sleep(0.001)
        return service == WATCHER or any(
            begin <= self._cluster.ground.time() < end for begin, end in self.halts
        )

    @property
    def is_idle(self):
        """Whether all commands are answered."""
        return not self._outbox

    def start_again(self):
        """Read a restored log."""
        self._outbox.clear()
        for frame in self._cluster.frames:
            self._read(frame)

    def fill(self, account):
        """Cause a report, as another client of the cluster would."""
        payload = msgspec.msgpack.encode([account, ""])
        self._cluster.append(FrameKind.MESSAGE, 800, 1, payload, schema_id=_FILL)

    def _read(self, frame):
        if frame.kind is FrameKind.OUTPUT:
            self._outbox.popleft()
        elif frame.schema_id:
            if not self._outbox:
                self._cluster.ground.soon(self._answer)
            account, *_, symbol = msgspec.msgpack.decode(frame.payload)
            outputs = [(REPORT, Report(account, frame.position, symbol))]
            if symbol.isdecimal():
                outputs += [
                    (REPORT, Report(symbol, frame.position + 1, "")),
                    (NOTICE, Notice(symbol, frame.position + 2)),
                ]
            notice = 0, notices.Notice("undecodable", frame.schema_id, 1)
            if symbol == UNREAD:
                outputs = [notice]
            elif symbol == UNWATCHED:
                self._outbox.append((WATCHER, frame.position, *notice))
            elif symbol == TIMED:
                outputs.insert(0, (0, notices.TimerNotice(7)))
            self._outbox += [(DESK, frame.position, *one) for one in outputs]

    def _answer(self):
        ground = self._cluster.ground
        if not self._cluster.is_up or ground.time() < self.slow_until_s:
            ground.call_later(0.05, self._answer)
            return
        for _ in range(min(len(self._outbox), ground.dice.choice((1, 5, 100)))):
            source, cause, schema_id, output = self._outbox[0]
            payload = msgspec.msgpack.encode(output)
            self._cluster.append(FrameKind.OUTPUT, source, 1, payload, schema_id=schema_id, cause=cause)
        if self._outbox:
            ground.soon(self._answer)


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
