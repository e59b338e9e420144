"""Differences are described with advice that a shell accepts."""

import subprocess

import pytest
from sequencer.canary.differences import Mismatch


@pytest.mark.parametrize("name", ["Books.fees", "Books.timers(remind)", "Books.timers(end of day)"])
def test_the_advised_expectation_passes_through_a_shell(name):
    advice = str(Mismatch(what="state", name=name, position=16, since=8)).split("`")[1]
    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {advice}"], text=True)
    assert words.splitlines() == ["--expect", f"{name}=REASON"]
