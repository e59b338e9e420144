"""Encrypted objects: keys, damage, exchange of parts and objects. The store is a directory of this host."""

from pathlib import Path

import pytest
from sequencer._problems import problem_of
from sequencer.errors import ConfigError, CorruptionError
from sequencer.object_store import ObjectStore, Sealing, new_key
from sequencer.object_store._sealing import PART_BYTES

ONE, TWO = bytes(range(32)), bytes(range(1, 33))


def store_in(directory: Path, *keys: bytes) -> ObjectStore:
    """Return a store with these keys."""
    return ObjectStore(str(directory), sealing=Sealing(keys))


@pytest.mark.parametrize("size", [0, 1, PART_BYTES - 1, PART_BYTES, PART_BYTES + 1, 2 * PART_BYTES])
def test_objects_of_any_size_are_read_back_and_nobody_else_can_read_them(tmp_path: Path, size: int) -> None:
    data = (b"a secret " * (size // 9 + 1))[:size]
    source = tmp_path / "source"
    source.write_bytes(data)
    store = store_in(tmp_path / "store", ONE)
    store.upload("a/large", source)
    store.create("a/small", data)
    store._write_pieces("a/pieces", [data[:3], b"", data[3 : PART_BYTES - 1], data[PART_BYTES - 1 :]])
    for name in ("a/large", "a/small", "a/pieces"):
        assert b"".join(store.download(name, size)) == data
        assert store.read(name) == data
        assert size < 9 or b"a secret" not in (tmp_path / "store" / name).read_bytes()


def test_keys_are_replaced_one_after_another(tmp_path: Path) -> None:
    store_in(tmp_path).create("plain", b"before")
    store_in(tmp_path, ONE).create("old", b"data")
    both = store_in(tmp_path, TWO, ONE)
    both.create("new", b"data")
    assert [both.read(name) for name in ("plain", "old", "new")] == [b"before", b"data", b"data"]
    assert store_in(tmp_path, TWO).read("new") == b"data"
    for keys in ((TWO,), ()):
        with pytest.raises(ConfigError) as raised:
            store_in(tmp_path, *keys).read("old")
        assert (raised.value.path, bool(raised.value.key_id)) == ("SEQUENCER_STORE_KEY", True)


def test_changed_and_exchanged_data_is_noticed(tmp_path: Path) -> None:
    store = store_in(tmp_path, ONE)
    store.create("one", b"first")
    store.create("two", bytes(3 * PART_BYTES))
    (tmp_path / "other").write_bytes((tmp_path / "one").read_bytes())
    with pytest.raises(CorruptionError):
        store.read("other")
    stored = (tmp_path / "two").read_bytes()
    part = PART_BYTES + 16
    for changed in (
        stored[: 24 + 2 * part],
        stored[:24] + stored[24 + part : 24 + 2 * part] + stored[24 : 24 + part] + stored[24 + 2 * part :],
        stored[:100] + bytes([stored[100] ^ 1]) + stored[101:],
    ):
        (tmp_path / "two").write_bytes(changed)
        with pytest.raises(CorruptionError):
            store.read("two")


def test_keys_come_from_the_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SEQUENCER_STORE_KEY", f"{new_key()} {new_key()}")
    ObjectStore(str(tmp_path)).create("one", b"data")
    assert (tmp_path / "one").read_bytes().startswith(b"SQSEALED")
    monkeypatch.setenv("SEQUENCER_STORE_KEY", "too-short")
    with pytest.raises(ConfigError) as raised:
        ObjectStore(str(tmp_path))
    assert problem_of(raised.value).code == "wrong_store_key"
