"""The result of `sequencer trace`: causes, effects, and the reason for the end of the search.

Input: handwritten in-memory logs.
"""

from collections.abc import Iterator

import msgspec
import pytest
from rich.console import Console
from sequencer._native import Frame
from sequencer._problems import problem_of
from sequencer.cli.frames import to_json, to_text
from sequencer.cli.times import parse_within
from sequencer.cli.trace_view import notes, to_tree
from sequencer.cli.typed_messages import load_types
from sequencer.errors import ConfigError, FailedError
from sequencer.gateway._role import Sign, encode_sign
from sequencer.monitoring.trace import CAUSES_MAX, make_trace
from sequencer.monitoring.tree import Ended, Hop, Trace
from sequencer.state_machine.message_types import MessageTypes
from sequencer.state_machine.notices import Notice, TimerNotice
from sequencer.types import FrameKind, Position
from support.expected import expect
from support.logs.builder import LogBuilder

RISK, MATCHING = 7, 9


class Memory:
    """An in-memory log that is trimmed below a position."""

    def __init__(self, log: LogBuilder, *, start: int = 0) -> None:
        self._frames = log.frames()
        self._start = start

    def frames_from(self, position: Position) -> Iterator[list[Frame]]:
        """Yield frames like a `FrameSource`."""
        if position < self._start:
            raise FailedError(f"The log begins at {self._start}.")
        found = [frame for frame in self._frames if frame.at >= position]
        if found and found[0].at != position:
            raise FailedError(f"No frame begins at {position}.")
        for frame in found:
            yield [frame]


def traced(
    log: LogBuilder,
    at: int,
    *,
    within_ns: int = 10**10,
    effects: int = 100,
    start: int = 0,
    types: MessageTypes | None = None,
) -> Trace:
    """Trace a frame of a log."""
    return make_trace(
        Memory(log, start=start),
        Position(at),
        types or MessageTypes(),
        {MATCHING: "matching"},
        within_ns=within_ns,
        effects_max=effects,
    )


def shape(hop: Hop) -> tuple[int, list[object]]:
    """Return only the positions of a tree of effects."""
    return hop.position, [shape(effect) for effect in hop.effects]


@pytest.fixture
def log() -> LogBuilder:
    """Return an empty log."""
    return LogBuilder()


def test_effects_of_effects_hang_below_their_causes(log: LogBuilder) -> None:
    order = log.message()
    other = log.message()
    accepted = log.output(RISK, 1, order, after_us=100)
    log.output(RISK, 2, other, after_us=10)
    fill = log.output(MATCHING, 1, accepted, after_us=200)
    report = log.output(MATCHING, 2, accepted, after_us=5)
    answer = log.message(cause=fill, after_us=1000)
    # In these frames the cause field has another meaning.
    log.progress(MATCHING, order)
    log.add(FrameKind.OUTPUT_END, source=MATCHING, epoch=1, sequence=3, cause=order)
    found = traced(log, order)
    assert shape(found.root) == (order, [(accepted, [(fill, [(answer, [])]), (report, [])])])
    assert (found.effects, found.ended, found.effects_read_to) == (4, Ended.END_OF_LOG, log.end)
    assert found.causes == [] and found.causes_note is None
    (first,) = found.root.effects
    assert (first.after_cause_ns, first.after_root_ns) == (100_000, 100_000)
    second = first.effects[0]
    assert (second.after_cause_ns, second.after_root_ns) == (210_000, 310_000)
    assert (second.source_name, first.source_name) == ("matching", None)
    assert (second.is_from_service, second.effects[0].is_from_service) == (True, False)


def test_causes_lead_back_to_the_first(log: LogBuilder) -> None:
    log.registration(RISK, "risk")
    order = log.message()
    accepted = log.output(RISK, 1, order, after_us=100)
    log.output(RISK, 2, order, after_us=1)
    fill = log.output(MATCHING, 1, accepted, after_us=200)
    found = traced(log, fill)
    assert [hop.position for hop in found.causes] == [order, accepted]
    assert [hop.after_cause_ns for hop in found.causes] == [None, 100_000]
    assert (found.root.after_cause_ns, found.root.after_root_ns) == (201_000, 0)
    assert found.causes[0].after_root_ns == -301_000
    text = " ".join(notes(found, 10.0))
    assert str(log.end) in text
    expect(text)


