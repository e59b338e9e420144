"""The records of a switch on their way from Python through a node and back, and what the node says about them.

Real: the native client, the node with its core and storage, and the Python values. Network, disk and clock are in
memory. The crate `sequencer-core` tests each admission rule.
"""

import json
from pathlib import Path

import msgspec
import pytest
from sequencer import _native
from sequencer._records._bodies import OwnerKind, read_record, schema_body, service_body
from sequencer._records._rules import Rules
from sequencer._records._switch_records import (
    PART_BYTES_MAX,
    REPORT_BYTES_MAX,
    SWITCH_CLUSTER_VERSION,
    TEXT_BYTES_MAX,
    ActiveImage,
    Base,
    Converted,
    Exported,
    ExportPart,
    ExportPlace,
    ExportPurpose,
    ExportWanted,
    Objection,
    OpenEpoch,
    SchemaRow,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    Void,
    VoidReason,
    Withdrawal,
    encode,
    find_base_request,
    read_frame,
    read_records,
    read_whereabouts,
)
from sequencer.archiving import ArchiveReports
from sequencer.errors import TooLargeError
from sequencer.node.service_view import SwitchOutcome, decode_view, record_command, skip_command, view_command
from sequencer.types import FrameKind, Position, Term
from support.expected import expect_error
from support.stepped.cluster import SteppedCluster
from support.stepped.requester import Requester

BANK = 7
SWITCH = SwitchRecord(seen=1, version=2, continues=1, kind=SwitchKind.PROMOTION, method=SwitchMethod.TRANSFER)
VECTORS = json.loads((Path(__file__).parents[2] / "data/wire/records.json").read_bytes())["records"]


def local(cluster, command):
    return json.loads(cluster.node.command(json.dumps(command).encode(), 1.0))


def view(cluster):
    return decode_view(cluster.node.command(json.dumps(view_command(BANK)).encode(), 1.0))


def send(cluster, record, replica=0):
    return cluster.requester.ask(FrameKind.CLUSTER_VERSION, encode(record), source_id=BANK, replica=replica)


def whereabouts(cluster, service=BANK):
    answer = cluster.requester.ask(FrameKind.CLUSTER_VERSION, find_base_request(), source_id=service)
    return read_whereabouts(answer)


def frame_of(body):
    data = _native.encode_frame(FrameKind.CLUSTER_VERSION, body, at=Position(8), term=Term(1))
    return _native.decode_frames(data, at=Position(8), previous_term=Term(1))[0]


@pytest.fixture
def cluster():
    cluster = SteppedCluster()
    body = service_body(name="bank", version=1, hold_bytes=1, tick_ns=0, agree=1)
    cluster.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=BANK)
    return cluster


def test_every_record_of_switches_has_a_value_with_the_same_fields():
    for case in VECTORS:
        if "type" in case and case["since"] == SWITCH_CLUSTER_VERSION:
            record = read_frame(frame_of(bytes.fromhex(case["hex"])))
            # The header of the frame has `rules`.
            assert set(record.__struct_fields__) - {"rules"} == set(case["decoded"]), case["name"]
            assert read_frame(frame_of(encode(record))) == record


