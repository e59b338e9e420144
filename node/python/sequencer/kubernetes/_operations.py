"""Sentences about the operation in progress and about past ones."""

from collections.abc import Sequence
from datetime import UTC, datetime

from sequencer.kubernetes._resources import Member, Operation, PastOperation

_TO_IMAGE = frozenset({"Upgrade", "Return"})
"""Operations that change the image."""
_OF_MEMBERSHIP = frozenset({"Replace", "Scale"})
"""Operations that do not go through all members."""
_UNITS = ((86400, "days"), (3600, "h"), (60, "min"))


def describe_operation(operation: Operation, replicas: int, members: Sequence[Member]) -> str:
    """Return the type of an operation, its progress, and the state of the member that is being changed."""
    text = operation.type
    if operation.image and operation.type in _TO_IMAGE:
        text += f" to {operation.image}"
    if operation.updated is not None and operation.type not in _OF_MEMBERSHIP:
        text += f", {operation.updated} of {replicas} members done"
    if operation.member is not None:
        text += f"; member {operation.member}"
        if operation.state:
            text += f": {operation.state}"
    message = operation.message or next((one.reason for one in members if one.id == operation.member), "")
    return f"{text}. {sentence(message)}".rstrip()


def newest(history: Sequence[PastOperation], image: str | None = None) -> PastOperation | None:
    """Return the newest operation that concerns an image, or any; None if there is none.

    A return ends an upgrade that failed. Then that upgrade is the answer, because its message names the cause, unless
    the return has led to the image.
    """
    found = [
        one
        for one in history
        if image in (None, one.image) or (image == one.previous_image and one.result != "Stopped")
    ]
    if (
        len(found) > 1
        and found[0].type == "Return"
        and found[0].image != image
        and found[1].result == "Returned"
    ):
        return found[1]
    return found[0] if found else None


def describe_past(past: PastOperation) -> str:
    """Return the type of an operation, its result and the reason."""
    if past.type == "Return" and past.result == "Succeeded":
        old, new = past.image or "the previous image", past.previous_image or "the new one"
        return f"The cluster went back from {new} to {old}. {sentence(past.message)}".rstrip()
    target = f" to {past.image}" if past.image and past.type in _TO_IMAGE else ""
    result = {"Succeeded": "succeeded", "Returned": "went back", "Stopped": "was stopped"}.get(
        past.result, past.result
    )
    gap = "" if past.longest_gap_ms is None else f" Longest time without a leader: {past.longest_gap_ms} ms."
    return f"{past.type}{target} {result}. {sentence(past.message)}".rstrip() + gap


def went_back(past: PastOperation, image: str | None) -> bool:
    """Return whether an operation has ended without the requested image; None stands for any new image."""
    return past.result != "Succeeded" or (past.type == "Return" and past.image != image)


def sentence(text: str) -> str:
    """Begin a clause with a capital letter, and end it with a full stop."""
    return text and text[0].upper() + text[1:].rstrip(".") + "."


def seconds_since(time: str, now: datetime | None = None) -> float | None:
    """Return the seconds since a timestamp of the API; None if it is unknown."""
    try:
        return ((now or datetime.now(UTC)) - datetime.fromisoformat(time)).total_seconds()
    except ValueError, TypeError:
        return None


def age(time: str, now: datetime | None = None) -> str:
    """Return the time since a timestamp of the API, such as `5 min`; empty if it is unknown."""
    if (seconds := seconds_since(time, now)) is None:
        return ""
    for size, unit in _UNITS:
        if seconds >= 2 * size:
            return f"{seconds // size:.0f} {unit}"
    return f"{max(seconds, 0.0):.0f} s"