def test_a_trace_says_why_it_ended(log: LogBuilder) -> None:
    order = log.message()
    log.output(RISK, 1, order, after_us=100)
    late = log.output(RISK, 2, order, after_us=10_000)
    found = traced(log, order, within_ns=1_000_000)
    assert (found.effects, found.ended, found.effects_read_to) == (1, Ended.WITHIN, late)
    assert "--within" in notes(found, 0.001)[-1]
    found = traced(log, order, effects=1)
    assert (found.effects, found.ended) == (1, Ended.EFFECTS)
    assert "--effects" in notes(found, 10.0)[-1]


def test_causes_that_are_gone_are_said_to_be(log: LogBuilder) -> None:
    order = log.message()
    accepted = log.output(RISK, 1, order)
    found = traced(log, accepted, start=accepted)
    assert found.causes == [] and found.causes_note == f"The log begins at {accepted}"
    with pytest.raises(FailedError, match="No frame begins at 80"):
        traced(log, 80)
    with pytest.raises(FailedError) as raised:
        traced(log, log.end)
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts) == ("no_frame", {"position": log.end})


def test_a_long_line_of_causes_is_cut(log: LogBuilder) -> None:
    at = log.message()
    for k in range(1, CAUSES_MAX + 5):
        at = log.output(RISK, k, at)
    found = traced(log, at)
    assert len(found.causes) == CAUSES_MAX
    assert found.causes_note is not None and f"trace {found.causes[0].position}" in found.causes_note


def test_messages_are_decoded_by_the_classes_of_a_module(log: LogBuilder) -> None:
    types = load_types(["support.machines.services"])
    ask = log.message(msgspec.msgpack.encode((4,)))
    log.output(RISK, 1, ask, msgspec.msgpack.encode((4, 1)))
    log.output(RISK, 2, ask, b"\xff")
    found = traced(log, ask, types=types)
    assert (found.root.message_type, found.root.message) == ("Ask", {"number": 4})
    assert [effect.message for effect in found.root.effects] == [{"number": 4, "count": 1}, None]
    console = Console(width=200, highlight=False)
    with console.capture() as captured:
        console.print(to_tree(found))
    assert "Answer(number=4, count=1)" in captured.get()
    with pytest.raises(ConfigError) as raised:
        load_types(["no_such_module_anywhere"])
    assert problem_of(raised.value).code == "no_entrypoint"


def test_a_heartbeat_of_a_gateway_is_named(log):
    at = log.add(FrameKind.MESSAGE, encode_sign(Sign(1, 1, "")), source=5, epoch=1)
    assert f"{at}  heartbeat" in str(to_tree(traced(log, at)).label)


@pytest.mark.parametrize(
    ("notice", "reason", "words"),
    [(Notice("too_new", 5, 2), "too_new", "schema 5 v2"), (TimerNotice(7), "timer_skipped", "timer 7")],
)
def test_traces_and_subscriptions_explain_a_notice(log, notice, reason, words):
    at = log.message()
    log.add(FrameKind.OUTPUT, msgspec.msgpack.encode(notice), source=RISK, epoch=1, cause=at)
    found, frame = traced(log, at), log.frames()[-1]
    assert found.root.effects[0].notice == msgspec.json.decode(to_json(frame))["notice"]
    assert found.root.effects[0].notice["reason"] == reason
    assert words in str(to_tree(found).children[0].label)
    assert words in to_text(frame)


def test_frames_without_a_cause_are_no_effects_of_the_first_frame(log):
    log.message()
    assert traced(log, 0).effects == 0


@pytest.mark.parametrize(("text", "seconds"), [("10s", 10.0), ("500ms", 0.5), ("2m", 120.0), ("1.5", 1.5)])
def test_durations_are_written_with_units(text: str, seconds: float) -> None:
    assert parse_within(text) == seconds