def test_an_explanation_is_shortened_and_any_other_long_text_is_refused():
    void = read_frame(frame_of(encode(Void(request=8, reason=VoidReason.FAILED, text="x" + "é" * 999))))
    assert void.text == "x" + "é" * (TEXT_BYTES_MAX // 2 - 1)
    with expect_error(ValueError, numbers=True):
        encode(ActiveImage(epoch=1, image="x" * (TEXT_BYTES_MAX + 1)))


def test_a_transfer_is_in_the_log_in_the_view_and_in_the_answer_to_find_base(cluster):
    body = schema_body(schema_id=3, version=2, owner_kind=OwnerKind.CLASS, owner=0)
    cluster.requester.command(FrameKind.SCHEMA_REGISTRATION, body)
    assert whereabouts(cluster, service=8) is None
    assert whereabouts(cluster).base is None

    switch = msgspec.structs.replace(SWITCH, votes=2, image="b", may_lose=("A.x", "A.y"), schemas=((3, 1),))
    at = local(cluster, record_command(BANK, switch))["position"]
    assert (cluster.status().services[0].switch.at, whereabouts(cluster).pending) == (at, at)
    assert local(cluster, skip_command(BANK, 8))["refusal"] == "switch_pending"
    part = ExportPart(request=at, replica=1, hash=9, offset=0, data=bytes(PART_BYTES_MAX))
    where = {"size": PART_BYTES_MAX, "hash": 9, "place": ExportPlace.LOG}
    exported = Exported(request=at, replica=1, epoch=1, position=at, k=0, **where)
    converted = Converted(request=at, epoch=2, version=2, start=at, digest=2**64 - 1)
    answers = [send(cluster, *it) for it in ((part,), (exported,), (converted, 11), (converted, 12))]
    assert [it["outcome"] for it in answers] == ["admitted", "admitted", "voted", "admitted"]

    found = read_records(cluster.log.data, 0, service=BANK)
    strict = msgspec.structs.replace(converted, rules=Rules.EXACT)
    assert [record for _, _, record in found] == [switch, part, exported, strict]
    frames = cluster.log.frames(at, FrameKind.CLUSTER_VERSION)
    assert [(start, end) for start, end, _ in found] == [(frame.at, frame.end) for frame in frames]
    assert read_records(cluster.log.data, 0, service=8) == []
    assert str(read_record(frames[1])).endswith(f"data=({PART_BYTES_MAX} bytes)")

    cluster.start_node()
    seen = view(cluster)
    (entry,) = seen.history
    assert (entry.outcome, entry.start, entry.digest) == (SwitchOutcome.CONVERTED, at, "f" * 16)
    assert (seen.version, seen.image, seen.held_from, seen.switch) == (2, "b", seen.registered_at, None)
    place = whereabouts(cluster)
    assert (place.base, place.epochs) == (Base(at, 2, 2, at), (OpenEpoch(2, 2, at, is_continued=True),))
    assert (place.end, place.schemas) == (cluster.log.end, (SchemaRow(3, 2, OwnerKind.CLASS, 0),))


def test_the_role_client_may_answer_a_switch_but_not_begin_one(cluster):
    replica = Requester(cluster.connect("client"), "replica")
    assert (
        replica.ask(FrameKind.CLUSTER_VERSION, encode(SWITCH), source_id=BANK)["refusal"] == "reserved_kind"
    )
    void = Void(request=send(cluster, SWITCH)["position"], reason=VoidReason.FAILED)
    replica.command(FrameKind.CLUSTER_VERSION, encode(void), source_id=BANK)
    assert replica.ask(FrameKind.CLUSTER_VERSION, find_base_request(), source_id=BANK)["pending"] == 0


def test_the_view_keeps_what_did_not_happen(cluster):
    send(cluster, Objection(version=2, epoch=1, code="c", count=3, text="outputs differ"))
    send(cluster, msgspec.structs.replace(SWITCH, timeout_ns=10**9))
    cluster.run_until(lambda: cluster.status().services[0].switch is None)
    send(cluster, Withdrawal(version=2, image="b"))
    assert send(cluster, ExportWanted(purpose=ExportPurpose.BASE, version=1))["outcome"] == "admitted"
    seen = view(cluster)
    assert [(it.outcome, it.reason) for it in seen.history] == [(SwitchOutcome.VOID, VoidReason.DEADLINE)]
    assert (seen.objections[0].count, seen.withdrawn[0].image, seen.newest_epoch) == (3, "b", 2)
    assert local(cluster, view_command(8))["refusal"] == "unknown_service"


@pytest.mark.parametrize("size", [0, 1, 2, REPORT_BYTES_MAX])
def test_each_leader_gets_the_newest_report_and_does_not_count_a_standby(cluster, size):
    replica, data = cluster.connect(), (bytes(range(255, -1, -1)) * 1024)[:size]
    replica.open_outputs(BANK, replica=4)
    replica.open_queries(1)
    replica.report(b"older")
    with pytest.raises(TooLargeError):
        replica.report(bytes(REPORT_BYTES_MAX + 1))
    for is_standby in (True, False):
        replica.report(data, is_standby=is_standby)
        cluster.start_node()
        replica.poll(5.0)
        for _ in range(20):
            replica.poll(0.1)
        seen = view(cluster)
        assert [(it.replica, it.data) for it in seen.reports] == [(4, data)]
        assert (seen.connected[0].is_active, seen.down_s is None) == (not is_standby, not is_standby)


def test_the_finalization_waits_until_the_archiver_has_told_this_leader_its_release():
    cluster = SteppedCluster(cluster_version=1)
    reports = ArchiveReports(cluster.connect())
    while cluster.status().retention.archived is None:
        reports.turn(Position(8), 0.1)
    cluster.start_node()
    assert local(cluster, {"do": "finalize"})["refusal"] == "archiver_outdated"
    for _ in range(100):
        reports.turn(Position(8), 0.1)
    assert local(cluster, {"do": "finalize"})["outcome"] == "admitted"
    assert len(cluster.log.frames(kind=FrameKind.RETENTION)) == 1
