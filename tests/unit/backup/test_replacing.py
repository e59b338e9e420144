"""Replacements of a stepped cluster with its real archiver, and each next step that their errors name.

The stores are directories. Time passes while the restore waits.
"""

import dataclasses
import re
from pathlib import Path
from uuid import uuid4

import pytest
from sequencer._native import CoreState
from sequencer._problems import problem_of
from sequencer.admin import Admin
from sequencer.admin._log import LogAccess
from sequencer.archiving import ArchiverProcess, ArchiverSettings
from sequencer.backup import (
    LogArchive,
    LogPoint,
    StoredActivation,
    describe_losses,
    restore_cluster,
    store_name,
)
from sequencer.backup._replacement import replace_cluster
from sequencer.errors import ConfigError, StorageError, TimedOutError
from sequencer.monitoring.doctor import Check, diagnose
from sequencer.object_store import ObjectStore
from sequencer.replay._lost_log import LostLog
from support.environment import outage
from support.expected import expect, expect_error
from support.logs.stored import NEW
from support.stepped.cluster import SteppedCluster


class Old:
    """A running cluster with two stores, which have its log."""

    def __init__(self, folder, version):
        self.cluster = SteppedCluster(cluster_version=version)
        self.urls = [str(folder / name) for name in ("one", "two")]
        self.archive()
        self.wait_until_stored(self.publish())

    def archive(self):
        self.program = self.cluster.program()
        settings = ArchiverSettings(report_bytes=1)
        self.process = ArchiverProcess(
            self._connection(self.urls), settings, environment=self.program.environment
        )
        self.program.run(self.process.turn)

    def publish(self):
        return self.cluster.requester.publish(b"acknowledged")

    def wait_until_stored(self, position):
        self.cluster.run_until(lambda: all(one.position > position for one in self.process.archivers))

    def restore(self, cluster=NEW, urls=None, **options):
        stores = [ObjectStore(url, environment=self.cluster.environment) for url in urls or self.urls]
        options = {"is_replacement": True, "source": self.cluster.connection.cluster} | options
        return restore_cluster(stores, cluster=cluster, **options)

    def close(self):
        """Begin a replacement that ends once the stores have the closing frame, and return its UUID."""
        by = str(uuid4())
        for url in self.urls:
            store = ObjectStore(url, environment=self.cluster.environment)
            replace_cluster(store, self.cluster.connection.cluster, by=by)
        self.cluster.run_until(lambda: self.is_closed)
        self.wait_until_stored(self.cluster.status().retention.closed_at)
        return by

    def activate(self, urls=None, skipped=(), **changes):
        connection = dataclasses.replace(self._connection(self.urls if urls is None else urls), **changes)
        return Admin(connection, self.cluster.environment).backup.activate(skipped=skipped)

    def diagnose(self, urls):
        environment = self.cluster.environment
        found = diagnose(self._connection(urls), checks=[Check.STORES], timeout_s=60, environment=environment)
        return {one.code: one for one in found.findings}

    @property
    def is_closed(self):
        return self.cluster.status().retention.is_replaced

    def _connection(self, urls):
        return dataclasses.replace(self.cluster.connection, stores=tuple(urls))


@pytest.fixture
def old(tmp_path):
    return Old(tmp_path, 4)


@pytest.mark.parametrize("version", [3, 4])
@pytest.mark.parametrize("assume_dead", [False, True])
def test_a_replacement_has_every_message_of_a_living_cluster(tmp_path, version, assume_dead):
    old, acknowledged = Old(tmp_path, version), []
    origin, _ = old.restore(assume_dead=assume_dead, on_waiting=lambda _: acknowledged.append(old.publish()))
    assert old.is_closed
    assert origin.position > acknowledged[0]
    assert (origin.mode, origin.is_ancestor_closed, describe_losses(origin)) == ("replacement", True, [])


def test_a_replacement_to_an_earlier_point_closes_the_cluster_and_names_what_it_drops(old):
    point = old.publish()
    old.wait_until_stored(point)
    last = old.publish()
    origin, _ = old.restore(point=LogPoint(position=point))
    assert old.is_closed
    assert (origin.position, origin.ancestor_end > last) == (point, True)
    (loss,) = describe_losses(origin)
    assert re.search(rf"\b{point}\D+{origin.ancestor_end}\b", loss)
    expect(loss)


