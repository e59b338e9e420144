"""Looks up entries of the leader's ledger, and stores the cursors of readers, on a connection of its own.

All answers come from the leader and describe committed state only. A request is repeated until a leader has answered
it, so callers add their own timeouts.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Struct

from sequencer import _native
from sequencer._problems import Problem, Step
from sequencer._records._reader_records import READERS_CLUSTER_VERSION, reader_group
from sequencer._records._switch_records import fitting_text
from sequencer.client._driver import Driver
from sequencer.client.refusals import ConnectionErrors, refusal_error
from sequencer.errors import NotActiveError, RejectedError, SequencerError, SessionClosedError
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

_REPEATED: Final = frozenset({"not_leader", "not_ready", "handing_over", "backpressure"})
"""Refusals that end by themselves."""
_PAUSE_S: Final = 0.05
"""Time before a request is repeated."""
_QUEUED_MAX: Final = 256
"""Number of requests whose callers have given up, after which the connection is dropped with all of them."""


class Descent(Struct, frozen=True):
    """A restore from which the log descends. No log of its line has the positions between `position` and `start`.

    Attributes:
        ancestor: UUID of the cluster that was restored.
        position: End of the log that was restored.
        start: First position of the new log.
        mode: `copy`, `replacement` or `drill`.
    """

    ancestor: str
    position: Position
    start: Position
    mode: str


class ReaderFacts(Struct, frozen=True, kw_only=True):
    """What the ledger says about a reader, its role and the cluster.

    Attributes:
        is_known: False without a record. The role and the facts of the cluster are filled in all the same.
        skips: Positions of messages to leave out.
        rewind: Position of the newest order to rewind, which has set the cursor to `rewind_to`; both 0 without one.
        ordered: Position of the newest order of any kind; 0 for none.
        obeyed: Newest such position on which an instance has acted.
        state: `running`, `retrying` or `stopped`.
        reported_ns: Log time at which the cursor was stored; 0 if the reader has never run.
        holder: Id of the session that holds the role; 0 for none. `holder_epoch` and `holder_name` describe it.
        is_off: Whether gateways are off, because the cluster is a copy, a drill, fenced, or replaced.
        is_shut: Whether the cluster is fenced or replaced, so that another site may have a newer state.
        floor: Trim floor.
        end: End of the committed log; a frame begins there.
        restores: Oldest first.
    """

    name: str
    is_known: bool
    cursor: Position
    data: bytes
    skips: tuple[Position, ...]
    rewind: Position
    rewind_to: Position
    ordered: Position
    obeyed: Position = Position(0)
    state: str
    problem: str
    problem_at: Position
    waiting_ns: int
    reported_ns: int
    holder: int
    holder_epoch: int
    holder_name: str
    role_epoch: int
    is_off: bool
    is_shut: bool = False
    cluster_version: int
    floor: Position
    end: Position
    now_ns: int
    restores: tuple[Descent, ...]


def lookup_request(topic: str, key: str) -> bytes:
    """Encode the `cluster_version` command that looks up one entry of the ledger; see `read_found`."""
    return _native.encode_request("lookup", topic=topic, key=key)[2]


def read_found(reply: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the answer to a lookup; None if the leader is of a release that lacks lookups, or this topic.

    Raises:
        SequencerError: The leader has refused for another reason.
    """
    if reply.get("outcome") == "found":
        return dict(reply)
    is_outdated = reply.get("refusal") in (
        None,
        "unknown_topic",
        "reserved_kind",
        "malformed",
        "out_of_range",
    )
    # A released leader takes the request for a change that only administrators may make.
    if is_outdated or reply.get("facts", {}).get("permission") == "administer":
        return None
    raise _error_of(reply)


def _error_of(reply: Mapping[str, Any]) -> SequencerError:
    if reply["refusal"] == "readers_off":
        return NotActiveError(f"{reply['message']} (readers_off)")
    facts = msgspec.json.encode(reply.get("facts", {}))
    return refusal_error((reply["refusal"], reply["message"], reply["is_retryable"], facts))


