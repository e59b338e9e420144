"""The fit of the Universal Scalability Law.

Input: rates from the law with known parameters and seeded noise, shapes that the law excludes, and recorded sweeps.
"""

import math
import random
from pathlib import Path

import msgspec
import pytest
from sequencer.capacity import SweepResult, _law, fit_scalability
from sequencer.errors import ConfigError
from support.expected import expect_error

COUNTS = [2**power for power in range(11)]
RECORDED = sorted((Path(__file__).parents[2] / "data" / "capacity").glob("*.json"))


def law(n, single, alpha, beta):
    return single * n / (1 + alpha * (n - 1) + beta * n * (n - 1))


def noisy(seed, *parameters, rounds=5):
    """Each round has a level of its own, and each step further noise."""
    noise = random.Random(seed)  # noqa: S311
    levels = [noise.gauss(0, 0.1) for _ in range(rounds)]
    return {
        n: [law(n, *parameters) * math.exp(level + noise.gauss(0, 0.08)) for level in levels] for n in COUNTS
    }


@pytest.mark.parametrize("truth", [(3000, 0.02, 1e-4), (20, 1, 0), (5000, 0, 0), (1e6, 0.3, 0)])
def test_exact_rates_give_their_parameters(truth):
    fit = fit_scalability({n: [law(n, *truth)] for n in COUNTS})
    found = (fit.single_per_s.value, fit.contention.value, fit.coherence.value)
    assert found == pytest.approx(truth, rel=1e-6, abs=1e-9)
    assert fit.is_good and max(map(abs, fit.omitted_errors.values())) < 1e-6


@pytest.mark.parametrize("truth", [(3000, 0.02, 1e-4), (300, 0.8, 0)])
def test_the_intervals_cover_the_truth_and_are_not_needlessly_wide(truth, monkeypatch):
    monkeypatch.setattr(_law, "_DRAWS", 200)
    fits = [fit_scalability(noisy(seed, *truth)) for seed in range(100)]
    for name, value in zip(("single_per_s", "contention", "coherence"), truth, strict=True):
        estimates = [getattr(fit, name) for fit in fits]
        assert sum(one.low <= value <= one.high for one in estimates) >= 88, name
        # Intervals of a quarter of the width must miss often.
        narrow = [3 * one.value + one.low <= 4 * value <= 3 * one.value + one.high for one in estimates]
        assert not value or sum(narrow) < 60, name
    assert sum(fit.peak is not None for fit in fits) == (100 if truth[2] else pytest.approx(0, abs=5))


def test_a_peak_is_named_only_within_the_measured_range():
    inside = fit_scalability(noisy(1, 3000, 0.02, 1e-4)).peak
    assert inside.low <= math.sqrt(0.98 / 1e-4) <= inside.high
    beyond = fit_scalability({n: [law(n, 3000, 0.02, 2e-7)] for n in COUNTS})
    assert beyond.coherence.low > 0 and beyond.peak is None
    assert (beyond.curve[0].in_flight, beyond.curve[-1].in_flight) == (1, 1024)


def test_an_omitted_point_is_predicted_from_the_others_alone():
    fit = fit_scalability({n: [law(n, 3000, 0.02, 0) * (2 if n == 8 else 1)] for n in COUNTS})
    assert fit.omitted_errors[8] == pytest.approx(-0.5)
    assert not fit.is_good and fit.peak is None


@pytest.mark.parametrize("path", RECORDED, ids=lambda path: path.stem)
def test_recorded_sweeps_predict_each_omitted_point(path):
    points = msgspec.json.decode(path.read_bytes(), type=SweepResult).points
    fit = fit_scalability({one.in_flight: one.rounds_per_s for one in points})
    assert fit.is_good and max(map(abs, fit.omitted_errors.values())) < 0.15
    assert (fit.contention.low > 0.5) == (path.stem == "costly")


@pytest.mark.parametrize(
    "changed",
    [
        pytest.param({1: [0.0]}, id="zero"),
        pytest.param({1: [math.nan]}, id="nan"),
        pytest.param({1: [math.inf]}, id="infinite"),
        pytest.param({0: [1.0]}, id="none in flight"),
        pytest.param({1: [1.0, 2.0]}, id="extra round"),
    ],
)
def test_wrong_rates_are_refused(changed):
    with expect_error(ConfigError):
        fit_scalability({n: [1.0] for n in COUNTS} | changed)


def test_four_points_are_too_few():
    with expect_error(ConfigError, numbers=True):
        fit_scalability({n: [1.0] for n in COUNTS[:4]})


@pytest.mark.parametrize("rates", [(9000, 40, 7000, 3, 900), (1e9, 1000, 100, 10, 1)])
def test_wild_rates_give_a_bad_fit_with_finite_numbers(rates):
    fit = fit_scalability({n: [rate] for n, rate in zip(COUNTS, rates, strict=False)})
    assert not fit.is_good
    assert msgspec.json.decode(msgspec.json.encode(fit), type=type(fit)) == fit
