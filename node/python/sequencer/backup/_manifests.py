"""Decodes the JSON objects that describe what is stored, and stores objects whose names contain their hash."""

import hashlib
import re
from contextlib import suppress
from typing import Final

import msgspec

from sequencer.errors import ConfigError, CorruptionError, StorageError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_CHECK: Final = re.compile(rb',"check":"([0-9a-f]{32})"}$')


class _Versioned(msgspec.Struct):
    format: int


def encode_manifest(manifest: msgspec.Struct) -> bytes:
    """Encode an object, with a last field `check`: the hash of the bytes before it. Earlier releases ignore it."""
    body = msgspec.json.encode(manifest)[:-1]
    return b'%s,"check":"%s"}' % (body, short_hash(body).encode())


def decode_manifest[T](
    data: bytes, wanted: type[T], what: str, *, newest_format: int, position: int = 0
) -> T:
    """Decode an object.

    Args:
        what: Start of the error messages.
        newest_format: Newest format that this release knows.
        position: Position in the log that the object describes.

    Raises:
        UnsupportedError: A newer release wrote it.
        CorruptionError: It is damaged.
    """
    try:
        if msgspec.json.decode(data, type=_Versioned).format > newest_format:
            raise UnsupportedError(
                f"{what} was written by a newer release. Upgrade this one to read it.",
                position=Position(position),
            )
        if (check := _CHECK.search(data)) and short_hash(data[: check.start()]).encode() != check[1]:
            raise CorruptionError(f"{what} is damaged: its hash does not match.", position=Position(position))
        return msgspec.json.decode(data, type=wanted)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptionError(f"{what} is damaged: {error}.", position=Position(position)) from error


def short_hash(data: bytes) -> str:
    """Return the hash that the name of an object contains."""
    return hashlib.blake2b(data, digest_size=16).hexdigest()


def create_hashed(store: ObjectStore, name: str, data: bytes) -> None:
    """Store an object whose name contains the hash of `data`, and read it back. Replace a damaged one.

    Raises:
        StorageError: The store still returns other content.
        UnavailableError, NotAuthorizedError, ConfigError: The store does not take it.
    """
    try:
        with suppress(CorruptionError):
            if store.create(name, data) == data == store.read(name):
                return
    except ConfigError as error:
        # A damaged header looks like a missing key.
        if error.path != "SEQUENCER_STORE_KEY":
            raise
    store.replace(name, data)
    with suppress(CorruptionError):
        if store.read(name) == data:
            return
    raise StorageError(f"{name} in {store.location} is damaged, and could not be replaced.")
