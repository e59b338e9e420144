"""A gateway for release 0.2.0 and later, which tells each client its process id."""

import asyncio
import os

import msgspec
from sequencer.gateway import Gateway


class Config(msgspec.Struct):
    """Port for clients."""

    port: int


class Mirror(Gateway):
    """See the module's description."""

    config_type = Config

    async def on_start(self):
        """Open the port."""

        def answer(_, writer):
            writer.write(b"%d\n" % os.getpid())
            writer.close()

        self._server = await asyncio.start_server(
            answer, sock=self.link.listen("127.0.0.1", self.config.port)
        )

    async def on_stop(self):
        """Close the port."""
        self._server.close()
