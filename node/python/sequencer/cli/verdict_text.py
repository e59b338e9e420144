"""Formats verdicts as lines of text, each with its color; empty for none."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from sequencer._problems import in_shell
from sequencer.cli.output import current_platform
from sequencer.node.gateway_status import HALTED, GatewayTrouble, gateway_problems
from sequencer.performance.values import PerformanceVerdict

if TYPE_CHECKING:
    from sequencer.admin import ServiceHealth


def health_lines(health: ServiceHealth) -> list[str]:
    """Return the trouble of a service, and below it the remedies for the users of this program."""
    platform = current_platform()
    if platform is None or health.problem is None:
        return health.lines()
    return [health.lines()[0], *(f"  {platform.remedy(step)}" for step in health.problem.steps)]


def verdict_lines(verdicts: Iterable[PerformanceVerdict]) -> Iterator[tuple[str, str]]:
    """Return the sentence of each verdict, and its advice below it."""
    for one in verdicts:
        yield one.text, "red" if one.is_critical else "yellow"
        yield f"  -> {one.advice}", ""


def gateway_lines(troubles: tuple[GatewayTrouble, ...], options: str = "") -> Iterator[tuple[str, str]]:
    """Return the same for each problem of a gateway. `options` select the cluster in commands."""
    for one in gateway_problems(troubles):
        yield one.text, "red" if one.code == HALTED else "yellow"
        yield f"  -> {one.advice(in_shell(options))}", ""


def unknown_lines(reasons: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Return one line for all services that are unknown for the same reason. Each pair is a name and its reason."""
    names: dict[str, list[str]] = {}
    for name, why in reasons:
        names.setdefault(why, []).append(name)
    for why, found in names.items():
        yield (
            f"It is unknown whether {', '.join(found)} {'keeps' if len(found) == 1 else 'keep'} up. {why}",
            "",
        )
