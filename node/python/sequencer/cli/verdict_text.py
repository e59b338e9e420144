"""Formats verdicts as lines of text, each with its color; empty for none."""

from collections.abc import Iterable, Iterator

from sequencer._problems import in_shell
from sequencer.node.gateway_status import HALTED, GatewayTrouble, gateway_problems
from sequencer.performance.values import PerformanceVerdict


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
