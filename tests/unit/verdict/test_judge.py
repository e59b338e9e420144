"""The verdict on a switch. Input: the leader's view of a service, with one fault at a time. No process runs."""

import msgspec
import pytest
from msgspec.structs import replace
from sequencer._problems import as_sentences
from sequencer.canary import CanaryReport, CanaryState, MessageCount, NewerSchema, Rehearsal
from sequencer.canary._findings import BROKEN, broken_in
from sequencer.canary._report import Round, WayBack
from sequencer.node.service_view import ServiceView
from sequencer.types import service_id
from sequencer.verdict import HandledSchema, ReplicaReport, Terms, Verdict, judge
from sequencer.verdict.service_facts import advised_steps
from sequencer.verdict.switch_record import plan_switch
from sequencer_operator.node_answers import verdict_facts
from support.expected import expect
from support.promotions import brief

ROUND = Round(request=800, epoch=5, position=800, digest=7, export_s=1, transfer_s=2, convert_s=3)
DEPOSIT = HandledSchema(id=401, name="Deposit", version=2)


def active(number=1, version=2, **changes):
    fields = {"mode": "running", "epoch": 5, "methods": ("transfer",), "schemas": (DEPOSIT,)}
    return ReplicaReport(version=version, replica=number, **fields | changes)


def standby(number, version=3, *, rounds=(ROUND,), found=None, **changes):
    canary = CanaryReport(
        **dict.fromkeys(("position", "lag_bytes", "since", "seconds", "starts"), 1),
        service="till",
        version=version,
        replica=number,
        state=CanaryState.COMPARING,
        continues=2,
        epoch=5,
        messages={401: MessageCount(name="Deposit", compared=1)},
        rehearsal=Rehearsal(seconds=6),
        rounds=list(rounds),
    )
    fields = {"mode": "standby", "code": "abc", "canary": replace(canary, **found or {})}
    return active(number, version, **fields | changes)


def switch(version, continues, outcome="converted"):
    kind = "promotion" if version >= continues else "rollback"
    numbers = {"at": 8, "time_ns": 0, "epoch": 2, "version": version, "continues": continues, "start": 8}
    return numbers | {"kind": kind, "method": "transfer", "outcome": outcome}


def view(*reports, silent=(), stale=(), **changes):
    """Return a service whose version 2 has continued version 1."""
    connected = [
        {
            "replica": one.replica,
            "version": one.version,
            "is_active": one.mode != "standby",
            "halted_at": one.halted_at,
        }
        for one in reports
    ]
    offers = [
        {"replica": one.replica, "version": one.version, "age_s": 60 if one.replica in stale else 1}
        | ({} if one.replica in silent else {"data": msgspec.json.encode(one)})
        for one in reports
    ]
    fields = {"id": service_id("till"), "name": "till", "epoch": 5, "newest_epoch": 6, "version": 2, "k": 0}
    fields |= {"cluster_version": 3, "history": [switch(2, 1)], "schemas": [{"id": 401, "version": 2}]}
    return msgspec.convert(fields | {"connected": connected, "reports": offers} | changes, ServiceView)


def verdict(found, gates=brief(), **terms):  # noqa: B008
    return judge(found, Terms(**terms), gates)


def objection(**changes):
    return [{"version": 3, "epoch": 5, "code": "abc", "count": 4, "cause": 80} | changes]


DIFFERING = {"messages": {401: MessageCount(name="Deposit", compared=9, differing=1)}}
PENDING = {"at": 8, "epoch": 6, "version": 3, "kind": "promotion", "method": "transfer"}
OLD_READER = (replace(DEPOSIT, version=1),)


def test_a_ready_version_has_its_pause_and_a_record_that_is_bound_to_epoch_and_code():
    found = verdict(view(active(), standby(2), standby(3), standby(4)))
    assert (found.is_ready, found.unmet, found.version, found.pause_s) == (True, (), 3, 6)
    record = plan_switch(found, Terms(), agree=1, image="i", previous_image="p")
    assert (record.seen, record.code, record.continues, record.method) == (6, "abc", 2, "transfer")
    assert (record.votes, record.timeout_ns, record.schemas) == (2, 40 * 10**9, ())


