"""Requests that run once for each key: `Request` travels in a message, and `Requests` is a part of the state.

`Requests` is an expiring table. `_keys` reads it before the methods of a message run, and writes it after them.

```text
key                        value                                                 ends
(0, caller, key)           digest, 1, schema id, schema version, answer          one lifetime after the answer
(0, caller, key)           digest, 0, time of the request, lifetime              never: it has no answer yet
(time, caller, key)        nothing; lists such a request by its time             never
(-lifetime, caller, "")    number of the caller's keys, end of their count       one lifetime after the first of them
```
Digests have 16 bytes, ids and versions 2, and all other numbers 8, in little endian. Times are in ns.
"""

import hashlib
import struct
from collections.abc import Iterator
from datetime import datetime
from functools import cache
from typing import TYPE_CHECKING, Annotated, Any, Final, Generic, TypeAlias, TypeVar

import msgspec
from msgspec.msgpack import encode

from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine.expiring import END_MAX_NS
from sequencer.state_machine.log_time import to_datetime
from sequencer.state_machine.notices import Content, Reply
from sequencer.state_machine.tables import BaseTable

if TYPE_CHECKING:
    from sequencer.state_machine._context import Context

A = TypeVar("A")

ANSWER_BYTES_MAX: Final = 512 << 10
"""Unlike the limit of the log, this is the same everywhere, so a service may refuse the request and go on."""
DIGEST_BYTES: Final = 16
NAME_LENGTH_MAX: Final = 255
ROW_TYPES: Final = tuple[int, str, str], bytes
Name: TypeAlias = Annotated[str, msgspec.Meta(max_length=NAME_LENGTH_MAX)]
_ANSWERED: Final = struct.Struct("<BHH")
_OPEN: Final = struct.Struct("<Bqq")
_COUNT: Final = struct.Struct("<qq")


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
        return next((one.name for one in msgspec.structs.fields(message) if one.type is Request), "")
    except (NameError, TypeError):
        # Whoever decodes the class reports this.
        return ""


class Requests(BaseTable, Generic[A]):
    """State that keeps the keys and the answers of the messages whose handlers have `once`.

    Declare it with the classes of the answers, as in `requests: Requests[Booked | Refused]`. A service has at most one.
    """

    def __init__(self) -> None:
        self._carried = ()

    def answer(self, request: Request, answer: A, ctx: "Context") -> None:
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
        shared, caller, key = context._shared, request.caller, request.key
        content = (*shared.schemas[type(answer)], payload)
        if (running := shared.running) is not None and (running.key, running.caller) == (key, caller):
            running.answer = running.answer or content
        elif (row := self._get_at((0, caller, key), now_ns := context.time_ns)) and not row[DIGEST_BYTES]:
            _, since_ns, keep_ns = _OPEN.unpack_from(row, DIGEST_BYTES)
            self._remove((since_ns, caller, key))
            self._close(caller, key, row[:DIGEST_BYTES], content, now_ns, keep_ns)
            context._append(0, 0, shared.encode_reply(Reply(caller, key, answer=content, is_late=True)))

    def unanswered(self) -> Iterator[tuple[Request, datetime]]:
        """Yield key and caller of each request that waits for its answer, with its time; the oldest first."""
        for (since_ns, caller, key), _, _ in self._scan((1,)):
            yield Request(key, caller), to_datetime(since_ns)

    def _reply_to_repeat(self, caller: str, key: str, digest: bytes, row: bytes) -> Reply:
        if not row.startswith(digest):
            return Reply(caller, key, "key_reused")
        if not row[DIGEST_BYTES]:
            return Reply(caller, key, "in_progress")
        _, schema_id, version = _ANSWERED.unpack_from(row, DIGEST_BYTES)
        return Reply(caller, key, answer=(schema_id, version, row[DIGEST_BYTES + _ANSWERED.size :]))

    def _open(self, caller: str, key: str, digest: bytes, now_ns: int, keep_ns: int) -> None:
        since_ns = max(now_ns, 1)
        self._put_until((0, caller, key), digest + _OPEN.pack(0, since_ns, keep_ns), END_MAX_NS, now_ns)
        self._put_until((since_ns, caller, key), b"", END_MAX_NS, None)

    def _close(
        self, caller: str, key: str, digest: bytes, answer: Content, now_ns: int, keep_ns: int
    ) -> None:
        schema_id, version, payload = answer
        row, end_ns = digest + _ANSWERED.pack(1, schema_id, version) + payload, now_ns + keep_ns
        self._put_until((0, caller, key), row, end_ns if end_ns < END_MAX_NS else END_MAX_NS, now_ns)

    def _count(self, caller: str, now_ns: int, keep_ns: int) -> tuple[int, int]:
        """Return the number of a caller's new keys, and the time at which the count begins again."""
        row = self._get_at((-keep_ns, caller, ""), now_ns)
        return (0, min(now_ns + keep_ns, END_MAX_NS)) if row is None else _COUNT.unpack(row)

    def _set_count(self, caller: str, keep_ns: int, count: int, end_ns: int) -> None:
        self._put_until((-keep_ns, caller, ""), _COUNT.pack(count, end_ns), end_ns, None)
