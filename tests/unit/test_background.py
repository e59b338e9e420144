"""A task in the background pauses by its waits for a core; the same code anywhere else never pauses."""

import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from sequencer._system import _background
from sequencer._system._background import SLICE_BYTES, give_way, in_background, in_slices, is_in_background
from sequencer._system._platform import HAS_SHORTCUTS
from sequencer.state_machine import _guard


@pytest.fixture
def pauses(monkeypatch):
    monkeypatch.setattr(_background, "sleep", (found := []).append)
    return found


def test_only_a_task_in_the_background_pauses_and_only_behind_full_slices(pauses):
    parts = [b"a" * (2 * SLICE_BYTES + 1), b"", b"b"]

    def read():
        return b"".join(in_slices(parts))

    assert read() == in_background(read, False)() == b"".join(parts) and not pauses
    assert in_background(read)() == b"".join(parts) and len(pauses) == 2


def test_a_task_that_fails_leaves_the_background():
    with pytest.raises(ZeroDivisionError):
        in_background(lambda: is_in_background() / 0)()
    assert in_background(is_in_background)() and not is_in_background()


def test_a_conversion_may_give_way_under_the_guard():
    def convert():
        with _guard.watching():
            give_way()
            with pytest.raises(_guard.LeakError):
                time.sleep(0)

    _guard.install([])
    # The guard exempts whatever pytest calls.
    with ThreadPoolExecutor(1) as executor:
        executor.submit(in_background(convert)).result()


@pytest.mark.skipif(not HAS_SHORTCUTS, reason="only Linux reports the waits for a core")
def test_the_pause_grows_with_the_waits_for_a_core(pauses):
    def waited_s():
        return int(Path("/proc/thread-self/schedstat").read_text().split()[1]) / 1e9

    def work():
        # The longest pause is due after waits of half its length. The rival may need a while to start.
        enough_s = waited_s() + _background._PAUSE_S_MAX / 2
        while waited_s() < enough_s:
            pass
        give_way()

    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})
    try:
        with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as rival:
            try:
                in_background(work)()
            finally:
                rival.kill()
    finally:
        os.sched_setaffinity(0, cores)
    assert pauses == [_background._PAUSE_S_MAX]
