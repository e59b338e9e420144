"""Ends the session of a gateway on this host as soon as its process has ended.

A gateway keeps a connection to a Unix socket of a node (`--lifeline`), and sends its session over it. **Invariant: this
connection ends only with the process.** The gateway never closes it while it may still be active, and no other host,
proxy or firewall takes part in it. So its end proves that the gateway sends nothing any more, and another one may have
the role at once. The end of a TCP connection would prove nothing.

If the node itself stops, it closes the sessions of no gateway.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

import msgspec

from sequencer._system._platform import short_path
from sequencer.errors import SequencerError

logger = logging.getLogger(__name__)

LINE_BYTES_MAX: Final = 1 << 16


@contextlib.asynccontextmanager
async def serve_lifelines(path: Path) -> AsyncIterator[None]:
    """Serve the gateways of this host while the body runs.

    Args:
        path: Path of the socket; a socket that is there is replaced.
    """
    try:
        with short_path(path) as name:
            # The socket of a killed node is still there.
            _remove(name)
            server = await asyncio.start_unix_server(_watch, name, limit=LINE_BYTES_MAX)
    except OSError as error:
        facts = {"path": str(path), "why": error.strerror}
        logger.warning("gateways on this host are replaced only after their timeout", extra={"facts": facts})
        yield
        return
    try:
        yield
    finally:
        server.close()
        with contextlib.suppress(OSError):
            _remove(str(path))


def _remove(path: str) -> None:
    Path(path).unlink(missing_ok=True)


async def _watch(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Follow one gateway, and close its session when its process has ended."""
    # Loaded before it is needed, since that takes a tenth of a second. Most nodes have no gateway.
    from sequencer.client._ended_session import EndedSession, close_ended

    newest: EndedSession | None = None
    with contextlib.closing(writer):
        try:
            while line := await reader.readline():
                newest = msgspec.json.decode(line, type=EndedSession)
        except (msgspec.MsgspecError, ValueError) as error:
            logger.warning("a process has sent no valid session", extra={"facts": {"why": str(error)}})
            return
        except ConnectionError:
            pass
    if newest is None or not newest.id:
        return
    facts = {"session": newest.name, "id": newest.id, "epoch": newest.epoch}
    try:
        was_open = await close_ended(newest)
    except SequencerError as error:
        logger.warning("the session of a dead gateway stays", extra={"facts": {**facts, "why": str(error)}})
        return
    if was_open:
        logger.info("a gateway has died, and its session is closed", extra={"facts": facts})
    else:
        logger.info("a gateway has ended, and another process has its session", extra={"facts": facts})
