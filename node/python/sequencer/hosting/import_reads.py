"""The files and environment variables that the project's own modules read while they are imported.

A handler may read neither, so these are all that decides its results besides code. A read belongs to the module whose
import has caused it, also if a library makes it.

| read | counts |
| --- | --- |
| a file | by its name without the folder, and its content; not if it belongs to Python, a package or the system |
| a variable that own code names in `os.environ` or `os.getenv` | by its name and its value |
| a variable that a library reads, or a loop over all of them | likewise, if the module's source names it |

Others differ between the hosts of one build, such as `HOME` and `HOSTNAME`.

Invariant: only digests of contents and values are kept.
"""

import contextlib
import hashlib
import os
import re
import sys
import zoneinfo
from collections.abc import Iterable, Iterator, Set
from pathlib import Path
from types import FrameType
from typing import Any, Final, NamedTuple

from sequencer._own_files import is_own

_SYSTEM: Final = ("/dev/", "/proc/", "/sys/", "/etc/ssl/", "/etc/pki/", "/usr/lib/ssl/", *zoneinfo.TZPATH)
_MAPPINGS: Final = frozenset({"os", "collections.abc", "_collections_abc", "sequencer.state_machine._guard"})
"""Modules that only pass a variable's name on."""


class Read(NamedTuple):
    """Something that a module has read: a `file` or a `variable`."""

    kind: str
    name: str
    digest: str


_reads: dict[str, set[Read]] = {}
"""By the name of the module."""


def reads_of(modules: Iterable[str]) -> list[Read]:
    """Return all that these modules have read within `recording`, sorted."""
    return sorted({one for name in modules for one in _reads.get(name, ())})


class _Recorder:
    """Attributes reads to modules.

    Args:
        packages: Top-level names that are own code even if they are installed.
    """

    active: _Recorder | None = None
    is_hooked = False

    def __init__(self, packages: Set[str]) -> None:
        self._packages = packages
        self._looping: set[str] = set()
        """Modules that have listed all variables."""

    def on_open(self, path: object, flags: int, frame: FrameType) -> None:
        if isinstance(path, int) or flags & os.O_ACCMODE != os.O_RDONLY or not (own := self._callers(frame)):
            return
        file = Path(os.fsdecode(path)).absolute()  # type: ignore[arg-type]  # `open` has accepted it
        if (is_own(file) or not self._packages.isdisjoint(file.parts)) and not str(file).startswith(_SYSTEM):
            with contextlib.suppress(OSError, ValueError):
                if file.is_file():
                    with file.open("rb") as content:
                        _note(own, "file", file.name, hashlib.file_digest(content, "blake2b").hexdigest())

    def on_listing(self, frame: FrameType) -> None:
        if own := self._callers(_asking(frame)):
            self._looping.add(own[-1].f_globals["__name__"])

    def on_variable(self, name: str, value: str, frame: FrameType) -> None:
        if not (own := self._callers(asking := _asking(frame))):
            return
        is_asked = asking is own[0] and own[-1].f_globals["__name__"] not in self._looping
        if is_asked or any(_names(file, name) for file in {one.f_code.co_filename for one in own}):
            _note(own, "variable", name, hashlib.blake2b(os.fsencode(value)).hexdigest())

    def _callers(self, frame: FrameType | None) -> list[FrameType]:
        """Return the frames of own code up to the module that is being imported; none if the read is not its own."""
        own = []
        while frame is not None:
            name, file = str(frame.f_globals.get("__name__")), frame.f_code.co_filename
            package = name.partition(".")[0]
            if package == "sequencer" or file == "<frozen importlib._bootstrap>":
                return []
            is_mine = not file.startswith("<") and (package in self._packages or is_own(Path(file)))
            own += [frame] * is_mine
            if frame.f_code.co_name == "<module>" and not file.startswith("<"):
                return own if is_mine else []
            frame = frame.f_back
        return []


def _asking(frame: FrameType | None) -> FrameType | None:
    while frame is not None and frame.f_globals.get("__name__") in _MAPPINGS:
        frame = frame.f_back
    return frame


def _note(own: list[FrameType], kind: str, name: str, digest: str) -> None:
    _reads.setdefault(own[-1].f_globals["__name__"], set()).add(Read(kind, name, digest[:32]))


def _names(file: str, variable: str) -> bool:
    """Return whether a source file has the name of a variable, a prefix such as `SHOP_`, or a field for it."""
    try:
        source = Path(file).read_text(errors="replace")
    except OSError:
        return False
    prefixes = tuple(one.upper() for one in re.findall(r"""["'](\w+_)["']""", source))
    fields = re.findall(r"^[ \t]+(\w+): ", source, re.MULTILINE) if "Settings" in source else []
    return (
        variable in re.findall(r"\w+", source) or variable.startswith(prefixes) or variable.lower() in fields
    )


class _WatchedEnviron(os._Environ):  # type: ignore[type-arg]  # not generic at run time
    def __getitem__(self, name: str) -> str:
        value: str = super().__getitem__(name)
        if _Recorder.active is not None:
            _Recorder.active.on_variable(name, value, sys._getframe(1))
        return value

    def __iter__(self) -> Iterator[str]:
        if _Recorder.active is not None:
            _Recorder.active.on_listing(sys._getframe(1))
        return super().__iter__()


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "open" and _Recorder.active is not None:
        _Recorder.active.on_open(arguments[0], arguments[2], sys._getframe(1))


@contextlib.contextmanager
def recording(entrypoints: Iterable[str]) -> Iterator[None]:
    """Record the reads of the modules that are imported within a block, which loads these `module:Class`."""
    if not _Recorder.is_hooked:
        # An audit hook cannot be removed.
        sys.addaudithook(_audit)
        _Recorder.is_hooked = True
    plain = type(os.environ)
    _Recorder.active = _Recorder({re.split(r"[.:]", one)[0] for one in entrypoints} - {"sequencer"})
    os.environ.__class__ = _WatchedEnviron
    try:
        yield
    finally:
        os.environ.__class__, _Recorder.active = plain, None