def unfinished(old):
    """Try a replacement while no archiver runs, and return a message that was acknowledged after it."""
    old.program.kill()
    with pytest.raises(TimedOutError) as raised:
        old.restore(wait_s=3)
    assert problem_of(raised.value).code == "restore_unfinished"
    assert re.search("--assume-dead.*backup activate", str(raised.value))
    return old.publish()


@pytest.mark.parametrize("again", [NEW, str(uuid4())], ids=["same", "other"])
def test_an_unfinished_replacement_finishes_once_the_archiver_is_back(old, again):
    at = unfinished(old)
    old.archive()
    assert old.restore(again).origin.position > at


def test_only_the_word_of_a_person_and_the_time_limit_together_replace_a_silent_cluster(old):
    clock, at = old.cluster.environment.clock, unfinished(old)
    began_s = clock.monotonic()
    origin, _ = old.restore(assume_dead=True, wait_s=10)
    assert 6 < clock.monotonic() - began_s < 8, "the first attempt counts"
    assert origin.position <= at
    assert not origin.is_ancestor_closed
    expect(describe_losses(origin)[0])
    old.archive()
    old.cluster.run_until(lambda: old.is_closed)


def files(folder):
    return {one: one.read_bytes() for one in folder.rglob("*") if one.is_file()}


def refused_activation(old):
    with expect_error(ConfigError) as raised:
        old.activate()
    assert old.is_closed
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts["replacement"]) == ("replacement_finished", NEW)
    return problem


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_finished_replacement_cannot_be_withdrawn_and_the_way_back_replaces_it(old, tmp_path, is_damaged):
    at = old.publish()
    first, _ = old.restore()
    old.program.kill()
    for record in tmp_path.rglob("replaced.json") if is_damaged else ():
        record.write_bytes(b"damaged")
    before = files(tmp_path)
    step = refused_activation(old).steps[-1]
    assert files(tmp_path) == before
    assert (step.command, step.arguments[:3]) == ("backup restore", ("--cluster", NEW, "--replace"))
    back, snapshot = old.restore(str(uuid4()), source=NEW, assume_dead=True)
    assert (back.mode, back.position, first.position > at) == ("replacement", first.start, True)
    assert not CoreState(snapshot).are_gateways_off


def test_a_damaged_record_of_an_unfinished_replacement_is_withdrawn(old, tmp_path):
    unfinished(old)
    for record in tmp_path.rglob("replaced.json"):
        record.write_bytes(b"damaged")
    old.activate()
    old.publish()
    with pytest.raises(ConfigError):
        old.restore(assume_dead=True)


def test_a_replacement_that_fails_after_the_closing_says_so_and_the_cluster_opens_again(old):
    def objects(pattern):
        return {one for url in old.urls for one in Path(url).glob(f"clusters/*/{pattern}")}

    checked, lost = objects("log/*"), set()

    def store_more():
        old.wait_until_stored(old.publish())
        lost.update(objects("log/*") - checked)

    def lose_it(_cluster):
        old.cluster.run_until(lambda: old.is_closed)
        old.wait_until_stored(old.cluster.status().retention.closed_at)
        old.program.kill()
        for one in lost | objects("core/*"):
            one.unlink()

    with expect_error(StorageError) as raised:
        old.restore(wait_s=5, on_checked=store_more, on_waiting=lose_it, assume_dead=True)
    assert "backup activate" in str(raised.value)
    for again in (NEW, str(uuid4())):
        with expect_error(StorageError) as raised:
            old.restore(again)
        assert "backup activate" in str(raised.value)
    assert old.is_closed
    old.activate()
    assert not old.is_closed
    with expect_error(StorageError) as raised:
        old.restore(str(uuid4()))
    assert "backup activate" not in str(raised.value)


def test_a_withdrawn_replacement_never_begins_and_closes_nothing(old):
    unfinished(old)
    old.activate()
    old.archive()
    with expect_error(ConfigError):
        old.restore(assume_dead=True)
    old.cluster.run(5)
    at = old.publish()
    assert old.restore(str(uuid4())).origin.position > at


