"""The commands that change a version print what has happened, and their advice works.

Real: the core, its admin endpoint, replicas and the command line, on a stepped cluster. Checked: exit codes, texts, the
history, and the balances in the log.
"""

import json
import re
from dataclasses import replace

import msgspec
import pytest
from sequencer._problems import Problem, problem_of
from sequencer._records._bodies import promote_body, rollback_body
from sequencer.admin import Admin, SwitchVoidError
from sequencer.canary import Expectation, Gates, read_expectation
from sequencer.canary._workers import LocalWorker
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, FailedError, RefusedError, RejectedError
from sequencer.state_machine import Context, StateMachine, handles, migrates
from sequencer.types import FrameKind
from sequencer.verdict import Terms
from sequencer_operator.api.service import Canary as CanarySpec
from support.expected import expect, expect_error
from support.machines.bank import SERVICE, Balance, Deposit, FragileTill, Till, WrongTill
from support.machines.switching_bank import FeeTill, FreeTill
from support.promotions import brief
from support.stepped.desk import advised, open_desk
from support.stepped.scheduler import ProgramFailedError


class LocalTill(Till, name="Till"):
    """Version that has the same environment as the others in this module."""


class HoldingTill(StateMachine, name="Till"):
    """Version with an attribute that the others lack."""

    def __init__(self) -> None:
        self.cents = 0
        self.held = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.cents += deposit.cents
        self.held += deposit.cents == 9
        ctx.emit(Balance(self.cents))


class SuperstitiousTill(Till, name="Till"):
    """Version whose conversion fails at one balance."""

    @migrates(from_version=1)
    def forward(self, before) -> None:
        if before.cents == 13:
            raise AssertionError("an unlucky balance")


SWITCH = {"version": 2, "epoch": 1, "gates": {"min_messages": 1, "min_seconds": 0}}


@pytest.fixture
def desk(tmp_path, monkeypatch, capsys):
    with open_desk(tmp_path, monkeypatch, capsys) as found:
        yield found


def expect_output(text):
    """Compare a text with the recorded one. Versions and counts matter; digests, positions and durations do not."""
    expect(re.sub(r"\b[0-9a-f]{8,}\b|[\d.,]+ (µs|ms|s|B)\b|\d[\d.,:-]+\d", "#", text), numbers=True)


def refusal(desk, line, expected=ExitCode.FAILED):
    """Return the problem of a command that must refuse, and change nothing."""
    before = desk.service.history()
    printed = desk.run(f"{line} -o json", expected)
    assert desk.service.history() == before
    return msgspec.convert(json.JSONDecoder().raw_decode(printed)[0]["problem"], Problem)


def promoted(desk, machine=Till, first=Till):
    """Bring the service to version 2, with a balance of 3. Return the output of the promotion."""
    desk.start(first, 1, 1)
    desk.deposit(1)
    desk.start(machine, 2, 2)
    desk.deposit(2)
    said = desk.run("promote till")
    assert desk.service.status().version == 2
    return said


def test_a_rollback_returns_to_the_version_that_was_continued_and_names_what_it_needs(desk):
    expect_output(promoted(desk, HoldingTill))
    expect_output(desk.refused("promote till"))
    expect_output(desk.run("status till"))
    desk.stop(1)
    assert desk.deposit(9) == 12
    said = desk.refused("rollback till")
    expect_output(said)
    assert "canary start MODULE:CLASS --name till --version 1 --replica 3" in advised(said)[0]
    desk.start(Till, 1, 3)
    for said in (desk.refused("rollback till"), desk.run("rollback till --accept Till.held")):
        assert "Till.held" in said
        expect_output(said)
    expect_output(desk.refused("rollback till"))
    expect_output(desk.refused("promote till"))

    desk.start(Till, 3, 4)
    assert desk.deposit(1) == 13
    status = desk.run("canary status till")
    expect(status)
    desk.run(advised(status)[0])
    expect_output(desk.run("rollback till"))
    assert desk.deposit(1) == 14
    assert [one[:2] for one in desk.switches()] == [(1, 2), (2, 1), (1, 3), (3, 1)]
    expect_output(desk.run("history till"))


