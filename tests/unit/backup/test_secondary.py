"""A secondary site in the cases that `make life-backups` and the test of its guide do not play."""

import shutil
from concurrent.futures import Executor, Future
from pathlib import Path
from uuid import UUID, uuid4

import pytest
from sequencer._problems import problem_of
from sequencer.admin._secondary import Secondary, ServiceProof
from sequencer.admin._takeover import replace_primary
from sequencer.backup import restore_cluster
from sequencer.backup._cadence import Cadence
from sequencer.backup._secondary import WatchedStore
from sequencer.backup._snapshots import take_copy
from sequencer.environment import Clock, Environment
from sequencer.errors import ConfigError, FailedError
from sequencer.node.config import Founder, NodeConfig
from sequencer.node.native import is_initialised
from sequencer.node.secondary import wait_as_founder
from sequencer.object_store import ObjectStore
from support.expected import expect, expect_error
from support.logs.stored import DEAD, NEW, OLD, StoredLog, damage


class Stepped(Clock, Executor):
    """Time passes only by sleeps. Tasks run at once, or never while the store `hangs`."""

    def __init__(self, now_s):
        self.now_s, self.hangs = now_s, False
        self.environment = Environment(clock=self, executor=lambda *_: self)

    def monotonic(self):
        return self.now_s

    time = monotonic

    def sleep(self, seconds):
        self.now_s += seconds

    def submit(self, work, /, *arguments):
        task = Future()
        try:
            if not self.hangs:
                task.set_result(work(*arguments))
        except Exception as error:  # noqa: BLE001  # as an executor does
            task.set_exception(error)
        return task


@pytest.fixture
def log(tmp_path):
    return StoredLog(tmp_path / "store")


@pytest.fixture
def clock(log):
    return Stepped(log.times_ns[-1] / 1e9)


def watch(log, clock):
    store = ObjectStore(log.url, environment=clock.environment)
    watched = WatchedStore(store, cluster=NEW, primary=OLD, others=[], ignored=())

    def obstacle(after_s=0):
        clock.sleep(after_s)
        watched.turn()
        return watched.report().obstacle

    return obstacle


def test_a_check_that_hangs_does_not_leave_the_store_ready(log, clock):
    obstacle = watch(log, clock)
    assert not obstacle()
    clock.hangs = True
    assert not obstacle(30)
    expect(obstacle(40))


def test_damage_to_old_log_shows_within_an_hour(log, clock):
    obstacle = watch(log, clock)
    log.save_state(5)
    assert not obstacle()
    damage(log.path(2))
    expect(obstacle(3600))
    expect(obstacle(10))


def test_a_secondary_of_a_cluster_that_another_one_has_replaced_names_that_one(log, clock):
    obstacle, other = watch(log, clock), str(uuid4())
    assert not obstacle()
    restore_cluster([log.store], cluster=other, source=OLD, **DEAD)
    assert other in obstacle(10)


def test_a_founder_that_has_lost_its_disk_does_not_begin_again(log, clock, tmp_path):
    founder = Founder(id=1, data=uuid4())
    directory, listen = str(tmp_path / "data"), "127.0.0.1:1"
    config = NodeConfig(
        cluster=UUID(NEW),
        node=1,
        data=founder.data,
        directory=directory,
        listen=listen,
        founders=(founder,),
        insecure=True,
    )

    def wait():
        def take_over(_doing):
            restore_cluster([log.store], cluster=NEW, source=OLD, **DEAD)

        wait_as_founder(config, [log.url], primary=OLD, describe=take_over, environment=clock.environment)

    wait()
    assert is_initialised(config)
    shutil.rmtree(directory)
    with pytest.raises(ConfigError) as refused:
        wait()
    assert problem_of(refused.value).code == "secondary_has_begun" and not is_initialised(config)


@pytest.mark.parametrize(("data", "is_taken"), [(b"service", True), (b"servica", False), (b"serv", False)])
def test_a_copy_of_a_snapshot_counts_only_with_its_hash(log, tmp_path, data, is_taken):
    log.save_snapshot(3)
    (copy := tmp_path / "copy").write_bytes(data)
    assert take_copy(next(log.snapshots().usable()), copy, into := Path(tmp_path, "into")) == is_taken
    assert (into.exists(), copy.exists()) == (is_taken, False)


def test_an_expensive_check_takes_a_twentieth_of_the_time_and_follows_the_growth_of_the_log():
    cadence, size = Cadence(), 100 << 20
    cadence.note("first", size, size, 0, 10)
    assert not cadence.is_due("second", size, 200) and cadence.is_due("second", size, 210)
    assert not cadence.is_due("first", 2 * size - 1, 3000) and cadence.is_due("first", 2 * size, 3000)
    assert cadence.estimate_s(2 * size) == 20


def judge(version=1, obstacles=(), **proof):
    return Secondary(
        cluster=NEW,
        primary=OLD,
        is_ready=not obstacles,
        obstacles=obstacles,
        has_begun=False,
        loss_s=0,
        check_age_s=0,
        takeover_s=0,
        stores=(),
        services=(ServiceProof(name="bank", version=version, **{"obstacle": ""} | proof),),
        ignored=(),
    )


def replace_by(log, judged, *, is_planned, on_warning=lambda _text: None):
    return replace_primary(
        judged,
        [log.store],
        is_planned=is_planned,
        wait_s=0,
        on_waiting=lambda _old: None,
        on_warning=on_warning,
    )


def switch_over(log, **judged):
    return replace_by(log, judge(**judged), is_planned=True)


def test_a_switchover_closes_nothing_if_the_stores_have_overtaken_the_reports(log):
    before = log.files()
    with expect_error(FailedError, numbers=True):
        switch_over(log, version=2)
    with expect_error(FailedError, numbers=True):
        switch_over(log, build="0b")
    assert log.files() == before

    log.save_snapshot(6)
    log.path(5).unlink()
    before = log.files()
    with expect_error(FailedError):
        switch_over(log)
    assert log.files() == before


def test_a_switchover_that_has_its_origin_can_be_repeated_and_names_a_version_that_is_lacking(log):
    origin = restore_cluster([log.store], cluster=NEW, source=OLD, **DEAD).origin
    assert switch_over(log, obstacles=("Only 1 of 3 members report.",)) == origin
    with pytest.raises(FailedError) as raised:
        switch_over(log, version=2)
    assert problem_of(raised.value).code == "taken_over_without_code"


@pytest.mark.parametrize(
    "proof",
    [
        pytest.param({"obstacle": "This replica has another build."}, id="obstacle"),
        pytest.param({}, id="unknown build"),
        pytest.param({"build": "0b"}, id="other build"),
    ],
)
def test_a_failover_goes_on_and_warns_of_code_that_may_not_be_the_primarys(log, proof):
    warnings = []
    assert replace_by(log, judge(**proof), is_planned=False, on_warning=warnings.append).cluster == OLD
    (warning,) = warnings
    assert all(value in warning for value in proof.values())
    expect(warning)
