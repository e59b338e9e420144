"""Divides a long suite into parts, for a host on which the whole is too slow. It is also a plugin of pytest.

`--turn 2/3` selects the second of three parts. Together, they have each file of tests, or each planted fault, once.
"""

import argparse
import re
from collections.abc import Iterable

import pytest

WHOLE = "1/1"


def part_of[T](items: Iterable[T], turn: str) -> list[T]:
    """Return the items of one turn. Neighbours tend to cost alike, so they go to different turns."""
    number, count = map(int, turn.split("/"))
    return list(items)[number - 1 :: count]


def checked(turn: str) -> str:
    """Return the value of `--turn`, if it names a part."""
    found = re.fullmatch(r"(\d+)/(\d+)", turn)
    if not (found and 1 <= int(found[1]) <= int(found[2])):
        raise argparse.ArgumentTypeError(f"{turn!r} is no turn; the second of three is 2/3")
    return turn


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add `--turn`."""
    parser.addoption("--turn", type=checked, default=WHOLE, help="run one part of the files, such as 2/3")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the files of the other turns. A file stays whole, because its tests share fixtures."""
    files = set(part_of(sorted({one.path for one in items}), config.getoption("turn")))
    config.hook.pytest_deselected(items=[one for one in items if one.path not in files])
    items[:] = [one for one in items if one.path in files]
