"""Writes the exact form so that only unusual values and their neighbours leave the plain form.

Every reader of the exact form reads it. But its bytes differ, so it serves only where no digest covers them.
"""

from itertools import chain, compress
from typing import Any, Final

from sequencer.state_machine._codec._exact_form import ExactForm, Node
from sequencer.state_machine._codec._round_trip import Dict, Shape

_RUN_ITEMS: Final = 64
"""Number of neighbours that are checked together."""


class SparseForm(ExactForm):
    """The exact form of an attribute that has a plain form too, which would change some of its values."""

    def _write(self, found: Any, shape: Shape, like: object = None) -> Node:  # noqa: ANN401  # any value
        if shape is self._shape and isinstance(shape, Dict) and type(found) is dict:
            # The caller has checked the whole already.
            return self._write_dict(found, shape, like)
        return super()._write(found, shape, like)

    def _write_many(self, items: list[Any], shape: Shape, like: object = None) -> Node:
        if len(items) <= _RUN_ITEMS:
            return super()._write_many(items, shape, like)
        runs = [items[start : start + _RUN_ITEMS] for start in range(0, len(items), _RUN_ITEMS)]
        are_odd = [not self._fits(run, shape) for run in runs]
        if all(are_odd) or not any(are_odd):
            return super()._write_many(items, shape, like)
        usual = list(chain.from_iterable(compress(runs, (not one for one in are_odd))))
        odd = list(chain.from_iterable(compress(runs, are_odd)))
        kinds = list(
            chain.from_iterable([int(one)] * len(run) for one, run in zip(are_odd, runs, strict=True))
        )
        return ["mixed", kinds, [["typed", self._encode(usual)], super()._write_many(odd, shape, like)]]
