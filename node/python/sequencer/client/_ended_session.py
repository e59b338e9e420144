"""Closes the session of a process that has ended, so that the cluster need not wait for the session's timeout."""

import asyncio
import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from sequencer._native import Client as NativeClient
from sequencer._system._platform import MEMORY_DIRECTORY
from sequencer._system._tls import FILES
from sequencer.client._session import Session
from sequencer.client.refusals import ConnectionErrors
from sequencer.errors import FencedError, UnavailableError

END_TIMEOUT_S: Final = 30.0


class EndedSession(msgspec.Struct, frozen=True, kw_only=True):
    """A session, and what is needed to close it."""

    cluster: str
    """UUID of the cluster."""
    addresses: tuple[str, ...]
    """Addresses of some members."""
    identity: str
    """Name of the credentials."""
    secret: bytes | None
    """Secret of the credentials."""
    name: str
    """Name of the session."""
    id: int
    """Its id; 0 while the process has no session."""
    epoch: int
    """Its epoch in the process that has ended."""
    certificates: tuple[bytes, ...] = ()
    """Content of its files for TLS. The node must not lend its own permissions."""


async def close_ended(ended: EndedSession) -> bool:
    """Close the session of a process that has ended. Return false if another process has opened it since.

    A gateway loses its role at once. So call this only if its process can send nothing to its clients any more.

    Raises:
        UnavailableError: No leader has closed the session in time.
        RejectedError: The cluster refuses the credentials.
    """
    with _directory_of(ended.certificates) as tls:
        return await _close(ended, tls)


@contextlib.contextmanager
def _directory_of(certificates: tuple[bytes, ...]) -> Iterator[str]:
    if not certificates:
        yield ""
        return
    # In memory if the system allows, so that the key reaches no disk.
    with tempfile.TemporaryDirectory(dir=MEMORY_DIRECTORY) as directory:
        for name, content in zip(FILES, certificates, strict=False):
            Path(directory, name).write_bytes(content)
        yield directory


async def _close(ended: EndedSession, tls: str) -> bool:
    native = NativeClient(
        ended.cluster, list(ended.addresses), identity=ended.identity, secret=ended.secret, tls=tls
    )
    native.end_session(ended.name, ended.id, ended.epoch)
    troubles = ConnectionErrors(ended.addresses)
    session = Session(native, ended.name, troubles, on_end=lambda _: None)
    try:
        async with asyncio.timeout(END_TIMEOUT_S):
            await session.close()
    except FencedError:
        return False
    except TimeoutError:
        text = (
            f"Session {ended.name!r} could not be closed within {END_TIMEOUT_S:g} s: {troubles.describe()}."
        )
        raise UnavailableError(text, retry_after_s=1.0) from None
    finally:
        session.abandon()
    return True