def test_a_withdrawal_ends_a_replacement_that_waits(old):
    with expect_error(ConfigError):
        old.restore(assume_dead=True, on_waiting=lambda _: old.activate())


def test_a_closing_frame_from_before_a_reopening_proves_nothing(old):
    old.close()
    old.program.kill()
    old.activate()
    at, second = old.publish(), str(uuid4())
    with pytest.raises(TimedOutError):
        old.restore(second, wait_s=1)
    old.archive()
    assert old.restore(second).origin.position > at


def test_a_store_that_the_log_names_is_left_out_only_on_request(old, tmp_path):
    one, two = old.urls
    old.cluster.run_until(lambda: len(old.cluster.status().retention.stores) == 2)
    old.wait_until_stored(old.publish())
    with pytest.raises(ConfigError, match=f"--skip-store {store_name(two)}"):
        old.restore(urls=[one])
    assert not list(tmp_path.rglob("replaced.json"))
    old.restore(str(uuid4()), urls=[one], is_replacement=False, is_drill=True)
    origin, _ = old.restore(urls=[one], skipped=[store_name(two)])
    assert (origin.is_ancestor_closed, origin.skipped) == (True, (store_name(two),))


def test_an_activation_leaves_a_store_out_only_on_request(old, tmp_path):
    one, two = old.urls
    old.cluster.run_until(lambda: len(old.cluster.status().retention.stores) == 2)
    old.close()
    for urls in ([], [one], [one, two, str(tmp_path / "typo")]):
        with pytest.raises(ConfigError, match="--store"):
            old.activate(urls)
    assert old.is_closed
    old.activate([one], skipped=[two])
    old.publish()


def test_the_replacement_of_an_inactive_copy_is_a_copy(old):
    old.restore(is_replacement=False)
    origin, snapshot = old.restore(str(uuid4()), source=NEW, assume_dead=True, wait_s=0)
    assert (origin.mode, CoreState(snapshot).are_gateways_off) == ("copy", True)


class KilledError(Exception):
    pass


def close_for_a_deletion(old):
    Admin(old.cluster.connection, old.cluster.environment).change("POST", "/v1/backup/close", take_lease=True)


def store_the_closing_frame(old):
    old.wait_until_stored(old.cluster.status().retention.closed_at)
    old.program.kill()


def activate_until_it_is_open(old, monkeypatch, **connection):
    send = LogAccess.send

    def send_and_die(*arguments):
        send(*arguments)
        raise KilledError

    with monkeypatch.context() as patch:
        patch.setattr(LogAccess, "send", send_and_die)
        with pytest.raises(KilledError):
            old.activate(**connection)


def after_each_note(monkeypatch, act):
    note = StoredActivation.note_reopening
    monkeypatch.setattr(StoredActivation, "note_reopening", lambda *arguments: (note(*arguments), act()))


@pytest.mark.parametrize("connection", [{}, {"admin_endpoints": ()}], ids=["admin", "only-log"])
def test_an_interrupted_activation_after_a_failed_deletion_lets_no_replacement_begin(
    old, monkeypatch, connection
):
    close_for_a_deletion(old)
    store_the_closing_frame(old)
    activate_until_it_is_open(old, monkeypatch, **connection)
    at = old.publish()
    with pytest.raises(TimedOutError):
        old.restore(wait_s=1)
    old.archive()
    assert old.restore().origin.position > at


def test_an_interrupted_activation_has_noted_a_closing_frame_that_came_after_its_start(old, monkeypatch):
    unfinished(old)

    def close_once():
        if not old.is_closed:
            old.archive()
            old.cluster.run_until(lambda: old.is_closed)
            store_the_closing_frame(old)

    after_each_note(monkeypatch, close_once)
    activate_until_it_is_open(old, monkeypatch)
    old.publish()
    with pytest.raises(TimedOutError):
        old.restore(str(uuid4()), wait_s=1)


def test_an_activation_refuses_a_replacement_that_has_finished_since_its_check(old, monkeypatch):
    close_for_a_deletion(old)
    store_the_closing_frame(old)
    prepare = StoredActivation.prepare
    monkeypatch.setattr(StoredActivation, "prepare", lambda self: (prepare(self), old.restore())[0])
    refused_activation(old)


