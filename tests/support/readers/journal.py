"""A reader that writes a line for each message, and fails at each number for which a file exists.

That file may hold the number of seconds that the failure takes.
"""

import asyncio

from sequencer.reader import Reader, handles
from support.machines.services import Ask


class Journal(Reader):
    """See the module."""

    start = "beginning"
    attempts = 1

    @handles(Ask)
    async def note(self, ask, _delivery):
        """Write the number."""
        if (broken := self.directory / f"broken-{ask.number}").exists():
            await asyncio.sleep(float(broken.read_text() or 0))
            raise ValueError(ask.number)
        with (self.directory / "lines").open("a") as file:
            file.write(f"{ask.number}\n")
