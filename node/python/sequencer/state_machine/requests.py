"""Requests that run once for each key: `Request` travels in a message, and `Requests` is a part of the state.

`Requests` is an expiring table; `table/requests.rs` of the native module has its rows.
"""

import hashlib
import struct
from collections.abc import Iterator
from datetime import datetime
from functools import cache
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec
from msgspec.msgpack import encode

from sequencer._annotations import resolved
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine.log_time import to_datetime
from sequencer.state_machine.tables import BaseTable

if TYPE_CHECKING:
    from sequencer.state_machine._context import Context
    from sequencer.state_machine.notices import Content


ANSWER_BYTES_MAX: Final = 512 << 10
"""Unlike the limit of the log, this is the same everywhere, so a service may refuse the request and go on."""
NAME_LENGTH_MAX: Final = 255
ROW_TYPES: Final = tuple[int, str, str], bytes
_DIGEST_BYTES: Final = 16
_ANSWERED: Final = struct.Struct(f"<{_DIGEST_BYTES}x?HH")
"""Start of a key's row: the digest, whether it has an answer, and the schema id and version of that."""
Name = Annotated[str, msgspec.Meta(max_length=NAME_LENGTH_MAX)]


class Request(msgspec.Struct, frozen=True):
    """Field of a message that names its caller, and the key by which a service recognizes a repeat.

    The HTTP gateway fills it from the token and the headers. A program of your own writes `Request(key)`.

    Attributes:
        key: Chosen by the caller, and the same in each attempt. Empty in a query.
        caller: Each caller has keys of its own. Empty for a program of your own, whose keys have no limit.
        roles: Those in the caller's token.
        digest: Tells a repeat from another request with the same key. If it is empty, the whole message does.
    """

    key: Name = ""
    caller: Name = ""
    roles: tuple[str, ...] = ()
    digest: str = ""

    @property
    def business_key(self) -> str:
        """32 hexadecimal digits from caller, key and digest. They name the request for outside effects."""
        return hashlib.sha256(encode((self.caller, self.key, self.digest))).hexdigest()[:32]


@cache
def request_field(message: type[msgspec.Struct]) -> str:
    """Return the name of a message's first field of the type `Request`; empty if it has none."""
    try:
        return next(
            (one.name for one in msgspec.structs.fields(message) if resolved(one.type) is Request), ""
        )
    except NameError, TypeError:
        # Whoever decodes the class reports this.
        return ""


class Requests[A](BaseTable):
    """State that keeps the keys and the answers of the messages whose handlers have `once`.

    Declare it with the classes of the answers, as in `requests: Requests[Booked | Refused]`. A service has at most one.
    """

    def __init__(self) -> None:
        self._carried = ()

    def answer(self, request: Request, answer: A, ctx: Context) -> None:
        """Emit a message, and make it the answer to a request and to all its repeats.

        Call it in the handler of the request, or in any later handler or timer. The caller waits until then. A request
        keeps its first answer, so a second call only emits its message.

        Raises:
            MisuseError: The answer is larger than 512 KiB.
        """
        if len(payload := encode(answer)) > ANSWER_BYTES_MAX:
            raise MisuseError(
                f"this {type(answer).__qualname__} has {len(payload)} bytes, and an answer has at most "
                f"{ANSWER_BYTES_MAX}; answer with an id, and offer a query for the rest",
                path="Requests.answer",
            )
        context: Any = ctx
        context.emit(answer)
        if context._answer(self, request.caller, request.key):
            content = (*context._shared.schemas[type(answer)], payload)
            reply = context._shared.encode_reply(
                request.caller, request.key, "answered", content, is_late=True
            )
            context._append(0, 0, reply)

    def _answer_of(self, caller: str, key: str) -> Content | None:
        """Return the answer of a key that is known; None while it has none."""
        row: bytes = self._get_at((0, caller, key), 0)
        has_answer, schema_id, version = _ANSWERED.unpack_from(row)
        return (schema_id, version, row[_ANSWERED.size :]) if has_answer else None

    def _replace_answer(self, caller: str, key: str, answer: Content) -> None:
        """Give a key another answer for the rest of its lifetime, if it has one."""
        for row_key, data, end_ns in self._scan(prefix=(0, caller, key)):
            row: bytes = self._declared.rows.decode(data)
            if _ANSWERED.unpack_from(row)[0]:
                head = row[:_DIGEST_BYTES] + _ANSWERED.pack(True, *answer[:2])[_DIGEST_BYTES:]
                self._put_until(row_key, head + answer[2], end_ns, None)

    def unanswered(self) -> Iterator[tuple[Request, datetime]]:
        """Yield key and caller of each request that waits for its answer, with its time; the oldest first."""
        for (since_ns, caller, key), _, _ in self._scan((1,)):
            yield Request(key, caller), to_datetime(since_ns)
