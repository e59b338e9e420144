"""Reads annotations in the same way on each Python. From 3.14 on, they are computed on first use, which may fail."""

import inspect
import sys
import typing
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any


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


def signature_of(function: Callable[..., object]) -> inspect.Signature:
    """Return the parameters of a function. Its annotations are not computed, so they cannot fail."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return inspect.signature(function, annotation_format=annotationlib.Format.STRING)
    return inspect.signature(function)


def method_hints(method: Callable[..., object]) -> dict[str, Any]:
    """Return the annotations of a method as types, also if it hides a module, as in `def order(self, it: order.New)`.

    Raises:
        NameError: A name cannot be resolved.
    """
    if sys.version_info >= (3, 14):
        import annotationlib

        try:
            annotationlib.get_annotations(method)
        except (AttributeError, TypeError):
            # A name was found in the finished class. Earlier versions have looked it up before the method existed.
            texts = annotationlib.get_annotations(method, format=annotationlib.Format.STRING)
            plain = inspect.unwrap(method)
            cells = zip(
                plain.__annotate__.__code__.co_freevars, plain.__annotate__.__closure__ or (), strict=True
            )
            enclosing = {name: cell.cell_contents for name, cell in cells}
            return typing.get_type_hints(SimpleNamespace(__annotations__=texts), plain.__globals__, enclosing)
    return typing.get_type_hints(method)
