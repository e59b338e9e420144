"""Each store stands alone: its hold, its repair, and its branches. The whole archiver runs on a stepped cluster."""

import shutil
from pathlib import Path
from uuid import UUID

import pytest
from sequencer import _native
from sequencer._problems import problem_of
from sequencer._records._bodies import reader_body, replaced_body, service_body
from sequencer.admin import Admin
from sequencer.backup import (
    CoreStates,
    LogPoint,
    SnapshotFacts,
    SnapshotStore,
    StoredCluster,
    log_archives,
    newest_state,
    read_origin,
    restore_cluster,
)
from sequencer.backup._manifests import short_hash
from sequencer.cli.app import run
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.errors import (
    ConfigError,
    LogFullError,
    NotAuthorizedError,
    SequencerError,
    StorageError,
    UnavailableError,
)
from sequencer.object_store import ObjectStore, new_key
from sequencer.object_store._sealing import MissingKeyError
from sequencer.types import FrameKind, Position
from support.environment import outage
from support.expected import expect, expect_error
from support.logs.stored import damage
from support.stepped.backup import Backup
from support.stepped.requester import Requester
from support.stepped.scheduler import ProgramFailedError


@pytest.fixture
def backup(tmp_path):
    return Backup(tmp_path)


def test_an_archiver_with_another_store_does_not_free_what_the_first_store_lacks(backup):
    backup.start("regular")
    backup.wait_for_hold("regular", backup.publish())
    backup.program.kill()
    backup.start("export")
    floor = backup.cluster.end_segment()
    backup.wait_for_hold("export", floor)
    with pytest.raises(SequencerError) as raised:
        backup.post("/v1/trim", floor=floor)
    assert raised.value.kind == "trim_held" and backup.url("regular") in str(raised.value)
    holder = backup.cluster.status().retention.holder
    assert (holder.kind, holder.name) == ("archive", backup.url("regular"))
    expect(holder.title)
    backup.program.kill()
    backup.start("regular")
    backup.wait_for_hold("regular", floor)
    backup.cluster.trim(floor)
    assert backup.has_all("regular", floor)


def test_a_store_that_is_down_from_the_start_has_its_hold(backup):
    (backup.directory / "two").mkdir()
    with outage(backup.directory / "two"):
        one, _ = backup.start("one", "two")
        at = backup.cluster.requester.publish(b"message")
        backup.wait_for_hold("one", at)
        assert (backup.holds()["two"], one.trouble) == (0, "")


def test_a_released_store_holds_nothing_while_it_is_down_and_is_repaired_from_the_other_one(backup):
    one, _ = backup.start("one", "two")
    backup.publish()
    with outage(backup.directory / "one"):
        backup.cluster.requester.publish(b"message")
        backup.cluster.run_until(lambda: one.trouble)
        backup.post("/v1/backup/release", store=backup.url("one"))
        floor = backup.cluster.end_segment()
        backup.wait_for_hold("two", floor)
        backup.cluster.run(10)
        assert list(backup.holds()) == ["two"]
        backup.program.kill()
        backup.cluster.trim(floor)
    backup.start("one", "two")
    backup.wait_for_hold("one", backup.publish())
    backup.cluster.run_until(lambda: backup.has_all("one", floor))


def test_the_advice_frees_a_disk_that_a_lost_store_has_filled(backup, monkeypatch, capsys):
    cluster = backup.cluster
    admin = Admin(cluster.connection, cluster.environment)
    monkeypatch.setattr(ConnectionOptions, "admin", lambda *_, **__: admin)

    def release(*words):
        return run(["backup", "release-hold", *words]), " ".join("".join(capsys.readouterr()).split())

    for body in (
        service_body(name="bank", version=1, hold_bytes=1, tick_ns=0, agree=1),
        reader_body(name="bank"),
    ):
        cluster.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=7)
    backup.start("lost")
    backup.wait_for_hold("lost", backup.publish())
    backup.program.kill()
    floor = cluster.end_segment()
    cluster.node.set_free_bytes(0)
    cluster.run_until(lambda: cluster.status().disk.is_low)
    with pytest.raises(LogFullError) as raised:
        cluster.requester.publish(b"message")
    assert backup.url("lost") in str(raised.value)

    code, said = release(backup.url("mistyped"))
    assert (code, backup.url("lost") in said, list(backup.holds())) == (
        ExitCode.CONFIGURATION,
        True,
        ["lost"],
    )
    code, said = release(backup.url("lost"))
    assert (code, "bank" in said, "backup archiver --store" in said) == (0, True, True)
    expect(said)
    backup.start("spare")
    backup.wait_for_hold("spare", floor)
    cluster.trim(floor)
    assert backup.has_all("spare", floor)