@pytest.mark.parametrize(
    ("service", "code"),
    [
        pytest.param(view(active()), "already_active", id="no canary"),
        pytest.param(view(active(), standby(2), reports=None), "already_active", id="released leader"),
        pytest.param(
            view(active(), standby(2), standby(3), silent=[3]), "report_missing", id="silent canary"
        ),
        pytest.param(view(active(), standby(2), silent=[1]), "report_missing", id="silent active replica"),
        pytest.param(
            view(active(), standby(2), standby(9, 1), silent=[9]), "report_missing", id="silent old replica"
        ),
        pytest.param(view(active(), standby(2), stale=[2]), "report_missing", id="stale canary"),
        pytest.param(view(active(), standby(2), stale=[1]), "no_handover", id="stale active replica"),
        pytest.param(view(standby(2)), "no_handover", id="no active replica"),
        pytest.param(view(active(), standby(2), diverged=[1]), "no_handover", id="diverged"),
        pytest.param(view(active(methods=()), standby(2)), "no_handover", id="active replica without method"),
        pytest.param(view(active(), standby(2, replicas=2)), "too_few_replicas", id="unseen replica"),
        pytest.param(
            view(active(), active(5), standby(2), agree=2), "too_few_replicas", id="too few to agree"
        ),
        pytest.param(view(active(), standby(2), standby(2)), "replicas_unlike", id="same number"),
        pytest.param(
            view(active(), standby(2), standby(3, code="other")), "replicas_unlike", id="other code"
        ),
        pytest.param(view(active(), standby(2), standby(3, methods=())), "no_method", id="mixed methods"),
        pytest.param(view(active(), standby(2, methods=())), "no_method", id="own state"),
        pytest.param(view(active(), standby(2, epoch=4)), "report_missing", id="old epoch"),
        pytest.param(view(active(), standby(2, canary=None)), "not_comparing", id="no comparison"),
        pytest.param(view(active(), standby(2, rounds=[])), "not_rehearsed", id="no round"),
        pytest.param(
            view(active(), standby(2, rounds=[replace(ROUND, age_s=121)])), "not_rehearsed", id="old round"
        ),
        pytest.param(
            view(active(), standby(2, rounds=[replace(ROUND, epoch=4)])),
            "not_rehearsed",
            id="round of an old epoch",
        ),
        pytest.param(
            view(active(), standby(2, rounds=[replace(ROUND, method="in_process")])),
            "not_rehearsed",
            id="round of another method",
        ),
        pytest.param(
            view(active(), standby(2), standby(3, rounds=[replace(ROUND, request=900)])),
            "not_rehearsed",
            id="no common round",
        ),
        pytest.param(
            view(active(), standby(2), standby(3, rounds=[replace(ROUND, digest=8)])),
            "conversions_differ",
            id="other digest",
        ),
        pytest.param(
            view(active(), standby(2), standby(3, rounds=[ROUND, replace(ROUND, request=900, problem="no")])),
            "conversion_failed",
            id="later round fails",
        ),
        pytest.param(
            view(active(), standby(2, rounds=[replace(ROUND, lost=["Till.held"])])), "would_lose", id="loss"
        ),
        pytest.param(view(active(), standby(2, found=DIFFERING)), "answers_differ", id="other answers"),
        pytest.param(view(active(), standby(2), objections=objection()), "objection", id="objection"),
        pytest.param(
            view(active(), standby(2), withdrawn=[{"version": 3}]), "version_withdrawn", id="withdrawn"
        ),
        pytest.param(view(active(), standby(2, schemas=OLD_READER)), "would_skip_messages", id="old schema"),
        pytest.param(view(active(), standby(2), switch=PENDING), "switch_unfinished", id="pending switch"),
        pytest.param(view(active(), standby(2), until=96), "switch_unfinished", id="open epoch"),
        pytest.param(view(active(), standby(2), cluster_version=2), "not_finalized", id="cluster version"),
        pytest.param(
            view(active(environment="a"), standby(2, environment="b", methods=("frame_continued",))),
            "no_method",
            id="other packages",
        ),
    ],
)
def test_one_fault_prevents_the_promotion(service, code):
    found = verdict(service)
    assert not found.is_ready
    (problem,) = (one for one in found.problems if one.code == code)
    # Several faults share a code, and their texts name the replicas and the numbers.
    expect(problem.text, numbers=True)
    sent = msgspec.json.decode(msgspec.json.encode(found), type=Verdict)
    assert [one.text for one in sent.problems] == [f"{one}." for one in found.unmet]
    assert as_sentences(advised_steps(sent)) == " ".join(found.advice)


