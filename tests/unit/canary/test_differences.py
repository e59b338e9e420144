"""Differences are described with the fields of their payloads, and with advice that a shell accepts."""

import datetime
import subprocess

import msgspec
import pytest
from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Mismatch


@pytest.mark.parametrize("name", ["Books.fees", "Books.timers(remind)", "Books.timers(end of day)"])
def test_the_advised_expectation_passes_through_a_shell(name):
    advice = str(Mismatch(what="state", name=name, position=16, since=8)).split("`")[1]
    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {advice}"], text=True)
    assert words.splitlines() == ["--expect", f"{name}=REASON"]


class Line(msgspec.Struct):
    item: str
    tags: frozenset[str] = frozenset()


class Checked(msgspec.Struct):
    line: Line
    day: datetime.date
    limit: int = 5


def test_a_decoded_message_has_the_fields_of_its_payload_and_not_those_of_its_class():
    payload = {"line": {"item": "tea", "tags": ["a"], "note": [1]}, "day": "2026-05-31", "score": 7}
    found = Decoding((), {(703, 1): Checked}).read(703, 1, msgspec.msgpack.encode(payload))
    assert found.name == "Checked"
    assert found.fields == {
        "line.item": "'tea'",
        "line.tags": "frozenset({'a'})",
        "line.note.0": "1",
        "day": "datetime.date(2026, 5, 31)",
        "score": "7",
    }
