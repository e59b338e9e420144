"""Frame bodies that a service host writes, compared with the test vectors shared by Rust and Python."""

from pathlib import Path

import msgspec
from sequencer._bodies import (
    OwnerKind,
    divergence_body,
    is_wanted,
    progress_body,
    promote_body,
    read_schema,
    rollback_body,
    schema_body,
    service_body,
    wanted_body,
)

VECTORS = Path(__file__).parents[2] / "data" / "wire" / "bodies.json"


def good(kind: str) -> list[tuple[dict[str, object], bytes]]:
    """Return the decoded fields and the bytes of all vectors of a kind."""
    cases = msgspec.json.decode(VECTORS.read_bytes())["good"]
    found = [(case["decoded"], bytes.fromhex(case["hex"])) for case in cases if case["kind_name"] == kind]
    assert found, kind
    return found


def test_registrations_progress_and_reports_are_written_as_the_vectors_say() -> None:
    for decoded, body in good("service_registration"):
        assert body == service_body(
            name=str(decoded["name"]),
            version=int(str(decoded["version"])),
            hold_bytes=int(str(decoded["hold_bytes_max"])),
            tick_ns=int(str(decoded["tick_ns"])),
            agree=int(str(decoded["agree"])),
        )
    for decoded, body in good("progress"):
        assert body == progress_body(int(str(decoded["digest"])))
    for decoded, body in good("divergence_report"):
        assert body == divergence_body(
            replica=int(str(decoded["replica"])),
            what=["output", "digest"].index(str(decoded["what"])),
            expected=int(str(decoded["expected"])),
            actual=int(str(decoded["actual"])),
        )


def test_switches_are_written_as_the_vectors_say() -> None:
    for decoded, body in good("promote"):
        assert body == promote_body(version=int(str(decoded["version"])), at=int(str(decoded["at"])))
    for decoded, body in good("rollback"):
        assert body == rollback_body(at=int(str(decoded["at"])))


def test_markers_are_written_and_read_as_the_vectors_say() -> None:
    for decoded, body in good("snapshot_marker"):
        assert is_wanted(body) == (decoded["what"] == "wanted")
        assert is_wanted(body) == (body == wanted_body())


def test_schemas_are_written_and_read_as_the_vectors_say() -> None:
    for _, body in good("schema_registration"):
        found = read_schema(body)
        assert found is not None
        schema_id, owner = found
        written = schema_body(
            schema_id=schema_id, version=owner.version, owner_kind=owner.kind, owner=owner.owner
        )
        assert written == body
    body = schema_body(schema_id=17, version=2, owner_kind=OwnerKind.CLASS, owner=3)
    assert read_schema(body[:4] + b"\x09" + body[5:]) is None
    assert read_schema(body[:-1]) is None