@pytest.mark.parametrize("way", ["promote", "rollback"])
def test_the_status_of_a_halted_version_names_two_switches_that_answer_its_message(desk, way):
    promoted(desk, FragileTill)
    assert desk.deposit(13) == desk.deposit(4) == 3
    (health,) = json.loads(desk.run("status -o json"))
    assert (health["state"], health["version"]) == ("halted", 2)
    assert refusal(desk, "take-over till", ExitCode.REFUSED).code == "nothing_to_take_over"
    remedies = {one.replace("canary ", "").split()[2]: one for one in health["remedies"].values()}
    if way == "promote":
        assert "--version 3 --replica 3" in remedies["start"]
        desk.start(Till, 3, 3)
    desk.run(remedies[way])
    assert desk.deposit(1) == 21
    assert desk.bank.balances() == [1, 3, 16, 20, 21]


def test_a_void_switch_is_no_success_and_corrected_code_keeps_its_number(desk):
    desk.start(Till, 1, 1)
    desk.start(SuperstitiousTill, 2, 2)
    desk.deposit(1)
    verdict = desk.service.canary().status().verdict
    # The state changes between the rehearsal and the switch.
    desk.programs[2].is_paused = True
    desk.bank.deposit(12)
    desk.admin.change("POST", f"/v1/services/{SERVICE}/switch", SWITCH | {"epoch": verdict.epoch})
    assert desk.service.health().state == "switching"
    expect_output(desk.run("status"))
    expect_output(desk.run("promote till --wait 1", ExitCode.UNAVAILABLE))
    assert "sequencer service abort till" in desk.run("skip till 0", ExitCode.UNAVAILABLE)
    with pytest.raises(SwitchVoidError) as void:
        desk.service.canary().promote(
            brief(), on_progress=lambda _: setattr(desk.programs[2], "is_paused", False)
        )
    assert (void.value.epoch, void.value.reason) == (2, "failed")
    expect_output(str(void.value))
    assert desk.service.health().state == "up"
    expect_output(desk.run("status"))
    assert "AssertionError" in desk.refused(advised(str(void.value))[0])
    desk.stop(2)
    desk.start(Till, 2, 2)
    assert desk.deposit(1) == 14
    expect_output(desk.refused(f"promote till --code {verdict.code}0"))
    desk.run("promote till")
    assert desk.switches() == [(1, 2, "void"), (1, 2, "converted")]
    assert desk.deposit(1) == 15


@pytest.mark.parametrize("line", ["abort till", "abort till --version 2", None])
def test_a_pending_switch_ends_by_a_command_or_at_its_deadline(desk, line):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)
    desk.programs[2].is_paused = True
    desk.admin.change("POST", f"/v1/services/{SERVICE}/switch", SWITCH)
    if line is None:
        problem = json.JSONDecoder().raw_decode(desk.run("promote till -o json", ExitCode.FAILED))[0][
            "problem"
        ]
        assert (problem["code"], problem["facts"]["reason"]) == ("switch_void", "deadline")
    else:
        desk.run(line)
    with pytest.raises(FailedError) as raised:
        desk.service.cancel()
    assert problem_of(raised.value).code == "nothing_to_cancel"
    desk.service.cancel(2)
    desk.programs[2].is_paused = False
    assert desk.deposit(1) == 2
    if line is not None:
        assert "--accept withdrawn" in desk.refused("promote till")
    desk.run("promote till --accept withdrawn")
    with pytest.raises(RefusedError) as raised:
        desk.service.cancel(3)
    assert refusal(desk, "abort till").code == "no_replica"
    facts = problem_of(raised.value).facts
    assert (facts["kind"], facts["outcome"]) == ("switch_decided", "converted")
    assert "rollback till" in desk.refused("abort till --version 2")
    assert desk.switches() == [(1, 2, "void"), (1, 2, "converted")]


def test_the_route_refuses_an_approval_of_other_code_or_another_epoch_and_judges_again(desk):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)
    path = f"/v1/services/{SERVICE}"
    for action, body, kind in (
        ("switch", {"version": 2, "epoch": 2}, "epoch_changed"),
        ("switch", {"version": 2, "epoch": 1, "code": "other"}, "code_changed"),
        ("switch", {"version": 2, "epoch": 1, "gates": {"min_messages": 5}}, "not_ready_to_switch"),
        ("switch", {"version": 2, "epoch": 1, "gates": {"min_mesages": 5}}, "malformed"),
        ("switch", SWITCH | {"image": "é" * 1000}, "malformed"),
        ("skip", {"position": 0}, "not_halted"),
    ):
        with pytest.raises(RefusedError) as raised:
            desk.admin.change("POST", f"{path}/{action}", body)
        assert raised.value.kind == kind
    endpoint = desk.admin.leader_endpoint()
    with expect_error(RefusedError) as raised:
        endpoint.send("GET", f"{path}/verdict?min_mesages=5", None)
    assert "min_mesages" in str(raised.value)
    assert desk.switches() == []


