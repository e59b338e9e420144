"""The requests of `FixAdmin`, and the replies of the active gateway. Structs are maps, so fields can be added."""

from typing import Final

import msgspec

from sequencer._problems import Problem
from sequencer.fix._history import LoggedMessage, MessageFilter
from sequencer.fix._status import GatewayStatus

KIND: Final = "FIX"


class _Message(msgspec.Struct, frozen=True, tag=True):
    pass


class _Request(_Message, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A gateway refuses a condition that it does not know, instead of acting without it."""


class ListSessions(_Request, frozen=True):
    """Asks for one page of sessions: those with these names, or all."""

    names: tuple[str, ...] = ()
    after: str = ""


class ReadMessages(_Request, frozen=True):
    """Asks for the newest selected messages in front of a cursor."""

    name: str
    wanted: MessageFilter
    limit: int
    previous: bool = False
    cursor: tuple[int, int, int] | None = None
    """Day, position of a part, and index in that part; None for the end of the day."""


class HoldSessions(_Request, frozen=True):
    """Holds these sessions; None for all."""

    names: tuple[str, ...] | None


class ReleaseSessions(_Request, frozen=True):
    """Releases these sessions; None for all. A number of 0 stays."""

    names: tuple[str, ...] | None
    next_in: int = 0
    next_out: int = 0
    may_lower: bool = False


class ResetSession(_Request, frozen=True):
    """Resets a session, unless it has received a message or was reset since the caller has looked."""

    name: str
    day: int
    next_in: int


class RemoveSession(_Request, frozen=True):
    """Ends a session for good."""

    name: str


Change = HoldSessions | ReleaseSessions | ResetSession | RemoveSession
Request = ListSessions | ReadMessages | Change


class Listed(_Message, frozen=True):
    """A page of sessions."""

    status: GatewayStatus
    has_more: bool


class Found(_Message, frozen=True):
    """Messages, newest first, and the cursor for older ones; None at the beginning of the day."""

    messages: list[LoggedMessage]
    cursor: tuple[int, int, int] | None


class Changed(_Message, frozen=True):
    """The log has the change. These sessions needed it."""

    names: list[str]


class Refused(_Message, frozen=True):
    """Nothing was changed."""

    kind: str
    text: str
    problem: Problem | None = None


Reply = Listed | Found | Changed | Refused
