"""Administers one reader. Each order enters the log, where the active instance finds it and reports back."""

import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

import msgspec

from sequencer._problems import Problem, Step, in_shell
from sequencer._records._reader_records import OrderKind
from sequencer.admin._verdicts import reader_health
from sequencer.admin._waiting import wait_for
from sequencer.errors import FailedError, SubscriptionEndedError, UnavailableError
from sequencer.node.reader_health import ReaderHealth
from sequencer.node.reader_status import ReaderStatus
from sequencer.node.status import NodeStatus
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin, Change
    from sequencer.backup import ArchivedLog

REACTION_WAIT_S: Final = 30.0
_SKIPS_MAX: Final = 64
"""The nodes keep so many skipped positions for a reader. A further one takes the place of the oldest."""


@dataclass(frozen=True, kw_only=True)
class Reaction:
    """What a reader has done after an order.

    Attributes:
        order: Position of the order in the log.
        outcome: `running` if the reader has gone on; `stopped` or `retrying` if it has a problem again; `inactive` if
            no instance is active, so that the next one finds the order; `pending` if the wait has ended first;
            `refused` if a projection goes on with its rows, because the rebuild would fail. `reader.note` says why.
        reader: The reader at that time.
    """

    order: Position
    outcome: str
    reader: ReaderHealth


