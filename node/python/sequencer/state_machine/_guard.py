"""Determinism guard: refuses operations that differ between replicas while handlers run.

Functions that read the clock, random numbers or the environment are replaced once for the process. Each replacement
checks whether the current thread runs a handler. An audit hook detects files, sockets, processes and threads. Neither
costs time for each message: a thread is marked once for each batch of inputs. Names that a module of state machines has
imported, as in `from time import time`, are replaced there too.

The guard does not detect the order of a set, `id`, `hash`, `datetime.now` and the local time zone; `sequencer lint`
does.

Earlier releases also refused some harmless operations: `time.gmtime` of a given time, and a `ZoneInfo`, which reads a
file. Logs may contain skips of messages that were refused for this reason. So the guard reports harmless operations to
its caller, and `watch(None)` applies the old rules to such a message.
"""

import os
import random
import secrets
import sys
import threading
import time
import uuid
import zoneinfo
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import wraps
from types import FrameType, ModuleType
from typing import Any

_GUARDED: tuple[tuple[Any, str, tuple[str, ...]], ...] = (
    (
        time,
        "time",
        (
            "time",
            "time_ns",
            "monotonic",
            "monotonic_ns",
            "perf_counter",
            "perf_counter_ns",
            "process_time",
            "process_time_ns",
            "thread_time",
            "thread_time_ns",
            "localtime",
            "gmtime",
            "ctime",
            "sleep",
        ),
    ),
    (
        random,
        "random",
        (
            "random",
            "uniform",
            "randint",
            "randrange",
            "choice",
            "choices",
            "shuffle",
            "sample",
            "getrandbits",
            "randbytes",
            "gauss",
            "normalvariate",
            "expovariate",
            "triangular",
            "betavariate",
            "binomialvariate",
            "gammavariate",
            "lognormvariate",
            "paretovariate",
            "vonmisesvariate",
            "weibullvariate",
            "seed",
        ),
    ),
    (uuid, "uuid", ("uuid1", "uuid4", "uuid6", "uuid7", "getnode")),
    (secrets, "secrets", ("token_bytes", "token_hex", "token_urlsafe", "choice", "randbelow", "randbits")),
    (os, "os", ("urandom", "getpid", "getenv", "cpu_count", "process_cpu_count", "getloadavg")),
    (type(os.environ), "os.environ", ("__getitem__", "__iter__")),
    (threading.Thread, "threading.Thread", ("start",)),
)
_AUDITED = (
    "socket.",
    "subprocess.Popen",
    "os.system",
    "os.fork",
    "os.exec",
    "os.posix_spawn",
    "os.listdir",
    "os.scandir",
    "_thread.start_new_thread",
    "urllib.Request",
)
_OUR_MODULES = __name__.rpartition(".")[0] + "."
# These modules do not change the state: a log line has a time, an import reads a file.
_EXEMPT = (
    "logging",
    "importlib",
    "_frozen_importlib",
    "_frozen_importlib_external",
    "linecache",
    "traceback",
    "warnings",
    # Debuggers that a `breakpoint()` starts.
    "pdb",
    "bdb",
    "IPython",
    "_pytest",
    # It copies the process to encode the state.
    "sequencer.hosting.process_copies",
)
_PURE: dict[str, Callable[[tuple[Any, ...]], bool]] = {
    "time.gmtime": lambda arguments: bool(arguments) and arguments[0] is not None,
}
"""Functions that read the clock only if they are called without an argument."""


class LeakError(BaseException):
    """A handler performed an operation that differs between replicas.

    It derives from `BaseException`, so that a handler with `except Exception` does not hide it.

    Attributes:
        name: Name of the operation.
    """

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


_running: dict[int, Callable[[], None] | None] = {}
"""Threads that run handlers, each with the callback for harmless operations; None refuses these."""
_is_installed = False
_replaced: dict[int, Any] = {}
"""Replacements, by identity of the original function."""


def watch(on_harmless: Callable[[], None] | None) -> None:
    """Refuse nondeterministic operations on this thread from now on; call `install` first.

    Args:
        on_harmless: Called for each harmless operation that earlier releases refused; None refuses it still.
    """
    _running[threading.get_ident()] = on_harmless


@contextmanager
def watching() -> Iterator[None]:
    """Refuse nondeterministic operations on this thread during a block."""
    watch(lambda: None)
    try:
        yield
    finally:
        unwatch()


def is_watched() -> bool:
    """Return whether this thread runs a handler."""
    return threading.get_ident() in _running


def unwatch() -> None:
    """Allow all operations on this thread again."""
    _running.pop(threading.get_ident(), None)


def install(modules: Iterable[ModuleType]) -> None:
    """Install the replacements in the process and in these modules; may be called repeatedly."""
    global _is_installed  # an audit hook cannot be removed, so install one at most
    if not _is_installed:
        for owner, prefix, names in _GUARDED:
            for name in names:
                _replace(owner, prefix, name)
        sys.addaudithook(_audit)
        _is_installed = True
    for module in modules:
        for name, found in list(vars(module).items()):
            replacement = _replaced.get(id(found))
            if replacement is not None and replacement.__wrapped__ is found:
                setattr(module, name, replacement)


def _replace(owner: Any, prefix: str, name: str) -> None:  # noqa: ANN401  # a module or a class
    original = getattr(owner, name, None)
    if original is None:
        return
    shown = prefix if name.startswith("__") else f"{prefix}.{name}"
    replacement = _guarded(original, shown)
    _replaced[id(original)] = replacement
    setattr(owner, name, replacement)


def _guarded(original: Callable[..., Any], shown: str) -> Callable[..., Any]:
    get_ident = threading.get_ident
    is_pure = _PURE.get(shown)

    @wraps(original)
    def guarded(*arguments: Any, **named: Any) -> Any:  # noqa: ANN401  # as the original
        if _running and get_ident() in _running and not _is_exempt(sys._getframe(1)):
            is_harmless = is_pure is not None and is_pure(arguments)
            if not is_harmless or not _is_let_through():
                raise LeakError(shown)
        return original(*arguments, **named)

    return guarded


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if not _running or threading.get_ident() not in _running:
        return
    # An import opens its file without flags.
    is_leak = arguments[2] != 0 if event == "open" else event.startswith(_AUDITED)
    if is_leak and not _is_exempt(sys._getframe(1)):
        is_zone = event == "open" and str(arguments[0]).startswith(zoneinfo.TZPATH)
        if not (is_zone and _is_let_through()):
            raise LeakError(event)


def _is_let_through() -> bool:
    """Return whether harmless operations are allowed on this thread, and report this one."""
    on_harmless = _running[threading.get_ident()]
    if on_harmless is not None:
        on_harmless()
    return on_harmless is not None


def _is_exempt(frame: FrameType | None) -> bool:
    """Return whether an exempt module performed the operation, even if a handler called that module.

    Callers of the handler do not count: a log in memory may run while a module is imported.
    """
    while frame is not None:
        module = str(frame.f_globals.get("__name__", ""))
        # Frames of this module are replacements that call each other: the original caller is further up.
        if module.startswith(_OUR_MODULES) and module != __name__:
            return False
        if module in _EXEMPT or module.partition(".")[0] in _EXEMPT:
            return True
        frame = frame.f_back
    return False
