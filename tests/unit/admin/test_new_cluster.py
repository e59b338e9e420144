"""The version at which a cluster begins, and what `doctor` says about a lenient service of an older one."""

import pytest
from sequencer import _native
from sequencer.errors import ConfigError
from sequencer.monitoring.doctor import Check, Verdict, diagnose
from sequencer.node.config_file import FIRST_VERSION_VARIABLE, config_to_json, read_first_version
from sequencer.state_machine import Context, StateMachine, handles
from support.machines.bank import Deposit
from support.machines.strict_till import UNDECODABLE, Till, admin_of, wait_for_answers
from support.machines.switching_bank import SwitchingBank
from support.stepped.cluster import SteppedCluster


@pytest.mark.parametrize(
    ("options", "answers", "verdicts"),
    [
        ({}, [UNDECODABLE, 1], {"inputs_unhandled": Verdict.NOTE}),
        ({"cluster_version": 4}, [1], {"inputs_dropped": Verdict.FAILED, "not_strict": Verdict.NOTE}),
    ],
)
def test_a_new_cluster_drops_no_message_and_an_older_one_fails_doctor(tmp_path, options, answers, verdicts):
    bank = SwitchingBank(tmp_path, **options)
    try:
        bank.start_version(Till, 1)
        bank.publish(b"\xc1", 401)
        bank.deposit(1)
        assert wait_for_answers(bank, len(answers)) == answers
        admin, _ = admin_of(bank)
        found = diagnose(admin.connection, checks=[Check.SERVICES], environment=admin.environment)
        assert {one.code: one.verdict for one in found.findings}.items() >= verdicts.items()
    finally:
        bank.kill()


class Failing(StateMachine, name="Till", atomic=True):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        raise KeyError(deposit.cents)


def test_doctor_names_refused_messages_and_a_service_that_has_never_run(tmp_path):
    bank = SwitchingBank(tmp_path)
    try:
        bank.start_version(Failing, 1)
        admin, _ = admin_of(bank)
        admin.expect(["audit"])
        bank.deposit(1)
        bank.cluster.run(3)
        found = diagnose(admin.connection, checks=[Check.SERVICES], environment=admin.environment)
        verdicts = {"handler_fails": Verdict.NOTE, "never_started": Verdict.WARNING}
        assert {one.code: one.verdict for one in found.findings}.items() >= verdicts.items()
    finally:
        bank.kill()


def test_a_cluster_that_has_begun_keeps_its_version_under_this_release():
    cluster = SteppedCluster(cluster_version=4)
    cluster.run(1)
    cluster.node.put_disk(config_to_json(cluster.config), list(cluster.disk_image().items()))
    cluster.node.start()
    cluster.run_until(lambda: cluster.status().admits)
    assert cluster.status().cluster_version == 4


def test_a_node_takes_the_newest_version_unless_a_test_names_a_known_one(monkeypatch):
    monkeypatch.delenv(FIRST_VERSION_VARIABLE, raising=False)
    assert read_first_version() == _native.CLUSTER_VERSION
    monkeypatch.setenv(FIRST_VERSION_VARIABLE, "2")
    assert read_first_version() == 2
    monkeypatch.setenv(FIRST_VERSION_VARIABLE, "0")
    with pytest.raises(ConfigError) as raised:
        read_first_version()
    assert raised.value.path == FIRST_VERSION_VARIABLE
