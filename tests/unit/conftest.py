"""Keeps the thousands of collected tests from slowing down the replicas that run in pytest's process."""

import gc
from functools import cache
from pathlib import Path

import pytest
from sequencer.service import _identity

SOURCES = tuple(
    f"{Path(__file__).parents[2] / name}/" for name in ("tests", "operator", "bench", "e2e", "scripts")
)


@pytest.fixture(scope="session", autouse=True)
def treat_the_checkout_as_constant():
    """Each start of a replica looks at the file of every loaded module ten times, to notice an edit."""
    current, first = _identity.file_digest, cache(_identity.file_digest)
    gc.freeze()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            _identity, "file_digest", lambda file: (first if file.startswith(SOURCES) else current)(file)
        )
        yield
