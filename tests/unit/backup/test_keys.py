"""Encrypted stores refuse other writers, and a change of the key loses nothing, wherever it is interrupted.

The store is simulated: it fails, loses answers, and damages objects on their way. The content is that of a real backup.
"""

import random
from contextlib import suppress
from itertools import count

import pytest
from sequencer._problems import problem_of
from sequencer.backup import LogPoint, StoredCluster, summarize, write_time
from sequencer.backup._encryption import encrypt_store
from sequencer.backup._keys import needed_keys
from sequencer.errors import ConfigError, StorageError, UnavailableError
from sequencer.object_store import LEASE_S, Sealing
from sequencer.object_store._sealing import PART_BYTES
from support.fakes.faulty_store import FaultyStore
from support.logs.aged import AgedArchive
from support.logs.stored import OLD

ONE, TWO, THREE = (bytes([number]) * 32 for number in (1, 2, 3))


class KilledError(Exception):
    """The command ends here."""


def id_of(key):
    return Sealing([key]).ids[0]


def opened(memory, *keys):
    return memory.open(sealing=Sealing(keys))


def live(aged, *keys):
    aged.store = aged.archive.store = aged.states.store = opened(aged.memory, *keys)
    for _ in range(2):
        aged.store_part()
        aged.store_state()
        aged.store_snapshot("bank")
    aged.store_part()


@pytest.fixture
def aged(tmp_path):
    aged = AgedArchive(tmp_path, FaultyStore())
    aged.register("bank")
    return aged


def contents(store):
    return {one.name: store.read(one.name) for one in store.scan("clusters")}


def keys_of(store):
    return {one.key: one.is_present for one in needed_keys(store, OLD, lambda *_: None)}


def test_a_store_refuses_plain_writers_once_a_writer_has_had_a_key(aged, tmp_path):
    plain = opened(aged.memory)
    plain.create("clusters/a/before", b"text")
    live(aged, ONE)
    aged.clock.sleep(LEASE_S)
    before = dict(aged.memory.objects)
    for store in (plain, opened(aged.memory)):
        for write in (store.create, store.replace):
            with pytest.raises(ConfigError) as raised:
                write("clusters/a/secret", b"text")
            assert problem_of(raised.value).code == "wrong_store_key" and id_of(ONE) in str(raised.value)
            assert [one.words for one in problem_of(raised.value).steps] == ["backup encrypt --off"]
        with pytest.raises(ConfigError) as raised:
            store.upload("clusters/a/secret", tmp_path / "snapshot")
        assert [one.words for one in problem_of(raised.value).steps] == ["backup encrypt --off"]
    assert aged.memory.objects == before


@pytest.mark.parametrize("seed", range(60))
def test_a_change_of_the_key_loses_nothing(aged, seed):
    dice, memory = random.Random(seed), aged.memory  # noqa: S311  # a test must be repeatable
    memory.dice.seed(seed)
    for keys in ((), (ONE,), (TWO, ONE)):
        live(aged, *keys)
    memory.forbids_deletion = seed % 5 == 0
    wanted, is_off = contents(aged.store), seed % 3 == 0

    def command():
        store = opened(memory, THREE, TWO, ONE)
        return encrypt_store(store.only_decrypting() if is_off else store)

    def harm(kind, names):
        if kind == "put" and names[0].startswith(("clusters", "encrypting")) and dice.random() < 0.3:
            memory.damage(names[0])
            if dice.random() < 0.3:
                raise KilledError
        if dice.random() < 0.03:
            raise KilledError

    memory.after_change, memory.failing, memory.unanswered = harm, 0.005, 0.02
    for _ in range(dice.randint(1, 6)):
        with suppress(KilledError, StorageError, UnavailableError):
            command()
    memory.after_change = lambda *_: None
    memory.heal()
    result = command()
    assert (result.left, set(result.unneeded)) == ({}, set(map(id_of, (ONE, TWO, THREE)[: 2 + is_off])))
    store = opened(memory, *(() if is_off else (THREE,)))
    assert contents(store) == wanted
    assert keys_of(store) == ({} if is_off else {id_of(THREE): True})
    assert memory.forbids_deletion or not store.list("encrypting")
    assert command().rewritten == 0
    store.create("clusters/a/later", b"text")


