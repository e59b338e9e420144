"""After a divergence, other code continues from the last agreed state, by the steps that the status advises.

Real: the core, replicas and the command line, on a stepped cluster. The faulty version 2 charges a fee that version 1
did not, so any recomputation of the past by later rules shows in the balance.
Checked: each deposit has one answer, and the balance is that of the rules of each deposit's time.
"""

import itertools
import json
import shutil
from dataclasses import replace

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.errors import FailedError
from sequencer.service import Host, Mode
from sequencer.service._divergence import DivergenceError
from sequencer.service._majority import Majority
from sequencer.state_machine import Context, handles
from sequencer.types import FrameKind
from sequencer.verdict.service_facts import DISPUTED_ANSWERS
from sequencer_operator.node_answers import logged_service
from support.machines.bank import Balance, Deposit
from support.machines.switching_bank import FeeTill, FreeTill
from support.operator.till import Till
from support.operator.versions import condition
from support.stepped.desk import open_desk

ODD = 13
TWO = {"replicas": 2}


def odd_till(extra):
    """Return a version 2 that answers a deposit of 13 cents with further outputs, which `extra` chooses."""

    class OddTill(FeeTill, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            for cents in extra() if deposit.cents == ODD else ():
                ctx.emit(Balance(cents))
            super().deposit(deposit, ctx)

    return OddTill


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys) as found:
        yield found


def promote(desk, *machines):
    """Bring the service to version 2 with the replicas 2, 3, ..., and a balance of 199. Version 1's log is gone."""
    desk.start(FreeTill, 1, 1, settings={"hold_bytes": 0})
    desk.deposit(100)
    floor, desk.hosts = desk.cluster.end_segment(), {}
    for number, machine in enumerate(machines, 2):
        desk.hosts[number] = desk.start(
            machine, 2, number, settings={"replicas": len(machines)}, may_fail=True
        )
    desk.run("force-promote till --version 2")
    desk.cluster.trim(floor)
    assert desk.deposit(100) == 199


def diverge(desk, *deposits):
    """Let replica 2 answer deposits before replica 3 sees them, and send one more behind the halt."""
    desk.programs[3].is_paused = True
    for cents in deposits:
        desk.bank.deposit(cents)
    desk.cluster.run(0.3)
    desk.programs[3].is_paused = False
    desk.cluster.run_until(lambda: desk.service.status().diverged)
    desk.cluster.run(0.3)
    answered = desk.bank.balances()
    desk.deposit(1000)
    assert (desk.bank.balances(), desk.programs[2].error) == (answered, None)


def steps(desk):
    problem = desk.service.health().problem
    assert problem.code == "service_diverged"
    return {one.command: one for one in problem.steps}


def promote_corrected(desk):
    assert "--version 3" in steps(desk)["service canary start"].words
    desk.start(FeeTill, 3, 9)
    return desk.follow(steps(desk)["service promote"])


def answers(desk):
    """Return the number of positive balances in the log, and the number of deposits."""
    deposits = [one for one in desk.bank.log.frames(kind=FrameKind.MESSAGE) if one.schema_id == 401]
    return sum(one > 0 for one in desk.bank.balances()), len(deposits)


@pytest.mark.parametrize(("way", "balance"), [("promote", 1229), ("rollback", 1231)])
def test_other_code_continues_behind_the_last_answer_and_rewrites_no_past(desk, way, balance):
    promote(desk, odd_till(lambda: [-1]), odd_till(lambda: [-2, -3]))
    diverge(desk, ODD, 20)
    assert isinstance(desk.programs[3].error, DivergenceError)
    assert desk.hosts[2].mode is Mode.RECOMPUTED
    said = promote_corrected(desk) if way == "promote" else desk.follow(steps(desk)["service rollback"])
    assert DISPUTED_ANSWERS not in said
    assert desk.deposit(1) == balance
    assert answers(desk) == (6, 6)
    assert (desk.service.health().state, desk.hosts[2].mode) == ("up", Mode.STANDBY)