@pytest.mark.parametrize("harm", [damage, Path.unlink])
@pytest.mark.parametrize("is_last", [False, True])
def test_log_that_was_never_reported_is_checked_and_repaired_before_the_hold_passes_it(backup, harm, is_last):
    backup.start("one", report_bytes=1 << 30)
    places = [backup.publish() for _ in range(3)]
    backup.program.kill()
    assert backup.holds()["one"] <= places[1]
    # With this state, nothing else makes the archiver read the older parts.
    state = _native.CoreState()
    state.follow(backup.stored("one"))
    CoreStates(ObjectStore(backup.url("one")), cluster=backup.uuid).save(state.encode(), state.position)
    harm(backup.path("one", places[2 if is_last else 1]))
    backup.start("one")
    backup.wait_for_hold("one", state.position)
    backup.cluster.run_until(lambda: not is_last or all(map(is_intact, backup.directory.rglob("*.frames"))))
    assert backup.has_all("one", state.position)


def is_intact(path):
    return short_hash(path.read_bytes()) in path.name


def test_a_damaged_part_that_the_nodes_have_trimmed_comes_from_the_other_store(backup):
    backup.start("one", "two")
    at = backup.publish()
    floor = backup.cluster.end_segment()
    for store in ("one", "two"):
        backup.wait_for_hold(store, floor)
    backup.program.kill()
    backup.cluster.trim(floor)
    damage(backup.path("one", at))
    one, _ = backup.start("one", "two")
    backup.cluster.run_until(lambda: is_intact(backup.path("one", at)) and one.is_restorable)


@pytest.mark.parametrize("index", [1, 2])
def test_a_damaged_header_of_an_encrypted_part_does_not_end_the_copy(backup, monkeypatch, index):
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    backup.start("one")
    places = [backup.publish() for _ in range(3)]
    backup.program.kill()
    path = backup.path("one", places[index])
    data = bytearray(path.read_bytes())
    data[8] ^= 1
    path.write_bytes(data)
    (archiver,) = backup.start("one")
    backup.publish()
    backup.cluster.run_until(lambda: archiver.is_restorable)


def test_an_archiver_with_the_wrong_key_stores_nothing(backup, monkeypatch):
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    backup.start("one")
    backup.publish()
    backup.program.kill()
    before = sorted(backup.directory.rglob("*.frames"))
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    backup.start("one")
    with pytest.raises(ProgramFailedError) as raised:
        backup.publish()
    assert isinstance(raised.value.__cause__, MissingKeyError)
    assert sorted(backup.directory.rglob("*.frames")) == before


def test_a_store_that_was_emptied_moves_its_hold_back(backup):
    backup.start("one")
    at = backup.publish()
    backup.wait_for_hold("one", at)
    backup.program.kill()
    shutil.rmtree(backup.directory / "one")
    backup.start("one")
    backup.cluster.run_until(lambda: backup.holds()["one"] == 0)
    backup.wait_for_hold("one", at)
    assert backup.has_all("one", at)