@pytest.mark.parametrize("is_noted", [True, False])
@pytest.mark.parametrize("write_s", [0, 3 * LEASE_S])
@pytest.mark.parametrize("request_number", range(0, 24, 2))
def test_no_write_with_an_old_key_succeeds_and_stays_behind(aged, request_number, write_s, is_noted):
    live(aged, ONE)
    memory, numbers, written = aged.memory, count(), []
    writer = aged.store if is_noted else opened(memory, ONE)
    if not is_noted:
        aged.forget_keys()

    def command():
        encrypt_store(opened(memory, TWO, ONE))

    def write():
        with suppress(ConfigError):
            written.append(writer.create("clusters/0/late", b"text"))

    def interrupt(kind, name):
        if (kind, name) == ("put", "clusters/0/late") if write_s else next(numbers) == request_number:
            memory.before_request = lambda *_: None
            (command if write_s else write)()

    memory.before_request = interrupt
    (write if write_s else command)()
    assert not written or opened(memory, TWO).read("clusters/0/late") == b"text"
    with pytest.raises(ConfigError) as raised:
        writer.create("clusters/0/later", b"text")
    (step,) = problem_of(raised.value).steps
    assert (problem_of(raised.value).code, step.command, id_of(TWO) in step.purpose) == (
        "wrong_store_key",
        "",
        True,
    )


def test_objects_that_cannot_be_read_stay_and_keep_their_keys_needed(aged):
    for keys in ((ONE,), (TWO, ONE)):
        live(aged, *keys)
    name = aged.names("log")[-1]
    data, time = aged.memory.objects[name]
    aged.memory.objects[name] = damaged = data[:-1], time
    result = encrypt_store(opened(aged.memory, THREE, TWO))
    assert (result.left, result.unneeded) == ({id_of(ONE): 9, id_of(TWO): 1}, ())
    assert aged.memory.objects[name] == damaged
    assert keys_of(opened(aged.memory, THREE, TWO)) == {
        id_of(ONE): False,
        id_of(TWO): True,
        id_of(THREE): True,
    }


def test_a_large_object_is_encrypted_again_and_an_empty_part_stays_empty(aged):
    data = bytes(PART_BYTES + 1)
    aged.store.create("clusters/a/empty", b"")
    opened(aged.memory, ONE).create("clusters/a/large", data)
    encrypt_store(opened(aged.memory, TWO, ONE))
    assert opened(aged.memory, TWO).read("clusters/a/large") == data
    assert aged.memory.objects["clusters/a/empty"][0] == b""


def test_a_snapshot_that_is_deleted_meanwhile_does_not_come_back(aged):
    live(aged, ONE)
    snapshots = aged.snapshots("bank")
    doomed = next(snapshots.newest())

    def delete(kind, name):
        if kind == "put" and name.startswith("clusters") and name.endswith(f"{doomed.position}-v1.json"):
            aged.memory.before_request = lambda *_: None
            snapshots.delete(doomed)

    aged.memory.before_request = delete
    encrypt_store(opened(aged.memory, TWO, ONE))
    assert not snapshots.is_stored_at(doomed.position)


@pytest.mark.parametrize("keys", [(THREE,), (THREE, ONE), (THREE, TWO), (THREE, TWO, ONE)])
def test_the_window_has_only_points_whose_keys_are_present(aged, keys):
    for used in ((ONE,), (TWO, ONE), (THREE, TWO, ONE)):
        live(aged, *used)
    store = aged.archive.store = opened(aged.memory, *keys)
    (found,) = summarize(aged.archive).ranges
    ends = [part.end for part in aged.archive.own_parts()]
    assert found.end == aged.position
    assert found.start <= ends[0 if len(keys) == 3 else 3 if TWO in keys else 6]
    for point in (*(str(end) for end in ends if end >= found.start), write_time(found.first)):
        StoredCluster([store], OLD).state_at(LogPoint.parse(point))
    assert keys_of(store) == {id_of(key): key in keys for key in (ONE, TWO, THREE)}
