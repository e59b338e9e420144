"""A host's requests to the leader, and its handling of the answers, on a stepped cluster and with given times."""

from pathlib import Path

import pytest
from sequencer._records._bodies import OwnerKind, read_schema, schema_body, service_body
from sequencer._records._switch_records import find_base_request
from sequencer.backup import ArchivedLog
from sequencer.errors import RejectedError
from sequencer.service._divergence import NOWHERE
from sequencer.service._leader._history_request import HistoryRequest
from sequencer.service._leader._leader import LOST, Leader, Request
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.state_machine import Diverged, Divergence, Progress
from sequencer.types import FrameKind, Position
from support.expected import expect_error
from support.machines.bank import SERVICE, Bank


class Replica(Bank):
    """The requests of a replica of version 3, whose clients send schema 17 in version 2."""

    def __init__(self, *, role="operator", is_registered=True):
        super().__init__(Path(), is_registered=is_registered)
        self.client = self.cluster.connect(role)
        self.client.open_outputs(SERVICE)
        settings = self.settings(2, version=3, client_schemas=(17,), role=role)
        self.leader = Leader(self.client)
        history = HistoryRequest(self.leader, settings, ArchivedLog([]))
        self.requests = LeaderRequests(self.leader, settings, history=history, handled={17: 2}, schemas={})
        self.hear()

    def hear(self, now_s=0.0):
        """Pass on the leader's answers and the schemas in the log, as a host does; return the number of answers."""
        answers = 0
        while events := self.client.poll(0.1):
            for kind, *facts in events:
                if kind == "answer":
                    answers += 1
                    self.leader.on_answer(*facts, now_s)
                elif kind == "answer_lost":
                    self.leader.on_answer(*facts, None, now_s)
        for frame in self.log.frames(kind=FrameKind.SCHEMA_REGISTRATION):
            self.requests.read_schema(frame.payload)
        return answers

    def lose_requests(self):
        """Send the pending requests, and cut the connection before the leader reads them."""
        self.cluster.pause_node()
        self.client.poll(0)
        self.cluster.cut_connections()
        self.cluster.pause_node(is_paused=False)
        assert self.hear() == 0

    def allow(self, schema_id, kind, owner):
        """Register version 1 of a schema for somebody else."""
        if (kind, owner) == (OwnerKind.SERVICE, 8):
            body = service_body(name="other", version=1, hold_bytes=0, tick_ns=0, agree=1)
            self.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=8)
        body = schema_body(schema_id=schema_id, version=1, owner_kind=kind, owner=owner)
        self.requester.command(FrameKind.SCHEMA_REGISTRATION, body)
        self.hear()

    def schemas(self):
        """Return version, kind of owner and owner of each schema in the log."""
        found = (read_schema(it.payload) for it in self.log.frames(kind=FrameKind.SCHEMA_REGISTRATION))
        return {schema_id: (it.version, it.kind, it.owner) for schema_id, it in found}


def test_a_missing_service_and_its_schemas_are_registered_once():
    replica = Replica(is_registered=False)
    for now_s in (0.0, 1.0):
        assert not replica.requests.register(now_s, is_registered=False)
    assert replica.hear(1.0) == 2
    assert [(one.id, one.name, one.version) for one in replica.cluster.status().services] == [
        (SERVICE, "till", 3)
    ]
    assert replica.schemas() == {17: (2, OwnerKind.CLASS, 0)}
    assert replica.requests.register(9.0, is_registered=True)
    assert replica.hear(9.0) == 0


def test_a_request_is_repeated_at_once_after_a_lost_answer_and_later_after_a_temporary_refusal():
    replica = Replica(is_registered=False)
    replica.allow(17, OwnerKind.SERVICE, 8)
    replica.requests.register(0.0, is_registered=False)
    replica.lose_requests()
    replica.requests.register(0.0, is_registered=False)
    ((_, tag, _),) = replica.client.poll(0.1)
    # One voter admits every registration, so the test replaces the answer to this one.
    replica.leader.on_answer(tag, b'{"refusal": "not_leader", "message": "", "is_retryable": true}', 0.0)
    for now_s, answers in ((0.1, 0), (2.0, 1)):
        replica.requests.register(now_s, is_registered=False)
        assert replica.hear(now_s) == answers


