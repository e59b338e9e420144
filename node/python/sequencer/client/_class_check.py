"""Checks messages against the catalogue, so that a client does not publish what a service would skip.

1. A session asks the leader for the inputs of all services while it opens, on its own connection.
2. The first message of a class compares that class with the classes of the services. If they read all its values,
   its messages pass unseen, and the comparison is repeated every `_FRESH_S`, because a handler may narrow.
3. Otherwise each message is decoded as the services would do it.
4. The first call on a route is refused if only services outside the route handle its message.

Invariant: a message is refused only by an answer that the leader has given after the caller's call. Without such an
answer, the message is published. So an outdated or missing catalogue refuses nothing.
"""

import asyncio
import contextlib
import math
import re
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final, TypeAlias

import msgspec

from sequencer._problems import Problem, Step
from sequencer.client._facts import lookup_request
from sequencer.client.messages import DECODING_ERRORS, encoding_of
from sequencer.errors import RejectedError, SequencerError
from sequencer.types import service_id

if TYPE_CHECKING:
    from sequencer._native import _Payload as Payload
    from sequencer.client._session_state import SessionState

_WAIT_S: Final = 2.0
"""Longest wait for the leader's answer."""
_FRESH_S: Final = 10.0
"""Age up to which an answer is used for a new session, or for a new class."""

_Reading: TypeAlias = "msgspec.msgpack.Decoder[Any] | str"
"""The decoder of a service, or the reason why it has none."""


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
        self._asked_s = -math.inf if is_on else math.inf
        self._readings: dict[type, list[tuple[str, _Reading]]] = {}
        self._refreshing: asyncio.Task[bool] | None = None

    def prepare(self, state: "SessionState") -> "asyncio.Task[bool] | None":
        """Ask the leader in the background, unless a recent answer is known."""
        if self._is_old():
            self._asked_s = asyncio.get_running_loop().time()
            self._refreshing = asyncio.create_task(self._refresh(state))
        return self._refreshing

    def doubt(self, state: "SessionState", kind: type, payload: "Payload") -> str | None:
        """Return why a service would skip a message, according to the last answer; None if none would."""
        if kind in self.passed:
            return None
        if not issubclass(kind, msgspec.Struct):
            self.passed.add(kind)
            return None
        if (readings := self._readings.get(kind)) is None:
            readings = self._readings[kind] = self._compare(kind)
        if not readings:
            if self._is_old() or not (self._refreshing is None or self._refreshing.done()):
                # A service may have started since then. The next answer decides for later messages.
                self.prepare(state)
            else:
                self.passed.add(kind)
                if self._asked_s != math.inf:
                    asyncio.get_running_loop().call_later(_FRESH_S, self.passed.discard, kind)
        for service, reading in readings:
            if isinstance(reading, str):
                return f"service {service} would skip it: {reading}"
            try:
                reading.decode(payload)
            except DECODING_ERRORS as error:
                return f"service {service} would skip it: {_with_name(str(error), reading)}"
        return None

    async def check(self, state: "SessionState", kind: type, payload: "Payload") -> None:
        """Raise `RejectedError` if a service would skip a message. Callers must hold the turn."""
        if self.doubt(state, kind, payload) is None:
            return
        await self._ask_again(state)
        if (why := self.doubt(state, kind, payload)) is not None:
            text = f"{kind.__qualname__} was not sent, because {why}."
            step = Step(
                "{command} prints the class that the service has.",
                "schema show",
                (str(encoding_of(kind)[0]),),
            )
            raise Problem("invalid_message", text, {"class": kind.__qualname__}, (step,)).error(
                RejectedError, kind="invalid_message"
            )

    async def check_handlers(self, state: "SessionState", kind: type, services: Collection[int]) -> None:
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

    async def _ask_again(self, state: "SessionState") -> None:
        """Replace the last answer before a refusal, while later callers wait."""
        state.room.is_delayed = True
        if not await self._refresh(state):
            # Otherwise each further message would wait, too.
            self._pages, self._readings = [], {}

    def _is_old(self) -> bool:
        return asyncio.get_running_loop().time() - self._asked_s > _FRESH_S

    async def _refresh(self, state: "SessionState") -> bool:
        """Ask the leader, and return whether it has answered."""
        pages: list[dict[str, Any]] = []
        with contextlib.suppress(TimeoutError, SequencerError):
            async with asyncio.timeout(_WAIT_S):
                while not pages or pages[-1]["next"] is not None:
                    answer = await state.command(
                        lookup_request("inputs", str(pages[-1]["next"] if pages else 0))
                    )
                    pages.append({} if answer is None else msgspec.json.decode(answer))
                    if pages[-1].get("outcome") != "found":
                        return False
            self._pages, self._readings = pages, {}
            return True
        return False

    def _compare(self, kind: type[msgspec.Struct]) -> list[tuple[str, _Reading]]:
        """Return how each service decodes a class, except for the services that read all its values."""
        schema, version, _ = encoding_of(kind)
        registered = [row[1] for page in self._pages for row in page["schemas"] if row[0] == schema]
        if not registered or version > registered[-1]:
            # The leader refuses such a message itself.
            return []
        # Clients that publish only bytes do not load these modules.
        from sequencer.catalogue.classes import build_class
        from sequencer.catalogue.compatibility import differences
        from sequencer.catalogue.forms import describe, read_form

        readings: list[tuple[str, _Reading]] = []
        for part in (part for page in self._pages for part in page["parts"]):
            texts = {row[1]: row[3] for row in part["entries"] if row[0] == schema}
            if texts and version not in texts:
                known = ", ".join(map(str, sorted(texts)))
                readings.append(
                    (part["name"], f"it has version {version}, and the service reads only {known}")
                )
            elif texts and (form := read_form(texts[version])) is not None:
                is_doubtful = any(not one.is_silent for one in differences(describe(kind), form))
                if is_doubtful and (struct := build_class(form)) is not None:
                    readings.append((part["name"], msgspec.msgpack.Decoder(struct)))
        return readings


def _with_name(error: str, decoder: "msgspec.msgpack.Decoder[Any]") -> str:
    """Add the name of the field to an error, because `msgspec` gives only the index for a struct that is an array."""
    if (found := re.search(r"`\$\[(\d+)\]", error)) is None:
        return error
    struct = decoder.type
    names = ("tag",) * (struct.__struct_config__.tag is not None) + struct.__struct_fields__
    return f"{error}, in the field `{names[int(found[1])]}`"