def test_the_activation_of_an_open_cluster_undoes_no_later_closing_frame(old, monkeypatch):
    send = LogAccess.send
    monkeypatch.setattr(LogAccess, "send", lambda *words: (close_for_a_deletion(old), send(*words))[1])
    monkeypatch.setattr(StoredActivation, "note_reopening", lambda *_: pytest.fail("it was opened"))
    old.activate()
    assert old.is_closed


def test_a_skipped_store_that_returns_with_its_record_closes_the_cluster_again(old):
    one, two = old.urls
    old.close()
    with outage(Path(two)):
        old.activate([one], skipped=[two])
        old.cluster.run(10)
        old.publish()
    old.cluster.run_until(lambda: old.is_closed)
    old.activate()
    old.cluster.run(10)
    old.publish()


def test_a_store_that_only_the_activation_has_skipped_keeps_the_cluster_closed(old):
    one, two = old.urls
    old.close()
    for _ in range(2):
        old.activate([one], skipped=[two])
        old.cluster.run_until(lambda: old.is_closed)
        old.cluster.run(5)


def refuse(*_):
    raise StorageError("The disk is full.")


def test_an_archiver_that_can_store_nothing_closes_the_cluster_after_each_activation(old, monkeypatch):
    one, two = old.urls
    old.close()
    monkeypatch.setattr(LogArchive, "save", refuse)
    for _ in range(3):
        old.activate([one], skipped=[two])
        old.cluster.run_until(lambda: old.is_closed)
        old.cluster.run(10)
    old.activate()
    old.cluster.run(10)
    old.publish()


def test_an_opening_at_the_end_of_a_quiet_log_counts_once_a_store_takes_the_log_again(old, monkeypatch):
    one, two = old.urls
    old.close()
    monkeypatch.setattr(LogArchive, "save", refuse)
    old.activate([one], skipped=[two])
    old.cluster.run_until(lambda: old.is_closed)
    old.cluster.run(10)
    with outage(Path(two)):
        old.activate([one], skipped=[two])
        monkeypatch.undo()
        at = old.publish()
        old.cluster.run_until(lambda: old.process.archivers[0].position > at)
    old.cluster.run_until(lambda: old.is_closed)


def test_doctor_finds_an_open_cluster_that_a_store_calls_replaced_and_both_of_its_steps_work(old):
    def is_found():
        return "replaced_but_open" in old.diagnose(old.urls)

    one, two = old.urls
    old.close()
    assert not is_found()
    old.program.kill()
    old.activate([one], skipped=[two])
    assert is_found()
    old.archive()
    old.cluster.run_until(lambda: old.is_closed)
    assert not is_found()
    old.activate()
    assert not is_found()


def test_doctor_names_the_stores_that_it_has_not_read(old):
    old.cluster.run_until(lambda: len(old.cluster.status().retention.stores) == 2)
    assert "store_not_named" not in old.diagnose(old.urls)
    assert old.urls[1] in old.diagnose(old.urls[:1])["store_not_named"].text


def test_the_list_of_losses_names_the_stores_that_it_has_not_read(old):
    old.restore()
    stores = [ObjectStore(url, environment=old.cluster.environment) for url in old.urls]
    assert LostLog(stores, NEW, None).unread_stores() == []
    assert LostLog(stores[1:], NEW, None).unread_stores() == [store_name(stores[0])]


def test_a_replacement_says_that_a_skipped_store_may_hide_an_activation(old):
    one, two = old.urls
    close_for_a_deletion(old)
    store_the_closing_frame(old)
    old.activate([one], skipped=[two])
    origin, _ = old.restore(str(uuid4()), urls=[two], skipped=[one])
    assert not old.is_closed
    expect("\n".join(describe_losses(origin)))


def test_a_record_that_returns_between_two_looks_closes_the_cluster_again(old):
    stores = [ObjectStore(url, environment=old.cluster.environment) for url in old.urls]
    first = old.close()
    old.activate()
    for store in stores:
        replace_cluster(store, old.cluster.connection.cluster, by=first)
    old.cluster.run_until(lambda: old.is_closed)
