"""Records mean in the current build what they mean in the releases, and those before 0.3.0 skip typed records.

Processes, loopback sockets and files are real. No released leader admits a typed record, so one test writes some into
the log file of a stopped member, from where they reach all other processes in the usual way.
"""

import asyncio
import contextlib
import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from released.build import CURRENT, Build
from released.mixed_cluster import CLUSTER_VERSIONS, MixedCluster, run, run_command
from released.scene import Scene, audit
from released.stores import Store
from released.tellers import Tellers
from sequencer import _native
from sequencer._records._bodies import read_record, service_body
from sequencer._records._log_files import FRAMES_AT, read_segments, read_watermark, segment_path
from sequencer._records._switch_records import (
    PART_BYTES_MAX,
    Converted,
    Exported,
    ExportPart,
    ExportPlace,
    ExportPurpose,
    ExportWanted,
    Record,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    encode,
)
from sequencer.cli.exits import ExitCode
from sequencer.client import Client
from sequencer.errors import RejectedError
from sequencer.local.cluster import data_path
from sequencer.node.config import Limits
from sequencer.types import FrameKind, Position, Term, service_id
from support.processes.dev_cluster import WAIT_S, wait_for

VECTORS = json.loads((Path(__file__).parents[1] / "data/wire/records.json").read_bytes())
ONE_SEGMENT = Limits(reserve_bytes=0)
BANK = service_id("bank")

# Prints sequence and body of each command, as the encoders of 0.2.0 make them.
COMMANDS_OF_THE_RELEASE = """
import json
from sequencer.archiving import _reports, activating_bodies, archived_body
from sequencer.service import bodies
from sequencer.state_machine.versions import LogVersion

made = {
    "register": bodies.service_body(name="bank", version=1, hold_bytes=1 << 30, tick_ns=60 * 10**9, agree=1),
    "find_registration": bodies.registered_body(),
    "declare_archive_reader": bodies.reader_body(name="bank"),
    "delete_service": bodies.deletion_body(name="bank"),
    "promote": bodies.continue_body(version=2, at=0, seen=1),
    "continue": bodies.continue_body(version=LogVersion(1, 2).number, at=0, seen=2),
    "archive": archived_body(8),
    "end_archive": archived_body(None),
    "replace": _reports._pin_body("pin", _reports._REPLACED),
    "reopen": activating_bodies()[0],
    "turn_gateways_off": _reports._pin_body("pin", _reports._GATEWAYS_OFF),
    "turn_gateways_on": activating_bodies()[1],
}
commands = {name: (0, body.hex()) for name, body in made.items()}
commands |= {"take_over_now": (bodies.ABANDON, ""), "take_over_if_reported": (bodies.ABANDON_IF_REPORTED, "")}
print(json.dumps(commands))
"""
# Decodes each vector on its input with the native code of a release, and prints its name and its bytes, encoded again.
VECTORS_OF_THE_RELEASE = """
import json, sys
from sequencer import _native

vectors, found = json.load(sys.stdin), {}
for case in vectors["records"]:
    name, fields = _native.decode_record(case["kind"], bytes.fromhex(case["hex"]), epoch=0, sequence=case["sequence"])
    found[name] = _native.encode_record(name, **fields)
for case in vectors["requests"]:
    found[case["name"]] = _native.encode_request(case["name"], **case["decoded"])
print(json.dumps({name: (kind, sequence, body.hex()) for name, (kind, sequence, body) in found.items()}))
"""


def test_the_vectors_are_the_bytes_that_the_latest_release_reads_and_writes(latest: Build) -> None:
    known = {
        part: [case for case in VECTORS[part] if case["since"] <= CLUSTER_VERSIONS[latest.name]]
        for part in ("records", "requests")
    }
    program = [str(latest.python), "-I", "-c", VECTORS_OF_THE_RELEASE]
    done = subprocess.run(program, input=json.dumps(known), stdout=subprocess.PIPE, text=True, check=True)
    assert json.loads(done.stdout) == {
        case["name"]: [case["kind"], case["sequence"], case["hex"]]
        for part in known.values()
        for case in part
    }