def test_a_store_that_refuses_its_writer_fails_alone(backup, monkeypatch):
    def refuse(*_):
        raise NotAuthorizedError("The key has expired.")

    one, two = backup.start("one", "two")
    backup.publish()
    monkeypatch.setattr(one.archive, "save", refuse)
    at = backup.cluster.requester.publish(b"message")
    backup.wait_for_hold("two", at + 1)
    backup.cluster.run_until(lambda: one.trouble)
    assert (one.trouble, backup.holds()["one"] <= at) == ("The key has expired.", True)
    monkeypatch.setattr(two.archive, "save", refuse)
    with pytest.raises(ProgramFailedError, match="The key has expired"):
        backup.publish()


def test_the_shared_hold_becomes_one_for_each_store_at_the_finalization(tmp_path):
    backup = Backup(tmp_path, cluster_version=3)
    backup.start("one", "two")
    at = backup.publish()
    backup.cluster.run_until(lambda: (backup.cluster.status().retention.archived or 0) > at)
    assert backup.holds() == {}
    backup.post("/v1/finalize")
    at = backup.publish()
    backup.cluster.run_until(lambda: backup.cluster.status().retention.archived > at)
    assert sorted(backup.holds()) == ["one", "two"]


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("kept", [1, 30])
def test_log_that_the_cluster_has_lost_moves_to_a_branch(backup, is_running, kept):
    cluster = backup.cluster
    backup.start("one", report_bytes=1 << 30)
    backup.publish(b"common")
    image, common = cluster.disk_image(), cluster.log.end
    for _ in range(10):
        backup.publish(b"lost")
    lost = backup.stored("one")
    if not is_running:
        backup.program.kill()
    cluster.put_disk(image)
    writer = Requester(cluster.connect(), "other")
    at = [writer.publish(b"kept") for _ in range(kept)][-1]
    (archiver,) = backup.process.archivers if is_running else backup.start("one")
    cluster.run_until(lambda: len(log_archives(archiver.archive.store)) == 2)
    cluster.run_until(lambda: archiver.copied and archiver.position > at and archiver.is_restorable)

    stored = backup.stored("one")
    assert (stored.count(b"lost"), stored.count(b"kept"), stored[:common]) == (0, kept, lost[:common])
    (branch,) = {one.cluster for one in log_archives(archiver.archive.store)} - {backup.uuid}
    assert backup.stored("one", branch) == lost
    assert StoredCluster([archiver.archive.store], branch).state_at(LogPoint()).position == len(lost)


def test_a_cluster_that_was_restored_from_the_lost_log_continues_the_branch(backup):
    cluster = backup.cluster
    (archiver,) = backup.start("one", report_bytes=1 << 30)
    store = archiver.archive.store

    def restore(name):
        stored, name = backup.stored("one"), str(UUID(int=100 + name))
        restore_cluster([store], cluster=name, source=backup.uuid)
        return name, stored

    backup.publish(b"common")
    image, early = cluster.disk_image(), restore(1)
    backup.publish(b"lost")
    late = restore(2)
    cluster.put_disk(image)
    writer = Requester(cluster.connect(), "other")
    at = [writer.publish(b"kept") for _ in range(10)][-1]
    cluster.run_until(lambda: archiver.position > at and b"kept" in backup.stored("one"))
    for name, stored in (early, late):
        assert backup.stored("one", name)[: len(stored)] == stored
    assert read_origin(store, early[0]).cluster == backup.uuid


@pytest.mark.parametrize("moves", [("one",), ("one", "two")])
def test_a_restore_that_a_move_overtakes_continues_the_branch_with_all_founders(backup, moves):
    cluster, copy = backup.cluster, str(UUID(int=100))
    stores = [one.archive.store for one in backup.start("one", "two", report_bytes=1 << 30)]
    backup.publish(b"common")
    image = cluster.disk_image()
    backup.publish(b"lost")
    backup.program.kill()
    lost = backup.stored("one")

    def lose_the_log():
        cluster.put_disk(image)
        writer = Requester(cluster.connect(), "other")
        at = [writer.publish(b"kept") for _ in range(10)][-1]
        backup.start(*moves)
        cluster.run_until(lambda: all(backup.has_all(name, at) for name in moves))

    first = restore_cluster(stores, cluster=copy, source=backup.uuid, on_checked=lose_the_log)
    assert [backup.stored(name, copy)[: len(lost)] for name in ("one", "two")] == [lost, lost]
    second = restore_cluster(stores, cluster=copy, source=backup.uuid)
    assert second.origin.state == first.origin.state