class Facts:
    """See the module's description.

    Args:
        connect: Returns a new native client.
        troubles: Connection errors.
    """

    def __init__(self, connect: Callable[[], _native.Client], troubles: ConnectionErrors) -> None:
        self._connect, self._troubles = connect, troubles
        self._link: tuple[_native.Client, Driver] | None = None
        self._waiting: dict[int, asyncio.Future[bytes | None]] = {}

    async def lookup(self, topic: str, key: str) -> dict[str, Any] | None:
        """Return one entry of the ledger; see `read_found`."""
        return read_found(await self.command(lookup_request(topic, key)))

    async def catalogue_pages(self) -> list[dict[str, Any]]:
        """Return the leader's answers with the whole catalogue; none from a release without one."""
        pages: list[dict[str, Any]] = []
        while not pages or pages[-1]["next"] is not None:
            page = await self.lookup("catalogue", str(pages[-1]["next"] if pages else 0))
            if page is None:
                return []
            pages.append(page)
        return pages

    async def reader(self, name: str) -> ReaderFacts:
        """Return the facts about a reader.

        Raises:
            NotAuthorizedError: The identity lacks the reader's group.
            RejectedError: The leader is of an earlier release (`not_finalized`), or another reader has the same group.
        """
        if (found := await self.lookup("reader", name)) is None:
            text = f"Readers need cluster version {READERS_CLUSTER_VERSION}, but the leader runs an earlier release."
            step = Step("Upgrade all members, and run {command}.", "finalize")
            raise Problem("leader_too_old", text, {"reader": name}, (step,)).error(
                RejectedError, kind="not_finalized"
            )
        return msgspec.convert(found | {"data": bytes.fromhex(found["data"])}, ReaderFacts)

    async def store_cursor(
        self,
        name: str,
        *,
        session: int,
        role_epoch: int,
        rewind: int,
        cursor: int,
        obeyed: int = 0,
        waiting_ns: int = 0,
        state: str = "running",
        problem: str = "",
        problem_at: int = 0,
        reads_archive: bool = False,
        data: bytes = b"",
    ) -> Position:
        """Append a `reader_cursor` record, and return its position once it is committed. That is a fencing token.

        Args:
            rewind: `ReaderFacts.rewind`, as the caller knows it.
            obeyed: Newest `ReaderFacts.ordered` on which the caller has acted. Administrators wait for it.
            problem: Is shortened to fit.

        Raises:
            NotActiveError: The session has lost the role, or gateways are off.
            RejectedError: There is a newer order to rewind (`reader_rewound`), or the cluster's version is too low
                (`not_finalized`).
        """
        body = _native.encode_record(
            "reader_cursor",
            name=name,
            session=session,
            role_epoch=role_epoch,
            rewind=rewind,
            obeyed=obeyed,
            cursor=cursor,
            waiting_ns=waiting_ns,
            state=state,
            problem=fitting_text(problem),
            problem_at=problem_at,
            reads_archive=int(reads_archive),
            data=data,
        )[2]
        reply = await self.command(body, source_id=reader_group(name))
        if "refusal" in reply:
            raise _error_of(reply)
        return Position(reply["position"])

    async def command(self, body: bytes, *, source_id: int = 0) -> dict[str, Any]:
        """Send a typed record or request that may be repeated, and return the leader's decoded reply or refusal.

        Raises:
            RejectedError: Every node refuses the connection.
            SessionClosedError: The client was closed meanwhile.
        """
        while True:
            native, driver = self._connected()
            driver.check_caller()
            tag = native.command(FrameKind.CLUSTER_VERSION, body, source_id=source_id)
            self._waiting[tag] = future = asyncio.get_running_loop().create_future()
            driver.wake()
            if (answer := await future) is not None:
                reply = msgspec.json.decode(answer, type=dict[str, Any])
                if reply.get("refusal") not in _REPEATED:
                    return reply
            await asyncio.sleep(_PAUSE_S)

    def describe(self) -> str:
        """Return why no answer comes, as part of a sentence."""
        return self._troubles.describe()

    def close(self) -> None:
        """Disconnect. Waiting callers get a `SessionClosedError`."""
        self._disconnect(SessionClosedError("The client is closed."))

    def _connected(self) -> tuple[_native.Client, Driver]:
        # The native client keeps each request until a leader appears.
        if len(self._waiting) >= _QUEUED_MAX and all(one.done() for one in self._waiting.values()):
            self.close()
        if self._link is None:
            native = self._connect()
            self._link = native, Driver(native, on_event=self._on_event, on_failure=self._disconnect)
        return self._link

    def _on_event(self, event: NativeEvent) -> None:
        match event:
            case ("answer", tag, answer):
                self._answer(tag, answer)
            case ("answer_lost", tag):
                self._answer(tag, None)
            case ("connected", _, _, address):
                self._troubles.connected(address)
            case ("disconnected", _, address, kind, message):
                self._troubles.note(address, kind, message)
                if (lasting := self._troubles.lasting()) is not None:
                    self._disconnect(lasting)
            case _:
                pass

    def _answer(self, tag: int, answer: bytes | None) -> None:
        if (future := self._waiting.pop(tag, None)) is not None and not future.done():
            future.set_result(answer)

    def _disconnect(self, error: SequencerError) -> None:
        if self._link is not None:
            self._link[1].close()
        self._link, waiting, self._waiting = None, self._waiting, {}
        for future in waiting.values():
            if not future.done():
                future.set_exception(error)
