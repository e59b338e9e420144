"""Which services an administrator sees, and which one a change reaches. Real: the core, its endpoint and a replica."""

import contextlib

import pytest
from msgspec.structs import replace
from sequencer.admin import Admin, judge_services
from sequencer.errors import FailedError
from sequencer.service import open_replica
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


def test_the_id_of_another_service_is_refused(bank, admin):
    with replica(bank):
        name = admin.service(SERVICE).name
    program = bank.cluster.program()
    other = replace(bank.settings(2, replicas=1), service=SERVICE + 1, name="other")
    with open_replica(other, [Till], environment=program.environment) as host:
        host.begin()
        program.run(host.turn)
        bank.cluster.run(3)
        with pytest.raises(FailedError, match=f"belongs to service other, not to {name}"):
            admin.service(name, service_id=SERVICE + 1)
        assert admin.service("other", service_id=SERVICE + 1).status().name == "other"
        program.kill()


def test_a_snapshot_without_a_wait_does_not_wait_for_stores(bank, admin, tmp_path):
    with replica(bank):
        snapshot = admin.service(SERVICE).snapshot(wait_s=0, stores=[str(tmp_path)])
    assert (snapshot.digest, snapshot.stores) == (None, ())