def test_the_vectors_are_the_bytes_that_the_second_release_writes(tmp_path: Path, second: Build) -> None:
    program = [str(second.python), "-c", COMMANDS_OF_THE_RELEASE]
    commands = json.loads(subprocess.run(program, capture_output=True, check=True).stdout)
    for case in (case for case in VECTORS["requests"] if "type" not in case):
        assert commands[case["name"]] == [case["sequence"], case["hex"]], case["name"]

    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), second)) as cluster:
        cluster.admin(cluster.leader()).send("POST", "/v1/lease", {"name": "operator", "timeout_ms": 30_000})
        client = _native.Client(cluster.name, list(cluster.addresses.values()), role="operator")

        def send(kind: FrameKind, name: str) -> int:
            sequence, body = commands[name]
            return command(client, kind, bytes.fromhex(body), sequence=sequence)

        for name in ("register", "declare_archive_reader", "delete_service"):
            send(FrameKind.SERVICE_REGISTRATION, name)
        for name in (
            "archive",
            "end_archive",
            "replace",
            "reopen",
            "turn_gateways_off",
            "turn_gateways_on",
        ):
            send(FrameKind.RETENTION, name)
        switch = send(FrameKind.PROMOTE, "promote")
        send(FrameKind.OUTPUT_END, "take_over_now")
        # After a take-over, the leader admits the end of the epoch only from a successor.
        successor = _native.successor_number(1)
        command(client, FrameKind.OUTPUT_END, b"", epoch=1, sequence=1, cause=switch, replica=successor)
        send(FrameKind.PROMOTE, "continue")
        end = cluster.wait_until_all_agree()
        cluster.kill(1, 2, 3)
        frames = decode(cluster.read_from_disk(1, end))

    written = {
        record.name: (frame.kind, frame.source_sequence, frame.payload.hex())
        for frame in frames
        if (record := read_record(frame))
    }
    assert written == {
        case["name"]: (case["kind"], case["sequence"], case["hex"])
        for case in VECTORS["records"]
        if case["kind"] != FrameKind.CLUSTER_VERSION
    }


def test_all_programs_of_the_releases_skip_typed_records(
    tmp_path: Path, builds: Sequence[Build], second: Build
) -> None:
    first, store, places = builds[0], Store(tmp_path / "store"), []
    with MixedCluster(tmp_path, dict(enumerate(builds, 1)), limits=ONE_SEGMENT) as cluster:
        with contextlib.ExitStack() as stack:
            scene, tellers = Scene(cluster, stack, builds, pause_s=0.1), Tellers(cluster)
            with store.copying(cluster, second):
                # Each release reads records from its disk and leads behind them, while the other one follows.
                for writer, follower, build in ((1, 2, first), (2, 1, second)):
                    with tellers.start(build, build.name) as teller:
                        tellers.wait_until_active(teller)
                        cluster.hand_over(writer)
                        cluster.kill(*(node for node in cluster.configs if node != writer))
                        assert cluster.terminate(writer) == 0
                        places += append_records(cluster, writer)
                        # The other member has a shorter log, so it cannot win the election.
                        cluster.start(writer, follower)
                        assert cluster.leader() == writer
                        cluster.start(3)
                        scene.wait_for_more()
                        tellers.wait_until_active(teller)
                        assert teller.stop() == ExitCode.OK
                # Replicas of all builds have equal snapshots, and the clients have read the whole log.
                end = scene.stop()
        log = audit(cluster, end, scene.payers, builds)
    assert [frame.at for frame in decode(log) if frame.kind == FrameKind.CLUSTER_VERSION] == places
    for build in (first, second):
        assert_is_listed(places, run(build, "log", "dump", data_path(tmp_path, 1), "-o", "json"))
        run(build, "log", "verify", data_path(tmp_path, 2))
    run(second, "backup", "restore", "--from", cluster.name, "--into", tmp_path / "restored", *store.option)


def test_a_released_leader_refuses_a_lookup_in_a_way_that_ends_it(
    tmp_path: Path, builds: Sequence[Build]
) -> None:
    async def look_up(cluster: MixedCluster) -> None:
        async with Client(list(cluster.addresses.values()), cluster=cluster.name) as client:
            await client._facts().reader("report")

    with MixedCluster(tmp_path, dict(enumerate(builds, 1))) as cluster:
        for leader in (1, 2):
            cluster.hand_over(leader)
            with pytest.raises(RejectedError, match="the leader runs an earlier release"):
                asyncio.run(asyncio.wait_for(look_up(cluster), WAIT_S))


