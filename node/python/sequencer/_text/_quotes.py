"""Marks the parts of a sentence that may contain values of messages, and leaves them out.

Invariant: values reach only who may read the log. So a sentence for a status has them between « and », also the text of
an exception from the user's code. Whatever answers anybody else passes `without_values`. The operator has the same
pattern in `plan/wordings.py`.
"""

import re
import sys
import traceback
from pathlib import Path
from typing import Any, Final

QUOTED: Final = re.compile("«(?:»»|[^»])*»?")
"""A sentence may be cut within a quote."""
_RAW: Final = {"fields": None, "payload": ""}
"""The parts of a decoded message in a report."""


def quoted(text: object) -> str:
    """Mark a text that may contain values."""
    return f"«{str(text).replace('»', '»»')}»" if str(text) else ""


def describe_exception(error: BaseException) -> str:
    """Return the class of an exception and its marked text."""
    return f"{type(error).__name__}: {quoted(error)}"


def locate_exception(error: BaseException) -> str:
    """Return the class of an exception and its last line outside of libraries, without its text."""
    places = traceback.extract_tb(error.__traceback__)
    own = [one for one in places if "site-packages" not in one.filename and "/lib/python" not in one.filename]
    where = [f" in {Path(place.filename).name}, line {place.lineno}" for place in (own or places)[-1:]]
    return type(error).__name__ + "".join(where)


def is_our_error(error: BaseException) -> bool:
    """Return whether this package has written the text of an error. The user's code may raise the same classes."""
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(error.__traceback__))
    packages = [one for module in modules if (one := module.partition(".")[0]) not in sys.stdlib_module_names]
    return packages[-1:] in ([], ["sequencer"])


def without_values(found: Any) -> Any:  # noqa: ANN401  # JSON
    """Return a text or decoded JSON without the marked parts, and without the fields of messages."""
    if isinstance(found, dict):
        raw = _RAW if found.keys() >= _RAW.keys() else {}
        return {name: without_values(one) for name, one in found.items()} | raw
    if isinstance(found, list | tuple):
        return [without_values(one) for one in found]
    return QUOTED.sub("«…»", found) if isinstance(found, str) else found