def test_commands_that_switch_by_a_frame_do_not_undo_a_transfer(desk):
    promoted(desk)
    desk.start(WrongTill, 3, 3)
    assert desk.deposit(1) == 4
    assert "rollback till" in desk.refused("rewind till")
    assert "rollback till --to-version 1" in desk.refused("force-promote till --version 1")
    assert "canary start MODULE:CLASS" in desk.refused("force-promote till --version 4")
    expect_output(desk.refused("promote till --at 99999999"))
    expect_output(desk.refused("promote till"))
    desk.run("force-promote till --version 3")
    assert desk.deposit(1) == 6
    desk.stop(2)
    assert refusal(desk, "rewind till --discard-state").code == "no_replica"
    desk.start(Till, 2, 2)
    desk.run("rewind till --discard-state")
    assert desk.deposit(1) == 6
    problem = refusal(desk, "rewind till --discard-state")
    assert problem.code == "already_returned"
    expect_output(problem.text)
    desk.follow(problem.steps[0])
    assert desk.service.status().version == 3


@pytest.mark.parametrize("is_planned", [False, True])
def test_replicas_with_the_previous_code_switch_and_return_inside_their_process(desk, is_planned):
    desk.start(LocalTill, 1, 1)
    desk.start(HoldingTill, 2, 2, previous={1: [LocalTill]})
    desk.deposit(1)
    desk.run("promote till")
    assert desk.deposit(9) == 10
    # Only a plan for a later position leaves the standby of version 1 out.
    at = f" --at {desk.cluster.log.end + 100_000} --wait 0" if is_planned else ""
    if not is_planned:
        desk.stop(1)
    said = desk.refused(f"rollback till{at}")
    assert "Till.held" in said
    expect_output(said)
    desk.run(f"rollback till --accept Till.held{at}")
    desk.cluster.end_segment()
    assert desk.deposit(1) == 11
    back = "frame_continued" if is_planned else "in_process"
    assert [(one.version, one.run_by, one.method) for one in desk.service.history()] == [
        (2, None, "in_process"),
        (1, 2, back),
    ]
    expect_output(desk.refused("rollback till"))


def test_a_version_that_recomputes_the_state_is_promoted_and_rewound(desk):
    desk.start(WrongTill, 1, 1)
    desk.deposit(1)
    desk.start(Till, 2, 2, recomputes=True)
    said = desk.refused("promote till")
    assert "--max-differences 10." in said
    expect_output(said)
    expect_output(desk.run("promote till --max-differences 1"))
    assert desk.deposit(1) == 2
    assert "canary start MODULE:CLASS --name till --version 1" in desk.refused("rollback till")
    expect_output(desk.run("rewind till"))
    assert desk.deposit(1) == 6
    blind = Admin(replace(desk.cluster.connection, admin_endpoints=()), desk.cluster.environment)
    with pytest.raises(FailedError) as raised:
        blind.service("till", service_id=SERVICE).rewind()
    assert problem_of(raised.value).code == "already_returned"
    desk.run(advised(desk.refused("rewind till"))[0])
    assert desk.deposit(1) == 4


def test_an_intended_difference_hides_no_lost_state(desk):
    class Losing(FeeTill, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            super().deposit(deposit, ctx)
            self.ballast = b"lost"

    desk.start(FreeTill, 1, 1)
    desk.start(Losing, 2, 2)
    desk.deposit(100)
    assert refusal(desk, "promote till --max-differences 9").code == "conditions_unmet"
    declared = [read_expectation(f"{one}=a fee") for one in ("Balance.cents", "Till.cents")]
    desk.stop(2)
    desk.start(Losing, 2, 2, standby=True, expectations=declared)
    desk.deposit(100)
    assert "Till.ballast" in desk.refused("promote till")
    desk.stop(2)
    desk.start(FeeTill, 2, 2, standby=True, expectations=declared)
    assert desk.deposit(100) == 300
    desk.run("promote till")
    assert desk.deposit(100) == 399


def test_a_promotion_by_hand_has_the_default_conditions_of_the_operator(desk):
    operator, gates, desk.is_brief = CanarySpec(), Gates(), False
    for name in ("min_messages", "min_seconds", "max_differences", "max_starts"):
        assert getattr(gates, name) == getattr(operator, name)
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)
    assert [
        (one.code, *one.facts.keys() & {"compared", "seconds"})
        for one in desk.service.canary().status().verdict.problems
    ] == [
        ("too_few_compared", "compared"),
        ("too_few_compared", "seconds"),
    ]
    assert refusal(desk, "promote till").code == "conditions_unmet"
    desk.run("promote till --min-messages 1 --min-seconds 0")


