"""A second, slow and obvious decoder of frame bodies, which goes through the described fields one by one.

The descriptions are those of tests/data/wire/layouts.json, which decoders in every language can read.

1. The size: exact, or at least that of the fixed part where more may follow.
2. Field by field in the order of their offsets.
3. The variable part: a name, the members, or opaque bytes.
"""

from functools import cache
from pathlib import Path
from typing import Any

import msgspec

Value = int | str | list[dict[str, int | str]]

LAYOUTS = Path(__file__).parents[2] / "data" / "wire" / "layouts.json"
NAME_BYTES_MAX = 64
MEMBERS_MAX = 16
VOTERS_MAX = 9
MEMBER_BYTES = 24
ROLES = ("voter", "learner")
RETENTION_FIELDS = {
    "archived": {"position"},
    "pin": {"position", "bytes_max", "id"},
    "unpin": {"id"},
}
"""Fields of a retention frame that have a meaning, by its `what`; the others are reserved."""


class BodyTwinError(Exception):
    """The payload is not a body of its kind; the name and the facts are those of the test vectors."""

    def __init__(self, error: str, **facts: int | str) -> None:
        super().__init__(f"{error} {facts}")
        self.error = error
        self.facts = facts


@cache
def layouts() -> dict[int, dict[str, Any]]:
    """Return the described kinds, by number."""
    return {kind["kind"]: kind for kind in msgspec.json.decode(LAYOUTS.read_bytes())["kinds"]}


def decode(kind: int, payload: bytes) -> dict[str, Value]:
    """Read the fields of the payload of a frame of this kind by name."""
    fields = layouts()[kind]["fields"]
    fixed = sum(field.get("bytes", 0) for field in fields)
    varies = any("bytes" not in field for field in fields)
    if len(payload) < fixed or (len(payload) > fixed and not varies):
        raise BodyTwinError("Length", expected=fixed, found=len(payload))
    body: dict[str, Value] = {}
    numbers: dict[str, int] = {}
    for field in fields:
        at, rest = field["at"], payload[field["at"] :]
        number = int.from_bytes(rest[: field.get("bytes", 0)], "little")
        numbers[field["shape"] if field["shape"] == "name_length" else field.get("name", "")] = number
        match field["shape"]:
            case "reserved":
                if number != 0:
                    raise BodyTwinError("Reserved", at=at)
            case "choice":
                if number >= len(field["words"]):
                    raise BodyTwinError("Value", field=field["called"], found=number)
                body[field["name"]] = field["words"][number]
            case "number":
                if number == 0 and "not_zero" in field:
                    raise BodyTwinError("Value", field=field["not_zero"], found=0)
                _check_beside(body, field["name"], number, at)
                body[field["name"]] = number
            case "name":
                body[field["name"]] = _name(rest, numbers["name_length"], at)
            case "rest":
                body[field["name"]] = rest.hex()
            case "members":
                del body["count"]
                body["members"] = _members(rest, numbers["count"], numbers["next_id"])
            case "name_length":
                pass
            case other:
                raise AssertionError(f"the twin does not know the shape {other}")
    return body


def _check_beside(body: dict[str, Value], name: str, number: int, at: int) -> None:
    """Check a number whose meaning depends on a choice before it."""
    what = body.get("what")
    if name == "position" and what == "wanted" and number != 0:
        raise BodyTwinError("Value", field="position", found=number)
    if name == "owner" and body["owner_kind"] == "class" and number >= 2**16:
        raise BodyTwinError("Value", field="class", found=number)
    if what in RETENTION_FIELDS and name not in RETENTION_FIELDS[str(what)] and number != 0:
        raise BodyTwinError("Reserved", at=at)


def _name(rest: bytes, length: int, fixed: int) -> str:
    if not 1 <= length <= NAME_BYTES_MAX:
        raise BodyTwinError("Value", field="name length", found=length)
    if len(rest) != length:
        raise BodyTwinError("Length", expected=fixed + length, found=fixed + len(rest))
    try:
        return rest.decode()
    except UnicodeDecodeError as error:
        raise BodyTwinError("Value", field="name byte", found=error.start) from error


def _members(rest: bytes, count: int, next_id: int) -> list[dict[str, int | str]]:
    if not 1 <= count <= MEMBERS_MAX:
        raise BodyTwinError("Value", field="count", found=count)
    if len(rest) != count * MEMBER_BYTES:
        raise BodyTwinError("Length", expected=8 + count * MEMBER_BYTES, found=8 + len(rest))
    members: list[dict[str, int | str]] = []
    last = 0
    for start in range(0, len(rest), MEMBER_BYTES):
        member = rest[start : start + MEMBER_BYTES]
        number = int.from_bytes(member[:4], "little")
        if not last < number < next_id:
            raise BodyTwinError("Value", field="member id", found=number)
        last = number
        if member[4] >= len(ROLES):
            raise BodyTwinError("Value", field="role", found=member[4])
        if any(member[5:8]):
            raise BodyTwinError("Reserved", at=8 + start + 5)
        members.append({"id": number, "role": ROLES[member[4]], "data": member[8:].hex()})
    voters = sum(member["role"] == "voter" for member in members)
    if not 1 <= voters <= VOTERS_MAX:
        raise BodyTwinError("Value", field="voters", found=voters)
    return members
