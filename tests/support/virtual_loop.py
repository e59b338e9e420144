"""An event loop whose time jumps to the next timer."""

import asyncio


class VirtualLoop(asyncio.BaseEventLoop):
    """It has no descriptors."""

    def __init__(self):
        super().__init__()
        self._selector, self._now_s = self, 0.0

    def time(self):
        """Return the virtual time."""
        return self._now_s

    def select(self, timeout_s):
        """Let that time pass at once."""
        self._now_s += timeout_s

    def _process_events(self, _events):
        pass