def test_the_status_of_the_previous_version_names_a_rollback_that_works(desk):
    promoted(desk)
    desk.deposit(1)
    assert json.loads(desk.run("canary status till --version 1 -o json"))["may_try_rollback"]
    said = desk.run("canary status till --version 1")
    assert "Not ready" not in said
    desk.run(advised(said)[0])
    assert (desk.service.status().version, desk.deposit(1)) == (1, 5)
    assert not desk.service.canary(2).status().may_try_rollback


@pytest.mark.parametrize("is_checked", [True, False])
def test_new_rules_reach_the_epochs_of_other_versions_only_if_the_caller_names_them(desk, is_checked):
    desk.start(FreeTill, 1, 1)
    desk.deposit(100)
    desk.start(FeeTill, 2, 2)
    desk.run("force-promote till --version 2")
    assert desk.deposit(100) == 199
    desk.start(FeeTill, 3, 3, recomputes=True)
    words = "promote till --max-differences 9"
    for consent in ("", "--accept epochs:2"):
        assert refusal(desk, f"{words} {consent}").code == "conditions_unmet"
    for consent in ("", "--discard-state", "--discard-state --accept epochs:2"):
        forced = refusal(desk, f"force-promote till --version 3 {consent}")
        assert (forced.code, forced.facts["epochs"]) == ("would_rewrite_past", [1])
    assert desk.deposit(1) == 199
    desk.run(
        f"{words if is_checked else 'force-promote till --version 3'} --accept {forced.facts['consent']}"
    )
    assert desk.deposit(1) == 198


def test_a_standby_is_not_promoted_without_the_leaders_verdict(desk):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)
    admin = Admin(replace(desk.cluster.connection, admin_endpoints=()), desk.cluster.environment)
    with expect_error(FailedError) as raised:
        admin.service("till", service_id=SERVICE).canary().promote()
    assert "--node" in str(raised.value)
    assert desk.switches() == []


def test_no_frame_discards_the_state_unless_its_sender_has_looked_for_standbys(desk):
    desk.start(Till, 1, 1)
    desk.deposit(1)
    desk.start(WrongTill, 2, 2)
    blind = Admin(replace(desk.cluster.connection, admin_endpoints=()), desk.cluster.environment)
    with pytest.raises(RefusedError) as raised:
        blind.service("till", service_id=SERVICE).force_promote(2)
    assert raised.value.kind == "unchecked_switch" and "--node" in str(raised.value)
    desk.stop(2)
    assert refusal(desk, "force-promote till --version 2").code == "replicas_unseen"
    expect_output(desk.refused("force-promote till --version 2"))
    expect_output(desk.run("force-promote till --version 2 --allow-unseen", ExitCode.REFUSED))
    desk.start(WrongTill, 2, 2)
    desk.run("force-promote till --version 2")
    # Releases up to 0.2.0 send these commands.
    for command in (
        (FrameKind.ROLLBACK, rollback_body(at=0)),
        (FrameKind.PROMOTE, promote_body(version=1, at=0)),
    ):
        with pytest.raises(RejectedError, match="rollback"):
            desk.admin.log.send(*command, source_id=SERVICE)
    assert desk.switches() == [(1, 2, "converted")]
    assert desk.deposit(1) == 3


def test_a_rollback_to_other_code_than_the_version_had_needs_consent(desk):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2, standby=True, expectations=[Expectation(message="Balance", reason="none")])
    desk.start(Till, 3, 3)
    for version in (2, 3):
        desk.deposit(1)
        desk.run(f"promote till --version {version}")
    desk.stop(2)
    desk.start(WrongTill, 2, 4)
    expect_output(desk.refused("rollback till"))
    desk.stop(4)
    desk.start(Till, 2, 5)
    desk.run("rollback till")
    desk.deposit(1)
    desk.run("force-promote till --version 3")
    desk.stop(5)
    desk.start(WrongTill, 2, 6)
    desk.run("rollback till --accept other-code")
    assert desk.deposit(1) == 5


