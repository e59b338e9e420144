"""What a gateway has computed up to a position, in a form that fits in a message, and how two of these are compared.

The evidence has two parts: digests of the state, and the routes that the class has recorded since the question before.
Recipients and contents appear only as checksums.
"""

import asyncio
import contextlib
import hashlib
import zlib
from collections.abc import Generator, Iterator, Mapping
from itertools import zip_longest
from typing import Any, Final, NamedTuple

import msgspec

from sequencer._native import msgpack_end
from sequencer._text._quotes import quoted
from sequencer.client.messages import DECODING_ERRORS
from sequencer.gateway._versions import CodeFinding

MAGIC: Final = b"seqgwcn1"
_ROUTES_MAX: Final = 1024
"""Routes that are kept behind a question. So an answer stays small, and a canary that has died costs nothing."""
_NAMED_MAX: Final = 16
"""A map with more keys is one part of the state. Its keys are data, and not names of fields."""
_NAMED_DEPTH: Final = 2
_WHOLE_BYTES: Final = 4096
"""A larger value is decoded one level at a time, so that the event loop can run in between."""
_STEP_BYTES: Final = 2048
"""Part of a state that is digested between two turns of the event loop; about half a millisecond of work."""
_PAUSE_S: Final = 0.002
"""Rest between two steps. Without it, a pod uses up its CPU limit, and Linux stops it for the rest of each 100 ms."""
_MASK: Final = 2**64 - 1
_UNREADABLE: Final = (*DECODING_ERRORS, TypeError)
_decode_keys = msgspec.msgpack.Decoder(dict[Any, None]).decode
_encode_content = msgspec.msgpack.Encoder(enc_hook=repr, order="deterministic").encode


class Route(NamedTuple):
    """One call of `Link.record_route`."""

    position: int
    recipient: int
    number: int
    content: int


class Question(msgspec.Struct, frozen=True, array_like=True, tag="question"):
    """Asks the holder of the role for its evidence at the position of this message."""

    group: int


class Evidence(msgspec.Struct, frozen=True, array_like=True, tag="evidence"):
    """What one gateway has computed in front of a question.

    Attributes:
        position: Position of the question.
        state: Digests of the parts of the state by name; None if `snapshot` has returned none.
        since: Position of the question before it, at which the routes begin; 0 if the gateway has read none.
        routes: The first routes from there on; None if the gateway has never recorded one.
    """

    group: int
    code: str
    position: int
    state_version: int
    state: dict[str, int] | None
    since: int
    routes: list[Route] | None


_decode_message = msgspec.msgpack.Decoder(Question | Evidence | CodeFinding).decode


def encode_check(message: Question | Evidence | CodeFinding) -> bytes:
    """Encode a message of the check, which has no schema."""
    return MAGIC + msgspec.msgpack.encode(message)


def read_check(payload: bytes) -> Question | Evidence | CodeFinding | None:
    """Decode a message without a schema. Return None if it is no message of the check."""
    try:
        return _decode_message(payload[len(MAGIC) :]) if payload.startswith(MAGIC) else None
    except DECODING_ERRORS:
        return None


class Routes:
    """The routes that a gateway has recorded since the last question in the log.

    Attributes:
        is_used: Whether the gateway has recorded any route since its start.
    """

    def __init__(self) -> None:
        self.is_used = False
        self._since = 0
        self._routes: list[Route] = []

    def add(self, position: int, recipient: int | str, number: int, content: object) -> None:
        """Record a route for the message at a position."""
        self.is_used = True
        if self._since and len(self._routes) < _ROUTES_MAX:
            self._routes.append(Route(position, _checksum(recipient), number & _MASK, _checksum(content)))

    def take(self, question: int) -> tuple[int, list[Route] | None]:
        """Return `Evidence.since` and `Evidence.routes` for the question at a position, and begin again there."""
        since, routes, self._since, self._routes = self._since, self._routes, question, []
        if len(routes) == _ROUTES_MAX:
            # The routes of the last message may be incomplete.
            routes = [route for route in routes if route.position != routes[-1].position]
        # One message may reach its recipients in any order, but each recipient in one order only.
        return since, sorted(routes, key=lambda route: route[:2]) if self.is_used else None


def _checksum(value: object) -> int:
    try:
        return zlib.crc32(_encode_content(value))
    except TypeError, ValueError, OverflowError, msgspec.MsgspecError:
        # The question of a canary must not end the active gateway.
        return zlib.crc32(repr(value).encode(errors="replace"))


def route_difference(own: list[Route], other: list[Route]) -> str:
    """Describe the first difference between the routes of this code and those of the active gateway; empty for none."""
    for mine, its in zip_longest(own, other):
        if mine == its:
            continue
        if mine is None or (its is not None and its.position < mine.position):
            return f"for the message at {its.position}, it omits number {its.number}"
        if its is None or mine.position < its.position:
            return f"for the message at {mine.position}, it also sends number {mine.number}"
        if mine.recipient != its.recipient:
            return f"it routes the message at {mine.position} to another recipient"
        if mine.number != its.number:
            return f"it gives the message at {mine.position} the number {mine.number} instead of {its.number}"
        return f"for the message at {mine.position}, it sends number {mine.number} with another content"
    return ""


