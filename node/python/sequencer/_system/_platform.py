"""What differs between Linux and other systems. Each function takes Linux's shortcut if it can, or a portable way.

`SEQUENCER_PORTABLE=1` selects the portable ways on Linux, here and in the crate `sequencer-platform`, so that tests can
run them. They need `psutil`, which is installed with the package on other systems only.
"""

import contextlib
import fcntl
import math
import os
import resource
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Final

HAS_SHORTCUTS: Final = sys.platform == "linux" and os.environ.get("SEQUENCER_PORTABLE") != "1"
MEMORY_DIRECTORY: Final = "/dev/shm" if HAS_SHORTCUTS else None  # noqa: S108  # only the parent of private directories
"""Directory whose files reach no disk; None if the system has none."""

_PAGE_BYTES: Final = resource.getpagesize()
_PR_SET_PDEATHSIG: Final = 1
_PARENT_EVERY_S: Final = 0.01
_OPEN_MAX: Final = 10_240
"""macOS reports no maximum of open files, but may refuse a higher limit than this."""


def sync(descriptor: int) -> None:
    """Make a file or a directory durable. On macOS, `os.fsync` would leave the data in the drive's cache."""
    if (full := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        fcntl.fcntl(descriptor, full)
    else:
        os.fsync(descriptor)


def proc_path(name: str) -> Path | None:
    """Return the path of a file in Linux's /proc; None on other systems."""
    return Path("/proc", name) if HAS_SHORTCUTS else None


def read_proc(name: str) -> bytes:
    """Return the content of a file in Linux's /proc; empty if the system lacks it."""
    if HAS_SHORTCUTS:
        # A file object would add system calls, and each one makes the busy thread of a replica yield the interpreter.
        with contextlib.suppress(OSError):
            descriptor = os.open(f"/proc/{name}", os.O_RDONLY)
            try:
                return b"".join(iter(lambda: os.read(descriptor, 1 << 16), b""))
            finally:
                os.close(descriptor)
    return b""


def resident_bytes(*, with_files: bool = True) -> int:
    """Return the resident memory of this process. Only Linux can leave out mapped files; 0 if it does not tell."""
    if not HAS_SHORTCUTS:
        return anonymous_bytes(os.getpid())
    pages = read_proc("self/statm").split()
    return max(0, int(pages[1]) - (0 if with_files else int(pages[2]))) * _PAGE_BYTES if pages else 0


def anonymous_bytes(pid: int) -> int:
    """Return the resident memory of a process, on Linux without files and shared memory; 0 after it has ended."""
    if HAS_SHORTCUTS:
        rows = map(bytes.split, read_proc(f"{pid}/status").splitlines())
        return next((int(row[1]) << 10 for row in rows if row[:1] == [b"RssAnon:"]), 0)
    import psutil

    try:
        return psutil.Process(pid).memory_info().rss
    except psutil.NoSuchProcess:
        return 0


def process_cpu_s(pid: int) -> float:
    """Return the CPU time of a process so far.

    Raises:
        OSError: The process does not exist.
    """
    if HAS_SHORTCUTS:
        fields = _process_fields(pid)
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    import psutil

    try:
        times = psutil.Process(pid).cpu_times()
    except psutil.NoSuchProcess as error:
        raise ProcessLookupError(str(error)) from error
    return times.user + times.system


def process_start_s(pid: int) -> float | None:
    """Return the start of a process, in seconds since the Unix epoch; None if the system does not report it.

    It is infinite for a process that has ended, and that its parent has not reaped yet.
    """
    if HAS_SHORTCUTS:
        try:
            fields, boot_s = _process_fields(pid), int(read_proc("stat").partition(b"\nbtime ")[2].split()[0])
            return math.inf if fields[0] in b"ZX" else boot_s + int(fields[19]) / os.sysconf("SC_CLK_TCK")
        except OSError, IndexError, ValueError:
            return None
    import psutil

    try:
        process = psutil.Process(pid)
        return math.inf if process.status() == psutil.STATUS_ZOMBIE else process.create_time()
    except psutil.NoSuchProcess:
        return math.inf
    except psutil.AccessDenied:
        return None


def _process_fields(pid: int) -> list[bytes]:
    # The second field is the program name in parentheses, which may itself contain parentheses.
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()


def own_cores() -> set[int]:
    """Return the numbers of the cores on which this process may run."""
    if sys.platform == "linux":  # type checkers understand only the plain comparison
        if HAS_SHORTCUTS:
            return os.sched_getaffinity(0)
    return set(range(os.cpu_count() or 1))


def host_cpu_s() -> float:
    """Return the time for which the cores of this process were not idle."""
    if HAS_SHORTCUTS:
        own = {b"cpu%d" % core for core in own_cores()}
        rows = map(bytes.split, read_proc("stat").splitlines())
        # The columns are user, nice, system, idle, iowait, irq, softirq and steal.
        ticks = sum(int(row[column]) for row in rows if row[0] in own for column in (1, 2, 3, 6, 7, 8))
        return ticks / os.sysconf("SC_CLK_TCK")
    import psutil

    times = psutil.cpu_times()
    return times.user + times.nice + times.system


def end_with_parent(parent: int) -> None:
    """End this process, which a fork has just made, as soon as its parent has ended."""
    if HAS_SHORTCUTS:
        import ctypes

        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    else:
        threading.Thread(target=_watch_parent, args=(parent,), daemon=True).start()
    if os.getppid() != parent:
        os._exit(1)


def _watch_parent(parent: int) -> None:
    while os.getppid() == parent:
        # The determinism guard may refuse `time.sleep`: this thread can get the id of one that the fork has ended.
        threading.Event().wait(_PARENT_EVERY_S)
    os._exit(1)


def raise_descriptor_limit() -> None:
    """Raise the limit of open files to the maximum. If the system refuses, the present limit stays."""
    present, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (most, max(present, _OPEN_MAX)):
        with contextlib.suppress(ValueError, OSError):
            return resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, most))
    return None


@contextlib.contextmanager
def short_path(path: Path) -> Iterator[str]:
    """Return a short path of a Unix socket, which is valid in the body. Kernels accept only about 100 bytes."""
    if sys.platform == "linux":  # as above
        if HAS_SHORTCUTS:
            directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
            try:
                yield f"/proc/self/fd/{directory}/{path.name}"
            finally:
                os.close(directory)
            return
    import tempfile

    # On macOS, the user's own temporary directory has a long path.
    with tempfile.TemporaryDirectory(dir="/tmp") as links:
        Path(links, "to").symlink_to(path.parent.absolute())
        yield f"{links}/to/{path.name}"