def test_the_finalization_waits_for_the_archiver_and_released_programs_go_on_beside_a_transfer(
    tmp_path: Path, builds: Sequence[Build], second: Build
) -> None:
    store = Store(tmp_path / "store")
    with MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), CURRENT), limits=ONE_SEGMENT) as cluster:
        finalize = ["finalize", *cluster.admin_access]
        with contextlib.ExitStack() as stack:
            scene, tellers = Scene(cluster, stack, builds, pause_s=0.1), Tellers(cluster)
            teller = stack.enter_context(tellers.start(second, second.name))
            scene.wait_for_more()
            with store.copying(cluster, second):
                wait_for(
                    lambda: cluster.admin(cluster.leader()).status().retention.archived,
                    "the archiver's report",
                )
                assert "no archiver that supports cluster version 5" in run_command(CURRENT, finalize).stderr
            with store.copying(cluster, CURRENT):
                wait_for(lambda: run_command(CURRENT, finalize).returncode == 0 or None, "the finalization")
                client = _native.Client(cluster.name, list(cluster.addresses.values()), role="operator")
                transfer_another_service(client)
                for words in (["rollback", "other"], ["promote", "other", "--version", "1"]):
                    refused = run_command(second, ["service", *words, "--service", "5", *cluster.access])
                    assert "canary rollback" in refused.stderr
                    assert refused.returncode == ExitCode.REFUSED
                base = encode(ExportWanted(purpose=ExportPurpose.BASE, version=1))
                assert ask(client, FrameKind.CLUSTER_VERSION, base)["refusal"] == "replica_outdated"
                scene.wait_for_more()
                tellers.wait_until_active(teller)
                assert teller.stop() == ExitCode.OK
                end = scene.stop()
        audit(cluster, end, scene.payers, builds)


def transfer_another_service(client: _native.Client) -> None:
    """Write the records of a whole transfer, with a part of the largest size."""

    def send(record: Record) -> int:
        return command(client, FrameKind.CLUSTER_VERSION, encode(record), source_id=5)

    body = service_body(name="other", version=1, hold_bytes=1, tick_ns=0, agree=1)
    command(client, FrameKind.SERVICE_REGISTRATION, body, source_id=5)
    at = send(
        SwitchRecord(seen=1, version=2, continues=1, kind=SwitchKind.PROMOTION, method=SwitchMethod.TRANSFER)
    )
    send(ExportPart(request=at, replica=1, hash=9, offset=0, data=bytes(PART_BYTES_MAX)))
    send(
        Exported(
            request=at,
            replica=1,
            epoch=1,
            position=at,
            k=0,
            size=PART_BYTES_MAX,
            hash=9,
            place=ExportPlace.LOG,
        )
    )
    send(Converted(request=at, epoch=2, version=2, start=at, digest=1))


def command(client: _native.Client, kind: FrameKind, body: bytes, **header: int) -> int:
    """Send a command that the leader must admit; return the position of its frame."""
    answer = ask(client, kind, body, **header)
    assert answer.get("outcome") == "admitted", answer
    return int(answer["position"])


def ask(client: _native.Client, kind: FrameKind, body: bytes, **header: int) -> dict[str, Any]:
    """Send a command, by default about the bank, and return the answer."""
    tag = client.command(kind, body, **{"source_id": BANK, **header})

    def look() -> dict[str, Any] | None:
        answers = (event[2] for event in client.poll(0.1) if event[:2] == ("answer", tag))
        return next(map(json.loads, answers), None)

    return wait_for(look, f"the answer to a command of the kind {kind.name}")


def decode(log: bytes) -> list[_native.Frame]:
    return _native.decode_frames(log, at=Position(0), previous_term=Term(0))


def append_records(cluster: MixedCluster, node: int) -> list[int]:
    """Append typed records to the log of a member that has stopped cleanly; return their positions.

    One concerns the cluster, and one the bank. The latter is larger than every body that the releases know. The records
    of readers follow, with the id of the bank, as for a reader of that name.
    """
    directory = cluster.log_directory(node)
    (segment,), watermark = read_segments(directory), read_watermark(directory)
    assert watermark is not None
    last = decode(cluster.read_from_disk(node, watermark.intent))[-1]
    at, places = last.end, []
    kind = FrameKind.CLUSTER_VERSION
    records = [
        (service, _native.encode_record("unknown_record", record_type=99, needs=3, body=fields)[2])
        for service, fields in ((0, b""), (BANK, bytes(range(255)) * 4))
    ]
    records += [
        (BANK, bytes.fromhex(one["hex"])) for one in VECTORS["records"] if one["name"].startswith("reader_")
    ]
    with segment_path(directory, segment.base).open("r+b") as file:
        file.seek(FRAMES_AT + at)
        for service, body in records:
            places.append(int(at))
            frame = _native.encode_frame(
                kind, body, at=at, term=last.term, source_id=service, timestamp_ns=last.timestamp_ns
            )
            at = Position(at + file.write(frame))
    return places


def assert_is_listed(places: list[int], dump: str) -> None:
    """Check that a dump in JSON lists the records, and continues behind them."""
    frames = [json.loads(line) for line in dump.splitlines()]
    assert [frame["position"] for frame in frames if frame["kind"] == "cluster_version"] == places
    assert frames[-1]["position"] > places[-1]
