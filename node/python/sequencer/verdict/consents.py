"""The names by which `--accept` waives a condition of a switch. All other names are those of losses and conflicts."""

import shlex
from collections.abc import Iterable
from typing import Final

WITHDRAWN: Final = "withdrawn"
OTHER_CODE: Final = "other-code"
FEWER_REPLICAS: Final = "fewer-replicas"
NO_WAY_BACK: Final = "no-way-back"
NEWER_OUTPUTS: Final = "newer-outputs"
CONDITIONS: Final = frozenset({WITHDRAWN, OTHER_CODE, FEWER_REPLICAS, NO_WAY_BACK, NEWER_OUTPUTS})


def accepting(*names: str) -> str:
    """Return the flags that accept some names, for a sentence."""
    return f"`{shlex.join(accept_words(names))}`"


def accept_words(names: Iterable[str]) -> tuple[str, ...]:
    """Return the same flags as arguments."""
    return tuple(word for name in names for word in ("--accept", name))
