"""Prints the progress of a long procedure: its steps, their results, and a dot for every few seconds of waiting."""

import contextlib
import threading
import time
from collections.abc import Iterator

_DOT_S = 3.0
_BEGAN_S = time.monotonic()
_lock = threading.Lock()
_dots = 0
"""Number of intervals since the last text. The first one prints nothing."""


def say(text: str = "") -> None:
    """Print a result."""
    global _dots
    with _lock:
        print("\n" * (_dots > 1) + text, flush=True)
        _dots = 0


def step(text: str, proves: str = "") -> None:
    """Print the next step with the time since the start, and what it proves."""
    minutes, seconds = divmod(round(time.monotonic() - _BEGAN_S), 60)
    say(f"\n[{minutes:2}:{seconds:02}] {text}" + (f"\n        This proves: {proves}" if proves else ""))


@contextlib.contextmanager
def showing_waits() -> Iterator[None]:
    """Print dots while nothing else is printed."""
    ended = threading.Event()

    def beat() -> None:
        global _dots
        while not ended.wait(_DOT_S):
            with _lock:
                print("." * (_dots > 0), end="", flush=True)
                _dots += 1

    thread = threading.Thread(target=beat, name="dots")
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        if _dots > 1:
            print(flush=True)
