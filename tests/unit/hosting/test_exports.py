"""Exports come back from the log and from stores only if they are whole. The stores are real directories."""

import threading

import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import LOG_EXPORT_BYTES_MAX, Exported, ExportPart, ExportPlace
from sequencer.backup import hash_of
from sequencer.errors import ConfigError, CorruptionError, SequencerError, StorageError
from sequencer.hosting.exports import SMALL_BYTES_MAX, ExportReader, ExportStores, place_for
from sequencer.object_store import ObjectStore
from support.environment import ManualClock, immediate, outage
from support.fakes.memory_store import MemoryStore

DATA = b"the whole state"


def exported(place, request=8):
    facts = {"size": len(DATA), "hash": hash_of([DATA]), "place": place}
    return Exported(request=request, replica=1, epoch=1, position=8, k=0, **facts)


def assemble(*parts):
    records = [ExportPart(request=8, replica=1, hash=0, offset=offset, data=data) for offset, data in parts]
    (found,) = ExportReader().read((0, 0, one) for one in [*records, exported(ExportPlace.LOG)])
    return found.load()


def save(stores, directory, record, *, is_lasting=True):
    return stores.save(directory / "export", record, is_lasting=is_lasting)


@pytest.fixture
def stores(tmp_path):
    (tmp_path / "export").write_bytes(DATA)
    for name in "ab":
        (tmp_path / name).mkdir()
    places = [ObjectStore(str(tmp_path / name)) for name in "ab"]
    return ExportStores(places, cluster="c", service=9, environment=immediate(ManualClock()))


def test_the_first_part_of_a_second_sender_replaces_the_parts_before():
    assert assemble((0, b"given"), (5, b" up"), (0, DATA[:4]), (4, DATA[4:])) == DATA


@pytest.mark.parametrize("parts", [[], [(4, DATA[4:])], [(0, DATA[:4])], [(0, DATA.upper())]])
def test_missing_or_changed_parts_are_refused(parts):
    with pytest.raises(CorruptionError) as raised:
        assemble(*parts)
    assert problem_of(raised.value).code == "backup_damaged"


def test_the_place_follows_from_the_size():
    assert place_for(SMALL_BYTES_MAX, has_stores=True) is ExportPlace.LOG
    assert place_for(SMALL_BYTES_MAX + 1, has_stores=True) is ExportPlace.STORE
    assert place_for(LOG_EXPORT_BYTES_MAX, has_stores=False) is ExportPlace.LOG
    with pytest.raises(ConfigError, match="--store"):
        place_for(LOG_EXPORT_BYTES_MAX + 1, has_stores=False)


def test_one_store_that_works_is_enough(stores, tmp_path):
    record = exported(ExportPlace.STORE)
    with outage(tmp_path / "a"):
        with outage(tmp_path / "b"):
            assert isinstance(save(stores, tmp_path, record).error, SequencerError)
        assert save(stores, tmp_path, record).is_stored
    assert stores.load(record) == DATA


def test_a_damaged_copy_is_never_returned(stores, tmp_path):
    record = exported(ExportPlace.STORE)
    save(stores, tmp_path, record)
    next((tmp_path / "a").rglob("*.data")).write_bytes(DATA.upper())
    assert stores.load(record) == DATA
    next((tmp_path / "b").rglob("*.data")).write_bytes(DATA.upper())
    with pytest.raises(CorruptionError):
        stores.load(record)


@pytest.mark.parametrize(("limit", "downloads"), [(len(DATA), 0), (len(DATA) - 1, 1)])
def test_a_small_export_is_read_whole_and_a_cut_copy_is_skipped(
    stores, tmp_path, monkeypatch, limit, downloads
):
    record, download, names = exported(ExportPlace.STORE), ObjectStore.download, []
    monkeypatch.setattr("sequencer.hosting.exports._WHOLE_BYTES_MAX", limit)
    save(stores, tmp_path, record)
    monkeypatch.setattr(ObjectStore, "download", lambda *given: names.append(given[1]) or download(*given))
    assert (stores.load(record), len(names)) == (DATA, downloads)
    next((tmp_path / "a").rglob("*.data")).write_bytes(DATA[:-1])
    assert stores.load(record) == DATA
    next((tmp_path / "b").rglob("*.data")).unlink()
    with pytest.raises(StorageError) as raised:
        stores.load(record)
    assert problem_of(raised.value).code == "store_needed"


def test_rehearsals_replace_each_other_and_never_the_export_of_a_switch(stores, tmp_path):
    records = [exported(ExportPlace.STORE, request) for request in range(8, 80, 8)]
    for record in records:
        save(stores, tmp_path, record, is_lasting=record is records[0])
    assert len(list((tmp_path / "a").rglob("*.data"))) == 4
    assert stores.load(records[0]) == stores.load(records[-1]) == DATA


def two_stores(tmp_path):
    """Return exports in two stores with real threads; the first store answers only once the event is set."""
    (tmp_path / "export").write_bytes(DATA)
    slow, quick, answers = MemoryStore(), MemoryStore(), threading.Event()
    slow.before_request = lambda *_: answers.wait(60)
    return ExportStores([slow.open("s3://slow"), quick.open()], cluster="c", service=9), slow, answers


def test_a_slow_store_delays_nobody_and_still_gets_its_copy(tmp_path):
    (stores, slow, answers), record = two_stores(tmp_path), exported(ExportPlace.STORE)
    upload, is_over = save(stores, tmp_path, record), threading.Event()
    upload.when_over(is_over.set)
    assert stores.load(record) == DATA
    assert not slow.objects and not is_over.is_set()
    answers.set()
    assert is_over.wait(60)
    assert [data for data, _ in slow.objects.values()] == [DATA]


def test_rehearsals_do_not_pile_up_in_front_of_a_store_that_hangs(tmp_path):
    stores, slow, answers = two_stores(tmp_path)
    for request in range(8, 80, 8):
        upload = save(stores, tmp_path, exported(ExportPlace.STORE, request), is_lasting=False)
        while not upload.is_stored:
            upload.wait(60)
    assert slow.counts.total() == 1
    answers.set()