def test_a_repair_lets_the_same_version_go_on_if_the_log_is_correct(desk):
    promote(desk, odd_till(lambda: [-1]), odd_till(lambda: [-2, -3]))
    diverge(desk, ODD, 20)
    desk.run("repair till --epoch 2 --accept epoch-2")
    assert desk.deposit(1) == 1229
    assert (answers(desk), desk.service.health().state) == ((6, 6), "up")


@pytest.mark.parametrize(("replicas", "running"), [(0, 2), (2, 3)], ids=["no count", "an extra replica"])
def test_the_fastest_replica_does_not_go_on_without_a_known_majority(desk, replicas, running):
    desk.settings = {"replicas": replicas}
    hosts = [
        desk.start(FreeTill, 1, number, may_fail=True, standby=False) for number in range(1, running + 1)
    ]
    desk.programs[1].is_paused = True
    for host in hosts[1:]:
        host.kernel.machine(FreeTill).cents = -7
    assert desk.deposit(100) == 93
    desk.programs[1].is_paused = False
    desk.cluster.run_until(lambda: hosts[1].mode is Mode.CONTRADICTING)
    assert desk.deposit(100) == 93
    desk.start(FreeTill, 2, 9, settings={"replicas": 1})
    assert DISPUTED_ANSWERS in desk.follow(steps(desk)["service promote"])
    assert desk.deposit(100) == 300


def start_three(desk, **settings):
    """Return the replicas 1 to 3, which have a balance of 100."""
    desk.settings = {"replicas": 3} | settings
    hosts = [desk.start(FreeTill, 1, number, may_fail=True, standby=False) for number in (1, 2, 3)]
    assert desk.deposit(100) == 100
    return hosts


def answer_first(desk, slow, request):
    """Let the other replicas handle a request before a slow one sees it, and wait for the end of that one."""
    desk.programs[slow].is_paused = True
    request()
    desk.cluster.run(0.3)
    desk.programs[slow].is_paused = False
    desk.cluster.run_until(lambda: desk.programs[slow].error)
    desk.stop(slow)


def test_a_faulty_fastest_replica_halts_while_the_third_is_down(desk):
    wrong, _, _ = start_three(desk)
    desk.stop(3)
    wrong.kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, lambda: desk.bank.deposit(100))
    assert desk.deposit(100) == 193
    desk.cluster.run_until(lambda: wrong.mode is Mode.CONTRADICTING)
    assert desk.start(FreeTill, 1, 3, standby=False).mode is Mode.CONTRADICTING
    assert desk.deposit(100) == 193
    desk.start(FreeTill, 2, 9, settings={"replicas": 1})
    assert DISPUTED_ANSWERS in desk.follow(steps(desk)["service promote"])
    assert (desk.deposit(100), answers(desk)) == (500, (5, 5))


@pytest.mark.parametrize("third", ["down", "hung", "up"])
def test_each_later_difference_of_a_replica_that_was_outvoted_needs_a_majority_too(desk, third):
    first, second, _ = start_three(desk)
    second.kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, lambda: desk.bank.deposit(100))
    second = desk.start(FreeTill, 1, 2, may_fail=True, standby=False)
    assert desk.deposit(100) == 300
    if third == "down":
        desk.stop(3)
    desk.programs[3].is_paused = third == "hung"
    (second if third == "up" else first).kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, lambda: desk.bank.deposit(100))
    desk.cluster.run(1.5)
    assert desk.deposit(100) == (500 if third == "up" else 393)


@pytest.mark.parametrize("is_released", [False, True])
def test_two_of_three_that_agree_go_on_also_through_a_rolling_restart(desk, monkeypatch, is_released):
    hosts = start_three(desk)
    if is_released:
        # The reports of release 0.4.0 lack this field.
        monkeypatch.setattr(Host, "outvotes", property(lambda host: None))
        monkeypatch.setattr(Majority, "has_outvoted", outvoted_in(3))
    hosts[1].kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, lambda: desk.bank.deposit(100))
    assert (desk.deposit(100), hosts[0].mode) == (300, Mode.RUNNING)
    for number, balance in ((3, 400), (1, 500)):
        desk.stop(number)
        assert desk.deposit(50) == balance - 50
        assert desk.start(FreeTill, 1, number, standby=False).mode is Mode.RUNNING
        assert desk.deposit(50) == balance
    assert answers(desk) == (7, 7)