@pytest.mark.parametrize(("role", "kind"), [("client", "reserved_kind"), ("operator", "service_taken")])
def test_a_refused_registration_is_an_error_that_says_what_to_do(role, kind):
    replica = Replica(role=role, is_registered=False)
    body = service_body(name="other", version=1, hold_bytes=0, tick_ns=0, agree=1)
    replica.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=SERVICE)
    replica.requests.register(0.0, is_registered=False)
    with expect_error(RejectedError) as caught:
        replica.hear()
    assert caught.value.kind == kind


def test_the_schema_of_an_output_becomes_the_services_unless_it_is_anothers():
    replica = Replica()
    replica.allow(50, OwnerKind.SERVICE, SERVICE)
    replica.allow(51, OwnerKind.SERVICE, 8)
    assert replica.requests.register_output(49, 1, 0.0)
    assert replica.requests.register_output(50, 2, 0.0)
    assert not replica.requests.register_output(51, 2, 0.0)
    replica.hear()
    assert replica.schemas() == {
        49: (1, OwnerKind.SERVICE, SERVICE),
        50: (2, OwnerKind.SERVICE, SERVICE),
        51: (1, OwnerKind.SERVICE, 8),
    }


@pytest.mark.parametrize(("kind", "owner", "version"), [(OwnerKind.CLASS, 5, 2), (OwnerKind.SERVICE, 8, 1)])
def test_a_client_schema_keeps_its_owner_and_is_raised_only_for_a_class(kind, owner, version):
    replica = Replica()
    replica.allow(17, kind, owner)
    replica.requests.register(0.0, is_registered=True)
    replica.hear()
    assert replica.schemas() == {17: (version, kind, owner)}


def test_the_position_of_the_registration_is_asked_for_without_a_change():
    replica = Replica(is_registered=False)
    for _ in range(2):
        assert replica.requests.find_registration(0.0) is None
    assert replica.hear() == 1
    assert replica.requests.find_registration(0.0) == NOWHERE
    registered_at, end = replica.register(), replica.log.end
    assert replica.requests.find_registration(0.0) is None
    replica.lose_requests()
    assert replica.requests.find_registration(0.0) is None
    replica.hear()
    assert (replica.requests.find_registration(0.0), replica.log.end) == (registered_at, end)


def test_progress_counts_as_reported_only_if_the_leader_admits_it():
    replica = Replica()
    applied = replica.log.end
    for epoch, reported_at in ((2, 0), (1, applied)):
        replica.requests.tell_progress(Progress(epoch, applied, 5, 77))
        assert (replica.hear(), replica.requests.reported_at) == (1, reported_at)
    (frame,) = replica.log.frames(kind=FrameKind.PROGRESS)
    assert (frame.source_id, frame.epoch, frame.source_sequence, frame.cause) == (SERVICE, 1, 5, applied)
    assert frame.payload == (77).to_bytes(8, "little")


def test_a_divergence_is_reported_until_the_leader_answers():
    replica = Replica()
    report = Divergence(1, 5, Position(72), 2, Diverged.OUTPUT, 3, 4)
    replica.requests.tell_divergence(report, 0.0)
    replica.lose_requests()
    assert not replica.requests.is_reported
    for _ in range(2):
        replica.requests.tell_divergence(report, 0.1)
    assert (replica.hear(0.2), replica.requests.is_reported) == (1, True)
    replica.requests.tell_divergence(report, 9.0)
    assert (replica.hear(9.0), replica.cluster.status().services[0].diverged) == (0, (2,))


def test_only_the_newest_attempt_of_a_request_gets_a_reply_and_a_lost_one_may_be_retried():
    replica, replies = Replica(), []
    request = Request(replica.leader, lambda reply, _: replies.append(reply))
    for service in (SERVICE, 77):
        request.send(find_base_request(), source_id=service)
    assert (request.is_open, replica.hear(), request.is_open) == (True, 2, False)
    request.send(find_base_request(), source_id=SERVICE)
    request.cancel()
    assert replica.hear() == 1
    request.send(find_base_request(), source_id=SERVICE)
    replica.lose_requests()
    assert [one["refusal"] for one in replies] == ["unknown_service", LOST["refusal"]]
    assert replies[1]["is_retryable"] and not request.is_open
