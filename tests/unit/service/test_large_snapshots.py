"""A snapshot with tables streams to its file and back, without a fork, and with little more memory than the rows.

Each half runs in a process of its own, whose peak of memory the kernel has counted.
"""

import multiprocessing
import re
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from unittest import mock

import pytest
from sequencer.environment import Environment
from sequencer.hosting.failed_saves import FailedSaves
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, read_snapshot
from sequencer.service._saving._snapshot_writer import SnapshotWriter
from sequencer.service._saving._work_budget import WorkBudget
from sequencer.state_machine import Kernel, Table
from support.machines.tables import books

BOOKS = books(Table[int, bytes])
ROW_BYTES = 1 << 16


def peak_bytes():
    return int(re.search(r"VmHWM:\s+(\d+)", Path("/proc/self/status").read_text())[1]) << 10


def save(folder, rows):
    environment, before = Environment(), peak_bytes()
    kernel = Kernel([BOOKS], service=1, version=1)
    for key in range(rows):
        kernel.machines[0].x[key] = key.to_bytes(8) * (ROW_BYTES // 8)
    head = SnapshotHead(cluster="0" * 32, service=1, name="books", version=1, position=0)
    budget = WorkBudget(environment.clock, replica=0, replicas=1)
    with SnapshotDirectory(folder) as directory, mock.patch("os.fork", side_effect=AssertionError) as fork:
        writer = SnapshotWriter(directory, FailedSaves(environment.clock), budget, environment)
        writer.follow(kernel, newest=0, size=0)
        writer.save(kernel, head)
        writer.close()
    return kernel.attribute_facts(), fork.call_count, peak_bytes() - before


def restore(path):
    before = peak_bytes()
    kernel = Kernel.restore(read_snapshot(path).kernel, [BOOKS], service=1, version=1)
    return kernel.attribute_facts(), peak_bytes() - before


def aside(function, *arguments):
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(function, *arguments).result()


@pytest.mark.parametrize("size", [200 << 20, pytest.param(4200 << 20, marks=pytest.mark.soak)])
def test_a_snapshot_streams_in_both_directions(tmp_path, size):
    state, forks, saving_bytes = aside(save, tmp_path, size // ROW_BYTES)
    (path,) = (one for one in tmp_path.iterdir() if one.stat().st_size > size)
    restored, restoring_bytes = aside(restore, path)
    path.unlink()
    assert (restored, forks) == (state, 0)
    assert size < saving_bytes < 1.3 * size
    assert size < restoring_bytes < 1.3 * size
