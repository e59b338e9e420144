"""URLs of object stores, and a store in a directory of this host.

Input: URLs and small objects; no process runs and no network is used.
"""

import errno
import os
from pathlib import Path

import pytest
from sequencer.cli.connection import ConnectionOptions
from sequencer.errors import ConfigError, NotAuthorizedError, StorageError, UnavailableError
from sequencer.object_store import Location, ObjectStore
from sequencer.object_store._sealing import PART_BYTES
from support.expected import expect_error


@pytest.mark.parametrize(
    ("url", "parsed", "shown"),
    [
        ("s3://a/b/c/", ("s3", "a", "b/c", {}), "s3://a/b/c"),
        (
            "s3://a?endpoint=http://x:9&region=r",
            ("s3", "a", "", {"endpoint": "http://x:9", "region": "r"}),
            "s3://a",
        ),
        ("gs://a/b%20c", ("gs", "a", "b c", {}), "gs://a/b c"),
        ("az://a/b?account=me", ("az", "a", "b", {"account": "me"}), "az://a/b"),
        ("file:///var/x%20y", ("file", "", "/var/x y", {}), "file:///var/x y"),
        ("/var/x", ("file", "", "/var/x", {}), "file:///var/x"),
        ("/var/C# 1?/%20", ("file", "", "/var/C# 1?/%20", {}), "file:///var/C%23 1%3F/%2520"),
    ],
)
def test_a_url_names_a_store(url: str, parsed: tuple[object, ...], shown: str) -> None:
    assert (Location.parse(url), str(Location.parse(url))) == (parsed, shown)


@pytest.mark.parametrize(
    "url",
    [
        "ftp://a",
        "s3:///b",
        "file://host/b",
        "s3://key:hidden@a/b",
        "s3://a/b?secret_access_key=hidden",
        "gs://a?region=b",
        "",
        " s3://a/b",
        "s3://a/b\r",
        *(
            url
            for url in ("s3:a/b", "s3:/a/b", "s3//a", "file:/a", "s3:key:hidden@a", "a/b?region=c", "s3://[a")
        ),
        "$BACKUPS/a",
        "~nobody-of-that-name/a",
        "file:///C#/a",
        "file:///why?",
        "s3://a/b#c",
        "file:///a,file:///b",
        "/a,/b",
        "/a;s3://key:hidden@b",
        "file:///a%00b",
        "s3://host:9000/a",
        "s3://a/b&region=c",
        "s3://a?region=b&region=c",
        "s3://a?region=",
        "s3://a?region=b%0A",
        *(
            f"s3://a?endpoint={endpoint}"
            for endpoint in (
                "127.0.0.1:9",
                "",
                "http://",
                "http://a b",
                "http://a:99999",
                "http://k:hidden@a",
            )
        ),
    ],
)
def test_a_wrong_url_is_explained_without_its_secrets(url: str) -> None:
    with expect_error(ConfigError, numbers=True) as error:
        Location.parse(url)
    assert "hidden" not in str(error.value)
    assert error.value.path == "store"


