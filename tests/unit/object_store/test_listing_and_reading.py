"""Listings from a name on, deletion in batches, and reading ahead; in a directory and in memory.

`tests/process/backup/test_store_faults.py` checks the same listings with a real S3 server.
"""

import threading

import pytest
from sequencer.errors import StorageError, UnavailableError
from sequencer.object_store import ObjectStore, _directory
from support.fakes.memory_store import MemoryStore
from support.logs.stored import check_listings


def test_a_directory_that_is_larger_than_its_memory_lists_by_name(tmp_path, monkeypatch):
    monkeypatch.setattr(_directory, "_SORTED_MAX", 2)
    check_listings(ObjectStore(str(tmp_path)))


def test_the_store_in_memory_lists_like_the_real_ones():
    memory = MemoryStore()
    memory.page_names = 2
    check_listings(memory.open())


def test_one_request_deletes_a_thousand_objects():
    store = (memory := MemoryStore()).open()
    names = [f"a/{number}" for number in range(1001)]
    for name in names:
        store.create(name, b"")
    store.delete(names)
    assert (memory.objects, memory.counts["delete"]) == ({}, 2)


def test_eight_reads_run_at_once_and_their_results_keep_their_order(tmp_path):
    together = threading.Barrier(8, timeout=30)

    def read(number):
        together.wait()
        return number

    assert list(ObjectStore(str(tmp_path)).read_ahead(range(64), read)) == list(range(64))


@pytest.mark.parametrize(("size", "ahead"), [(1, 32), (8 << 20, 8), (1 << 30, 1)])
def test_reading_ahead_is_bounded_in_number_and_in_bytes(size, ahead):
    begun = []
    next(MemoryStore().open().read_ahead(range(1000), begun.append, lambda _: size))
    assert len(begun) == ahead


def test_errors_come_after_the_results_before_them():
    def items():
        yield from range(3)
        raise UnavailableError("The listing failed.", retry_after_s=1)

    def read(number):
        if number == failing:
            raise StorageError("It is gone.")
        return number

    for failing, error in ((2, StorageError), (3, UnavailableError)):
        results = MemoryStore().open().read_ahead(items(), read)
        assert [next(results) for _ in range(failing)] == list(range(failing))
        with pytest.raises(error):
            next(results)
