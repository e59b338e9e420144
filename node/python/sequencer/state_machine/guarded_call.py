"""The determinism guard for functions that are no handlers, but must be as pure. It is slow, and meant for tests."""

import sys
from collections.abc import Callable, Iterable
from datetime import date
from types import FrameType, ModuleType

from sequencer.state_machine._guard import LeakError, install, unwatch, watch


class ImpureError(Exception):
    """A function has used a clock, a random number, the environment, a file or a socket. The text names it."""


def call_guarded[R](call: Callable[[], R], modules: Iterable[ModuleType]) -> R:
    """Return the result of a call.

    Args:
        modules: Modules whose imported names are guarded too, as in `from time import time`.

    Raises:
        ImpureError: The guard has refused an operation.
    """
    install(modules)
    profiler = sys.getprofile()
    watch(lambda: None)
    # A profiler in C cannot be put back from Python.
    if profiler is None:
        sys.setprofile(_refuse_now)
    try:
        return call()
    except LeakError as leak:
        raise ImpureError(leak.name).with_traceback(leak.__traceback__) from None
    finally:
        if profiler is None:
            sys.setprofile(None)
        unwatch()


def _refuse_now(_frame: FrameType, event: str, function: object) -> None:
    """The methods of `datetime` cannot be replaced, but a profiler sees their calls."""
    if event == "c_call" and (name := getattr(function, "__name__", "")) in ("now", "utcnow", "today"):
        owner = getattr(function, "__self__", None)
        if isinstance(owner, type) and issubclass(owner, date):
            raise LeakError(f"{owner.__name__}.{name}")