def outvoted_in(replica):
    """Return a `Majority.has_outvoted` with which one replica assumes the majority, as in release 0.4.0."""
    own = Majority.has_outvoted
    return lambda self, reported: self._settings.replica == replica or own(self, reported)


@pytest.mark.parametrize("is_lost", [False, True])
def test_the_service_continues_when_the_advised_third_replica_agrees(desk, is_lost):
    right, wrong, _ = start_three(desk)
    desk.stop(3)
    wrong.kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, lambda: desk.bank.deposit(100))
    assert desk.deposit(100) == 200
    desk.cluster.run_until(lambda: right.mode is Mode.RECOMPUTED)
    words = desk.service.health().problem.steps[0].arguments
    number, replicas = (int(words[words.index(flag) + 1]) for flag in ("--replica", "--replicas"))
    desk.start(FreeTill, 1, number + 10 if is_lost else 3, settings={"replicas": replicas}, standby=False)
    assert (desk.deposit(100), answers(desk), right.mode) == (400, (4, 4), Mode.RUNNING)
    assert not any(one.halted_at for one in desk.service.status().connected)


@pytest.mark.parametrize("number", [2, 4], ids=["the one that has reported", "another one"])
@pytest.mark.parametrize("restarts", [0, 1])
def test_a_copy_of_the_disputed_state_from_a_store_is_no_second_opinion(desk, tmp_path, number, restarts):
    wrong, _, _ = start_three(desk, stores=(str(tmp_path / "store"),))
    desk.stop(3)
    wrong.kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, desk.bank.mark)
    shutil.rmtree(tmp_path / "2")
    copy = desk.start(FreeTill, 1, number, standby=False)
    for _ in range(restarts):
        desk.stop(number)
        copy = desk.start(FreeTill, 1, number, standby=False)
    assert desk.deposit(100) == 100
    desk.cluster.run_until(lambda: (wrong.mode, copy.mode) == (Mode.RECOMPUTED, Mode.RECOMPUTED))
    desk.start(FreeTill, 2, 9, settings={"replicas": 1})
    desk.follow(steps(desk)["service promote"])
    assert desk.deposit(100) == 300


def test_a_copy_from_after_the_vote_counts_also_after_a_restart(desk, tmp_path):
    hosts = start_three(desk, stores=(str(tmp_path / "store"),))
    hosts[1].kernel.machine(FreeTill).cents -= 7
    answer_first(desk, 2, lambda: desk.bank.deposit(100))
    assert desk.deposit(100) == 300
    at = desk.bank.mark()
    desk.cluster.run_until(lambda: any(it > at for one in hosts for it in one.snapshots.stored.values()))
    for number in (3, 4):
        desk.stop(number)
        host = desk.start(FreeTill, 1, 4, standby=False)
    desk.stop(1)
    desk.start(FreeTill, 1, 1, standby=False)
    assert (desk.deposit(100), host.mode) == (400, Mode.RUNNING)


@pytest.mark.parametrize("outputs", [0, 1, 3])
def test_a_state_that_contradicts_the_log_crosses_only_with_consent(desk, outputs):
    counter, is_first = itertools.count(1), iter([True])
    never_equal = odd_till(lambda: [-next(counter) for _ in range(1 if next(is_first, False) else outputs)])
    promote(desk, never_equal, never_equal)
    diverge(desk, ODD, 20)
    # The replica that has reported is started again, and is then the only one.
    desk.stop(2)
    desk.stop(3)
    assert "service run" in steps(desk)
    assert desk.start(never_equal, 2, 3, settings=TWO).mode is Mode.CONTRADICTING
    desk.start(FeeTill, 3, 9)
    assert DISPUTED_ANSWERS in desk.refused("promote till")
    assert DISPUTED_ANSWERS in desk.follow(steps(desk)["service promote"])
    assert desk.deposit(1) == 1229
    assert answers(desk) == (6, 6)


