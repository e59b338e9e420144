"""Dictionaries in QuickFIX's format, as files and as one value in the log."""

import hashlib
import re
import zlib
from collections.abc import Iterable
from functools import cache, lru_cache
from pathlib import Path
from typing import Final, NamedTuple
from xml.etree import ElementTree

import msgspec

from sequencer._native import PAYLOAD_BYTES_MAX, FixDictionary
from sequencer._text._text_files import marked_encoding, read_small_file
from sequencer.fix._message import FixMessage

_SESSION_FILE: Final = Path(__file__).with_name("session.xml")
_PACKED_BYTES_MAX: Final = PAYLOAD_BYTES_MAX - (64 << 10)
"""The rest of a frame is for the other terms of a counterparty."""
_DECLARED_ENCODING: Final = re.compile(rb"<\?xml[^>]*encoding=[\"']([\w-]+)")
_DOCTYPE: Final = re.compile(r"(?:\s|<\?.*?\?>|<!--.*?-->)*+(<!DOCTYPE[^>\[]*[>\[])", re.DOTALL)
"""Matches a DOCTYPE up to its closing `>`, or up to the `[` of its internal subset."""


class Packed(NamedTuple):
    """The files of a dictionary as the log has them, with the session layer's own file in front."""

    digest: str
    data: bytes


def pack(paths: Iterable[Path]) -> Packed:
    """Read and check the files of a dictionary.

    Raises:
        OSError: A file cannot be read.
        ValueError: A file is invalid; the message has its name and the line.
    """
    plain = msgspec.msgpack.encode([(path.name, _read(path)) for path in (_SESSION_FILE, *paths)])
    packed = Packed(hashlib.blake2b(plain, digest_size=12).hexdigest(), zlib.compress(plain))
    if len(packed.data) > _PACKED_BYTES_MAX:
        raise ValueError(
            "the dictionary does not fit into a frame of the log; remove the messages that are not used"
        )
    unpack(packed.data)
    try:
        # This takes up to 50 ms, so it fills the cache here, outside of the event loop.
        _offers(packed.data)
    except ElementTree.ParseError as error:
        raise ValueError(f"the dictionary is no well-formed XML: {error}") from error
    return packed


def unpack(data: bytes, *, is_utf8: bool = False, has_microseconds: bool = False) -> FixDictionary:
    """Return the dictionary that `pack` has read."""
    return _unpack(data, (is_utf8, has_microseconds))


@lru_cache(maxsize=32)
def _unpack(data: bytes, notation: tuple[bool, bool]) -> FixDictionary:
    files = msgspec.msgpack.decode(zlib.decompress(data), type=list[tuple[str, str]])
    return FixDictionary(files, FixMessage, is_utf8=notation[0], has_microseconds=notation[1])


@lru_cache(maxsize=8)
def dropped(old: bytes, new: bytes) -> tuple[str, ...]:
    """Return what a mapping can send with one packed dictionary, and perhaps not with the other."""
    return tuple(sorted(_offers(old) - _offers(new)))


@lru_cache(maxsize=32)
def _offers(data: bytes) -> frozenset[str]:
    offers: set[str] = set()
    for _, text in msgspec.msgpack.decode(zlib.decompress(data), type=list[tuple[str, str]]):
        for parent in ElementTree.fromstring(text).iter():  # noqa: S314  # `unpack` has accepted it
            owner = parent.get("name", parent.tag)
            if parent.tag == "fields":
                offers.update(f"{one.get('name')} as {one.get('type', '').upper()}" for one in parent)
            elif parent.tag == "messages":
                offers.update(f"the message {one.get('name')}" for one in parent)
            elif parent.tag in ("message", "header", "component", "group"):
                # Outside of groups, a mapping may send any field.
                members = [
                    one for one in parent if one.tag != "field" or parent.tag in ("component", "group")
                ]
                offers.update(f"{one.get('name')} in {owner}" for one in members)
                if parent.tag == "group" and members:
                    offers.add(f"{members[0].get('name')} at the start of {owner}")
    return frozenset(offers)


@cache
def session_dictionary() -> FixDictionary:
    """Return the dictionary for the first message of a connection, whose counterparty is not known yet."""
    return unpack(pack(()).data)


def _read(path: Path) -> str:
    data = read_small_file(path)
    declared = _DECLARED_ENCODING.match(data)
    try:
        text = data.decode(marked_encoding(data) or (declared[1].decode() if declared else "utf-8"))
    except UnicodeError, LookupError:
        # Such bytes stand in comments and descriptions, which are not read.
        text = data.decode("latin-1")
    # The same file with other line ends must have the same digest.
    return _without_doctype(text.removeprefix("\ufeff").replace("\r\n", "\n"), path)


def _without_doctype(text: str, path: Path) -> str:
    """The native reader takes no DOCTYPE. What one names is never fetched."""
    if (found := _DOCTYPE.match(text)) is None:
        return text
    if found[1].endswith(">"):
        return text[: found.start(1)] + "\n" * found[1].count("\n") + text[found.end() :]
    try:
        return ElementTree.canonicalize(text, with_comments=True)
    except ElementTree.ParseError as error:
        raise ValueError(
            f"{path.name} must be well-formed XML that refers to no other file: {error}"
        ) from error