def state_difference(own: Mapping[str, int], other: Mapping[str, int], position: int) -> str:
    """Name the parts in which two results of `state_digests` differ; empty for none. A name may be a key of a dict."""
    names = [name for name in {**other, **own} if own.get(name) != other.get(name)]
    more = " and more" if len(names) > 3 else ""
    return (
        f"it computes another state from the log up to {position}, in {quoted(', '.join(names[:3]))}{more}"
        if names
        else ""
    )


class _Span(NamedTuple):
    """Part of an encoded state. Its entries are found one by one, since decoding a large level would block."""

    data: bytes
    start: int
    end: int

    @property
    def view(self) -> memoryview:
        return memoryview(self.data)[self.start : self.end]

    @property
    def is_map(self) -> bool:
        return self._first >> 4 == 8 or self._first in (0xDE, 0xDF)

    @property
    def _first(self) -> int:
        return self.data[self.start] if self.start < self.end else 0

    @property
    def _behind_head(self) -> int:
        return self.start + 1 + (2 << (self._first & 1)) * (self._first >= 0xDC)

    @property
    def size(self) -> int:
        """Number of entries, if it is an array or a map."""
        return (
            int.from_bytes(self.data[self.start + 1 : self._behind_head])
            if self._first >= 0xDC
            else self._first & 15
        )

    def entries(self) -> Iterator[tuple[object, _Span]]:
        """Yield key and value of each entry; an array has None for keys.

        Raises:
            TypeError: It is neither an array nor a map in msgpack, or one of its keys is no key.
        """
        is_map, at, key = self.is_map, self._behind_head, None
        if not (is_map or self._first >> 4 == 9 or self._first in (0xDC, 0xDD)):
            raise TypeError
        for _ in range(self.size):
            if is_map:
                (key,) = _decode_keys(b"\x81" + self.data[at : (at := self._behind(at))] + b"\xc0")
            yield key, _Span(self.data, at, at := self._behind(at))
        if at != self.end:
            raise TypeError

    def _behind(self, at: int) -> int:
        if (end := msgpack_end(self.data, at, 1)) is None:
            raise TypeError
        return end


async def state_digests(state: bytes, *, depth: int = _NAMED_DEPTH) -> dict[str, int]:
    """Return digests of the parts of an encoded state by name. Other tasks run meanwhile.

    In msgpack, the order of maps and lists is ignored, since it may come from sets. Other encodings are one part.

    Args:
        depth: Levels of fields that get digests of their own. With 0, the only part `state` has the `state_digest`.
    """
    parts: dict[str, int] = {}
    done = 0
    for size in _add_parts(parts, "state", _Span(state, 0, len(state)), depth):
        if done >= _STEP_BYTES:
            await asyncio.sleep(_PAUSE_S)
            done = 0
        done += size
    return parts


def state_digest(state: bytes) -> int:
    """Return one digest of an encoded state, which ignores the same orders as `state_digests`. This blocks."""
    parts: dict[str, int] = {}
    for _ in _add_parts(parts, "state", _Span(state, 0, len(state)), 0):
        pass
    return parts["state"]


def _add_parts(parts: dict[str, int], name: str, value: _Span, depth: int) -> Generator[int]:
    if depth and value.is_map and 0 < value.size <= _NAMED_MAX:
        with contextlib.suppress(*_UNREADABLE):
            fields = list(value.entries())
            if all(_is_name(key) for key, _ in fields):
                for key, inner in fields:
                    yield from _add_parts(parts, f"{name}.{key}", inner, depth - 1)
                return
    parts[name] = yield from _digest(value)


def _is_name(key: object) -> bool:
    return isinstance(key, str) and key.isidentifier() and len(key) <= 32


def _digest(value: _Span) -> Generator[int, None, int]:
    """Return the digest of a value, and yield the size of each step in front of it."""
    yield min(value.end - value.start, _WHOLE_BYTES)
    if value.end - value.start <= _WHOLE_BYTES:
        with contextlib.suppress(*_UNREADABLE):
            return _hash(_settled(msgspec.msgpack.decode(value.view)).encode())
    with contextlib.suppress(*_UNREADABLE):
        total = 0
        for key, inner in value.entries():
            total += _hash(repr((key, (yield from _digest(inner)))).encode())
        return total & _MASK
    return _hash(value.view)


def _settled(value: object) -> str:
    """Return a text that is equal for values that differ only in the order of their maps and lists."""
    if isinstance(value, dict):
        return f"{{{','.join(sorted(f'{key!r}:{_settled(one)}' for key, one in value.items()))}}}"
    if isinstance(value, list):
        return f"[{','.join(sorted(map(_settled, value)))}]"
    return repr((value.code, bytes(value.data)) if isinstance(value, msgspec.msgpack.Ext) else value)


def _hash(data: bytes | memoryview) -> int:
    return int.from_bytes(hashlib.blake2b(data, digest_size=8).digest())
