"""Checks messages against the catalogue, so that a client publishes nothing that a service would skip, or read in part.

1. A session asks the leader for the inputs of all services while it opens, on its own connection.
2. The first message of a class compares that class with the classes of the services. If they read all its values,
   its messages pass unseen, and the comparison is repeated every `_FRESH_S`, because a handler may narrow.
3. Otherwise each message is decoded as the services would do it. Each of them must be able to, and each value must
   reach one of them.
4. A message waits for a new answer if the last one would refuse it, lacks its schema, or is older than `_STALE_S`.
5. The first call on a route is refused if only services outside the route handle its message.
6. An answer lacks a service from the start of its epoch until its declaration. It would refuse nothing, so it replaces
   the last answer only after `_DECLARING_S`.

A gateway cannot wait. It asks at each declaration in the log and every `_GATEWAY_FRESH_S`, and refuses by the last
answer, only for a dropped value.

Invariant: a message that can wait is refused only by an answer that the leader has given after the caller's call, and
is published only after some answer. A leader without a catalogue refuses nothing.
"""

import asyncio
import contextlib
import math
import re
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from sequencer._problems import Problem, Step
from sequencer.client._facts import lookup_request
from sequencer.client.messages import DECODING_ERRORS, encoding_of
from sequencer.errors import RejectedError, SequencerError
from sequencer.types import service_id

if TYPE_CHECKING:
    from sequencer._native import _Payload as Payload
    from sequencer.catalogue.dropped_values import DroppedValues
    from sequencer.client._session_state import SessionState

_WAIT_S: Final = 2.0
"""Longest wait for an answer that no message needs yet."""
_FRESH_S: Final = 10.0
"""Age of an answer from which the next one is fetched in the background."""
_STALE_S: Final = 30.0
"""Age from which messages wait for the next answer. A client that keeps sending never gets there."""
_GATEWAY_FRESH_S: Final = 2.0
_DECLARING_S: Final = 1.0
"""Wait for the declaration of a new epoch. A deleted service, or a version in Rust, makes none."""
_PAUSE_S: Final = 0.05

type _Reading = msgspec.msgpack.Decoder[Any] | str
"""The decoder of a service, or the reason why it has none."""


class _Doubts(NamedTuple):
    """How the messages of one class may go wrong.

    Attributes:
        readings: How each service decodes them, except for the services that decode all of them.
        dropped: Finds the values that no service gets; None if there can be none.
        is_registered: Whether clients may send this version of the schema. The leader refuses any other itself.
    """

    readings: Sequence[tuple[str, _Reading]] = ()
    dropped: DroppedValues | None = None
    is_registered: bool = True