def test_a_refused_rewind_after_a_rollback_advises_a_command_that_works(desk):
    promoted(desk)
    desk.run("rollback till")
    (advice,) = advised(desk.refused("rewind till"))
    desk.run(advice)
    assert desk.switches()[-1] == (1, 2, "converted")
    assert desk.deposit(1) == 4


def test_a_canary_whose_code_may_hang_is_not_ready(desk, monkeypatch):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)
    assert desk.service.canary().status(brief()).unmet == ()
    # The worker gets the next input, and never returns from it.
    monkeypatch.setattr(LocalWorker, "send", lambda *_: None)
    desk.bank.deposit(1)
    desk.cluster.run(0.6)
    problems = desk.service.canary().status().verdict.problems
    assert [one.code for one in problems if "overdue_at" in one.facts] == ["state_not_compared"]


def test_the_verdict_says_in_a_field_that_only_a_comparison_of_the_state_is_missing(desk):
    def ask(**gates):
        return desk.service._routes.verdict(Terms(version=2), brief(**gates))

    desk.start(Till, 1, 1)
    host = desk.start(Till, 2, 2)
    host.canary.trial.pace.next_s = float("inf")
    desk.deposit(1)
    for verdict, awaits in ((ask(), True), (ask(min_seconds=1000), False)):
        assert verdict.unmet
        assert verdict.awaits_round == awaits


def test_the_wait_for_a_rehearsal_is_the_one_that_the_user_has_named(desk):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)
    desk.programs[1].is_paused = True
    expect(desk.refused("promote till --wait 2"), numbers=True)


def test_standbys_are_not_left_to_compute_a_state_from_a_log_that_is_trimmed(desk):
    desk.start(Till, 1, 1, settings={"hold_bytes": 0})
    desk.deposit(1)
    floor = desk.cluster.end_segment()
    desk.start(Till, 2, 2)
    desk.run("force-promote till --version 2")
    desk.cluster.trim(floor)
    desk.start(Till, 3, 3)
    assert refusal(desk, "force-promote till --version 3 --discard-state").code == "log_is_gone"
    desk.run("force-promote till --version 3")
    assert desk.deposit(1) == 2
    with pytest.raises(ProgramFailedError) as raised:
        desk.start(Till, 4, 4, recomputes=True)
    assert problem_of(raised.value.__cause__).code == "cannot_recompute" and "--recompute" in str(
        raised.value
    )


def test_an_abort_cancels_a_rollback_and_does_not_withdraw_its_target(desk):
    promoted(desk)
    desk.start(Till, 3, 3)
    desk.service.canary().rollback(
        wait_s=0, on_progress=lambda _: setattr(desk.programs[1], "is_paused", True)
    )
    assert "is cancelled" in desk.run("abort till")
    assert refusal(desk, "abort till").code == "no_replica", "a repeat must not withdraw the canary"
    desk.programs[1].is_paused = False
    assert desk.deposit(1) == 4
    desk.run("rollback till")
    assert desk.switches()[1:] == [(2, 1, "void"), (2, 1, "converted")]


def test_a_repeated_abort_withdraws_the_same_version(desk):
    for version in (1, 2, 3):
        desk.start(Till, version, version)
    assert [desk.service.canary().abort() for _ in range(2)] == [3, 3]


def test_a_consent_covers_only_the_loss_that_it_names(desk):
    promoted(desk, HoldingTill)
    desk.deposit(9)
    assert refusal(desk, "rollback till --accept '*'", ExitCode.CONFIGURATION).facts == {"path": "accept"}
    said = desk.refused("rollback till --accept Till.cents --accept withdrawn")
    assert "--accept Till.held" in said
    assert desk.service.status().version == 2


def test_numbers_that_cannot_be_meant_are_refused_before_anything_is_sent(desk):
    service, end = desk.service, desk.cluster.log.end
    for call in (
        lambda: service.force_promote(0),
        lambda: service.force_promote(2, at=-1),
        lambda: service.rewind(at=2**64),
        lambda: service.skip(-1),
        lambda: service.cancel(-1),
        lambda: service.canary(-1),
        lambda: service.canary().promote(at=-1),
        lambda: service.canary().rollback(to=0),
    ):
        with pytest.raises(ConfigError):
            call()
    assert desk.cluster.log.end == end


