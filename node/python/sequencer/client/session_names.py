"""Names for sessions that no later process continues."""

from uuid import uuid4

from sequencer._native import certified_name


def unique_session_name(purpose: str, tls: str) -> str:
    """Return a new name such as `publish-3f1f2f9f1a01`.

    Args:
        tls: Directory with certificates; empty for none. By default an identity may only open sessions whose names
            begin with `IDENTITY/`, so the name then does.

    Raises:
        ConfigError: The certificates cannot be used.
    """
    prefix = f"{certified_name(tls)[0]}/" if tls else ""
    return f"{prefix}{purpose}-{uuid4().hex[:12]}"