class ClassCheck:
    """The checks of all sessions of one client.

    Args:
        is_on: False lets every message pass.

    Attributes:
        passed: Types of payloads that need no check.
    """

    def __init__(self, *, is_on: bool = True) -> None:
        self.passed: set[type] = {bytes}
        self._pages: list[dict[str, Any]] = []
        self._asked_s = self._known_s = -math.inf if is_on else math.inf
        """Times of the last question, and of the last one with an answer."""
        self._doubts: dict[type, _Doubts] = {}
        self._asked_for: set[type] = set()
        """Classes for which the leader was asked. Those of queries are never registered."""
        self._refreshing: asyncio.Task[None] | None = None

    def prepare(self, state: SessionState, fresh_s: float = _FRESH_S) -> asyncio.Task[None] | None:
        """Ask the leader in the background, unless that was done recently."""
        if _now_s() - self._asked_s > fresh_s:
            self._asked_s = _now_s()
            self._refreshing = asyncio.create_task(self._refresh_briefly(state))
        return self._refreshing

    def keep_fresh(self, state: SessionState, *, has_changed: bool) -> None:
        """Keep the answer fresh enough for `check_at_once`. Call it periodically, and when the catalogue changes."""
        self.prepare(state, -math.inf if has_changed else _GATEWAY_FRESH_S)

    def ask_at_next_open(self) -> None:
        """Let the next session get a new answer while it opens, however recent the last one is."""
        self._asked_s = min(self._asked_s, _now_s() - 2 * _FRESH_S)

    def on_unknown_schema(self) -> None:
        """Let the next message of an unregistered class ask again: its service may have started by then."""
        self.passed -= self._asked_for
        self._asked_for.clear()

    def doubt(self, state: SessionState, kind: type, payload: Payload) -> bool:
        """Return whether a message needs `check`."""
        if kind in self.passed:
            return False
        if not issubclass(kind, msgspec.Struct) or self._known_s == math.inf:
            self.passed.add(kind)
            return False
        doubts, age_s = self._doubts_of(kind), _now_s() - self._known_s
        if age_s > _STALE_S or not (doubts.is_registered or kind in self._asked_for):
            return True
        if age_s > _FRESH_S:
            self.prepare(state)
        elif not doubts.readings and doubts.dropped is None:
            self.passed.add(kind)
            asyncio.get_running_loop().call_later(_FRESH_S, self.passed.discard, kind)
        return self._problem(kind, payload) is not None

    async def check(self, state: SessionState, kind: type, payload: Payload) -> None:
        """Raise `RejectedError` if a service would skip a message, or none would get one of its values.

        Callers must hold the turn.
        """
        if self.doubt(state, kind, payload):
            await self._ask_again(state)
            self._asked_for.add(kind)
            if (problem := self._problem(kind, payload)) is not None:
                raise problem.error(RejectedError, kind="invalid_message")

    def check_at_once(self, kind: type[msgspec.Struct], payload: Payload) -> None:
        """Raise `RejectedError` if no service would get some value of a message, according to the last answer."""
        if (problem := self._dropped(kind, payload)) is not None:
            raise problem.error(RejectedError, kind="invalid_message")

    def _problem(self, kind: type[msgspec.Struct], payload: Payload) -> Problem | None:
        for service, reading in self._doubts_of(kind).readings:
            if why := _why_skipped(reading, payload):
                text = f"{kind.__qualname__} was not sent, because service {service} would skip it: {why}."
                return Problem("invalid_message", text, {"class": kind.__qualname__}, (_show(kind),))
        return self._dropped(kind, payload)

    def _dropped(self, kind: type[msgspec.Struct], payload: Payload) -> Problem | None:
        dropped = self._doubts_of(kind).dropped
        if dropped is None or (field := dropped.find(payload)) is None:
            return None
        text = f"{kind.__qualname__} was not sent, because no service would get its value of `{field}`."
        steps = (
            Step("Deploy a service that reads this field first, or use the class of the service."),
            _show(kind),
        )
        return Problem("value_dropped", text, {"class": kind.__qualname__, "field": field}, steps)

    async def check_handlers(self, state: SessionState, kind: type, services: Collection[int]) -> None:
        """Raise `RejectedError` if a message would take effect only outside these services. As `check`."""
        if not self.is_handled_elsewhere(kind, services):
            return
        await self._ask_again(state)
        if others := " and ".join(self._other_handlers(kind, services)):
            raise RejectedError(
                f"{kind.__qualname__} was not sent, because it is handled only by {others}, and the call would get no "
                f"answer. Call {others}, or name it in `through`.",
                kind="wrong_service",
            )

    def is_handled_elsewhere(self, kind: type, services: Collection[int]) -> bool:
        """Return whether the last answer shows that a class has handlers, but none among these services."""
        return issubclass(kind, msgspec.Struct) and bool(self._other_handlers(kind, services))

    def _other_handlers(self, kind: type[msgspec.Struct], services: Collection[int]) -> list[str]:
        """Return the services that handle a class, if the last answer shows that none of `services` does."""
        schema = encoding_of(kind)[0]
        handles = {
            part["name"]: any(row[0] == schema for row in part["entries"])
            for page in self._pages
            for part in page["parts"]
        }
        idle = {service_id(name) for name, is_handler in handles.items() if not is_handler}
        return [name for name in handles if handles[name]] if idle.issuperset(services) else []

    async def _ask_again(self, state: SessionState) -> None:
        """Replace the last answer, while later callers wait. Without a leader, their messages would wait too."""
        state.room.is_delayed = True
        await self._refresh(state)

    async def _refresh_briefly(self, state: SessionState) -> None:
        with contextlib.suppress(TimeoutError, SequencerError):
            async with asyncio.timeout(_WAIT_S):
                await self._refresh(state)

    async def _refresh(self, state: SessionState) -> None:
        """Ask until a leader has answered, or has refused for good.

        Raises:
            SequencerError: The session has ended.
        """
        asked_s = self._asked_s = _now_s()
        pages = await self._fetch(state)
        while _names(self._pages) - _names(pages) and _now_s() < asked_s + _DECLARING_S:
            await asyncio.sleep(_PAUSE_S)
            pages = await self._fetch(state)
        if asked_s >= self._known_s:
            self._known_s = asked_s
            if pages != self._pages:
                self._pages, self._doubts = pages, {}
                self.passed.intersection_update([bytes])

    @staticmethod
    async def _fetch(state: SessionState) -> list[dict[str, Any]]:
        pages: list[dict[str, Any]] = []
        while not pages or pages[-1]["next"] is not None:
            answer = await state.command(lookup_request("inputs", str(pages[-1]["next"] if pages else 0)))
            page = {"is_retryable": True} if answer is None else msgspec.json.decode(answer)
            if page.get("outcome") == "found":
                pages.append(page)
            elif page.get("is_retryable"):
                await asyncio.sleep(_PAUSE_S)
            else:
                return []
        return pages

    def _doubts_of(self, kind: type[msgspec.Struct]) -> _Doubts:
        if (doubts := self._doubts.get(kind)) is None:
            doubts = self._doubts[kind] = self._compare(kind)
        return doubts

    def _compare(self, kind: type[msgspec.Struct]) -> _Doubts:
        schema, version, _ = encoding_of(kind)
        registered = [row[1] for page in self._pages for row in page["schemas"] if row[0] == schema]
        if not registered or version > registered[-1]:
            return _Doubts(is_registered=not self._pages)
        # Clients that publish only bytes do not load these modules.
        from sequencer.catalogue.classes import build_class
        from sequencer.catalogue.compatibility import differences
        from sequencer.catalogue.dropped_values import DroppedValues
        from sequencer.catalogue.forms import describe, read_form

        readings: list[tuple[str, _Reading]] = []
        forms = []
        for part in (part for page in self._pages for part in page["parts"]):
            texts = {row[1]: row[3] for row in part["entries"] if row[0] == schema}
            if texts and version not in texts:
                known = ", ".join(map(str, sorted(texts)))
                readings.append(
                    (part["name"], f"it has version {version}, and the service reads only {known}")
                )
            elif texts and (form := read_form(texts[version])) is not None:
                forms.append(form)
                is_doubtful = any(not one.is_silent for one in differences(describe(kind), form))
                if is_doubtful and (struct := build_class(form)) is not None:
                    readings.append((part["name"], msgspec.msgpack.Decoder(struct)))
        return _Doubts(readings, DroppedValues.between(describe(kind), forms))


def _names(pages: Sequence[dict[str, Any]]) -> set[str]:
    return {part["name"] for page in pages for part in page["parts"]}


def _now_s() -> float:
    return asyncio.get_running_loop().time()


def _show(kind: type[msgspec.Struct]) -> Step:
    return Step(
        "{command} prints the class that the service has.", "schema show", (str(encoding_of(kind)[0]),)
    )


def _why_skipped(reading: _Reading, payload: Payload) -> str:
    if isinstance(reading, str):
        return reading
    try:
        reading.decode(payload)
    except DECODING_ERRORS as error:
        return _with_name(str(error), reading)
    return ""


def _with_name(error: str, decoder: msgspec.msgpack.Decoder[Any]) -> str:
    """Add the name of the field to an error, because `msgspec` gives only the index for a struct that is an array."""
    if (found := re.search(r"`\$\[(\d+)\]", error)) is None:
        return error
    struct = decoder.type
    names = ("tag",) * (struct.__struct_config__.tag is not None) + struct.__struct_fields__
    return f"{error}, in the field `{names[int(found[1])]}`"
