"""A reader that writes a line for each message, and fails at each number for which a file exists."""

from sequencer.reader import Reader, handles
from support.machines.services import Ask


class Journal(Reader):
    """See the module."""

    start = "beginning"
    attempts = 1

    @handles(Ask)
    async def note(self, ask, _delivery):
        """Write the number."""
        if (self.directory / f"broken-{ask.number}").exists():
            raise ValueError(ask.number)
        with (self.directory / "lines").open("a") as file:
            file.write(f"{ask.number}\n")
