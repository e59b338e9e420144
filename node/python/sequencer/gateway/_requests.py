"""Requests of administrators to the active gateway, and its replies, as messages without a schema in the log.

1. Anybody may publish a `Survey`. Each active gateway of that kind replies with the name of its group.
2. An administrator opens a session in the role group `GROUP_admin`, which needs a permission, and publishes a `Request`
   under that role. So one administrator asks at a time, and no request of an earlier one can follow.
3. The gateway that is active when it reads the request calls `Gateway.on_request`, and publishes a `Reply`.

Invariant: a request has an effect only if its sender holds that role, and never in a replay, because a gateway becomes
active only behind its own heartbeat. `_asking.py` has the other side.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

import msgspec

from sequencer.client.messages import DECODING_ERRORS
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._member import Member
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import group_id

_LOG = logging.getLogger(__name__)
_MAGIC: Final = b"seqgwrq1"
SURVEYS_PER_S_MAX: Final = 100
"""Anybody may publish a survey, and the replies must not fill the window of the gateway's session."""


class Survey(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Asks for the groups of one `Gateway.request_kind` that have an active gateway."""

    token: int
    kind: str


class Request(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A request to the group whose administrators have published it."""

    token: int
    data: bytes


class Reply(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The reply to the survey or request with this token."""

    token: int
    group: str
    name: str
    data: bytes = b""
    error: str = ""


_decode = msgspec.msgpack.Decoder(Survey | Request | Reply).decode


def admin_group(group: str) -> str:
    """Return the name of the role group in which the administrators of a group of gateways publish."""
    return f"{group}_admin"


def encode_exchange(message: Survey | Request | Reply) -> bytes:
    """Encode a survey, a request or a reply."""
    return _MAGIC + msgspec.msgpack.encode(message)


def read_exchange(payload: bytes) -> Survey | Request | Reply | None:
    """Decode a message without a schema. Return None if it is none of the three."""
    try:
        return _decode(payload[len(_MAGIC) :]) if payload.startswith(_MAGIC) else None
    except DECODING_ERRORS:
        return None


class Requests:
    """The gateway's side. It works on one request at a time; of those that wait, only the newest is still wanted.

    Attributes:
        role: The role of the administrators; the caller updates it.
    """

    def __init__(
        self,
        group: str,
        name: str,
        gateway: Gateway,
        member: Member,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
    ) -> None:
        self._group, self._name, self._gateway, self._member, self._spawn = (
            group,
            name,
            gateway,
            member,
            spawn,
        )
        self.role = RoleView(group_id(admin_group(group)))
        self._second = self._surveys = 0
        self._waiting: tuple[Request, int] | None = None
        self._working: asyncio.Task[None] | None = None

    def read(self, source: int, epoch: int, payload: bytes) -> None:
        """Process a message without a schema."""
        if not self._gateway.request_kind or not self._member.may_speak:
            return
        message = read_exchange(payload)
        if isinstance(message, Survey) and message.kind == self._gateway.request_kind:
            second = int(asyncio.get_running_loop().time())
            self._second, self._surveys = second, 1 + self._surveys * (second == self._second)
            if self._surveys <= SURVEYS_PER_S_MAX:
                self._reply(message.token)
        elif isinstance(message, Request) and self.role.is_holder(source, epoch):
            self._waiting = message, self._member.role_epoch
            if self._working is None or self._working.done():
                self._working = self._spawn(self._work())

    async def _work(self) -> None:
        while self._waiting is not None:
            (request, role_epoch), self._waiting = self._waiting, None
            if role_epoch != self._member.role_epoch:
                continue
            try:
                data = await self._gateway.on_request(request.data)
            except Exception as error:  # noqa: BLE001  # a request must not end the active gateway
                _LOG.exception("a request of an administrator has failed")
                self._reply(request.token, error=repr(error)[:1000])
            else:
                if data is not None:
                    self._reply(request.token, data)

    def _reply(self, token: int, data: bytes = b"", error: str = "") -> None:
        self._member.announce(encode_exchange(Reply(token, self._group, self._name, data, error)))
