"""Reads annotations. Python computes them on first use, which may fail."""

import inspect
import typing
from annotationlib import Format, get_annotations
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any


def annotations_of(owner: Callable[..., object]) -> dict[str, object]:
    """Return the annotations of a function, or of a class without its bases.

    Names that exist only for type checkers are no error. They stay unresolved.
    """
    try:
        return get_annotations(owner)
    except NameError, AttributeError, TypeError:
        found = get_annotations(owner, format=Format.FORWARDREF)
        return {name: getattr(one, "__forward_arg__", one) for name, one in found.items()}


def signature_of(function: Callable[..., object]) -> inspect.Signature:
    """Return the parameters of a function. Its annotations are not computed, so they cannot fail."""
    return inspect.signature(function, annotation_format=Format.STRING)


def method_hints(method: Callable[..., object]) -> dict[str, Any]:
    """Return the annotations of a method as types, also if it hides a module, as in `def order(self, it: order.New)`.

    Raises:
        NameError: A name cannot be resolved.
    """
    try:
        get_annotations(method)
    except AttributeError, TypeError:
        # A name was found in the finished class, so look it up outside.
        texts = get_annotations(method, format=Format.STRING)
        plain = inspect.unwrap(method)
        cells = zip(
            plain.__annotate__.__code__.co_freevars, plain.__annotate__.__closure__ or (), strict=True
        )
        enclosing = {name: cell.cell_contents for name, cell in cells}
        return typing.get_type_hints(SimpleNamespace(__annotations__=texts), plain.__globals__, enclosing)
    return typing.get_type_hints(method)
