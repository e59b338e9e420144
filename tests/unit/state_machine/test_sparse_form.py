"""A few unusual values in a large state: they come back, the others cost no work in Python, and digests stay."""

import cProfile
import pstats
import random
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from msgspec import Struct
from sequencer.state_machine import Kernel, MisuseError, StateMachine
from sequencer.state_machine._changes import CheckingForm
from sequencer.state_machine._codec._state import StateCodec
from support.expected import expect_error

LOCAL = datetime(2025, 10, 26, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1)


class Row(Struct):
    cents: int
    at: datetime | None
    tags: list[str]


class Book(StateMachine):
    rows: dict[int, Row]

    def __init__(self):
        self.rows = {}


def book(count):
    kernel = Kernel([Book], service=1, version=1)
    rows = kernel.machines[0].rows
    rows.update({key: Row(key, datetime.fromtimestamp(key, UTC), []) for key in range(count)})
    rows[7].at = LOCAL
    return kernel, rows


def reloaded(kernel):
    return Kernel.restore(kernel.snapshot(), [Book], service=1, version=1).machines[0].rows


@pytest.mark.parametrize("seed", range(20))
def test_unusual_values_come_back_in_their_places(seed):
    chance = random.Random(seed)  # noqa: S311
    kernel, rows = book(chance.randrange(60, 600))
    for key in chance.sample(list(rows), seed % 6):
        setattr(rows[key], *chance.choice([("at", LOCAL), ("at", None), ("cents", 0.5), ("tags", ("a",))]))
    assert repr(reloaded(kernel)) == repr(rows)
    # A loader whose own bytes differ checks the snapshot in this way.
    codec = StateCodec(Book)
    form = CheckingForm(codec.shape("rows"))
    form.read(codec.keep_one("rows", rows, is_sparse=True).data)
    assert not form.changes


def test_usual_values_need_no_call_of_a_python_function():
    kernel, rows = book(10_000)
    profile = cProfile.Profile()
    profile.runcall(reloaded, kernel)
    calls = [one[1] for (file, *_), one in pstats.Stats(profile).stats.items() if file != "~"]
    assert max(calls) < len(rows) / 4


def test_bytes_that_a_digest_covers_stay():
    _, rows = book(300)
    rows[200].cents = 1 << 70
    codec = StateCodec(Book)
    assert codec.keep_one("rows", rows, is_sparse=True) == codec.keep_one("rows", rows)


def test_a_shared_object_behind_an_unusual_time_is_found():
    kernel, rows = book(300)
    rows[200].tags = rows[100].tags
    with expect_error(MisuseError):
        kernel.snapshot()