def test_a_replica_that_reproduces_the_log_goes_first_and_a_fresh_one_needs_only_the_base(desk):
    right, wrong = odd_till(lambda: [-1]), odd_till(lambda: [-2])
    promote(desk, right, wrong)
    diverge(desk, ODD)
    desk.stop(2)
    desk.stop(3)
    words = steps(desk)["service run"].arguments
    number, replicas = (int(words[words.index(flag) + 1]) for flag in ("--replica", "--replicas"))
    assert desk.start(right, 2, number, settings={"replicas": replicas}).mode is Mode.RECOMPUTED
    assert desk.start(wrong, 2, 7, settings=TWO).mode is Mode.CONTRADICTING
    assert DISPUTED_ANSWERS not in promote_corrected(desk)
    assert desk.deposit(1) == 1210


@pytest.mark.parametrize("has_marker", [False, True])
def test_a_state_that_has_gone_wrong_in_memory_is_not_handed_over_from_any_later_snapshot(desk, has_marker):
    promote(desk, FeeTill, FeeTill)
    if has_marker:
        desk.service.snapshot()
    desk.programs[3].is_paused = True
    desk.hosts[2].kernel.machine(FeeTill).ballast = b"a bit has flipped"
    desk.cluster.requester.publish(b"any message")
    desk.cluster.run(0.2)
    desk.hosts[2].save()
    # The difference shows only in the digest at this marker.
    desk.service.snapshot()
    desk.programs[3].is_paused = False
    desk.cluster.run_until(lambda: desk.hosts[2].mode is Mode.RECOMPUTED)
    corrected = desk.start(FeeTill, 3, 9)
    assert DISPUTED_ANSWERS not in desk.follow(steps(desk)["service promote"])
    assert (desk.deposit(1), corrected.kernel.machine(FeeTill).ballast) == (199, b"")


@pytest.mark.parametrize("has_own_snapshot", [False, True])
def test_a_replica_that_has_diverged_does_not_bring_its_wrong_state_into_the_next_epoch(
    desk, has_own_snapshot
):
    """Replica 1 has also registered the service, so the leader had nothing to tell it at its start."""
    right, wrong = (
        desk.start(FreeTill, 1, number, settings=TWO, may_fail=True, standby=False) for number in (1, 2)
    )
    assert desk.deposit(100) == 100
    desk.programs[2].is_paused = True
    wrong.kernel.machine(FreeTill).cents -= 40
    if has_own_snapshot:
        desk.programs[2].is_paused = False
        desk.cluster.requester.publish(b"any message")
        desk.cluster.run(0.01)
        wrong.save()
        desk.programs[2].is_paused = True
    desk.bank.mark()
    desk.cluster.run(0.3)
    desk.programs[2].is_paused = False
    desk.cluster.run_until(lambda: desk.programs[2].error)
    desk.cluster.run_until(lambda: right.mode is Mode.RECOMPUTED)
    desk.stop(1)
    desk.stop(2)
    # Release 0.4.0 has promoted the same version by a frame.
    desk.bank.promote(1)
    desk.start(FreeTill, 1, 2, settings=TWO, standby=False)
    assert desk.deposit(1) == 101


def test_the_same_code_goes_on_as_the_next_version_if_the_log_is_correct(desk):
    right = odd_till(lambda: [-1])
    promote(desk, right, odd_till(lambda: [-2]))
    diverge(desk, ODD)
    assert "the present code will do as the next version" in desk.service.health().why
    desk.start(right, 3, 9)
    assert DISPUTED_ANSWERS not in desk.follow(steps(desk)["service promote"])
    assert (desk.deposit(1), desk.service.health().why) == (1210, "")


def test_a_replica_that_was_outvoted_counts_again_in_the_next_version(desk):
    right = odd_till(lambda: [-1])
    promote(desk, right, odd_till(lambda: [-2]), right)
    desk.programs[3].is_paused = True
    desk.deposit(ODD)
    desk.programs[3].is_paused = False
    desk.cluster.run_until(lambda: desk.service.status().diverged)
    assert "service canary start" in steps(desk)
    desk.start(right, 3, 9)
    desk.deposit(1)
    desk.follow(steps(desk)["service promote"])
    assert (desk.deposit(1), desk.service.health().problem) == (211, None)


