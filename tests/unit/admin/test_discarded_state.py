"""`--discard-state` is refused unless the nodes or the stores have what the version needs to compute its state.

Real: the core, the archiver, replicas and the command line, on a stepped cluster. The stores are in memory.
Checked: the problem, that the log is unchanged, and that the service answers correctly after the advised step.
"""

from dataclasses import replace

import pytest
from sequencer._problems import problem_of
from sequencer.admin import Admin
from sequencer.archiving import ArchiverProcess, ArchiverSettings
from sequencer.errors import FailedError
from support.fakes.memory_store import MemoryStore
from support.machines.bank import SERVICE
from support.machines.switching_bank import FeeTill, FreeTill
from support.stepped.desk import open_desk
from support.stepped.scheduler import Hang

URL = "s3://backup"


def hang(_kind, _name):
    raise Hang


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys) as desk:
        cluster, desk.store = desk.cluster, MemoryStore(desk.cluster.environment.clock)
        cluster.scheduler.stores[URL], desk.settings = desk.store, {"stores": (URL,)}
        desk.archiver = cluster.program()
        connection, settings = replace(cluster.connection, stores=(URL,)), ArchiverSettings(report_bytes=1)
        desk.archiver.run(ArchiverProcess(connection, settings, environment=desk.archiver.environment).turn)
        yield desk


def promote_and_trim(desk, cents):
    """Bring the service to version 2, and leave the log of that switch to the store alone."""
    desk.start(FreeTill, 1, 1)
    desk.deposit(cents)
    desk.start(FeeTill, 2, 2)
    desk.run("force-promote till --version 2")
    assert desk.deposit(10) == cents + 9
    trim(desk)
    assert desk.cluster.status().positions.start > desk.service.status().base.position


def trim(desk):
    floor = desk.cluster.end_segment()
    desk.cluster.run_until(lambda: desk.cluster.status().retention.archived >= floor)
    desk.cluster.trim(floor)
    desk.archiver.kill()


def lose(desk, folder):
    names = [name for name in desk.store.objects if f"/{folder}/" in name]
    assert names
    desk.store.lose(names)


def refusal(desk, service=None):
    before = desk.service.history()
    with pytest.raises(FailedError) as refused:
        (service or desk.service).rewind(discard_state=True)
    assert desk.service.history() == before
    return problem_of(refused.value)


@pytest.mark.parametrize(("folder", "code"), [("log", "log_is_gone"), ("exports", "export_is_gone")])
def test_a_rewind_is_refused_if_the_store_has_lost_what_it_had_reported(desk, folder, code):
    promote_and_trim(desk, 2 * 10**6)
    lose(desk, folder)
    problem = refusal(desk)
    assert (problem.code, problem.facts["version"]) == (code, 1)
    desk.follow(problem.steps[0])
    assert (desk.service.status().version, desk.deposit(1)) == (1, 2 * 10**6 + 10)


def test_a_store_that_hangs_counts_for_nothing_and_hides_no_other_one(desk):
    silent = desk.cluster.scheduler.stores["s3://silent"] = MemoryStore()
    desk.settings = {"stores": ("s3://silent", URL)}
    promote_and_trim(desk, 100)
    silent.before_request = hang

    def with_stores(*stores):
        admin = Admin(replace(desk.cluster.connection, stores=stores), desk.cluster.environment)
        return admin.service("till", service_id=SERVICE)

    assert refusal(desk, with_stores("s3://silent")).code == "stores_unknown"
    with_stores("s3://silent", URL).rewind(discard_state=True)
    assert (desk.service.status().version, desk.deposit(1)) == (1, 111)


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_rewind_of_a_rollback_needs_a_snapshot_or_the_log_from_the_registration_on(desk, has_snapshot):
    desk.start(FreeTill, 1, 1)
    desk.deposit(100)
    floor = desk.cluster.end_segment()
    desk.start(FeeTill, 2, 2)
    desk.run("force-promote till --version 2")
    desk.deposit(10)
    desk.run("rollback till")
    desk.cluster.run_until(lambda: desk.cluster.status().retention.archived >= floor)
    desk.cluster.trim(floor)
    desk.archiver.kill()
    desk.store.lose(list(desk.store.objects))
    if has_snapshot:
        desk.run("rewind till --discard-state")
        assert desk.deposit(10) == 118
    else:
        desk.stop(2)
        desk.start(FeeTill, 2, 3)
        assert refusal(desk).code == "log_is_gone"