def test_the_environment_names_an_endpoint(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ENDPOINT_URL", "http://one")
    assert Location.parse("s3://a").endpoint == "http://one"
    assert Location.parse("s3://a?endpoint=http://two").endpoint == "http://two"
    assert Location.parse("gs://a").endpoint == ""


def test_objects_are_written_once_listed_read_and_deleted(tmp_path: Path) -> None:
    store, source = ObjectStore(str(tmp_path / "store")), tmp_path / "source"
    data = bytes(range(256)) * (PART_BYTES // 128) + b"the end"
    source.write_bytes(data)
    store.upload("a/large", source)
    assert b"".join(store.download("a/large", len(data))) == data
    assert [store.create("a/small", one) for one in (b"1", b"2")] == [b"1", b"1"]
    assert [(one.name, one.bytes) for one in store.list("a")] == [("a/large", len(data)), ("a/small", 1)]
    store.delete(["a/large", "a/large"])
    assert (store.read("a/large"), store.read("a/small")) == (None, b"1")


def test_missing_and_truncated_objects_are_errors(tmp_path: Path) -> None:
    store = ObjectStore(f"file://{tmp_path}")
    store.create("one", b"123")
    with expect_error(StorageError):
        list(store.download("two", 3))
    with expect_error(StorageError, numbers=True):
        list(store.download("one", 4))
    with expect_error(StorageError):
        store.upload("two", tmp_path / "two")
    assert store.list("nothing") == []


def test_a_tilde_is_the_home_and_a_dot_makes_any_name_a_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", "/home/me")
    monkeypatch.chdir(tmp_path)
    folders = [Location.parse(url).folder for url in ("~/backups", "./s3:a", "backups/18:30")]
    assert folders == ["/home/me/backups", f"{tmp_path}/s3:a", f"{tmp_path}/backups/18:30"]


@pytest.mark.parametrize("name", ["C# work", "why?", "100%25", "a b", "caf\udce9"])
def test_the_default_store_is_in_the_directory_of_the_cluster(tmp_path, name):
    (url,) = ConnectionOptions(directory=tmp_path / name).stores()
    ObjectStore(url).create("one", b"1")
    assert (tmp_path / name / "store" / "one").read_bytes() == b"1"


def test_a_space_in_the_variable_makes_no_second_store(monkeypatch):
    def stores(value):
        monkeypatch.setenv("SEQUENCER_STORE", value)
        return [Location.parse(url).folder for url in ConnectionOptions().stores()]

    with expect_error(ConfigError, numbers=True):
        stores("file:///My Backups/main")
    assert stores("file:///My%20Backups/main /other") == ["/My Backups/main", "/other"]


def test_only_a_write_creates_the_directory(tmp_path):
    path = tmp_path / "new" / "store"
    with expect_error(ConfigError):
        ObjectStore(str(path), must_exist=True)
    store = ObjectStore(str(path))
    assert (store.list("a"), store.read("a/b"), list(tmp_path.iterdir())) == ([], None, [])
    store.create("a/b", b"1")
    assert ObjectStore(str(path), must_exist=True).read("a/b") == b"1"
    with expect_error(ConfigError):
        ObjectStore(str(path / "a/b/c"))


@pytest.mark.parametrize("method", ["create", "upload"])
def test_a_power_loss_at_any_sync_leaves_the_object_whole_or_absent(tmp_path, monkeypatch, method):
    store, source, synced = ObjectStore(str(tmp_path / "store")), tmp_path / "source", {}
    source.write_bytes(b"data")
    path, fsync = tmp_path / "store/a/b", os.fsync

    def observe(descriptor):
        # A name may reach the disk at any time, but data only by a sync.
        assert [one.name for one in store.list("a")] == (["a/b"] if path.exists() else [])
        assert not path.exists() or synced.get(path.stat().st_ino) == (4, False)
        fsync(descriptor)
        synced[os.fstat(descriptor).st_ino] = (os.fstat(descriptor).st_size, path.exists())

    monkeypatch.setattr(os, "fsync", observe)
    getattr(store, method)("a/b", b"data" if method == "create" else source)
    assert all(synced[directory.stat().st_ino][1] for directory in path.parents[:3])
    assert list(path.parent.iterdir()) == [path]


@pytest.mark.parametrize(
    ("number", "kind"),
    [
        pytest.param(errno.EROFS, NotAuthorizedError, id="EROFS"),
        pytest.param(errno.EACCES, NotAuthorizedError, id="EACCES"),
        pytest.param(errno.ENOSPC, UnavailableError, id="ENOSPC"),
    ],
)
def test_a_failed_write_leaves_nothing_and_says_whether_to_retry(tmp_path, monkeypatch, number, kind):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "fsync", fail)
    with expect_error(kind):
        ObjectStore(str(tmp_path)).create("one", b"1")
    assert list(tmp_path.iterdir()) == []
