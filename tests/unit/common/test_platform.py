"""`_platform` on this host, with Linux's shortcuts and the portable way. Processes and sockets are real."""

import ast
import fcntl
import math
import os
import re
import resource
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from sequencer._system import _platform

PACKAGE = Path(_platform.__file__).parent
ORPHAN = """
import os, signal
from sequencer.hosting.process_copies import prepare_copy
parent = os.getpid()
if os.fork() == 0:
    os.write(prepare_copy(1, parent), b"%d\\n" % os.getpid())
signal.alarm(120)
signal.pause()
"""


@pytest.fixture(params=["shortcuts", "portable"])
def way(request, monkeypatch):
    monkeypatch.setattr(_platform, "HAS_SHORTCUTS", request.param == "shortcuts")
    monkeypatch.setenv("SEQUENCER_PORTABLE", str(int(request.param == "portable")))


def test_figures_of_a_process_from_its_start_to_its_end(way):
    program = "import time\ndata = b'x' * (64 << 20)\nwhile time.process_time() < 0.2: pass\nprint(flush=True); input()"
    host_s, before_s = _platform.host_cpu_s(), time.time()
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as child:
        child.stdout.readline()
        # The time of the boot is known only to the second.
        assert before_s - 2 < _platform.process_start_s(child.pid) < time.time() + 1
        assert 64 << 20 < _platform.anonymous_bytes(child.pid) < 128 << 20
        cpu_s = _platform.process_cpu_s(child.pid)
        assert _platform.host_cpu_s() > host_s
        child.kill()
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert _platform.process_start_s(child.pid) == math.inf
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert 0.15 < cpu_s <= after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime + 0.02
    assert _platform.anonymous_bytes(child.pid) == 0
    with pytest.raises((FileNotFoundError, ProcessLookupError)):
        _platform.process_cpu_s(child.pid)


def test_a_copy_ends_with_its_parent(way):
    with subprocess.Popen([sys.executable, "-c", ORPHAN], stdout=subprocess.PIPE) as parent:
        assert parent.stdout.readline()
        parent.kill()
        # The copy holds the other end of the pipe.
        assert parent.communicate(timeout=60)[0] == b""


def test_a_socket_works_at_a_path_that_is_too_long_for_the_kernel(way, tmp_path):
    path = tmp_path / ("long" * 30) / "socket"
    path.parent.mkdir()
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        with _platform.short_path(path) as name:
            server.bind(name)
        server.listen()
        with _platform.short_path(path) as name:
            client.connect(name)
    assert path.is_socket()


def test_a_sync_flushes_the_cache_of_the_drive_or_fails(monkeypatch, tmp_path):
    # Linux does not know this command of macOS, like a file system that cannot flush.
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    with (tmp_path / "file").open("wb") as file, pytest.raises(OSError, match="Invalid argument"):
        _platform.sync(file.fileno())


def test_no_other_module_names_the_files_of_linux_or_a_weak_sync():
    found = [
        f"{path.relative_to(PACKAGE)}, line {node.lineno}"
        for path in PACKAGE.rglob("*.py")
        if path.name != "_platform.py"
        and re.search("/proc|/dev/shm|f(data)?sync", text := path.read_text("utf-8"))
        for node in ast.walk(ast.parse(text))
        if (isinstance(node, ast.Constant) and re.match("/proc|/dev/shm", str(node.value)))
        or getattr(node, "attr", getattr(node, "name", "")) in ("fsync", "fdatasync")
    ]
    assert not found
