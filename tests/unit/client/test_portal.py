"""The thread of the blocking client survives an interruption of its caller. Thread and event loop are real."""

import asyncio
import itertools
import sys

from sequencer.client.blocking._portal import Portal


def is_interrupted(work, at):
    """Raise KeyboardInterrupt at this call or return within `work`; return False if it has fewer."""
    events = itertools.count()

    def interrupt(*_):
        if next(events) == at:
            raise KeyboardInterrupt

    try:
        sys.setprofile(interrupt)
        work()
        sys.setprofile(None)
    except KeyboardInterrupt:
        return True
    return False


def test_ctrl_c_at_any_step_of_the_check_leaves_the_portal_open():
    portal = Portal("interrupted", on_stop=lambda: asyncio.sleep(0))
    steps = 0
    while is_interrupted(lambda: portal.serves_this_thread, steps):
        steps += 1
        assert portal.call(lambda: 1) == 1
    assert steps > 4
    portal.stop()
    assert not portal.is_open
