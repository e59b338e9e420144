"""From the plan of a sweep to its sentences and its picture.

Input: slices of a modelled service, in the order of the real plan. No cluster runs.
"""

import re
from xml.etree import ElementTree

import pytest
from msgspec.structs import replace
from sequencer.capacity import Cores, HandlerCost, SweepResult, draw_curve, fit_scalability
from sequencer.capacity._figures import Measured, drift_of, points_of
from sequencer.capacity._findings import find_all
from sequencer.capacity._plan import plan_steps, try_out
from sequencer.errors import ConfigError
from sequencer.node.config import Durability
from support.expected import expect, expect_error

COUNTS = [2**power for power in range(11)]
CORES = Cores(replica=0.5, node=0.3, generator=0.2, sweep=1.2, host=1.2)


def plateau(n, place=0.0):
    return 3000 * n / (1 + 0.02 * (n - 1))


def swept(rate, cores=CORES, **changed):
    """`rate` takes the number in flight, and the place in the round from 0 to 1."""
    plan, rounds = plan_steps({n: rate(n, 0) for n in COUNTS}, 0.5), []
    for index in range(5):
        slices = plan.slices(index / 5)
        rates = [rate(one.in_flight, at / len(slices)) for at, one in enumerate(slices)]
        rounds.append(
            [
                Measured(one.in_flight, per_s * one.seconds, one.seconds, [(0.001, 98), (0.009, 2)], cores)
                for one, per_s in zip(slices, rates, strict=True)
            ]
        )
    points = points_of(rounds)
    result = SweepResult(
        service="worker",
        nodes=3,
        durability=Durability.MEMORY,
        replicas=1,
        cores=2,
        points=points,
        law=fit_scalability({one.in_flight: one.rounds_per_s for one in points}),
        handlers=(),
        inputs={"Job": 1},
        outputs={},
        unanswered=0,
        passes=1,
        drift=drift_of(rounds),
    )
    result = replace(result, **changed)
    return result, {one.kind: one.text for one in find_all(result)}


def texts_in(picture):
    return ElementTree.fromstring(picture).itertext()  # noqa: S314


def test_a_plateau_has_parameters_and_no_peak():
    result, found = swept(plateau)
    assert list(found) == ["law", "no_peak", "handlers", "no_limit", "capacity"]
    # The interval of β is only the error of rounding.
    expect(found["law"].partition("β")[0], numbers=True)
    expect(found["capacity"], numbers=True)
    expect(found["no_limit"], numbers=True)
    assert (result.points[0].p50_us, result.points[0].p99_us) == (1000, 9000)


def test_a_falling_rate_has_a_peak():
    _, found = swept(lambda n, _: 3000 * n / (1 + 1e-4 * n * (n - 1)))
    assert re.findall(r"[\d.]+", found["peak"])[0] == "100"
    expect(found["peak"])


def test_a_growing_state_is_reported_and_does_not_bend_the_curve():
    result, found = swept(lambda n, place: plateau(n) / (1 + 2 * place))
    assert result.drift == pytest.approx(-2 / 3, abs=0.05) and "slowing" in found
    assert result.law.contention.value == pytest.approx(0.02, rel=0.05) and "no_peak" in found


@pytest.mark.parametrize(
    "rate",
    [
        pytest.param(lambda n, _: 100 * n**1.3, id="too steep"),
        pytest.param(lambda n, _: 3000 * min(n, 32), id="knee"),
    ],
)
def test_a_bad_fit_has_a_reason_and_no_parameters(rate):
    result, found = swept(rate)
    assert not found.keys() & {"law", "peak", "no_peak"}
    expect(found["bad_fit"], numbers=True)
    assert "α" not in draw_curve(result)


@pytest.mark.parametrize(
    ("used", "kind"),
    [
        ({"replica": 0.95}, "service_limits"),
        ({"generator": 0.6}, "generator_limits"),
        ({"node": 0.9}, "node_limits"),
        ({"node": 0.9, "generator": 0.6}, "node_limits"),
        ({"replica": 0.1, "generator": 0.15}, "no_limit"),
        ({"sweep": 1.9, "host": 1.9}, "host_limits"),
        ({"host": 1.9}, "busy_host"),
    ],
)
def test_the_limit_is_named(used, kind):
    assert "messages/s" not in swept(plateau, replace(CORES, **used))[1][kind], "no rate is extrapolated"


def test_a_range_that_ends_early_and_a_fast_handler_are_qualified():
    fast = HandlerCost(name="Sink.take", count=9, mean_us=3.3, share=1)
    result, found = swept(plateau, window=2048, handlers=(fast,))
    expect(found["short_range"], numbers=True)
    expect(found["handlers"], numbers=True)
    assert "short_range" not in {one.kind for one in find_all(replace(result, window=2047))}


def test_a_busy_host_explains_a_bad_fit_and_is_in_the_picture():
    result, found = swept(lambda n, _: plateau(n) * (3 if n == 8 else 1), replace(CORES, sweep=0.2, host=2))
    expect(found["bad_fit"])
    expect(*(one for one in texts_in(draw_curve(result)) if "90%" in one), numbers=True)


def test_doubts_about_the_messages_are_stated():
    assert swept(plateau, passes=3, unanswered=0.4)[1].keys() >= {"repeated", "unanswered"}


def test_the_picture_has_the_handlers_as_text():
    result, found = swept(plateau, handlers=(HandlerCost(name="<b>.bid", count=9, mean_us=49e3, share=1),))
    expect(found["handlers"], numbers=True)
    expect(*(one for one in texts_in(draw_curve(result)) if one.startswith("<b>.bid,")), numbers=True)


@pytest.mark.parametrize(
    ("rate", "widest"),
    [
        (plateau, 1024),
        (lambda n: 40 if n == 16 else plateau(n), 1024),
        (lambda n: 10 * n, 1024),
        (lambda n: 500, 32),
        (lambda n: 20, 16),
    ],
    ids=["cheap", "a pause of the host", "a slow disk", "2 ms", "50 ms"],
)
def test_the_range_ends_where_more_messages_would_only_wait(rate, widest):
    def measure(stretch):
        return Measured(stretch.in_flight, rate(stretch.in_flight), 1, [], CORES)

    assert max(try_out(measure, COUNTS, 0.5, 50_000)) == widest


@pytest.mark.parametrize(
    ("available", "widest"), [(105, 16), (200, 16), (201, 32), (10_000, 1024), (10**9, 1024)]
)
def test_a_round_never_needs_more_messages_than_there_are(available, widest):
    plan = plan_steps({n: plateau(n) for n in COUNTS}, 0.5, available)
    slices = [plan.warmup, *plan.slices(0.2)]
    assert sum(one.most for one in slices) <= plan.messages <= available
    assert all(one.most >= one.least >= 3 * one.in_flight for one in slices)
    assert plan.steps[-1].in_flight == widest


def test_too_few_messages_are_refused():
    with expect_error(ConfigError, numbers=True):
        plan_steps({n: plateau(n) for n in COUNTS}, 0.5, 104)