@pytest.mark.parametrize("kept", [b"kept", b"longer than the lost one"])
def test_a_store_without_the_lost_log_gives_its_copy_no_other_history(backup, kept):
    cluster, copy = backup.cluster, str(UUID(int=100))
    stores = [one.archive.store for one in backup.start("one", "two", report_bytes=1 << 30)]
    backup.publish(b"common")
    image = cluster.disk_image()
    backup.program.kill()
    backup.start("one", report_bytes=1 << 30)
    backup.publish(b"lost")
    backup.program.kill()
    lost = backup.stored("one")
    restore_cluster(stores, cluster=copy, source=backup.uuid)
    cluster.put_disk(image)
    writer = Requester(cluster.connect(), "other")
    at = [writer.publish(kept) for _ in range(10)][-1]
    backup.start("one", "two")
    cluster.run_until(lambda: all(backup.has_all(name, at) for name in ("one", "two")))

    assert backup.stored("one", copy) == lost
    with expect_error(StorageError):
        backup.stored("two", copy)


def test_a_branch_takes_away_the_states_that_the_lost_log_has_produced(backup, tmp_path):
    cluster = backup.cluster
    (archiver,) = backup.start("one", report_bytes=1 << 30)
    store = archiver.archive.store
    snapshots, states = (
        SnapshotStore(store, cluster=backup.uuid, service=7),
        CoreStates(store, cluster=backup.uuid),
    )
    (tmp_path / "state").write_bytes(b"state")

    def save_snapshot(position):
        snapshots.save(tmp_path / "state", SnapshotFacts("bank", 1, position, digest=1, replica=1))
        return position

    common = save_snapshot(backup.publish(b"common"))
    image = cluster.disk_image()
    backup.publish(b"lost")
    lost = save_snapshot(backup.publish(b"lost"))
    backup.program.kill()
    state = _native.CoreState()
    state.follow(backup.stored("one"))
    states.save(state.encode(), state.position)
    cluster.put_disk(image)
    kept = save_snapshot(Requester(cluster.connect(), "other").publish(b"kept"))
    assert kept != lost
    (archiver,) = backup.start("one")
    cluster.run_until(lambda: archiver.copied)
    assert ([one.position for one in snapshots.newest()], states.all()) == ([kept, common], [])


@pytest.mark.parametrize("order", [("one", "two"), ("two", "one")])
@pytest.mark.parametrize("is_late", [False, True], ids=["together", "first alone"])
def test_a_store_that_has_missed_a_move_and_a_trim_learns_of_the_loss_from_the_other(backup, order, is_late):
    cluster = backup.cluster
    backup.start("one", "two", report_bytes=1 << 30)
    backup.publish(b"common")
    image = cluster.disk_image()
    for _ in range(3):
        backup.publish(b"lost")
    backup.program.kill()
    lost = backup.stored("two")
    cluster.put_disk(image)
    cluster.requester = Requester(cluster.connect(), "other")
    backup.start("one")
    Admin(cluster.connection, cluster.environment).backup.release_hold(backup.url("two"))
    backup.wait_for_hold("one", floor := cluster.end_segment())
    cluster.trim(floor)
    backup.program.kill()
    if is_late:
        backup.start("two")
        backup.publish(b"kept")
        backup.program.kill()
    archivers = backup.start(*order)
    at = backup.publish(b"kept")
    cluster.run_until(lambda: all(one.copied and one.is_restorable for one in archivers))
    cluster.run_until(lambda: len(backup.stored("two")) > at)
    assert backup.stored("two")[:at] == backup.stored("one")[:at]
    (branch,) = {one.cluster for one in log_archives(ObjectStore(backup.url("two")))} - {backup.uuid}
    assert backup.stored("two", branch) == lost