def test_a_refusal_has_its_code_and_its_steps_in_json(desk):
    desk.start(FragileTill, 1, 1)
    position = desk.bank.deposit(13)
    desk.cluster.run_until(lambda: desk.service.health().state == "halted")
    desk.cluster.run(2)
    problem = refusal(desk, f"skip till {position} --timer 1")
    assert (problem.code, problem.facts["position"]) == ("skip_not_timer", position)
    desk.run(f"{problem.steps[0].words.removeprefix('service ')}")
    assert desk.deposit(1) == 1


def test_the_routes_skip_the_halting_message_and_record_the_image(desk):
    desk.start(FragileTill, 1, 1)
    position = desk.bank.deposit(13)
    desk.cluster.run_until(lambda: desk.service.health().state == "halted")
    desk.admin.change("POST", f"/v1/services/{SERVICE}/skip", {"position": position})
    desk.admin.change("POST", f"/v1/services/{SERVICE}/image", {"epoch": 1, "image": "till:1"})
    assert desk.deposit(1) == 1
    assert desk.admin.leader_endpoint().send("GET", f"/v1/services/{SERVICE}", None)["image"] == "till:1"


def test_a_promotion_reports_the_result_that_the_next_leader_decides(desk):
    desk.start(Till, 1, 1)
    desk.start(Till, 2, 2)
    desk.deposit(1)

    def restart_node(switch):
        if not switch.is_converted:
            assert desk.service.status().switch is not None
            desk.cluster.start_node()

    assert desk.service.canary().promote(brief(), on_progress=restart_node).is_answering
    assert desk.switches() == [(1, 2, "converted")]
    assert desk.deposit(1) == 2


@pytest.mark.parametrize("cents", [1, 13])
def test_a_forced_promotion_tells_the_log_that_replicas_with_the_previous_code_continue_the_state(
    desk, cents
):
    desk.start(FragileTill, 1, 1)
    desk.start(Till, 2, 2, previous={1: [FragileTill]})
    desk.deposit(0)
    desk.deposit(cents)
    desk.run("force-promote till --version 2 --wait 0")
    if cents == 13:
        desk.run("take-over till")
    assert desk.deposit(1) == cents + 1
    assert [one.method for one in desk.service.history()] == ["frame_continued"]


def test_only_consent_leaves_the_origin_of_the_state_to_unseen_replicas(desk):
    desk.start(Till, 1, 1)
    desk.deposit(1)
    assert refusal(desk, "force-promote till --version 2").code == "replicas_unseen"
    desk.run("force-promote till --version 2 --allow-unseen --wait 0")
    desk.start(WrongTill, 2, 2, previous={1: [Till]})
    assert desk.deposit(1) == 3


@pytest.mark.parametrize("cents", [1, 13])
def test_a_replica_does_not_continue_a_state_that_the_promotion_has_discarded(desk, cents):
    desk.start(FragileTill, 1, 1)
    desk.deposit(1)
    desk.deposit(cents)
    answered = desk.bank.balances()
    desk.run("force-promote till --version 2 --discard-state --wait 0")
    if cents == 13:
        desk.run("take-over till --wait 0")
    desk.start(Till, 2, 2, previous={1: [FragileTill]})
    desk.deposit(1)
    assert desk.bank.balances() == answered
    assert "--previous" in desk.service.health().why
    expect_output(desk.service.health().why)
    desk.stop(2)
    desk.start(Till, 2, 3, standby=False)
    assert desk.deposit(1) == cents + 3


def test_a_repeated_forced_promotion_is_refused_and_a_rewind_never_stays_with_the_same_version(desk):
    desk.start(Till, 1, 1)
    desk.deposit(1)
    desk.start(WrongTill, 2, 2)
    desk.run("force-promote till --version 2")
    problem = refusal(desk, "force-promote till --version 2")
    assert (problem.code, problem.facts["version"]) == ("already_active", 2)
    assert desk.deposit(1) == 3
    # Release 0.4.0 has begun such an epoch after a divergence.
    desk.bank.promote(2)
    desk.cluster.run(4)
    desk.run(advised(desk.refused("rewind till --discard-state"))[0])
    assert (desk.service.status().version, desk.deposit(1)) == (1, 3)


def test_a_service_whose_replica_hangs_is_not_up(desk):
    desk.start(Till, 1, 1)
    desk.programs[1].is_paused = True
    desk.cluster.run(11)
    assert desk.service.health().state == "down"
