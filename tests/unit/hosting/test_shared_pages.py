"""Behind a fork, a process takes its memory back, so that its writes do not fault."""

import mmap
import os
import resource
import warnings
from pathlib import Path

import pytest
from sequencer.hosting.shared_pages import take_back_pages

PAGES = 4000
LINUX = tuple(map(int, os.uname().release.split(".")[:2]))


def resident_pages():
    return int(Path("/proc/self/statm").read_text().split()[1])


def faults_of_writing(memory):
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_minflt
    for page in range(PAGES):
        memory[page * mmap.PAGESIZE] += 1
    return resource.getrusage(resource.RUSAGE_THREAD).ru_minflt - before


def fork():
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        if (copy := os.fork()) == 0:
            os._exit(0)
    os.waitpid(copy, 0)


@pytest.mark.skipif(LINUX < (5, 14), reason="older kernels keep the faults")
def test_writes_do_not_fault_and_untouched_memory_stays_free():
    with mmap.mmap(-1, 10 * PAGES * mmap.PAGESIZE, flags=mmap.MAP_PRIVATE) as memory:
        memory.madvise(mmap.MADV_NOHUGEPAGE)
        faults_of_writing(memory)
        fork()
        assert faults_of_writing(memory) >= PAGES
        fork()
        before = resident_pages()
        take_back_pages()
        assert resident_pages() < before + PAGES
        assert faults_of_writing(memory) < PAGES / 10
        assert memory[: PAGES * mmap.PAGESIZE : mmap.PAGESIZE] == bytes([3]) * PAGES
