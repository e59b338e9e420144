"""What `service status` and `service rollback` conclude: from a leader's status, and from the switches in a log."""

import msgspec
import pytest
from sequencer._bodies import NOBODY, divergence_body, promote_body, rollback_body
from sequencer.admin._rollback_check import find_promotion_harm, find_rollback_harm
from sequencer.admin._service_health import judge_service
from sequencer.canary import CanaryReport, CanaryState
from sequencer.canary.report_file import REPORT
from sequencer.errors import SubscriptionEndedError
from sequencer.node.status import ConnectedReplica, ServiceStatus
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind
from support.logs.builder import LogBuilder

RETURNED = LogVersion(1, 2).number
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
            [f"{RUN} 2 --replica 1", "rollback till --wait 0", "take-over till"],
        ),
        ({"version": 1, "run_by": 2}, "down", [f"{RUN} 2 --replica 0 --previous 1=DIRECTORY"]),
        ({"version": 1, "run_by": 2, "diverged": (1,)}, "diverged", [f"promote till --version {RETURNED}"]),
    ],
)
def test_the_status_advises_only_commands_that_help(facts, state, commands):
    service = ServiceStatus(id=9, name="till", epoch=2, version=2, k=5, connected=())
    health = judge_service(msgspec.structs.replace(service, **facts), "")
    assert health.state == state
    assert [one.removeprefix("sequencer service ") for one in health.remedies.values()] == commands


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
            body = divergence_body(replica=NOBODY, what=0, expected=0, actual=0)
            log.add(FrameKind.DIVERGENCE_REPORT, body, source=9, epoch=epoch - 1, cause=8)
        elif word == "rollback":
            log.add(FrameKind.ROLLBACK, rollback_body(at=0), source=9, epoch=(epoch := epoch + 1))
        else:
            body, epoch = promote_body(version=int(word), at=0), epoch + 1
            log.add(FrameKind.PROMOTE, body, source=9, epoch=epoch, sequence=int(word[0] == "+"))
    return log


def harm(log, directory, start=0, find=find_rollback_harm, **more):
    def read_log(position):
        if position < start:
            raise SubscriptionEndedError("trimmed", reason="trimmed", position=start)
        return [(frame.at, log.data[frame.at : frame.end]) for frame in log.frames(position)]

    return find(read_log, name="till", service=9, registered_at=0, directory=directory, **more)


@pytest.mark.parametrize(
    ("story", "words"),
    [
        ("output", None),
        ("2 output", None),
        ("2 output rollback output", None),
        ("+2", None),
        ("+2 output 3 output", None),
        ("+2 output 2 output", None),
        (f"+2 output +{RETURNED} output", "withdrawn version 2"),
        (f"+2 output +{RETURNED} output {RETURNED} output", None),
        ("2 rollback take-over output", "The active version has taken over"),
        ("+2 output", "continues the state"),
        ("+2 progress", "continues the state"),
        ("+2 output 3 cancel", "continues the state"),
        (f"+2 output +{RETURNED} output +3 output", "continues the state"),
        ("2 take-over output", "has taken over"),
        ("+2 rollback take-over output", "already rolled back"),
    ],
)
def test_a_rollback_is_refused_only_if_it_would_lose_state(tmp_path, story, words):
    found = harm(write(story), tmp_path)
    assert found is None if words is None else words in found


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
def test_a_lower_version_is_promoted_only_if_its_replicas_have_the_state(tmp_path, story, refused):
    log = write(story)
    assert [one for one in (1, 2, 3) if harm(log, tmp_path, find=find_promotion_harm, runner=one)] == refused


def test_a_rollback_is_refused_if_a_local_canary_was_promoted_without_saying_so(tmp_path):
    numbers = dict.fromkeys(("replica", "position", "lag_bytes", "since", "seconds", "starts"), 0)
    report = CanaryReport(
        service="till", version=2, state=CanaryState.ACTIVE, continues=1, epoch=2, **numbers
    )
    state = tmp_path / "services" / "till-2-0"
    state.mkdir(parents=True)
    (state / REPORT).write_bytes(msgspec.json.encode(report))
    assert "continues the state" in harm(write("2 output"), tmp_path)
    assert harm(write("2 output 3 output"), tmp_path) is None


def test_a_rollback_is_refused_if_the_promotion_was_trimmed(tmp_path):
    log = write("2 output")
    promotion, output = log.frames()[-2:]
    assert harm(log, tmp_path, start=promotion.at) is None
    assert "was trimmed" in harm(log, tmp_path, start=output.at)