@pytest.mark.parametrize(
    ("service", "arguments"),
    [
        (view(active(), standby(2), objections=objection(code="other")), {}),
        (view(active(), standby(2), objections=objection(epoch=4)), {}),
        (view(active(), standby(2, found=DIFFERING), objections=objection()), {"force": True}),
        (view(active(), standby(2, replicas=2)), {"allow_unseen": True}),
        (view(active(), standby(2), withdrawn=[{"version": 3}]), {"reinstate": True}),
        (view(active(), standby(2), standby(4, 4), withdrawn=[{"version": 4}]), {}),
        (
            view(active(), standby(2, rounds=[replace(ROUND, lost=["Till.held"])])),
            {"may_lose": ("Till.held",)},
        ),
        (view(active(), standby(2, rounds=[replace(ROUND, age_s=500)], found={"round_every_s": 300})), {}),
        (view(active(halted_at=80), standby(2, found=DIFFERING)), {"gates": brief(min_messages=99)}),
    ],
)
def test_what_the_caller_accepts_and_findings_of_other_code_do_not_prevent_it(service, arguments):
    found = verdict(service, **arguments)
    assert (found.unmet, found.version) == ((), 3)


@pytest.mark.parametrize(
    ("service", "arguments"),
    [
        (
            view(active(), standby(2), objections=objection(count=2**32 - 1)),
            {"gates": brief(max_differences=2**32)},
        ),
        (view(active(), standby(2, rounds=[replace(ROUND, problem="no")])), {"force": True}),
        (
            view(active(), standby(2, rounds=[replace(ROUND, lost=["a", "b"])])),
            {"force": True, "may_lose": ("a",)},
        ),
        (view(active(), standby(2), stale=[2]), {"allow_unseen": True}),
        (view(active(), standby(2)), {"replicas": 2}),
        (view(active(), standby(2)), {"rehearsed_since": 801}),
        (view(active(halted_at=80), standby(2, found={"violations": ["the books do not add up"]})), {}),
        (view(active(), standby(2, found={"own_p99_us": 5})), {"gates": brief(max_p99_ratio=2)}),
        (view(active(p99_us=2), standby(2, found={"own_p99_us": 5})), {"gates": brief(max_p99_ratio=2)}),
    ],
)
def test_no_option_waives_more_than_it_names(service, arguments):
    assert not verdict(service, **arguments).is_ready


@pytest.mark.parametrize(
    ("history", "version", "code"),
    [
        ([switch(2, 1)], 1, None),
        ([switch(2, 1), switch(2, 2), switch(3, 2, "void")], 1, None),
        ([switch(3, 1), switch(1, 3), switch(2, 1)], 1, None),
        ([switch(2, 1), switch(3, 2), switch(2, 3)], 3, "already_returned"),
        ([], 0, "no_earlier_version"),
    ],
)
def test_a_rollback_returns_to_the_version_that_the_log_names_whatever_it_answers(history, version, code):
    old = standby(2, 1, found=DIFFERING, schemas=OLD_READER)
    found = verdict(view(active(), old, standby(3), history=history), rollback=True)
    assert (found.version, found.kind) == (version, "rollback")
    assert [(one.code, one.facts["active"]) for one in found.problems] == ([(code, 2)] if code else [])
    assert found.is_ready == (code is None)
    if found.is_ready:
        assert plan_switch(found, Terms(), agree=1, image="", previous_image="").schemas == ((401, 1),)


