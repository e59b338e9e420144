"""Tells a failure of the user's code from an interruption of the process, which is no fault of the present message."""

import signal
import threading
import traceback


def is_interruption(error: BaseException) -> bool:
    """Return whether a signal may have caused an error, such as `SystemExit` or `KeyboardInterrupt`."""
    if isinstance(error, Exception) or threading.current_thread() is not threading.main_thread():
        return False
    reactions = [signal.getsignal(one) for one in signal.valid_signals()]
    # Python's own reaction to Ctrl-C leaves no frame in the traceback.
    if isinstance(error, KeyboardInterrupt) and signal.default_int_handler in reactions:
        return True
    codes = {getattr(one, "__code__", None) for one in reactions}
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))
