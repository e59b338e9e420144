"""Saves histories that have failed, so that each becomes a named test.

A file is `tests/data/histories/PACKAGE/NAME.txt`. Its first line has the setting, and each further line a step, as
Python literals. It holds values and not a seed, because a change of `plan` gives every seed another history.
"""

import ast
from importlib import import_module
from pathlib import Path

FOLDER = Path(__file__).parents[1] / "data" / "histories"
TEST = "tests/unit/stepped/test_kept_histories.py"


def save(file, seed, kept=None):
    """Write the history of a seed, or some of its steps, to a new file; return the file."""
    setting, steps = _search(file).plan(seed)
    steps = steps if kept is None else [steps[index] for index in kept]
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("x", encoding="utf-8") as lines:
        lines.writelines(f"{one._asdict()!r}\n" for one in (setting, *steps))
    return file


def play(file):
    """Play a saved history, and return its outcome."""
    search = _search(file)
    a_setting, (a_step, *_) = search.plan(1)
    setting, *steps = map(ast.literal_eval, file.read_text(encoding="utf-8").splitlines())
    return search.play_steps(type(a_setting)(**setting), [type(a_step)(**one) for one in steps])


def _search(file):
    return import_module(f"{file.parent.name}.search")
