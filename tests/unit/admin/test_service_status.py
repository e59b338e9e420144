"""What `service status` and `service rewind` conclude: from a leader's status, and from the switches in a log."""

import msgspec
import pytest
from sequencer._native import encode_record
from sequencer._records._bodies import promote_body, rollback_body
from sequencer.admin._frame_switch._rewind_check import find_promotion_harm, find_rewind_harm, read_history
from sequencer.admin._service_health import judge_service
from sequencer.canary import CanaryReport, CanaryState
from sequencer.errors import SubscriptionEndedError
from sequencer.node.service_view import OfferReport, ServiceView
from sequencer.node.status import ConnectedReplica, ServiceStatus
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, service_id
from support.expected import expect
from support.logs.builder import LogBuilder

RETURNED = LogVersion(1, 2).number
NO_REPORTS = ServiceView(id=9, name="till", epoch=2, version=2, k=0, reports=())
WORKING = ConnectedReplica(replica=1, is_active=True)
POISONED = ConnectedReplica(replica=1, is_active=True, halted_at=80, reason="it failed")
UNABLE = ConnectedReplica(replica=1, is_active=True, halted_at=80, reason="a skip does not help: it failed")
PENDING = {"until": 96, "next_run_by": 3}
RUN = "run MODULE:CLASS --name till --version"


@pytest.mark.parametrize(
    ("facts", "state", "commands"),
    [
        ({"connected": (WORKING,), **PENDING, "is_taken_over": True}, "down", [f"{RUN} 3 --replica 2"]),
        (
            {"connected": (WORKING,), "until": 96, "next_run_by": 2, "is_taken_over": True},
            "down",
            [f"{RUN} 2 --replica {2**31 + 2}"],
        ),
        ({"connected": (POISONED,), **PENDING}, "halted", ["skip till 80", "take-over till"]),
        ({"connected": (POISONED,), "until": 96, "next_run_by": 2}, "halted", ["skip till 80"]),
        ({"connected": (UNABLE,)}, "halted", [f"{RUN} 2 --replica 1"]),
        (
            {"connected": (UNABLE,), "k": 0},
            "halted",
            [f"{RUN} 2 --replica 1", "rewind till --wait 0", "take-over till"],
        ),
        ({"version": 1, "run_by": 2}, "down", [f"{RUN} 2 --replica 0 --previous 1=DIRECTORY"]),
        (
            {"version": 1, "run_by": 2, "diverged": (1,)},
            "diverged",
            [f"{RUN} 2 --replica 2 --previous 1=DIRECTORY --replicas 1", "status till"],
        ),
        ({"connected": (POISONED,), "id": 9}, "halted", ["skip till 80 --service-id 9"]),
    ],
)
def test_the_status_advises_only_commands_that_help(facts, state, commands):
    service = ServiceStatus(id=service_id("till"), name="till", epoch=2, version=2, k=5, connected=())
    health = judge_service(msgspec.structs.replace(service, **facts), "")
    assert health.state == state
    assert [one.removeprefix("sequencer service ") for one in health.remedies.values()] == commands


@pytest.mark.parametrize(("base_epoch", "previous"), [(None, [1, 2]), (2, [2]), (3, [])])
def test_a_new_replica_is_advised_the_code_of_all_versions_since_the_base(base_epoch, previous):
    switch = {"at": 8, "time_ns": 0, "kind": "promotion", "method": "in_process", "outcome": "converted"}
    fields = {"id": service_id("till"), "name": "till", "epoch": 3, "version": 3, "k": 0, "connected": []}
    fields["history"] = [switch | {"epoch": one, "version": one, "continues": one - 1} for one in (2, 3)]
    fields["base"] = base_epoch and {"position": 80, "epoch": base_epoch, "version": base_epoch}
    (command,) = judge_service(msgspec.convert(fields, ServiceView)).remedies.values()
    assert command.endswith("--replica 0" + "".join(f" --previous {one}=DIRECTORY" for one in previous))