@pytest.mark.parametrize(
    ("found", "flag", "gates"),
    [
        (
            {"rehearsal": Rehearsal(seconds=1, lost=["Till.held"])},
            "--accept no-way-back",
            brief(needs_way_back=False),
        ),
        (
            {"newer": [NewerSchema(schema_id=1, name="Balance", version=2)]},
            "--accept newer-outputs",
            brief(readers_know=True),
        ),
    ],
)
def test_the_advice_names_the_option_that_accepts_a_finding(found, flag, gates):
    service = view(active(), standby(2, found=found))
    assert flag in " ".join(verdict(service).advice)
    assert verdict(service, gates).is_ready


@pytest.mark.parametrize(
    ("service", "code"),
    [
        (view(active(), standby(2, found=DIFFERING)), "answers_differ"),
        (view(active(), standby(2), objections=objection()), "objection"),
    ],
)
def test_no_limit_accepts_a_difference_after_which_a_round_has_compared_nothing(service, code):
    found = verdict(service, brief(max_differences=9))
    assert ([one.code for one in found.problems], found.is_ready) == ([code], False)
    assert "--max-differences" not in " ".join(found.advice)


def test_a_canary_whose_copy_of_the_old_code_differs_is_advised_to_do_without_it():
    found = verdict(view(active(), standby(2, previous=(2,), found={"control": "the copy differs"})))
    (advice,) = found.advice
    expect(advice)
    assert "canary start MODULE:CLASS --name till --version 3" in advice


@pytest.mark.parametrize(("method", "run_by"), [("in_process", 2), ("transfer", None)])
def test_old_code_returns_in_the_active_replicas_only_if_it_has_had_their_packages(method, run_by):
    history = [switch(2, 1) | {"method": method}]
    found = verdict(view(active(previous=(1,)), history=history), rollback=True)
    assert found.run_by == run_by
    steps = [step for one in found.problems for step in one.steps]
    starts = [step.words for step in steps if step.command == "service canary start"]
    assert any("--name till --version 1 " in one for one in starts) == (run_by is None)


def test_a_rollback_names_a_replica_with_its_own_state_only_if_it_needs_that_replica():
    service = view(active(), standby(2, 1), standby(3, 1, methods=()), history=[switch(2, 1)])
    assert verdict(service, rollback=True).is_ready
    found = verdict(service, rollback=True, replicas=2)
    assert (found.problems[0].code, found.problems[0].facts["replicas"]) == ("no_method", [3])
    expect(found.advice[0])


def test_a_version_that_recomputes_needs_consent_to_skip_past_messages():
    service = view(active(), standby(2, rounds=[], found={"unreadable": 3}, methods=("frame_recomputed",)))
    problem = verdict(service).problems[0]
    assert problem.code == "would_lose"
    expect(problem.text)
    assert verdict(service, may_lose=("*", "epochs:1")).is_ready


def begun(epoch, version, continues, outcome="converted"):
    return switch(version, continues, outcome) | {"epoch": epoch}


@pytest.mark.parametrize(
    ("history", "consent"),
    [
        pytest.param([begun(3, 2, 2, "void"), begun(5, 2, 2)], "epochs:1-2", id="a history that begins late"),
        pytest.param([], "epochs:1-4", id="no history"),
        pytest.param(
            [begun(2, 2, 1), begun(3, 3, 2, "void"), begun(4, 4, 2), begun(5, 2, 4)],
            "epochs:1,4",
            id="a rollback",
        ),
        pytest.param([begun(epoch, 2, 2) for epoch in range(2, 6)], None, id="only the active version"),
    ],
)
def test_a_version_that_recomputes_needs_the_names_of_the_epochs_of_other_versions(history, consent):
    service = view(active(), standby(2, 9, rounds=[], methods=("frame_recomputed",)), history=history)
    found = [(one.code, one.facts["consent"]) for one in verdict(service, may_lose=("*",)).problems]
    assert found == [("would_rewrite_past", consent)] * bool(consent)
    assert verdict(service, may_lose=(consent or "",)).is_ready


