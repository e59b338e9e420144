"""Fits the Universal Scalability Law to rates that were measured with N messages in flight.

    rate(N) = λ N / (1 + α (N - 1) + β N (N - 1))

1. The rate at each N is the geometric mean of its rounds, so a round that is slow as a whole leaves the shape as it is.
2. The round trip N / rate(N) is d + s N + c N (N - 1), with λ = 1 / (d + s), α = s λ and β = c λ. That is linear in d,
   s and c, and 0 ≤ α ≤ 1 and β ≥ 0 hold if none of them is negative. So non-negative least squares finds the one best
   fit, without a start value. It minimises the relative errors, because the rates span orders of magnitude.
3. A parametric bootstrap gives the intervals: it fits again to the curve plus noise. The noise is as large as the
   residuals, so a curve that misses the points gets wide intervals. The rounds' common level adds to that of λ.
4. Each point is left out in turn, and predicted from the others.
"""

import math
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from typing import Any, Final

from msgspec import Struct

from sequencer.errors import ConfigError

POINTS_MIN: Final = 5
"""Three parameters, one point to leave out, and one for the size of the noise."""
ERROR_MAX: Final = 0.15
_DRAWS: Final = 1000
_PERCENTILES: Final = (2.5, 97.5)
_CURVE_POINTS: Final = 41


class Estimate(Struct, frozen=True):
    """A value with its 95 % confidence interval."""

    value: float
    low: float
    high: float


class Prediction(Struct, frozen=True):
    """The rate that the law gives for a number of messages in flight."""

    in_flight: float
    per_s: Estimate


class Scalability(Struct, frozen=True, kw_only=True):
    """The Universal Scalability Law, fitted to measured rates.

    Attributes:
        single_per_s: λ, the rate with one message in flight.
        contention: α, the part of a round trip in which a message excludes the others.
        coherence: β, the part that each pair of messages in flight adds.
        peak: Messages in flight at which the rate begins to fall. None unless the fit is good, and the whole interval
            lies within the measured range.
        errors: Relative error of the fitted rate, by messages in flight.
        omitted_errors: The same if the fit has not seen that point.
        is_good: Whether the curve is within 15 % of every point. Otherwise the parameters mean nothing.
        curve: The law over the measured range.
    """

    single_per_s: Estimate
    contention: Estimate
    coherence: Estimate
    peak: Estimate | None
    errors: dict[int, float]
    omitted_errors: dict[int, float]
    is_good: bool
    curve: tuple[Prediction, ...]


def require_scipy() -> None:
    """Raise `ConfigError` if the fit cannot run."""
    if find_spec("scipy") is None:
        raise ConfigError("The fit of a sweep needs scipy. Install it: `pip install scipy`.", path="scipy")


def fit_scalability(rates: Mapping[int, Sequence[float]]) -> Scalability:
    """Fit the law. Equal rates give an equal result.

    Args:
        rates: Messages per second in each round, by the number of messages in flight.

    Raises:
        ConfigError: scipy is missing, there are fewer than five numbers, their rounds differ in number, or a value is
            not positive.
    """
    require_scipy()
    _check(rates)
    import numpy as np

    counts = sorted(rates)
    n, rounds = np.array(counts, float), np.array([rates[one] for one in counts], float)
    measured = np.exp(np.mean(np.log(rounds), axis=1))
    best = _solve(n, measured)
    fitted = _rates(best, n)

    random, freedom = np.random.default_rng(0), len(n) - len(best)
    # The size of the noise is an estimate too, so each draw has its own. That gives Student's distribution.
    sizes = np.sqrt(np.sum(np.log(fitted / measured) ** 2) / random.chisquare(freedom, _DRAWS))
    draws = np.array([_solve(n, fitted * np.exp(min(one, 1) * random.normal(size=len(n)))) for one in sizes])
    if len(levels := np.mean(np.log(rounds), axis=0)) > 1:
        spread = np.std(levels, ddof=1) / math.sqrt(len(levels))
        draws *= np.exp(np.clip(spread * random.standard_t(len(levels) - 1, (_DRAWS, 1)), -5, 5))

    def estimate(values: Any) -> Estimate:  # noqa: ANN401  # an array: the best fit, and then the draws
        low, high = np.percentile(values[1:], _PERCENTILES, method="nearest")
        return Estimate(float(values[0]), float(min(low, values[0])), float(max(high, values[0])))

    fits = np.vstack([best, draws])
    delay, serial, pair = fits.T
    peak = estimate(np.sqrt(np.divide(delay, pair, out=np.full_like(pair, np.inf), where=pair > 0)))
    errors = fitted / measured - 1
    is_good = bool(np.max(np.abs(errors)) <= ERROR_MAX)
    omitted = [_rates(_solve(np.delete(n, at), np.delete(measured, at)), n)[at] for at in range(len(n))]
    grid = np.geomspace(n[0], n[-1], _CURVE_POINTS)
    return Scalability(
        single_per_s=estimate(1 / (delay + serial)),
        contention=estimate(serial / (delay + serial)),
        coherence=estimate(pair / (delay + serial)),
        peak=peak if is_good and n[0] < peak.low and peak.high < n[-1] else None,
        errors=dict(zip(counts, errors.tolist(), strict=True)),
        omitted_errors=dict(zip(counts, (omitted / measured - 1).tolist(), strict=True)),
        is_good=is_good,
        curve=tuple(
            Prediction(at, estimate(values))
            for at, values in zip(grid.tolist(), _rates(fits, grid).T, strict=True)
        ),
    )


def _check(rates: Mapping[int, Sequence[float]]) -> None:
    if len(rates) < POINTS_MIN:
        text = (
            f"The fit needs rates for at least {POINTS_MIN} numbers of messages in flight, not {len(rates)}."
        )
        raise ConfigError(text, path="rates")
    if len({len(one) for one in rates.values()}) > 1:
        raise ConfigError("Each number of messages in flight needs one rate for each round.", path="rates")
    for in_flight, rounds in rates.items():
        if in_flight < 1 or len(rounds) == 0 or not all(0 < one < math.inf for one in rounds):
            text = (
                f"The fit needs positive numbers, but has the rates {list(rounds)} for {in_flight} in flight."
            )
            raise ConfigError(text, path="rates")


def _terms(n: Any) -> Any:  # noqa: ANN401  # arrays
    import numpy as np

    return np.array([np.ones_like(n), n, n * (n - 1)])


def _rates(fits: Any, n: Any) -> Any:  # noqa: ANN401  # arrays
    return n / (fits @ _terms(n))


def _solve(n: Any, rates: Any) -> Any:  # noqa: ANN401  # arrays
    """Return d, s and c."""
    import numpy as np
    from scipy.optimize import nnls

    columns = (_terms(n) * rates / n).T
    # The columns differ by many orders of magnitude.
    norms = np.linalg.norm(columns, axis=0)
    found = nnls(columns / norms, np.ones_like(n), maxiter=100)[0] / norms
    # Wild rates can leave only c, which would make λ infinite.
    found[0] = max(found[0], 1e-12 * np.min(n / rates))
    return found