def write(story):
    """Write a log: `2` promotes version 2, `+2` with the state of the one before; other words name frames."""
    log, epoch = LogBuilder(), 1
    log.registration(9, "till")
    for word in story.split():
        if word == "output":
            log.output(9, 1, 8, epoch=epoch)
        elif word == "progress":
            log.add(FrameKind.PROGRESS, bytes(8), source=9, epoch=epoch, cause=8)
        elif word == "cancel":
            log.add(FrameKind.CANCEL, source=9, epoch=epoch)
        elif word == "take-over":
            body = encode_record("take_over")[2]
            log.add(FrameKind.DIVERGENCE_REPORT, body, source=9, epoch=epoch - 1, cause=8)
        elif word == "rollback":
            log.add(FrameKind.ROLLBACK, rollback_body(at=0), source=9, epoch=(epoch := epoch + 1))
        else:
            body, epoch = promote_body(version=int(word), at=0), epoch + 1
            log.add(FrameKind.PROMOTE, body, source=9, epoch=epoch, sequence=int(word[0] == "+"))
    return log


def history(log, start=0, view=NO_REPORTS):
    def read_log(position):
        if position < start:
            raise SubscriptionEndedError("trimmed", reason="trimmed", position=start)
        return [(frame.at, log.data[frame.at : frame.end]) for frame in log.frames(position)]

    return read_history(read_log, name="till", service=9, registered_at=0, view=view)


@pytest.mark.parametrize(
    ("story", "code"),
    [
        ("output", None),
        ("2 output", None),
        ("2 output rollback output", "already_returned"),
        ("+2", None),
        ("+2 output 3 output", None),
        ("+2 output 2 output", None),
        (f"+2 output +{RETURNED} output", "already_returned"),
        (f"+2 output +{RETURNED} output {RETURNED} output", None),
        ("2 rollback take-over output", "already_returned"),
        ("+2 output", "loses_state"),
        ("+2 progress", "loses_state"),
        ("+2 output 3 cancel", "loses_state"),
        (f"+2 output +{RETURNED} output +3 output", "loses_state"),
        ("2 take-over output", "may_lose_state"),
        ("+2 rollback take-over output", "already_returned"),
    ],
)
def test_a_rewind_is_refused_only_if_it_would_lose_state(story, code):
    found = find_rewind_harm(history(write(story)))
    assert (found and found.code) == code
    if code == "already_returned":
        expect(found.text, numbers=True)


@pytest.mark.parametrize(
    ("story", "refused"),
    [
        ("output", []),
        ("+2", []),
        ("2 output 3 output", []),
        ("+2 output", [1]),
        ("2 take-over output", [1]),
        ("+2 output 7", [1]),
        ("+2 output +3 output", [1, 2]),
        (f"+2 output +{RETURNED} output", [1]),
        ("+2 rollback take-over output", []),
    ],
)
def test_a_lower_version_is_promoted_only_if_its_replicas_have_the_state(story, refused):
    log = write(story)
    assert [one for one in (1, 2, 3) if find_promotion_harm(history(log), one)] == refused


def test_the_replicas_decide_a_rewind_if_the_promotion_of_their_canary_was_forced():
    numbers = dict.fromkeys(("replica", "position", "lag_bytes", "since", "seconds", "starts"), 0)
    report = CanaryReport(
        service="till", version=2, state=CanaryState.ACTIVE, continues=1, epoch=2, **numbers
    )

    data = msgspec.json.encode({"version": 2, "replica": 0, "mode": "active", "epoch": 2, "canary": report})
    continuing, silent = OfferReport(replica=0, version=2, data=data), OfferReport(replica=4, version=2)

    def harm(story, reports):
        view = msgspec.structs.replace(NO_REPORTS, reports=reports)
        return find_rewind_harm(history(write(story), view=view))

    assert harm("2 output", (continuing,)).code == "loses_state"
    assert harm("2 output 3 output", (continuing,)) is None
    unknown = harm("2 output", (silent,))
    assert unknown.code == "may_lose_state"
    expect(unknown.text, numbers=True)
    assert harm("2 output", None).code == "may_lose_state", "only a leader has reports"
    assert find_rewind_harm(history(write("2 output"), view=None)).code == "may_lose_state"
    assert harm("2", (silent,)) is None


def test_a_rewind_is_refused_if_the_promotion_was_trimmed():
    log = write("2 output")
    promotion, output = log.frames()[-2:]
    assert find_rewind_harm(history(log, start=promotion.at)) is None
    assert find_rewind_harm(history(log, start=output.at)).code == "may_lose_state"
