"""Keeps a connection to a node on this host, which sees by its end that this process has died; see `node.lifelines`."""

import asyncio
import contextlib
import glob
import logging
import time
from pathlib import Path
from typing import Final

import msgspec

from sequencer._system._platform import short_path
from sequencer._system._tls import FILES, own_directory
from sequencer.client._ended_session import EndedSession
from sequencer.gateway._settings import GatewaySettings

_LOG = logging.getLogger(__name__)
_RENEW_S = 60.0
"""Interval at which the node gets the current certificates."""
_AGAIN_S: Final = 0.2


class Lifeline:
    """See the module's description. The connection ends only with the process, or when the gateway has stopped."""

    def __init__(self, settings: GatewaySettings) -> None:
        self._settings = settings
        self._session = (0, 0)
        self._told_s = time.monotonic()
        self._writer: asyncio.StreamWriter | None = None
        self.connections = 0

    def tell(self, session: int, epoch: int) -> None:
        """Tell the node the current session, if it has changed. Id 0 means that there is none."""
        if (session, epoch) != self._session or time.monotonic() - self._told_s > _RENEW_S:
            self._told_s = time.monotonic()
            self._session = session, epoch
            self._send()

    async def keep(self) -> None:
        """Stay connected to one of the nodes on this host, also after it has restarted."""
        if not self._settings.lifeline:
            return
        while True:
            for path in sorted(await asyncio.to_thread(glob.glob, self._settings.lifeline)):
                with contextlib.suppress(OSError):
                    await self._stay(Path(path))
            await asyncio.sleep(_AGAIN_S)

    async def _stay(self, path: Path) -> None:
        with short_path(path) as name:
            reader, self._writer = await asyncio.open_unix_connection(name)
        _LOG.info("a node watches this process", extra={"facts": {"path": str(path)}})
        self._send()
        self.connections += 1
        with contextlib.suppress(ConnectionError):
            # The node sends nothing. It closes the connection when it stops. If the gateway stops first, the connection
            # ends with the process, or with the event loop.
            await reader.read()
        self._writer.close()
        self._writer = None

    def _send(self) -> None:
        if self._writer is None:
            return
        settings, (session, epoch) = self._settings, self._session
        line = EndedSession(
            cluster=settings.cluster,
            addresses=settings.addresses,
            identity=settings.identity,
            secret=settings.secret,
            name=settings.session,
            id=session,
            epoch=epoch,
            certificates=_certificates(own_directory() if settings.tls is None else settings.tls),
        )
        self._writer.write(msgspec.json.encode(line) + b"\n")


def _certificates(directory: str) -> tuple[bytes, ...]:
    try:
        return tuple(Path(directory, name).read_bytes() for name in FILES if directory)
    except OSError:
        # Without them, the session of a dead gateway ends by its timeout.
        return ()