class ReaderAdmin:
    """One reader: `Admin.reader`.

    Each method raises `FailedError` if the cluster does not know the reader, and otherwise fails as those of `Admin`.
    An order stays in force when the wait of `wait_s` seconds for the reader's reaction ends.

    Args:
        command_options: Text to append to advised commands, such as ` --profile prod`.
    """

    def __init__(self, admin: Admin, name: str, command_options: str = "") -> None:
        self._admin, self.name, self._options = admin, name, command_options

    def status(self) -> ReaderHealth:
        """Return whether the reader works, with its cursor and its hold."""
        return self._find(self._admin.leader())

    def skip(self, position: int, *, force: bool = False, wait_s: float = REACTION_WAIT_S) -> Reaction:
        """Leave out the message at which the reader has stopped. It has no effects, also in a later rebuild.

        Args:
            force: Accept any position. At the position where the reader has stopped, also accept that it forgets the
                oldest of 64 skips.

        Raises:
            FailedError: The reader has neither stopped at this position, nor retries it; or it has 64 skips already.
                Nothing was changed.
        """
        before = self.status().status
        if not force and (not position or before.problem_at != position):
            if before.state == "stopped":
                where = f"position {before.problem_at}" if before.problem_at else "no message"
                state = f"has stopped at {where}, not at position {position}"
            else:
                state = "has not stopped"
            text = f"Reader {self.name} {state}, so nothing is skipped."
            steps = (
                Step("{command} shows its state.", "reader status", (self.name,)),
                Step("To skip the message all the same, add --force."),
            )
            raise self._error(
                Problem("not_stopped_there", text, {"reader": self.name, "position": position}, steps)
            )
        # A source needs no skip again, because its marks record the result.
        is_full = len(before.skips) >= _SKIPS_MAX and position not in before.skips and not before.is_source
        if is_full and not (force and before.problem_at == position):
            oldest = before.skips[0]
            text = (
                f"Reader {self.name} has {_SKIPS_MAX} skips, the most that it keeps, so nothing is skipped. With "
                f"another one, a rebuild or an older checkpoint would handle the message at position {oldest}."
            )
            steps = (
                Step("Deploy code that handles or ignores this message."),
                Step("To forget the oldest skip, add --force when the reader has stopped at this message."),
            )
            raise self._error(Problem("too_many_skips", text, {"reader": self.name, "oldest": oldest}, steps))
        return self._order(OrderKind.SKIP, position, before, wait_s)

    def retry(self, *, wait_s: float = REACTION_WAIT_S) -> Reaction:
        """Let a reader that has stopped, or that waits between two attempts, try again now."""
        return self._order(OrderKind.RETRY, 0, self.status().status, wait_s)

    def check_rebuild(self, position: int | None = None) -> Position:
        """Check that the reader can read the log again, and return where `rebuild` would begin. Nothing is changed.

        Raises:
            FailedError: The reader is a source, no frame begins at the position, or the log from there on is missing.
        """
        leader = self._admin.leader()
        reader, commit = self._find(leader), leader.positions.commit
        if reader.status.is_source:
            text = f"{self.name} is a source: a rebuild would publish all its commands a second time."
            step = Step(
                "To do that on purpose, run it under a new name, and follow the advice with which it stops."
            )
            raise Problem("rebuild_of_source", text, {"reader": self.name}, (step,)).error(FailedError)
        if position is None:
            position = self._start(reader.status)
        if position > commit:
            text = f"The log ends at position {commit}, before {position}."
            step = Step("Name an earlier position.")
            raise Problem("beyond_log", text, {"position": position, "end": commit}, (step,)).error(
                FailedError
            )
        if position < leader.retention.floor:
            self._check_stores(leader, reader.status, position)
        elif 0 < position == leader.retention.floor < commit:
            position = self._first_frame(leader)
        elif position not in (0, commit):
            try:
                self._admin.log.find(position, lambda _: True)
            except SubscriptionEndedError as error:
                raise _no_frame(position) from error
        return Position(position)

    def rebuild(self, position: int | None = None, *, wait_s: float = REACTION_WAIT_S) -> Reaction:
        """Let the reader read the log again from a position on; returns when it has begun.

        A projection first deletes all its rows. Any other reader repeats its effects, such as e-mails.

        Args:
            position: Becomes the reader's start. By default, the reader begins at its present start. The trim floor
                stands for the first frame from there on.

        Raises:
            FailedError: As for `check_rebuild`. Nothing was changed.
        """
        return self._order(OrderKind.REWIND, self.check_rebuild(position), self.status().status, wait_s)

    def delete(self) -> Change:
        """Forget the reader's cursor, and release its hold. Refused while an instance is active.

        Its target stays as it is. An instance that starts later is a new reader.
        """
        self.status()
        return self._send(OrderKind.DELETE, 0)

    def _find(self, leader: NodeStatus) -> ReaderHealth:
        readers = {one.name: one for one in reader_health(leader, self._options)}
        if self.name not in readers:
            others = f"It knows {', '.join(readers)}." if readers else "A reader appears at its first start."
            text = f"The cluster knows no reader {self.name}. {others}"
            raise Problem("no_such_reader", text, {"reader": self.name}).error(FailedError)
        return readers[self.name]

    def _start(self, reader: ReaderStatus) -> int:
        """Return where the reader has begun. The checkpoint in its cursor record has that position."""
        if not reader.reported_ns:
            # Only its class knows whether it wants the history.
            text = f"Reader {self.name} has never run."
            step = Step("Start it, or name a position with --from.")
            raise Problem("rebuild_needs_start", text, {"reader": self.name}, (step,)).error(FailedError)
        facts = self._admin.log.lookup("reader", self.name) or {}
        try:
            data = bytes.fromhex(facts["data"])
            return int(msgspec.json.decode(data)["since"] if data else facts["cursor"])
        except (msgspec.DecodeError, KeyError, TypeError) as error:
            text = f"The log does not say where reader {self.name} has begun."
            step = Step("Name a position with --from.")
            raise Problem("rebuild_needs_start", text, {"reader": self.name}, (step,)).error(
                FailedError
            ) from error

    def _send(self, kind: OrderKind, position: int) -> Change:
        path = f"/v1/readers/{quote(self.name, safe='')}/orders"
        return self._admin.change("POST", path, {"kind": kind.value, "position": position})

    def _order(self, kind: OrderKind, position: int, before: ReaderStatus, wait_s: float) -> Reaction:
        order = Position(self._send(kind, position).facts["position"])
        # A reader is running while it fetches the message that has failed, so only its cursor shows a success.
        must_pass = 0 if kind is OrderKind.REWIND or before.is_source else before.problem_at
        last: Reaction | None = None

        def is_settled() -> bool:
            nonlocal last
            try:
                reader = self._find(self._admin.leader(wait_s=0))
            except UnavailableError:
                return False
            outcome = _outcome(reader.status, order, must_pass)
            # A rebuild ends each note about the target.
            if kind is OrderKind.REWIND and outcome == "running" and reader.note is not None:
                outcome = "refused"
            last = Reaction(order=order, outcome=outcome, reader=reader)
            return last.outcome not in ("pending", "retrying")

        wait_for(is_settled, clock=self._admin.environment.clock, timeout_s=wait_s)
        if last is None:
            # Not `UnavailableError`, which invites a second rebuild.
            text = f"The order is in the log at position {order}, but no leader has answered since."
            step = Step("Do not repeat it: {command} shows its result.", "reader status", (self.name,))
            raise self._error(
                Problem("order_unconfirmed", text, {"reader": self.name, "order": order}, (step,))
            )
        return last

    def _check_stores(self, leader: NodeStatus, reader: ReaderStatus, position: int) -> None:
        floor, stored_from = Position(leader.retention.floor), None
        steps: list[Step] = []
        if not reader.reads_archive:
            why = f"{self.name} reads no store. If one has the rest, restart the reader with --store."
        elif not self._admin.resolved().stores:
            why = "this command knows no store in which to check the rest. Name the reader's stores with --store."
        else:
            from sequencer.backup._log_archive import NoFrameError

            with contextlib.closing(self._stored_log()) as log:
                try:
                    if log.open(Position(position), floor) and log.read() is not None:
                        return
                except NoFrameError as error:
                    raise _no_frame(position) from error
                stored_from = log.first(floor)
            why = f"no store has the log from {position} to there."
            steps = [Step("{command} shows what they have.", "backup status")]
        first = self._first_frame(leader)
        start, how = first, "To do without the older messages"
        if stored_from is not None:
            why = f"the stores have the rest without a gap only from {stored_from} on."
            steps, start, how = [], stored_from, f"{how}, run {{command}} with the same stores."
        text = f"Nothing was changed: the nodes have the log only from position {first} on, and {why}"
        step = Step(how, "reader rebuild", (self.name, "--from", str(start)))
        raise self._error(
            Problem("rebuild_lacks_log", text, {"reader": self.name, "first": start}, (*steps, step))
        )

    def _first_frame(self, leader: NodeStatus) -> Position:
        """Return the first frame that no trim has released. The floor may lie within a frame."""
        floor = leader.retention.floor
        return self._admin.log.find(leader.positions.start, lambda frame: frame.at >= floor).at

    def _stored_log(self) -> ArchivedLog:
        # The libraries of the stores load slowly.
        from sequencer.backup import ArchivedLog, LogArchive
        from sequencer.object_store import ObjectStore

        connection = self._admin.resolved()
        stores = [ObjectStore(url, environment=self._admin.environment) for url in connection.stores]
        return ArchivedLog([LogArchive(store, cluster=connection.cluster) for store in stores])

    def _error(self, problem: Problem) -> FailedError:
        def spell(step: Step) -> str:
            return in_shell(self._options if step.arguments else "")(step)

        return problem.attach(FailedError(problem.render(spell)), spell)


def _no_frame(position: int) -> FailedError:
    text = f"No frame begins at position {position}."
    step = Step("{command} shows the positions of messages.", "subscribe")
    return Problem("no_frame", text, {"position": position}, (step,)).error(FailedError)


def _outcome(reader: ReaderStatus, order: int, must_pass: int) -> str:
    if reader.obeyed >= order and (reader.state != "running" or reader.cursor > must_pass or not must_pass):
        return reader.state
    return "inactive" if reader.is_off or not reader.instances else "pending"
