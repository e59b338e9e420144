"""Reads annotations in the same way on each Python. From 3.14 on, they are computed on first use, which may fail."""

import inspect
import sys
from collections.abc import Callable


def annotations_of(owner: Callable[..., object]) -> dict[str, object]:
    """Return the annotations of a function, or of a class without its bases.

    Names that exist only for type checkers are no error. They stay unresolved.
    """
    if sys.version_info >= (3, 14):
        import annotationlib

        try:
            return annotationlib.get_annotations(owner)
        except (NameError, AttributeError, TypeError):
            found = annotationlib.get_annotations(owner, format=annotationlib.Format.FORWARDREF)
            return {name: getattr(one, "__forward_arg__", one) for name, one in found.items()}
    return inspect.get_annotations(owner)
