"""Copies of the process, in which a replica or a gateway encodes its state while it continues.

Encoding a large state takes seconds, and the replica would answer nobody meanwhile. So it forks: the copy shares the
memory of that moment, computes the digest or writes the snapshot, sends the outcome through a pipe, and ends.

1. A copy closes all descriptors except its pipe. Otherwise it would keep connections, and the lock of the state
   directory, after the end of the replica.
2. It has a low priority, and ends with the replica.
3. It runs only the code that encodes and writes. Threads do not exist in it, so it must not wait for one.
4. Only one digest is computed at a time. While there is a copy, the digests of regular progress are omitted. So no
   later progress overtakes the digest of a marker, which the log would then refuse.

A state that is encoded within a few milliseconds is not worth a copy. That holds only until the process has grown:
the state may then take any time. Tables do not count, because their clones cost nothing.

This module uses the operating system directly. No copy is made in an environment without `forks`.
"""

import contextlib
import fcntl
import gc
import logging
import os
import re
import signal
import time
import traceback
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, Literal

import msgspec

from sequencer._system import _platform
from sequencer.errors import StorageError
from sequencer.state_machine import MisuseError

_LOG = logging.getLogger(__name__)
_WORTH_IT_S: Final = 0.005
"""CPU time for encoding the state from which on copies are made."""
_GROWTH_BYTES: Final = 2 << 20
"""Growth of the process after which the last CPU time says nothing. So much state takes about as long to encode."""
_LONGEST_S: Final = 3600.0
"""A copy that needs longer is ended."""
NICENESS: Final = 10
"""Added to the niceness of a copy. More would shorten no wait, and could starve the copy."""
_FIRST_PLAIN: Final = 3
"""Descriptors below this one are standard input, output and error."""


class CopyOutcome(msgspec.Struct, kw_only=True):
    """What a copy has done with the state at a position.

    Attributes:
        is_final: Whether the copy has ended. A digest is also sent before its snapshot is written.
        digest: Digest of the state; None if it was not computed.
        bytes: Size of the snapshot that was written; 0 for none.
        refused: Reason why the state cannot be saved; empty if it can.
        unwritable: Reason why the snapshot cannot be written; empty if it can.
        error: Any other reason why a part is missing; empty if nothing is.
        cpu_s: CPU time for encoding.
        memory_share: Most memory that the copy has not shared with its process, as a share of that one's; 0 if unknown.
        result: What other work has found, as JSON; empty for none.
    """

    position: int
    is_final: bool = True
    digest: int | None = None
    bytes: int = 0
    refused: str = ""
    unwritable: str = ""
    error: str = ""
    cpu_s: float = 0.0
    memory_share: float = 0.0
    result: str = ""

    @property
    def failure(self) -> str:
        """Reason why the work has failed, in one line; empty if it has not."""
        return self.refused or self.unwritable or self.error.strip().rpartition("\n")[2]


class _Copy:
    """Running copy of the process."""

    def __init__(self, process: int, reader: int, position: int) -> None:
        self.process = process
        self.reader = reader
        self.position = position
        self.received = bytearray()
        self.is_done = False
        self.began_s = time.monotonic()
        self.resident_bytes = _platform.resident_bytes()

    def read(self) -> bool:
        """Read what the copy has sent; return whether it has ended."""
        while True:
            try:
                part = os.read(self.reader, 65536)
            except BlockingIOError:
                return False
            if not part:
                return True
            self.received += part

    def take(self) -> list[CopyOutcome]:
        """Return the outcomes that were received since the last call."""
        *lines, rest = self.received.split(b"\n")
        self.received = rest
        outcomes = [msgspec.json.decode(line, type=CopyOutcome) for line in lines]
        self.is_done = self.is_done or any(outcome.is_final for outcome in outcomes)
        return outcomes

    def end(self) -> list[CopyOutcome]:
        """Clean up after a copy that has ended; return an outcome if it has not sent its last one."""
        os.close(self.reader)
        _, status = os.waitpid(self.process, 0)
        if self.is_done:
            return []
        code = os.waitstatus_to_exitcode(status)
        why = f"signal {-code}" if code < 0 else f"exit code {code}"
        error = f"the process that encodes the state ended early: {why}"
        return [CopyOutcome(position=self.position, error=error)]


