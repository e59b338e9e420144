"""Measures how many messages a service can take, on a scratch cluster, and fits the Universal Scalability Law.

`sweep_service` is the library behind `sequencer bench --sweep`. The fit needs scipy. Nothing here prints. See
docs/guides/capacity.md.
"""

from sequencer.capacity._curve import draw_curve
from sequencer.capacity._law import Estimate, Prediction, Scalability, fit_scalability
from sequencer.capacity._messages import Recording
from sequencer.capacity._sweep import sweep_service
from sequencer.capacity._values import Cores, HandlerCost, Sweep, SweepFinding, SweepPoint, SweepResult

__all__ = [
    "Cores",
    "Estimate",
    "HandlerCost",
    "Prediction",
    "Recording",
    "Scalability",
    "Sweep",
    "SweepFinding",
    "SweepPoint",
    "SweepResult",
    "draw_curve",
    "fit_scalability",
    "sweep_service",
]
