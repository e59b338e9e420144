"""A host's requests to the leader, and its handling of the answers, with a fake native client and given times."""

from pathlib import Path
from typing import Any, cast

import msgspec
import pytest
from sequencer._bodies import OwnerKind, SchemaOwner, schema_body
from sequencer.errors import RejectedError
from sequencer.service import ServiceSettings
from sequencer.service._leader_requests import LeaderRequests
from sequencer.state_machine import Diverged, Divergence, Progress
from sequencer.types import FrameKind, Position
from support.fakes.replica_parts import FakeNative

SERVICE = 9
DONE = msgspec.json.encode({"outcome": "admitted", "position": 8, "timestamp_ns": 1})


def make(**schemas: SchemaOwner) -> tuple[LeaderRequests, FakeNative]:
    native = FakeNative()
    settings = ServiceSettings(
        cluster="c",
        addresses=("a:1",),
        name="echo",
        service=SERVICE,
        version=3,
        state=Path("state"),
        replica=2,
        client_schemas=(17,),
    )
    known = {int(name[1:]): owner for name, owner in schemas.items()}
    return LeaderRequests(cast(Any, native), settings, handled={17: 2}, schemas=known), native


def refusal(kind: str, *, is_retryable: bool = False) -> bytes:
    return msgspec.json.encode({"refusal": kind, "message": "a sentence", "is_retryable": is_retryable})


def kinds(native: FakeNative) -> list[FrameKind]:
    return [FrameKind(kind) for kind, _, _ in native.commands]


def test_what_the_log_does_not_know_is_registered_once() -> None:
    desk, native = make()
    for now_s in (0.0, 1.0):
        desk.register(now_s, is_registered=False)
    assert kinds(native) == [FrameKind.SERVICE_REGISTRATION, FrameKind.SCHEMA_REGISTRATION]
    assert native.commands[0][2] == {"source_id": SERVICE}
    body = schema_body(schema_id=17, version=2, owner_kind=OwnerKind.CLASS, owner=0)
    assert native.commands[1][1] == body
    desk.read_schema(body)
    desk.on_answer(1, DONE, 1.0)
    desk.register(9.0, is_registered=True)
    assert len(native.commands) == 2


def test_a_lost_answer_and_a_passing_refusal_are_asked_again() -> None:
    desk, native = make(s17=SchemaOwner(2, OwnerKind.CLASS, 0))
    desk.register(0.0, is_registered=False)
    desk.on_lost(1, 0.0)
    desk.register(0.0, is_registered=False)
    desk.on_answer(2, refusal("not_leader", is_retryable=True), 0.0)
    desk.register(0.1, is_registered=False)
    assert len(native.commands) == 2
    desk.register(2.0, is_registered=False)
    assert kinds(native) == [FrameKind.SERVICE_REGISTRATION] * 3


@pytest.mark.parametrize(
    ("kind", "hint"), [("reserved_kind", "role operator"), ("service_taken", "another id")]
)
def test_what_cannot_be_registered_is_an_error_that_says_what_to_do(kind: str, hint: str) -> None:
    desk, _ = make()
    desk.register(0.0, is_registered=False)
    with pytest.raises(RejectedError, match=hint) as caught:
        desk.on_answer(1, refusal(kind), 0.0)
    assert caught.value.kind == kind


def test_the_schema_of_an_output_becomes_the_services_unless_it_is_anothers() -> None:
    desk, native = make(
        s50=SchemaOwner(1, OwnerKind.SERVICE, SERVICE), s51=SchemaOwner(1, OwnerKind.SERVICE, 8)
    )
    assert desk.register_output(49, 1, 0.0)
    assert desk.register_output(50, 2, 0.0)
    assert not desk.register_output(51, 2, 0.0)
    assert [body for _, body, _ in native.commands] == [
        schema_body(schema_id=49, version=1, owner_kind=OwnerKind.SERVICE, owner=SERVICE),
        schema_body(schema_id=50, version=2, owner_kind=OwnerKind.SERVICE, owner=SERVICE),
    ]


def test_the_class_of_a_schema_that_is_raised_stays() -> None:
    desk, native = make(s17=SchemaOwner(1, OwnerKind.CLASS, 5))
    desk.register(0.0, is_registered=True)
    ((_, body, _),) = native.commands
    assert body == schema_body(schema_id=17, version=2, owner_kind=OwnerKind.CLASS, owner=5)
    desk, native = make(s17=SchemaOwner(1, OwnerKind.SERVICE, 8))
    desk.register(0.0, is_registered=True)
    assert native.commands == [], "it is a service's: not ours to give away"


def test_the_place_of_the_registration_is_asked_for_without_a_change() -> None:
    desk, native = make()
    desk.find_registration(0.0)
    desk.find_registration(0.0)
    # A snapshot of position 0 is older than any other, so the leader answers without appending a frame.
    assert native.commands == [(FrameKind.SNAPSHOT_MARKER, b"\1" + bytes(15), {"source_id": SERVICE})]
    desk.on_answer(1, refusal("not_leader", is_retryable=True), 0.0)
    assert desk.find_registration(9.0) is None, "it is asked again"
    desk.on_answer(2, msgspec.json.encode({"outcome": "already_admitted", "last": 72}), 9.0)
    assert desk.find_registration(9.0) == 72
    desk, _ = make()
    desk.find_registration(0.0)
    desk.on_answer(1, refusal("unknown_service"), 0.0)
    assert desk.find_registration(0.0) == 2**64 - 1, "it is new to the cluster"


def test_progress_is_told_and_forgotten() -> None:
    desk, native = make()
    desk.tell_progress(Progress(1, Position(800), 5, 77))
    ((kind, body, fields),) = native.commands
    assert (kind, body) == (FrameKind.PROGRESS, (77).to_bytes(8, "little"))
    assert fields == {"source_id": SERVICE, "epoch": 1, "sequence": 5, "cause": 800, "replica": 2}
    desk.on_answer(1, refusal("epoch_over"), 0.0)


def test_a_report_is_told_until_it_is_answered() -> None:
    desk, native = make()
    report = Divergence(1, 5, Position(800), 2, Diverged.OUTPUT, 3, 4)
    desk.tell_divergence(report, 0.0)
    desk.tell_divergence(report, 0.0)
    desk.on_lost(1, 0.1)
    desk.tell_divergence(report, 0.1)
    assert kinds(native) == [FrameKind.DIVERGENCE_REPORT] * 2
    assert not desk.is_reported
    desk.on_answer(2, DONE, 0.2)
    desk.tell_divergence(report, 9.0)
    assert (desk.is_reported, len(native.commands)) == (True, 2)
