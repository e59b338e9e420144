"""Periods of schedules. Expected times are in UTC, from the rules of the zones for 2026."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer.fix import Schedule

NEW_YORK, WEEKDAYS = "America/New_York", ("mon", "tue", "wed", "thu", "fri")
DAILY = Schedule("08:00", "17:00", NEW_YORK, WEEKDAYS)
OVERNIGHT = Schedule("18:00", "17:00", "Asia/Tokyo", ("fri",))
WEEKLY = Schedule("Sun 17:05", "fri 17:00", NEW_YORK)


def ns(text):
    return int(datetime.fromisoformat(f"2026-{text}").replace(tzinfo=UTC).timestamp()) * 10**9


@pytest.mark.parametrize(
    ("schedule", "start", "end"),
    [
        # Daylight saving time of New York lasts from 8 March to 1 November.
        (DAILY, "03-06 13:00", "03-06 22:00"),
        (DAILY, "03-09 12:00", "03-09 21:00"),
        (DAILY, "11-02 13:00", "11-02 22:00"),
        (OVERNIGHT, "05-01 09:00", "05-02 08:00"),
        (WEEKLY, "03-01 22:05", "03-06 22:00"),
        (WEEKLY, "03-08 21:05", "03-13 21:00"),
        (Schedule("fri 17:00", "mon 08:00", NEW_YORK), "03-06 22:00", "03-09 12:00"),
        (Schedule("wed 09:00", "wed 08:00"), "05-06 09:00", "05-13 08:00"),
        (Schedule("wed 8:00", "wed 09:00:30"), "05-06 08:00", "05-06 09:00:30"),
        (Schedule("22:00", "02:30", NEW_YORK), "03-08 03:00", "03-08 07:30"),
        (Schedule("22:00", "01:30", NEW_YORK), "11-01 02:00", "11-01 05:30"),
        (Schedule("00:10", "23:50", "Pacific/Kiritimati"), "05-05 10:10", "05-06 09:50"),
    ],
)
def test_a_period_includes_its_start_and_not_its_end(schedule, start, end):
    start, end = ns(start), ns(end)
    assert [schedule.is_open(one) for one in (start - 1, start, end - 1, end)] == [False, True, True, False]
    assert [schedule.end_after(one) for one in (start - 1, start, end - 1)] == [end] * 3
    assert schedule.end_after(end) > end


def test_the_weekend_belongs_to_the_period_of_monday():
    assert not DAILY.is_open(ns("03-07 15:00"))
    assert DAILY.end_after(ns("03-06 22:00")) == ns("03-09 21:00")


@pytest.mark.parametrize(
    ("moment", "zone", "resets"),
    [
        ("02:30", NEW_YORK, 365),
        ("01:30", NEW_YORK, 365),
        ("00:00", "America/Santiago", 365),
        ("02:15", "Australia/Lord_Howe", 365),
        ("sun 02:30", "Europe/Berlin", 52),
    ],
)
def test_equal_times_are_always_open_and_reset_once_in_each_period(moment, zone, resets):
    schedule, now, ends = Schedule(moment, moment, zone), ns("01-01 12:00"), []
    while (now := schedule.end_after(now)) <= ns("01-01 12:00") + 365 * 86_400 * 10**9:
        ends.append(now)
    assert len(ends) == resets
    assert all(schedule.is_open(one + step) for one in ends for step in (-1, 0, 1800 * 10**9))


@given(st.sampled_from([DAILY, OVERNIGHT, WEEKLY]), st.integers(0, 2**62))
def test_each_time_has_a_next_end_within_a_week_and_an_hour(schedule, now):
    end = schedule.end_after(now)
    assert 0 < end - now <= 169 * 3600 * 10**9
    assert (schedule.is_open(end - 1), schedule.is_open(end)) == (True, False)