class ProcessCopies:
    """Copies of this process. `wants`, `begin` and `end` are called by the engine.

    Args:
        wants: Says whether to compute the regular digest that begins a period of so many seconds.

    Attributes:
        is_quick: Says whether the state is known to be encoded at once, however large the process is.
    """

    def __init__(self, wants: Callable[[int], bool] = lambda _: True) -> None:
        self.wants = wants
        self.is_quick: Callable[[], bool] = lambda: False
        self._running: list[_Copy] = []
        self._writer: int | None = None
        """The pipe, in a copy."""
        self._position = self._forked_bytes = 0
        self._began_s = 0.0
        self._quick_bytes: int | None = None
        """Size of the process with the last state that was encoded; None unless that was quick."""

    @property
    def is_worth_it(self) -> bool:
        """Whether encoding the state takes long, or its duration is unknown."""
        may_be_slow = (
            self._quick_bytes is None or _platform.resident_bytes() - self._quick_bytes >= _GROWTH_BYTES
        )
        return may_be_slow and not self.is_quick()

    def begin(self, position: int) -> Literal["here", "original", "copy", "omitted"]:
        """Copy the process if its state should be encoded in a copy; return where the caller is."""
        if self._running:
            return "omitted"
        if self.is_worth_it and (copied := self._fork(position)) is not None:
            return copied
        self._position, self._began_s = position, time.thread_time()
        return "here"

    def end(self, digest: int | None) -> None:
        """Take the digest that was computed after `begin`; in a copy, send it and end the process."""
        cpu_s = time.thread_time() - self._began_s
        if self._writer is None:
            self.note(cpu_s)
        else:
            # After a failure, the replica encodes the next state itself, and gets the error.
            self._finish(
                CopyOutcome(position=self._position, digest=digest, cpu_s=0.0 if digest is None else cpu_s)
            )

    def note(self, cpu_s: float, resident_bytes: int | None = None) -> None:
        """Note the CPU time for encoding the state, and the size of the process then; by default its size now."""
        self._quick_bytes = None if cpu_s >= _WORTH_IT_S else resident_bytes or _platform.resident_bytes()

    @contextlib.contextmanager
    def measuring(self) -> Iterator[None]:
        """Note the CPU time of the body, which encodes the state in this process."""
        began_s = time.thread_time()
        yield
        self.note(time.thread_time() - began_s)

    def run(self, position: int, work: Callable[[CopyOutcome], object]) -> bool:
        """Run `work` in a copy, where it completes the outcome; return False if no copy can be made."""
        where = self._fork(position)
        if where == "copy":
            outcome = CopyOutcome(position=position)
            try:
                work(outcome)
            except MisuseError as error:
                outcome.refused = str(error)
            except StorageError as error:
                outcome.unwritable = str(error)
            except BaseException:  # noqa: BLE001  # the process ends here, whatever it was
                outcome.error = traceback.format_exc()
            outcome.cpu_s = time.thread_time() - self._began_s
            self._finish(outcome)
        return where is not None

    def tell(self, outcome: CopyOutcome) -> None:
        """In a copy, send an outcome."""
        assert self._writer is not None  # noqa: S101  # only a copy gets here
        data = memoryview(msgspec.json.encode(outcome) + b"\n")
        while data:
            data = data[os.write(self._writer, data) :]

    def turn(self) -> list[CopyOutcome]:
        """Return the outcomes that copies have sent since the last call."""
        outcomes: list[CopyOutcome] = []
        for copy in list(self._running):
            has_ended = copy.read()
            found = copy.take()
            if has_ended:
                self._running.remove(copy)
                found += copy.end()
            elif time.monotonic() - copy.began_s > _LONGEST_S:
                os.kill(copy.process, signal.SIGKILL)
            for outcome in found:
                if outcome.is_final and not outcome.error:
                    self.note(outcome.cpu_s, copy.resident_bytes)
            outcomes += found
        return outcomes

    @property
    def is_running(self) -> bool:
        """Whether any copy is running."""
        return bool(self._running)

    def works_up_to(self, position: int) -> bool:
        """Return whether a copy of the state at this position, or at an earlier one, is still running."""
        return any(copy.position <= position for copy in self._running)

    def kill(self) -> None:
        """End all copies; `wait` returns their outcomes."""
        for copy in self._running:
            os.kill(copy.process, signal.SIGKILL)

    def wait(self) -> list[CopyOutcome]:
        """Wait until all copies have ended, and return their outcomes."""
        for copy in self._running:
            os.set_blocking(copy.reader, True)
        return self.turn()

    def _fork(self, position: int) -> Literal["original", "copy"] | None:
        """Copy the process; return None if the host refuses."""
        replica = os.getpid()
        reader, writer = os.pipe()
        try:
            with warnings.catch_warnings():
                # Python warns of threads, which a copy does not need.
                warnings.simplefilter("ignore", DeprecationWarning)
                process = os.fork()
        except OSError as error:
            _LOG.warning("the process cannot be copied", extra={"facts": {"why": error.strerror}})
            os.close(reader)
            os.close(writer)
            return None
        if process > 0:
            os.close(writer)
            os.set_blocking(reader, False)
            self._running.append(_Copy(process, reader, position))
            return "original"
        try:
            self._writer = prepare_copy(writer, replica)
            gc.disable()
            os.nice(NICENESS)
        except BaseException:  # noqa: BLE001  # a copy must not continue as a replica
            os._exit(1)
        self._position, self._began_s, self._forked_bytes = (
            position,
            time.thread_time(),
            _platform.resident_bytes(),
        )
        return "copy"

    def _finish(self, outcome: CopyOutcome) -> None:
        """Send the last outcome of a copy, and end it."""
        try:
            outcome.memory_share = _unshared_bytes() / max(1, self._forked_bytes)
            self.tell(outcome)
            os._exit(0)
        finally:
            os._exit(1)


def _unshared_bytes() -> int:
    """Return the pages that only this copy has, and what it has freed since its peak; 0 if that is unknown."""
    try:
        text = _platform.read_proc("self/smaps_rollup") + _platform.read_proc("self/status")
        kib = {name: int(size) for name, size in re.findall(rb"^(\w+):\s+(\d+) kB", text, re.MULTILINE)}
        return (kib[b"Private_Dirty"] + kib[b"VmHWM"] - kib[b"VmRSS"]) << 10
    except KeyError:
        return 0


def prepare_copy(writer: int, replica: int) -> int:
    """Separate a copy from its replica; return the new descriptor of the pipe."""
    _platform.end_with_parent(replica)
    # A signal to the whole group, such as Ctrl-C, must not end a copy whose snapshot the replica waits for.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    writer = fcntl.fcntl(writer, fcntl.F_DUPFD_CLOEXEC, _FIRST_PLAIN)
    nothing = os.open(os.devnull, os.O_RDWR)
    for standard in range(_FIRST_PLAIN):
        os.dup2(nothing, standard)
    for number in [int(path.name) for path in Path("/dev/fd").iterdir()]:
        if number >= _FIRST_PLAIN and number != writer:
            # The descriptor with which the folder was read is closed already.
            with contextlib.suppress(OSError):
                os.close(number)
    return writer