@pytest.mark.parametrize("kept", [1, 10], ids=["lost log is longer", "lost log is shorter"])
@pytest.mark.parametrize("has_gap", [False, True], ids=["at the end", "before a gap"])
def test_a_restore_takes_no_lost_log_that_a_store_has_kept(backup, has_gap, kept):
    cluster, copy = backup.cluster, str(UUID(int=100))
    stores = [one.archive.store for one in backup.start("two", "one", report_bytes=1 << 30)]
    backup.publish(b"common")
    image = cluster.disk_image()
    for _ in range(5):
        backup.publish(b"given up")
    backup.program.kill()
    state = _native.CoreState()
    state.follow(backup.stored("two"))
    CoreStates(stores[0], cluster=backup.uuid).save(state.encode(), state.position)
    cluster.put_disk(image)
    cluster.requester = Requester(cluster.connect(), "other")
    backup.start("one")
    at = [cluster.requester.publish(b"written anew") for _ in range(kept)][-1]
    cluster.run_until(lambda: backup.has_all("one", at + 1))
    if has_gap:
        Admin(cluster.connection, cluster.environment).backup.release_hold(backup.url("two"))
        backup.wait_for_hold("one", floor := cluster.end_segment())
        cluster.trim(floor)
        backup.program.kill()
        backup.start("two")
        backup.publish(b"behind the gap")
    backup.program.kill()
    own = backup.stored("one")
    point = LogPoint(position=Position(len(own))) if has_gap else LogPoint()

    with pytest.raises(ConfigError) as raised:
        restore_cluster(stores, cluster=copy, source=backup.uuid, point=point)
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts) == ("stores_disagree", {"store": backup.url("two")})
    restore_cluster(stores, cluster=copy, source=backup.uuid, point=point, skipped=[problem.facts["store"]])
    assert backup.stored("one", copy) == own
    assert (own.count(b"given up"), own.count(b"written anew")) == (0, kept)


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_state_beyond_the_stored_log_stays_only_if_the_log_confirms_it(backup, is_lost):
    cluster = backup.cluster
    (archiver,) = backup.start("one", report_bytes=1 << 30)
    states = CoreStates(archiver.archive.store, cluster=backup.uuid)
    backup.publish(b"common")
    image, at = cluster.disk_image(), backup.publish(b"lost")
    backup.program.kill()
    state = _native.CoreState()
    state.follow(backup.stored("one"))
    early = states.save(state.encode(), state.position)
    backup.path("one", at).unlink()
    if is_lost:
        cluster.put_disk(image)
        cluster.requester = Requester(cluster.connect(), "other")
    backup.start("one")
    assert backup.publish(b"kept") + 64 > early.position
    assert (early in states.all()) != is_lost


def test_a_gap_in_lost_log_is_not_filled_from_a_store_that_still_has_it(backup):
    cluster = backup.cluster
    backup.start("one", "two", report_bytes=1 << 30)
    backup.publish(b"common")
    image = cluster.disk_image()
    places = [backup.publish(b"lost") for _ in range(10)]
    backup.program.kill()
    backup.path("one", places[5]).unlink()
    cluster.put_disk(image)
    at = Requester(cluster.connect(), "other").publish(b"kept")
    one, two = backup.start("one", "two", report_bytes=1 << 30)
    two.turn = lambda: None
    cluster.run_until(lambda: one.copied and one.position > at)
    cluster.run(10)
    assert backup.has_all("one", one.archive.end())
    assert one.is_restorable


def test_a_check_stores_no_lost_state_while_a_move_waits_for_its_next_attempt(backup, monkeypatch):
    cluster = backup.cluster
    (archiver,) = backup.start("one", report_bytes=1 << 30)
    backup.publish(b"common")
    image = cluster.disk_image()
    for _ in range(10):
        backup.publish(b"lost")
    delete = archiver.archive.delete

    def delete_without_answer(parts):
        delete(parts)
        archiver.check.wake()
        raise UnavailableError("The store does not answer.", retry_after_s=1)

    monkeypatch.setattr(archiver.archive, "delete", delete_without_answer)
    cluster.put_disk(image)
    at = Requester(cluster.connect(), "other").publish(b"kept")
    cluster.run_until(lambda: backup.has_all("one", at + 1))
    states = CoreStates(archiver.archive.store, cluster=backup.uuid)
    assert [one for one in states.all() if one.position > cluster.log.end] == []