def test_inputs_that_a_digest_has_overtaken_get_their_answers_before_the_switch(desk):
    promote(desk, FeeTill, FeeTill)
    desk.stop(3)
    desk.programs[2].is_paused = True
    desk.bank.deposit(20)
    desk.bank.report(3, desk.bank.log.end, epoch=2)
    desk.stop(2)
    desk.start(FeeTill, 2, 2, settings=TWO)
    promote_corrected(desk)
    assert desk.deposit(1) == 218
    assert answers(desk) == (4, 4)


def leave_only_a_wrong_replica(desk):
    """Lose the replica that has written the log, and start the other one again. Return the code of the former."""
    right, wrong = odd_till(lambda: [-1]), odd_till(lambda: [-2])
    promote(desk, right, wrong)
    diverge(desk, ODD, 20)
    desk.stop(2)
    desk.stop(3)
    assert desk.start(wrong, 2, 3, settings=TWO, may_fail=True).mode is Mode.CONTRADICTING
    return right


def test_the_same_code_is_not_advised_if_no_replica_reproduces_the_log(desk):
    leave_only_a_wrong_replica(desk)
    assert "the present code" not in desk.service.health().why
    with pytest.raises(FailedError) as refusal:
        desk.service.force_promote(2)
    assert (problem_of(refusal.value).code, desk.service.status().until) == ("already_active", None)
    assert DISPUTED_ANSWERS in promote_corrected(desk)
    assert desk.deposit(1) == 1229


def test_a_replica_that_has_written_the_log_goes_on_although_its_code_does_not_reproduce_it(desk):
    counter = itertools.count(1)
    never_equal = odd_till(lambda: [-next(counter)])
    promote(desk, never_equal, never_equal)
    diverge(desk, ODD, 20)
    assert desk.hosts[2].mode is Mode.CONTRADICTING
    desk.bank.promote(2)
    assert desk.deposit(1) == 1229


@pytest.mark.parametrize("has_directory", [False, True])
def test_a_pending_promotion_of_the_same_version_names_the_replica_that_it_needs(desk, has_directory):
    right = leave_only_a_wrong_replica(desk)
    desk.bank.promote(2)
    desk.cluster.run(5)
    # The leader would refuse `abort`, `take-over` and each promotion.
    (start,) = steps(desk).values()
    assert (start.command, desk.service.health().problem.facts["diverged"]) == ("service run", [3])
    if has_directory:
        desk.start(odd_till(lambda: [-2]), 2, 2, settings=TWO, standby=False)
    else:
        desk.start(right, 2, int(start.arguments[start.arguments.index("--replica") + 1]), standby=False)
    assert desk.deposit(1) == 1229
    assert (desk.service.health().state, answers(desk)) == ("up", (6, 6))


@pytest.mark.parametrize(("replicas", "is_available"), [(2, "False"), (3, "True")])
def test_the_operator_reports_a_divergence_until_its_advice_is_followed(desk, replicas, is_available):
    def reported(name):
        log = logged_service(json.loads(msgspec.json.encode(desk.service.status())))
        return condition(replace(till.facts(), log=log), name)

    till, right = Till().apply(2), odd_till(lambda: [-1])
    promote(desk, right, odd_till(lambda: [-2]), *[right] * (replicas - 2))
    desk.programs[3].is_paused = True
    desk.deposit(ODD)
    desk.programs[3].is_paused = False
    desk.cluster.run_until(lambda: desk.service.status().diverged)
    desk.cluster.run(0.3)
    desk.stop(3)
    desk.start(right, 2, 3, settings={"replicas": replicas})
    assert (reported("Stalled").reason, reported("Available").status) == ("Diverged", is_available)
    assert "`kubectl sequencer approve till" in reported("Ready").message
    desk.start(right, 3, 9)
    desk.deposit(1)
    desk.run("promote till")
    till.apply(3)
    assert reported("Ready").status == "True"
