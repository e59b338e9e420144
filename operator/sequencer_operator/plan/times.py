"""Times in the format of the API."""

from datetime import UTC, datetime

from sequencer_operator.api.common import JsonObject


def parse_time(text: str) -> datetime:
    """Parse a time in the format of the API."""
    return datetime.fromisoformat(text)


def optional_time(text: str | None) -> datetime | None:
    """Parse a time that may be missing, and return it in UTC."""
    return parse_time(text).astimezone(UTC) if text else None


def created_at(found: JsonObject) -> datetime | None:
    """Return the time at which the API server has created an object."""
    return optional_time(found["metadata"].get("creationTimestamp"))