def test_idle_log_waits_but_a_message_and_the_closing_frame_do_not(backup):
    cluster = backup.cluster
    body = service_body(name="clock", version=1, hold_bytes=0, tick_ns=10**8, agree=1)
    cluster.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=7)
    (archiver,) = backup.start("one")
    backup.publish()
    before = len(archiver.archive.own_parts())
    for _ in range(30):
        cluster.run(1)
        assert backup.process.monitor.status().stores[0].waiting_s < 2
    assert len(archiver.archive.own_parts()) - before in {4, 5}

    # The scheduler delays each task by chance, so the limits must be many turns apart.
    backup.program.kill()
    (archiver,) = backup.start("one", delay_s=2)
    backup.publish()
    at = cluster.requester.publish(b"message")
    cluster.run_until(lambda: archiver.position > at, 4)
    at = cluster.requester.command(FrameKind.RETENTION, replaced_body())
    cluster.run_until(lambda: archiver.position > at, 1.5)
    cluster.run(1)
    assert newest_state([archiver.archive.store], backup.uuid, LogPoint()).closed_at == at


def test_the_delay_includes_the_upload(backup, monkeypatch):
    def save_slowly(*part):
        backup.program.environment.clock.sleep(3)
        return save(*part)

    (archiver,) = backup.start("one", delay_s=8)
    save, clock = archiver.archive.save, backup.cluster.environment.clock
    monkeypatch.setattr(archiver.archive, "save", save_slowly)
    backup.publish()
    began_s = clock.monotonic()
    backup.publish()
    # The scheduler delays each task by chance.
    assert 7 < clock.monotonic() - began_s < 9


def test_the_state_of_the_core_is_stored_an_hour_after_news_and_daily_without(tmp_path):
    # In a later version, each jump of the time would put up a fence, which is news.
    backup = Backup(tmp_path, cluster_version=5)
    cluster = backup.cluster
    body = service_body(name="clock", version=1, hold_bytes=0, tick_ns=10**9, agree=1)
    cluster.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=7)
    (archiver,) = backup.start("one")
    cluster.run_until(lambda: archiver.is_restorable)

    def states_after(hours):
        cluster.jump(hours * 3600)
        cluster.run(10)
        return len(list(backup.directory.rglob("*.state")))

    assert [states_after(hours) for hours in (0.5, 0.6, 2, 23)] == [0, 1, 1, 2]


def test_restarts_of_the_archiver_do_not_postpone_the_first_state(backup):
    counts = []
    for _ in range(3):
        backup.start("one")
        backup.publish()
        backup.cluster.run(1)
        counts.append(len(list(backup.directory.rglob("*.state"))))
        backup.program.kill()
        backup.cluster.jump(0.6 * 3600)
    assert counts == [0, 0, 1]


def test_the_archiver_merges_what_it_has_stored(backup):
    (archiver,) = backup.start("one")
    for _ in range(70):
        backup.publish()
    before = backup.stored("one")
    backup.program.kill()
    (archiver,) = backup.start("one")
    backup.cluster.run_until(lambda: len(list(archiver.archive.chain(Position(0)))) < 10)
    assert backup.stored("one").startswith(before)
    assert backup.process.monitor.status().stores[0].upkeep_trouble == {}


@pytest.mark.parametrize("window", ["6m", "30", "0d", "1.5d", "d"])
def test_a_mistyped_recovery_window_is_refused(window, capsys):
    assert run(["backup", "archiver", "--recovery-window", window]) == ExitCode.CONFIGURATION
    expect("".join(capsys.readouterr()))
