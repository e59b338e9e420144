"""Counters of a node: the layout of their file, and whether the process that wrote them still runs.

Input: handwritten files in the documented layout, and processes started by the tests.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest
from sequencer.counters import Counters, CountersError, decode_counters, is_counting, read_counters
from support.expected import expect_error
from support.fakes.node import encode_counters


def test_names_and_values_are_read_in_order(tmp_path: Path) -> None:
    values = {"turns": 3, 48 * "n": 2**64 - 1, "nothing": 0}
    (tmp_path / "counters").write_bytes(encode_counters(values, pid=7, start_ns=8))
    counters = read_counters(tmp_path)
    assert counters == Counters(pid=7, start_ns=8, values=values)
    assert list(counters.values) == list(values)


def test_a_file_without_counters_is_fine() -> None:
    assert decode_counters(encode_counters({})).values == {}


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(b"", id="empty"),
        pytest.param(b"SEQCNTR1", id="only the magic"),
        pytest.param(b"X" + encode_counters({"turns": 1})[1:], id="other magic"),
        pytest.param(encode_counters({"turns": 1}, version=2), id="version"),
        pytest.param(encode_counters({"turns": 1})[:-1], id="cut"),
    ],
)
def test_other_content_is_refused_with_the_path(data: bytes, tmp_path: Path) -> None:
    (tmp_path / "counters").write_bytes(data)
    with expect_error(CountersError, numbers=True) as caught:
        read_counters(tmp_path)
    assert caught.value.path == tmp_path / "counters"


def test_a_directory_without_the_file_is_refused(tmp_path: Path) -> None:
    with expect_error(CountersError):
        read_counters(tmp_path)


def test_the_living_and_the_dead_are_told_apart() -> None:
    now_ns = time.time_ns()
    assert is_counting(Counters(pid=os.getpid(), start_ns=now_ns, values={}))
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as child:
        assert is_counting(Counters(pid=child.pid, start_ns=time.time_ns() + 10**9, values={}))
        # These counters started before the child process, so another process with the same id wrote them.
        assert not is_counting(Counters(pid=child.pid, start_ns=now_ns - 3600 * 10**9, values={}))
        child.kill()
        child.wait()
        assert not is_counting(Counters(pid=child.pid, start_ns=time.time_ns(), values={}))
