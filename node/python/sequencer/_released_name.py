"""Keeps `importlib.metadata.version("sequencer")` working, although the distribution is `sequencer-node`.

Only a lookup of that name finds the alias. Lists of installed packages do not have it, so `pip freeze` never writes
a name that belongs to another project on the public index.
"""

import sys
from collections.abc import Iterable


class _ReleasedName:
    """A finder of `sys.meta_path` that finds no module and one distribution."""

    def find_spec(self, *_: object, **__: object) -> None:
        return None

    def find_distributions(self, context: object = None) -> Iterable[object]:
        if str(getattr(context, "name", None)).lower() != "sequencer":
            return ()
        # The import takes milliseconds, and the caller has paid for it.
        from importlib.metadata import distributions

        return distributions(name="sequencer-node", path=getattr(context, "path", sys.path))


def answer_to_released_name() -> None:
    """Add the alias to this process."""
    sys.meta_path.append(_ReleasedName())
