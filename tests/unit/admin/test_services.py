"""Which services an administrator sees, and which one a change reaches. Real: the core, its endpoint and a replica."""

import contextlib
import json

import pytest
from msgspec.structs import replace
from sequencer._native import CLUSTER_VERSION
from sequencer._problems import problem_of
from sequencer.admin import Admin, ClusterStatus, NodeReport, judge_services
from sequencer.cli.app import run
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.status import headlines
from sequencer.errors import FailedError, SubscriptionEndedError, UnavailableError
from sequencer.monitoring.doctor import Check, diagnose
from sequencer.service import open_replica
from support.expected import expect
from support.machines.bank import SERVICE, Bank, Till


@pytest.fixture
def bank(tmp_path):
    return Bank(tmp_path, is_registered=False)


@pytest.fixture
def admin(bank):
    return Admin(bank.cluster.connection, bank.cluster.environment)


@contextlib.contextmanager
def replica(bank):
    program = bank.cluster.program()
    with open_replica(bank.settings(1, replicas=1), [Till], environment=program.environment) as host:
        host.begin()
        program.run(host.turn)
        bank.cluster.run(3)
        yield
        program.kill()
    bank.cluster.run(0.2)


def test_a_deleted_service_is_listed_until_its_last_replica_is_gone(bank, admin):
    with replica(bank):
        (name,) = (one.name for one in admin.services())
        admin.service(SERVICE).delete()
        assert admin.service(SERVICE).status().is_deleted
        assert [one.name for one in admin.services()] == [name]
        assert [one.name for one in judge_services(admin.leader())] == [name]
    admin.service(SERVICE).delete()
    assert admin.services() == judge_services(admin.leader()) == []


@pytest.mark.parametrize("number", [1, 2], ids=["stale", "empty"])
def test_a_deleted_service_does_not_return_without_the_log_that_it_has_missed(bank, admin, number):
    bank.frames_per_event = None
    with bank.replica(Till, 1) as host:
        bank.run(host, seconds=2)
        bank.deposit(5)
        bank.run(host)
        host.save()
    bank.deposit(7)
    floor = bank.cluster.end_segment()
    admin.service(SERVICE).delete()
    bank.cluster.trim(floor)
    bank.deposit(1)
    with pytest.raises(SubscriptionEndedError), bank.replica(Till, number) as host:
        bank.run(host, seconds=5)
    assert admin.service(SERVICE).status().is_deleted


def test_the_id_of_another_service_is_refused(bank, admin):
    with replica(bank):
        name = admin.service(SERVICE).name
    program = bank.cluster.program()
    other = replace(bank.settings(2, replicas=1), service=SERVICE + 1, name="other")
    with open_replica(other, [Till], environment=program.environment) as host:
        host.begin()
        program.run(host.turn)
        bank.cluster.run(3)
        with pytest.raises(FailedError) as raised:
            admin.service(name, service_id=SERVICE + 1)
        assert (problem_of(raised.value).code, problem_of(raised.value).facts["service"]) == (
            "wrong_service_id",
            name,
        )
        assert "other" in str(raised.value)
        assert admin.service("other", service_id=SERVICE + 1).status().name == "other"
        program.kill()


def test_a_snapshot_without_a_wait_does_not_wait_for_stores(bank, admin, tmp_path):
    with replica(bank):
        snapshot = admin.service(SERVICE).snapshot(wait_s=0, stores=[str(tmp_path)])
    assert (snapshot.digest, snapshot.stores) == (None, ())


@pytest.fixture
def command(admin, monkeypatch, capsys):
    """Return a function that runs a command against the stepped cluster, and returns its code and output."""
    monkeypatch.setattr(ConnectionOptions, "admin", lambda *_, **__: admin)
    return lambda *words: (run(list(words)), "".join(capsys.readouterr()))


def service_findings(admin):
    found = diagnose(admin.connection, checks=[Check.SERVICES], environment=admin.environment)
    return [one.code for one in found.findings]


def test_no_command_calls_a_service_up_whose_replica_hangs(bank, admin, command):
    program = bank.cluster.program()
    with open_replica(bank.settings(1, replicas=1), [Till], environment=program.environment) as host:
        host.begin()
        program.run(host.turn)
        bank.cluster.run(3)
        program.run(lambda: None)
        bank.cluster.run(11)
        health = admin.service(SERVICE).health()
        expect(health.why)
        assert health.state == "down" and health.why in command("status")[1]
        assert service_findings(admin) == ["service_down"]
        program.kill()


def test_a_service_is_not_up_if_its_view_cannot_be_read(bank, admin):
    def fail(*request):
        if any("/v1/services/" in one for one in request):
            raise UnavailableError("No answer.", retry_after_s=1.0)

    with replica(bank):
        # The stepped node takes no samples, so it is unknown whether the service keeps up.
        assert service_findings(admin) == ["services_up", "not_judged"]
        bank.cluster.before_request = fail
        assert service_findings(admin) == ["no_view"]


def test_a_lower_cluster_version_is_not_reported_as_finalized(command):
    code, said = command("finalize", "--to-version", "2", "-o", "json")
    problem = json.loads(said.splitlines()[0])["problem"]
    assert (code, problem["code"], problem["facts"]) == (1, "already_finalized", {"version": CLUSTER_VERSION})
    assert command("finalize", "--to-version", str(CLUSTER_VERSION))[0] == 0


def test_the_status_names_more_silent_members_than_it_has_rows_for(admin):
    leader = admin.leader()
    members = tuple(replace(leader.members[0], id=number) for number in (1, 2, 3))
    cluster = ClusterStatus((NodeReport("a", replace(leader, members=members)), NodeReport("b", None)))
    expect("\n".join(headlines(cluster)), numbers=True)


def test_an_empty_name_selects_no_service(command):
    assert command("service", "delete", "")[0] == 2