def test_a_violation_blocks_a_switch_unless_the_active_version_has_it_too():
    inherited = {"violations": ["Till.adds_up returns False"], "broken": []}
    violating = active(violated=("Till.adds_up",))
    assert verdict(view(violating, standby(2, found=inherited))).is_ready
    for service in (
        view(active(violated=("Till.other",)), standby(2, found=inherited)),
        view(violating, standby(2, found=inherited | {"broken": ["Till.adds_up"]})),
    ):
        assert [one.code for one in verdict(service).problems] == ["invariant_violated"]


def test_a_canary_without_a_round_may_rehearse_whatever_it_has_compared():
    assert verdict(view(active(), standby(2, rounds=[], found={"messages": {}}))).may_rehearse
    assert not verdict(view(active(), standby(2, found={"messages": {}}))).may_rehearse


@pytest.mark.parametrize("force", [False, True])
def test_the_successor_of_a_halted_version_needs_consent_to_drop_a_handler(force):
    service = view(active(halted_at=80), standby(2, schemas=()))
    found = verdict(service, force=force)
    assert (found.is_ready, found.lost) == (False, ("waiting messages of type Deposit",))
    assert verdict(service, force=force, may_lose=found.lost).is_ready


def test_a_rollback_names_the_messages_that_the_older_code_would_skip():
    emitted = [{"id": 401, "version": 2, "emitter": 77}]
    found = verdict(
        view(active(), standby(2, 1, schemas=OLD_READER), schemas=emitted), rollback=True, may_lose=("*",)
    )
    assert found.problems[0].code == "would_skip_messages"
    found = verdict(view(active(), standby(2, 1, schemas=())), rollback=True)
    assert (found.version, [one.code for one in found.problems]) == (1, ["would_lose"])
    assert found.problems[0].facts["lost"] == ["future messages of type Deposit"]


def test_the_code_of_a_finding_reaches_the_operator():
    found = verdict(view(active(), standby(2, found={"rehearsal": Rehearsal(seconds=1, lost=["Till.held"])})))
    assert found.problems[0].facts == {"service": "till", "version": 3, "replica": 2, "lost": ["Till.held"]}
    assert verdict_facts(msgspec.json.decode(msgspec.json.encode(found))).codes == ("no_way_back",)


@pytest.mark.parametrize(
    ("obstacle", "lost", "of_messages", "is_about_messages"),
    [
        ("any", "words", ["any", "words"], True),
        ("so it would skip acknowledged messages", "future messages of type A", [], False),
        ("so it would skip acknowledged messages", "future messages of type A", None, True),
    ],
    ids=["named", "not named", "released"],
)
def test_the_words_of_a_way_back_count_only_from_a_released_replica(
    obstacle, lost, of_messages, is_about_messages
):
    trial = WayBack(
        version=1,
        epoch=5,
        position=8,
        copied_at=0,
        obstacles=[obstacle],
        lost=[lost],
        of_messages=of_messages,
    )
    canary = standby(1, 2, found={"state": CanaryState.ACTIVE, "way_back": trial}).canary
    service = view(active(previous=(1,), canary=canary), history=[switch(2, 1) | {"method": "in_process"}])
    first, loss = verdict(service, rollback=True).problems
    assert first.code == ("would_skip_messages" if is_about_messages else "no_return")
    assert bool(first.steps) == is_about_messages
    expect(loss.advice())


@pytest.mark.parametrize(("broken", "blamed"), [(["Till.a"], ["Till.a"]), ([], []), (None, ["Till.b"])])
def test_the_words_of_a_violation_count_only_from_a_released_replica(broken, blamed):
    found = {"violations": ["Till.a: wrong", f"Till.b: wrong{BROKEN}"], "broken": broken}
    assert list(broken_in(standby(2, found=found).canary)) == blamed
